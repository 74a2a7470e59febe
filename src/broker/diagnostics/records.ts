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

/** Widens a range of store times: the index has whole seconds, and clocks are corrected. */
export const TIME_MARGIN_MS = 60_000;

/** A range of store times, and how many of the newest records in it are wanted. */
export interface SearchRange {
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
  readonly maxFound?: number;
}

/** The newest records of a topic that have this key or message id, oldest first. */
export async function tracesByKey(
  { store, settings }: Diagnostics,
  topic: string,
  key: string,
  { fromMs = 0, toMs = Number.MAX_SAFE_INTEGER, maxFound = settings().indexQueryMaxCount }: SearchRange = {},
): Promise<Trace[]> {
  const { records } = await store.queryByKey(topic, key, maxFound, fromMs, toMs);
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
  range?: SearchRange,
): Promise<Trace[]> {
  const traces: Trace[] = [];
  for (const topic of id === undefined ? [] : topics) {
    if (diagnostics.store.queueIdsOf(topic).length === 0) continue;
    traces.push(
      ...(await tracesByKey(diagnostics, topic, id!, range)).filter(({ messageId }) => messageId === id),
    );
  }
  return traces.sort((a, b) => a.physicalOffset - b.physicalOffset);
}

/**
 * Finds the copies of the messages that have one key. A search in a topic with a long retention reads from every
 * segment. Copies have their original's keys, so one search by that key serves all hits.
 */
export class CopySearch {
  readonly #diagnostics: Diagnostics;
  readonly #key: string | undefined;
  readonly #byTopic = new Map<string, Trace[]>();

  constructor(diagnostics: Diagnostics, key: string | undefined) {
    this.#diagnostics = diagnostics;
    this.#key = key;
  }

  /** Like `tracesById`, but may leave out the records before `fromOffset` in the log. */
  async find(topics: readonly string[], id: string | undefined, fromOffset: number): Promise<Trace[]> {
    const traces: Trace[] = [];
    for (const topic of topics) {
      if (id === undefined || this.#diagnostics.store.queueIdsOf(topic).length === 0) continue;
      const keyed = await this.#withKey(topic, fromOffset);
      const found = keyed?.filter(({ messageId }) => messageId === id);
      traces.push(...found ?? await tracesById(this.#diagnostics, [topic], id));
    }
    return traces;
  }

  /** Undefined if some from `fromOffset` on may be missing. */
  async #withKey(topic: string, fromOffset: number): Promise<Trace[] | undefined> {
    if (this.#key === undefined) return undefined;
    const traces = this.#byTopic.get(topic) ?? await tracesByKey(this.#diagnostics, topic, this.#key);
    this.#byTopic.set(topic, traces);
    const isWhole = traces.length < this.#diagnostics.settings().indexQueryMaxCount;
    return isWhole || traces[0].physicalOffset <= fromOffset ? traces : undefined;
  }
}
