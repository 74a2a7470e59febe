// SPDX-License-Identifier: Apache-2.0
/** Pairs the records of a pop with their receipt handles and delivery counts. */
import type { PopResult } from "../../broker/operations.ts";
import { mapRecords } from "../../protocol/message/records.ts";
import { decodeOffsetInfo, RetryFlag, retryFlagOf } from "../../protocol/pop_receipt.ts";
import { DeliveredMessage } from "./delivered_message.ts";
import { Handles } from "./handles.ts";

export function poppedMessages(topic: string, brokerName: string, result: PopResult): DeliveredMessage[] {
  const messages = mapRecords(result.records, (bytes, at) => new DeliveredMessage(topic, bytes, at));
  // An ordered message is redelivered from its place in the queue, so its record does not count deliveries.
  const orderCounts = result.orderCountInfo ? decodeOffsetInfo(result.orderCountInfo) : undefined;
  let count = 0;
  for (const { retry, queueId, startOffset, offsets } of result.queues ?? []) {
    const handles = new Handles({
      startOffset,
      popTimeMs: result.popTime,
      invisibleMs: result.invisibleTime,
      reviveQueueId: result.reviveQid,
      // The flag is relative to the requested topic, which may itself be a retry topic.
      retry: retry === retryFlagOf(topic) ? RetryFlag.NORMAL : retry,
      brokerName,
      queueId,
      queueOffset: 0,
    });
    for (const offset of offsets) {
      const message = messages[count++];
      const orderCount = orderCounts?.get(`${retry}@qo${queueId}%${offset}`)?.[0];
      if (orderCount !== undefined) message.attempt = 1 + orderCount;
      message.handles = handles;
      message.leasedOffset = offset;
    }
  }
  messages.length = count;
  return messages;
}
