// SPDX-License-Identifier: Apache-2.0
/** Pairs the records of a pop with their receipt handles and delivery counts. */
import type { PopResult } from "../../broker/operations.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { decodeOffsetInfo, RetryFlag, retryFlagOf } from "../../protocol/pop_receipt.ts";
import type { DeliveredMessage } from "./delivered_message.ts";
import { handlesOf } from "./lease.ts";

export interface PoppedMessage extends DeliveredMessage {
  /** As stored, until the receiver decompresses it. */
  body: Uint8Array;
  readonly handle: string;
}

/** The records are in the order of `msgOffsetInfo`. */
export function poppedMessages(topic: string, brokerName: string, result: PopResult): PoppedMessage[] {
  const records = mapRecords(result.records, (bytes, at) => requireRecord(bytes, at, false));
  const starts = decodeOffsetInfo(result.startOffsetInfo ?? "");
  // An ordered message is redelivered from its place in the queue, so its record does not count deliveries.
  const orderCounts = result.orderCountInfo ? decodeOffsetInfo(result.orderCountInfo) : undefined;
  const messages: PoppedMessage[] = [];
  for (const [queue, offsets] of decodeOffsetInfo(result.msgOffsetInfo ?? "")) {
    const [retry, queueId] = queue.split("@");
    const handleOf = handlesOf({
      startOffset: starts.get(queue)![0],
      popTimeMs: result.popTime,
      invisibleMs: result.invisibleTime,
      reviveQueueId: result.reviveQid,
      // The flag is relative to the requested topic, which may itself be a retry topic.
      retry: retry === retryFlagOf(topic) ? RetryFlag.NORMAL : retry,
      brokerName,
      queueId: Number(queueId),
      queueOffset: 0,
    });
    for (const offset of offsets) {
      const record = records[messages.length];
      messages.push({
        topic,
        record,
        properties: parseProperties(record.properties),
        body: record.body,
        attempt: 1 + (orderCounts?.get(`${retry}@qo${queueId}%${offset}`)?.[0] ?? record.reconsumeTimes),
        handle: handleOf(offset, record.physicalOffset),
      });
    }
  }
  return messages;
}
