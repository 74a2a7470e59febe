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
  diagnostics: Diagnostics,
  topic: string,
  key: string,
  range: SearchRange = {},
): Promise<Trace[]> {
  return (await searchKey(diagnostics, topic, key, range)).traces;
}

interface KeySearch {
  readonly traces: Trace[];
  /** From this offset of the log on, no record is missing. */
  readonly fromOffset: number;
  readonly largestBytes: number;
}

async function searchKey(
  { store, settings }: Diagnostics,
  topic: string,
  key: string,
  { fromMs = 0, toMs = Number.MAX_SAFE_INTEGER, maxFound = settings().indexQueryMaxCount }: SearchRange,
): Promise<KeySearch> {
  const { records } = await store.queryByKey(topic, key, maxFound, fromMs, toMs);
  const all = decodeRecords(records).map(traceOf);
  // The index holds only hashes, and outlives a deleted topic.
  const traces = all.filter((
    { messageId, propertyMap, queueId, queueOffset, physicalOffset },
  ) =>
    (messageId === key || (propertyMap.get(Property.KEYS) ?? "").split(" ").includes(key)) &&
    queueOffset < store.maxOffset(topic, queueId) &&
    (store.queueEntry(topic, queueId, queueOffset)?.physicalOffset ?? physicalOffset) === physicalOffset
  );
  return {
    traces,
    fromOffset: all.length < maxFound ? 0 : all[0]?.physicalOffset ?? 0,
    largestBytes: Math.max(1, ...records.map(({ length }) => length)),
  };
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

/** The limits of a second search in a topic. The count suffices for 64 hits with 16 retries each. */
const MAX_KEYED_COUNT = 2048;
const MAX_KEYED_BYTES = 64 << 20;

/**
 * Finds the originals and copies of the messages that have one key. A search in a topic with a long retention
 * reads from every segment. Copies have their original's keys, so one search by that key serves all hits.
 */
export class CopySearch {
  readonly #diagnostics: Diagnostics;
  readonly #key: string | undefined;
  readonly #byTopic = new Map<string, KeySearch>();
  /** The topics that were searched a second time, for more records. */
  readonly #widened = new Set<string>();

  constructor(diagnostics: Diagnostics, key: string | undefined) {
    this.#diagnostics = diagnostics;
    this.#key = key;
  }

  /** Whether `find` needs no search in this topic. */
  knows(topic: string): boolean {
    return this.#byTopic.get(topic)?.fromOffset === 0;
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
    let found = this.#byTopic.get(topic) ?? await searchKey(this.#diagnostics, topic, this.#key, {});
    const maxFound = Math.min(MAX_KEYED_COUNT, Math.floor(MAX_KEYED_BYTES / found.largestBytes));
    if (found.fromOffset > fromOffset && maxFound > found.traces.length && !this.#widened.has(topic)) {
      this.#widened.add(topic);
      found = await searchKey(this.#diagnostics, topic, this.#key, { maxFound });
    }
    this.#byTopic.set(topic, found);
    return found.fromOffset <= fromOffset ? found.traces : undefined;
  }
}
