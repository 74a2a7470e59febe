// SPDX-License-Identifier: Apache-2.0
import { messageOf } from "../../base/message_of.ts";
import { nearestName } from "../../base/text/near_name.ts";
import { RESPONSE_NAMES, ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { printable } from "../../base/text/printable.ts";

/** Matches the remarks of authentication failures. */
const AUTH_FAILURE = /access ?key|signature|authentica|username|user\b.* not (found|exist)/i;

/** An error as one sentence for an operator. */
export function describeError(error: unknown): string {
  if (error instanceof ResponseError) {
    if (error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
      return "request not supported: the server is too old or lacks this feature";
    }
    const name = RESPONSE_NAMES.get(error.code);
    const remark = printable(error.remark.trim()) || "no reason given";
    const advice = AUTH_FAILURE.test(error.remark)
      ? ". Pass --access-key and --secret-key-file, or set the keys in $ROCKETMQ_HOME/conf/tools.yml"
      : "";
    return `${remark} (${name === undefined ? "" : `${name}, `}code ${error.code})${advice}`;
  }
  return messageOf(error);
}

export function doesNotExist(kind: string, name: string, known: Iterable<string>): string {
  const near = nearestName(name, known);
  return `${kind} ${name} does not exist${
    near === undefined || near === name ? "." : `; did you mean ${near}?`
  }`;
}
