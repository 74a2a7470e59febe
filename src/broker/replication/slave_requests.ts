// SPDX-License-Identifier: Apache-2.0
/** How a slave rejects requests: only its master writes. [RMQ SendMessageProcessor, AdminBrokerProcessor] */
import { REQUEST_NAMES } from "../../protocol/request_code.ts";
import { REQUEST_TRAITS, type SlaveAnswer } from "../../protocol/request_traits.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";

/** An acting master serves these, and writes to another broker instead of its own log. */
const SERVED_WHILE_ACTING: readonly SlaveAnswer[] = ["tryAnotherUnlessActing", "masterOnlyUnlessActing"];

/** Undefined if the handler runs on a slave too. */
function fixedAnswerTo(requestCode: number): { code: number; remark: string } | undefined {
  switch (REQUEST_TRAITS.get(requestCode)!.onSlave) {
    case "handler":
      return undefined;
    case "tryAnother":
    case "tryAnotherUnlessActing":
      return {
        code: ResponseCode.SERVICE_NOT_AVAILABLE,
        remark: "this broker is a slave: only its master accepts messages",
      };
    case "masterOnly":
    case "masterOnlyUnlessActing":
      return {
        code: ResponseCode.SLAVE_NOT_AVAILABLE,
        remark: `this broker is a slave: only its master serves ${REQUEST_NAMES.get(requestCode)}`,
      };
    case "noReset":
      return { code: ResponseCode.SYSTEM_ERROR, remark: "Can not reset offset in slave broker" };
    case "noChange":
      return {
        code: ResponseCode.SYSTEM_ERROR,
        remark:
          "Can't modify topic or subscription group from slave broker, please execute it from master broker.",
      };
    case "ignored":
      return {
        code: ResponseCode.SUCCESS,
        remark: "nothing to do: a slave copies deletions from its master",
      };
  }
}

/** The error with which a slave rejects a request that writes. */
export function slaveRejection(requestCode: number): ResponseError {
  const { code, remark } = fixedAnswerTo(requestCode)!;
  return new ResponseError(code, remark);
}

/** Replaces the handlers that write messages or metadata with fixed responses, given without decoding. */
export function onSlave(
  handlers: ReadonlyMap<number, Handler>,
  isActing: () => boolean,
): Map<number, Handler> {
  const served = new Map(handlers);
  for (const [requestCode, traits] of REQUEST_TRAITS) {
    const answer = fixedAnswerTo(requestCode);
    if (answer === undefined) continue;
    const handler = SERVED_WHILE_ACTING.includes(traits.onSlave) ? handlers.get(requestCode) : undefined;
    served.set(
      requestCode,
      (request) => handler !== undefined && isActing() ? handler(request) : { ...answer },
    );
  }
  return served;
}
