// SPDX-License-Identifier: Apache-2.0
import { ResponseCode } from "../protocol/response_code.ts";
import type { Command } from "../remoting/command.ts";
import { ResponseError } from "../protocol/response_error.ts";

/** Returns the response if it is a success. @throws ResponseError otherwise */
export function successful(answer: Command): Command {
  if (answer.code !== ResponseCode.SUCCESS) throw refusal(answer);
  return answer;
}

/** The error for an unsuccessful response. */
export function refusal({ code, remark }: Pick<Command, "code" | "remark">): ResponseError {
  return new ResponseError(code, remark ?? "");
}

/** Whether a server has refused a request for lack of a right. */
export function isDenial(error: unknown): boolean {
  return error instanceof ResponseError && error.code === ResponseCode.NO_PERMISSION;
}
