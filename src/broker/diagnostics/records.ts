// SPDX-License-Identifier: Apache-2.0
/** Finds the records of a message: the original, those in which it has waited, and its groups' copies. */
import type { RecordPlace } from "../../protocol/bodies/whereabouts.ts";
import { type Origin, originOfRecord } from "../../protocol/message/copies.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { messageExpiryOf } from "../../protocol/message/time_to_live.ts";
import type { Diagnostics } from "./diagnostics.ts";

/** A record without its body. */
export interface Trace extends RecordPlace, Origin, Pick<MessageRecord, "properties" | "reconsumeTimes"> {
  readonly propertyMap: ReadonlyMap<string, string>;
  readonly messageId: string | undefined;
  /** The end of its time to live, or Infinity. */
  readonly expiresMs: number;
}

export function traceOf(record: MessageRecord): Trace {
  const { topic, queueId, queueOffset, physicalOffset, storeTimestampMs, properties, reconsumeTimes } =
    record;
  const propertyMap = parseProperties(properties);
  return {
    topic,
    queueId,
    queueOffset,
    physicalOffset,
    storedMs: storeTimestampMs,
    properties,
    propertyMap,
    reconsumeTimes,
    messageId: propertyMap.get(Property.UNIQ_KEY),
    expiresMs: messageExpiryOf(propertyMap, record),
    ...originOfRecord(topic, propertyMap),
  };
}

export function placeOf({ topic, queueId, queueOffset, physicalOffset, storedMs }: Trace): RecordPlace {
  return { topic, queueId, queueOffset, physicalOffset, storedMs };
}

/** The newest records of a topic that have this key or message id, oldest first. */
export async function tracesByKey(
  { store, settings }: Diagnostics,
  topic: string,
  key: string,
  { fromMs = 0, toMs = Number.MAX_SAFE_INTEGER } = {},
): Promise<Trace[]> {
  const { records } = await store.queryByKey(topic, key, settings().indexQueryMaxCount, fromMs, toMs);
  // The index holds only hashes, and outlives a deleted topic.
  return decodeRecords(records).map(traceOf).filter((
    { messageId, propertyMap, queueId, queueOffset, physicalOffset },
  ) =>
    (messageId === key || (propertyMap.get(Property.KEYS) ?? "").split(" ").includes(key)) &&
    queueOffset < store.maxOffset(topic, queueId) &&
    (store.queueEntry(topic, queueId, queueOffset)?.physicalOffset ?? physicalOffset) === physicalOffset
  );
}

/** The records of a message in the given topics, in the order of the log. */
export async function tracesById(
  diagnostics: Diagnostics,
  topics: Iterable<string>,
  id: string | undefined,
): Promise<Trace[]> {
  const traces: Trace[] = [];
  for (const topic of id === undefined ? [] : topics) {
    if (diagnostics.store.queueIdsOf(topic).length === 0) continue;
    traces.push(...(await tracesByKey(diagnostics, topic, id!)).filter(({ messageId }) => messageId === id));
  }
  return traces.sort((a, b) => a.physicalOffset - b.physicalOffset);
}
