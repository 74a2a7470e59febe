// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { type MessageRecord, readLong } from "../protocol/message/record.ts";
import { decodeRecords, mapRecords, requireRecord } from "../protocol/message/records.ts";
import { isLightName } from "../protocol/topic_name.ts";
import type { MessageStore } from "../store/message_store.ts";
import type { ReadableQueues } from "../store/types.ts";

/**
 * A message's offset in the queue it was read from. The offset in a light queue is stored in the properties,
 * unless the message was sent directly to that queue.
 */
export function queueOffsetIn(topic: string, record: MessageRecord): number {
  if (!isLightName(topic) || record.topic === topic) return record.queueOffset;
  const properties = parseProperties(record.properties);
  const names = properties.get(Property.INNER_MULTI_DISPATCH)?.split(",") ?? [];
  const offset = properties.get(Property.INNER_MULTI_QUEUE_OFFSET)?.split(",")[names.indexOf(topic)];
  return offset === undefined || offset === "" ? NaN : Number(offset);
}

/** The queue offsets of all records of a read. @throws Error if a record is not from that light queue */
export function queueOffsetsIn(topic: string, records: readonly Uint8Array[]): number[] {
  if (!isLightName(topic)) return mapRecords(records, storedQueueOffset);
  return mapRecords(records, (bytes, at) => {
    const offset = queueOffsetIn(topic, requireRecord(bytes, at, false));
    if (Number.isSafeInteger(offset)) return offset;
    throw new Error(`a message read from light queue ${topic} has no offset for that queue`);
  });
}

/** Undefined if the message has expired or was compacted. Rejects with read errors. */
export async function messageAt(
  store: Pick<ReadableQueues, "getMessages">,
  topic: string,
  queueId: number,
  offset: number,
): Promise<MessageRecord | undefined> {
  const { records } = await store.getMessages(topic, queueId, offset, { maxCount: 1 });
  return decodeRecords(records).find((record) => queueOffsetIn(topic, record) === offset);
}

/** The offset of the first message that was stored at or after a time. */
export function firstSince(
  log: Pick<MessageStore, "minOffset" | "offsetByTime" | "tiers">,
  topic: string,
  queueId: number,
  timeMs: number,
): number {
  if (timeMs <= 0) return log.minOffset(topic, queueId);
  const offset = log.tiers?.earlyOffsetByTime(topic, queueId, timeMs) ??
    log.offsetByTime(topic, queueId, timeMs, "LOWER");
  return Math.max(0, offset);
}

function storedQueueOffset(bytes: Buffer, at: number): number {
  return readLong(bytes, at + 20);
}
