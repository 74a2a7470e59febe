// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { type MessageRecord, readLong } from "../../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { isLightName } from "../../protocol/topic_name.ts";

/**
 * The number of a message in the queue that it was read from: a light queue's stands in its properties, unless
 * it was sent there by name.
 */
export function queueOffsetIn(topic: string, record: MessageRecord): number {
  if (!isLightName(topic) || record.topic === topic) return record.queueOffset;
  const properties = parseProperties(record.properties);
  const names = properties.get(Property.INNER_MULTI_DISPATCH)?.split(",") ?? [];
  const offset = properties.get(Property.INNER_MULTI_QUEUE_OFFSET)?.split(",")[names.indexOf(topic)];
  return offset === undefined || offset === "" ? NaN : Number(offset);
}

/** The same for all messages of an answer of the store. @throws Error for a message that was not read from there */
export function queueOffsetsIn(topic: string, records: readonly Uint8Array[]): number[] {
  if (!isLightName(topic)) return mapRecords(records, storedQueueOffset);
  return mapRecords(records, (bytes, at) => {
    const offset = queueOffsetIn(topic, requireRecord(bytes, at, false));
    if (Number.isSafeInteger(offset)) return offset;
    throw new Error(`a message read from light queue ${topic} has no offset for that queue`);
  });
}

function storedQueueOffset(bytes: Buffer, at: number): number {
  return readLong(bytes, at + 20);
}
