// SPDX-License-Identifier: Apache-2.0
import { messageOf } from "../base/message_of.ts";
import type { Fields } from "./header.ts";
import { ResponseCode } from "./response_code.ts";

/** An error with a response code and remark. Handlers throw it, and `Dispatch` turns it into a response. */
export class ResponseError extends Error {
  /** Not the name of the class: clients written for earlier versions compare it. */
  override name = "RemotingError";

  /** Response header fields that the client expects with this code. */
  readonly fields: Fields | undefined;

  constructor(
    readonly code: number,
    readonly remark: string,
    options?: { cause?: unknown; fields?: Fields },
  ) {
    super(remark, options);
    this.fields = options?.fields;
  }
}

/** A SYSTEM_ERROR, for rejections without a specific code. */
export function refused(remark: string): ResponseError {
  return new ResponseError(ResponseCode.SYSTEM_ERROR, remark);
}

/** Runs `attempt`, rethrowing any error as a SYSTEM_ERROR with the same message. */
export function orRefuse<T>(attempt: () => T): T {
  try {
    return attempt();
  } catch (cause) {
    throw new ResponseError(ResponseCode.SYSTEM_ERROR, messageOf(cause), { cause });
  }
}
