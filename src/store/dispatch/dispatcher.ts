// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { IndexKey, KeyIndex } from "../index/message_index.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import { beginsAnew, enqueue, type QueuedRecord } from "./enqueue.ts";
import type { FurtherEntry } from "./light_queues.ts";

const logger = getLogger(["rmq", "store"]);

/** A record on its way from the log into queue and index. */
export interface DispatchEntry extends QueuedRecord {
  topic: string;
  /** Undefined: no consumer is shown this record. */
  queue: AnyQueue | undefined;
  uniqueKey: IndexKey | undefined;
  /** One, or several in one string, separated by spaces. */
  keys: IndexKey | undefined;
  properties: ReadonlyMap<string, string>;
  /** Entries in light queues. */
  further?: readonly FurtherEntry[] | undefined;
}

/** Called when a message may be read; in the order of the log. */
export type ArrivalListener = (
  topic: string,
  queueId: number,
  queueOffset: number,
  tagsCode: number,
  storeTimestampMs: number,
  properties: ReadonlyMap<string, string>,
) => void;

/** Works out which filters a message fulfils; undefined where its topic has none. */
export type BitMapOf = (topic: string, properties: ReadonlyMap<string, string>) => Uint8Array | undefined;

/**
 * Builds ConsumeQueues and index from what was appended, never ahead of the watermark that says what
 * consumers may see, and tells who waits for messages.
 */
export class Dispatcher {
  #index: KeyIndex | undefined;
  #listeners: ArrivalListener[] = [];
  #dirty: Set<AnyQueue>;
  #bitMapOf: BitMapOf | undefined;
  readonly #onRestart: (queue?: AnyQueue) => void;
  /** From `#head` on, in log order. */
  #entries: DispatchEntry[] = [];
  #head = 0;
  #dispatchedOffset: number;
  #dispatchedTimestampMs: number;
  #lastRecordOffset: number;

  /** `dirty` collects the queues that have entries to write. */
  constructor(options: {
    index: KeyIndex | undefined;
    dirty: Set<AnyQueue>;
    dispatchedOffset: number;
    dispatchedTimestampMs: number;
    lastRecordOffset: number;
    /**
     * Called before the log, or a queue that has entries, begins anew: on a slave, or when a store is filled again.
     * @param queue absent: it is the log
     */
    onRestart: (queue?: AnyQueue) => void;
  }) {
    this.#onRestart = options.onRestart;
    this.#index = options.index;
    this.#dirty = options.dirty;
    this.#dispatchedTimestampMs = options.dispatchedTimestampMs;
    this.#dispatchedOffset = options.dispatchedOffset;
    this.#lastRecordOffset = options.lastRecordOffset;
  }

  /** Everything in the log before this offset is in queue and index. */
  get dispatchedOffset(): number {
    return this.#dispatchedOffset;
  }

  /** Where the last record dispatched begins; -1 without any. */
  get lastRecordOffset(): number {
    return this.#lastRecordOffset;
  }

  /** Store time of the last message dispatched. */
  get dispatchedTimestampMs(): number {
    return this.#dispatchedTimestampMs;
  }

  /** The log, empty until now, begins at an offset. */
  startAt(offset: number): void {
    this.#onRestart();
    this.#dispatchedOffset = offset;
  }

  /** From now on extended entries tell which filters their message fulfils. */
  calculateBitMaps(bitMapOf: BitMapOf): void {
    this.#bitMapOf = bitMapOf;
  }

  /** What waits for a queue goes to the one that is in its place now. */
  replaceQueue(from: AnyQueue, to: AnyQueue): void {
    for (const entry of this.#entries) {
      if (entry.queue !== from) continue;
      entry.queue = to;
      if (to.isBatched) entry.messageCount = innerMessageCount(entry.properties);
    }
  }

  onArrival(listener: ArrivalListener): void {
    this.#listeners.push(listener);
  }

  add(entry: DispatchEntry): void {
    this.#entries.push(entry);
  }

  /** Dispatches the records that end at or before `visibleOffset`. */
  dispatchUpTo(visibleOffset: number): void {
    const entries = this.#entries;
    while (this.#head < entries.length) {
      const entry = entries[this.#head];
      const endOffset = entry.physicalOffset + entry.bytes;
      if (endOffset > visibleOffset) break;
      this.#head++;
      this.#dispatchedOffset = endOffset;
      this.#lastRecordOffset = entry.physicalOffset;
      this.#dispatch(entry);
    }
    let head = this.#head;
    if (head === entries.length) {
      entries.length = 0;
      head = 0;
    } else if (head > 1024 && head * 2 > entries.length) {
      entries.splice(0, head);
      head = 0;
    }
    this.#head = head;
  }

  /** Forgets records from `physicalOffset` on, which never reached the disk, and takes back their queue offsets. */
  drop(physicalOffset: number): void {
    for (let last = this.#entries.length - 1; last >= this.#head; last--) {
      const entry = this.#entries[last];
      if (entry.physicalOffset < physicalOffset) break;
      if (entry.queue !== undefined) entry.queue.nextOffset = entry.queueOffset;
      for (const { queue, queueOffset } of entry.further ?? []) queue.nextOffset = queueOffset;
      this.#entries.length = last;
    }
  }

  /** Each step is guarded separately: a record is dispatched only once, so a skipped step is never retried. */
  #dispatch(entry: DispatchEntry): void {
    const { topic, queue, queueOffset, storeTimestampMs } = entry;
    const bitMap = queue?.extension?.isWritten ? this.#bitMap(entry) : undefined;
    const isQueued = queue !== undefined && this.#enqueue(queue, entry, bitMap);
    try {
      this.#index?.put(topic, entry.uniqueKey, entry.keys, entry.physicalOffset, storeTimestampMs);
    } catch (error) {
      logger.error("cannot index the message at offset {offset}: {error}", {
        offset: entry.physicalOffset,
        error,
      });
    }
    this.#dispatchedTimestampMs = storeTimestampMs;
    if (isQueued) this.#notify(queue, queueOffset, entry);
    if (entry.further === undefined) return;
    for (const { queue, queueOffset } of entry.further) {
      if (this.#enqueue(queue, { ...entry, queueOffset })) this.#notify(queue, queueOffset, entry);
    }
  }

  #enqueue(queue: AnyQueue, record: QueuedRecord, bitMap?: Uint8Array): boolean {
    try {
      if (beginsAnew(queue, record)) this.#onRestart(queue);
      this.#dirty.add(queue);
      return enqueue(queue, record, undefined, bitMap);
    } catch (error) {
      logFailure("cannot enqueue", queue, record.queueOffset, error);
      return false;
    }
  }

  /** Undefined also where the message can't be read now: then each filter looks at it when it is pulled. */
  #bitMap({ topic, physicalOffset, properties }: DispatchEntry): Uint8Array | undefined {
    try {
      return this.#bitMapOf?.(topic, properties);
    } catch (error) {
      logger.error("which filters the message at offset {offset} fulfils can't be said: {error}", {
        offset: physicalOffset,
        error,
      });
      return undefined;
    }
  }

  #notify(queue: AnyQueue, queueOffset: number, entry: DispatchEntry): void {
    const { tagsCode, storeTimestampMs, properties } = entry;
    for (const listener of this.#listeners) {
      try {
        listener(queue.topic, queue.queueId, queueOffset, tagsCode, storeTimestampMs, properties);
      } catch (error) {
        logFailure("an arrival listener failed on", queue, queueOffset, error);
      }
    }
  }
}

function logFailure(what: string, { topic, queueId }: AnyQueue, queueOffset: number, error: unknown): void {
  const fields = { topic, queueId, what, queueOffset, error };
  logger.error("{topic}, queue {queueId}: {what} message {queueOffset}: {error}", fields);
}
