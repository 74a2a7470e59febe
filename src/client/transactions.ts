// SPDX-License-Identifier: Apache-2.0
/** The producer's side of transactions: ending them and answering transaction checks. */
import { inspect } from "node:util";
import {
  checkTransactionStateRequest,
  type EndTransactionRequest,
  endTransactionRequest,
} from "../protocol/headers/transaction.ts";
import { Property } from "../protocol/message/properties.ts";
import { forBroker } from "../protocol/headers/broker_name.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { SysFlag } from "../protocol/message/sys_flag.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import { type Handler, LATER } from "../remoting/request.ts";
import type { Report } from "./events.ts";
import { messagesOf, type ReceivedMessage, withPlainBody } from "../requests/received_message.ts";

/** The outcome of a transaction. After UNKNOWN, the broker checks again later. */
export type Decision = "COMMIT" | "ROLLBACK" | "UNKNOWN";

/** Answers a transaction check for a half message. Throwing counts as UNKNOWN. */
export type Decide = (message: ReceivedMessage) => Decision | Promise<Decision>;

const BITS: Readonly<Record<Decision, number>> = {
  COMMIT: SysFlag.TRANSACTION_COMMIT,
  ROLLBACK: SysFlag.TRANSACTION_ROLLBACK,
  UNKNOWN: 0,
};

/** @param who names the callback that has returned `value` @throws TypeError */
export function checkedDecision(value: unknown, who: string): Decision {
  if (typeof value === "string" && Object.hasOwn(BITS, value)) return value as Decision;
  throw new TypeError(`${who} must return "COMMIT", "ROLLBACK" or "UNKNOWN", not ${inspect(value)}`);
}

export function endRequest(
  decision: Decision,
  header: Omit<EndTransactionRequest, "commitOrRollback">,
  brokerName?: string,
): OutgoingRequest {
  const fields = endTransactionRequest.encode({ ...header, commitOrRollback: BITS[decision] });
  return { code: RequestCode.END_TRANSACTION, fields: brokerName ? forBroker(brokerName, fields) : fields };
}

/** Serves CHECK_TRANSACTION_STATE. */
export function checkHandler(decide: Decide | undefined, report: Report): [number, Handler] {
  return [RequestCode.CHECK_TRANSACTION_STATE, (request) => {
    const header = checkTransactionStateRequest.decode(request.fields);
    const [message] = messagesOf(request.body ?? new Uint8Array(0)).map(withPlainBody);
    if (message === undefined) return { code: ResponseCode.SYSTEM_ERROR, remark: "no message" };
    void (async () => {
      let decision: Decision = "UNKNOWN";
      try {
        if (decide) decision = checkedDecision(await decide(message), "decide");
      } catch (error) {
        report(`transaction check of ${message.messageId} failed and will repeat`, error);
      }
      request.connection.notify(endRequest(decision, {
        topic: message.topic,
        producerGroup: message.properties.get(Property.PRODUCER_GROUP) ?? "",
        tranStateTableOffset: header.tranStateTableOffset,
        commitLogOffset: header.commitLogOffset,
        fromTransactionCheck: true,
        msgId: header.msgId,
        transactionId: header.transactionId,
      }, header.bname));
      request.respond({ code: ResponseCode.SUCCESS });
    })();
    return LATER;
  }];
}
