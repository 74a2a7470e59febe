// SPDX-License-Identifier: Apache-2.0
import type { LentRequests } from "../../../access/lending.ts";
import { sendResponse } from "../../../protocol/headers/send.ts";
import { type EndTransactionRequest, endTransactionRequest } from "../../../protocol/headers/transaction.ts";
import { parseOffsetMessageId } from "../../../protocol/message/message_id.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { Operation } from "../../call.ts";
import type { EndTransactionOptions } from "../../transactions/end_transaction.ts";
import { HALF_TOPIC, halfOf } from "../../transactions/half.ts";
import type { StoredElsewhere } from "./escape_sender.ts";

export interface EndElsewhereOptions extends Pick<EndTransactionOptions, "isGenuine"> {
  store: Pick<MessageStore, "readMessage">;
  /** Where the half message at a queue offset was forwarded to. */
  placeOf: (queueOffset: number) => StoredElsewhere | undefined;
  client: LentRequests;
}

const TIMEOUT_MS = 3000;

/**
 * Ends a transaction on an acting master by forwarding the decision to the broker that holds the half message.
 * If that fails, that broker's transaction check asks the producer. Apache's slaves always reject the request.
 */
export function endElsewhere(options: EndElsewhereOptions): Operation<EndTransactionRequest, void> {
  return (end, call) => void forward(options, end).then(() => call.answer(), (error) => call.fail(error));
}

/** Whether the request names a half message of its own producer group. */
function isOfHalf({ store, isGenuine }: EndElsewhereOptions, end: EndTransactionRequest): boolean {
  const record = store.readMessage(end.commitLogOffset);
  if (record?.topic !== HALF_TOPIC || record.queueOffset !== end.tranStateTableOffset) return false;
  return halfOf(record)?.producerGroup === end.producerGroup && isGenuine?.(record) !== false;
}

async function forward(options: EndElsewhereOptions, end: EndTransactionRequest): Promise<void> {
  const target = isOfHalf(options, end) ? options.placeOf(end.tranStateTableOffset) : undefined;
  if (target === undefined) {
    throw new ResponseError(
      ResponseCode.SLAVE_NOT_AVAILABLE,
      "this broker is a slave: another broker will check the transaction",
    );
  }
  const { msgId, queueOffset } = sendResponse.decode(target.fields);
  const commitLogOffset = parseOffsetMessageId(msgId)?.physicalOffset;
  if (commitLogOffset === undefined) throw new Error(`${target.address} gave no offset for the half message`);
  const { code, remark } = await options.client.request(target.address, {
    code: RequestCode.END_TRANSACTION,
    fields: endTransactionRequest.encode({ ...end, tranStateTableOffset: queueOffset, commitLogOffset }),
  }, TIMEOUT_MS);
  if (code !== ResponseCode.SUCCESS) throw new ResponseError(code, remark ?? "");
}
