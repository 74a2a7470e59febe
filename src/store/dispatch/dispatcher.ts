// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { brokenInvariant } from "../../base/invariant.ts";
import type { IndexKey, KeyIndex } from "../index/message_index.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import { enqueue, type QueuedRecord, restartsQueue } from "./enqueue.ts";
import type { FurtherEntry } from "./light_queues.ts";

const logger = getLogger(["rmq", "store"]);

/** A record on its way from the log into queue and index. */
export interface DispatchEntry extends QueuedRecord {
  topic: string;
  /** Undefined if the record is not visible to consumers. */
  queue: AnyQueue | undefined;
  uniqueKey: IndexKey | undefined;
  /** One, or several in one string, separated by spaces. */
  keys: IndexKey | undefined;
  properties: ReadonlyMap<string, string>;
  /** Entries in light queues. */
  further?: readonly FurtherEntry[] | undefined;
  /** If the entry stands for several records: describes the next one, or returns false after the last. */
  advance?(): boolean;
  /** If the entry stands for several records: whether one that is still to be dispatched starts here. */
  hasRecordAt?(physicalOffset: number): boolean;
}

/** Called in log order when a message becomes readable. `properties` is valid only during the call. */
export type ArrivalListener = (
  topic: string,
  queueId: number,
  queueOffset: number,
  tagsCode: number,
  storeTimestampMs: number,
  properties: ReadonlyMap<string, string>,
) => void;

/** Computes which filters a message matches; undefined if its topic has no filters. */
export type BitMapOf = (topic: string, properties: ReadonlyMap<string, string>) => Uint8Array | undefined;

/** Adds appended records to queues and index, up to the visibility watermark, and notifies listeners. */
export class Dispatcher {
  #index: KeyIndex | undefined;
  #listeners: ArrivalListener[] = [];
  #dirty: Set<AnyQueue>;
  #bitMapOf: BitMapOf | undefined;
  readonly #onRestart: (queue?: AnyQueue) => void;
  /** From `#head` on, in log order. */
  #entries: DispatchEntry[] = [];
  #head = 0;
  #visibleOffset = 0;
  #isDispatching = false;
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
    /** Called before a non-empty queue restarts at 0 or, without `queue`, before the log gets a new start. */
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

  /** Where the last record dispatched begins; -1 if none. */
  get lastRecordOffset(): number {
    return this.#lastRecordOffset;
  }

  /** Store time of the last message dispatched. */
  get dispatchedTimestampMs(): number {
    return this.#dispatchedTimestampMs;
  }

  /** Sets the start offset of an empty log. */
  startAt(offset: number): void {
    this.#onRestart();
    this.#dispatchedOffset = offset;
  }

  /** Enables filter bitmaps in extended entries. */
  calculateBitMaps(bitMapOf: BitMapOf): void {
    this.#bitMapOf = bitMapOf;
  }

  /** Redirects pending entries to a replacement queue. */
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

  /** Whether a record that starts at this offset waits to be dispatched. */
  isPending(physicalOffset: number): boolean {
    const isAt = (entry: DispatchEntry) =>
      entry.hasRecordAt?.(physicalOffset) ?? entry.physicalOffset === physicalOffset;
    return this.#entries.findLastIndex(isAt) >= this.#head;
  }

  /** Dispatches the records that end at or before `visibleOffset`. A listener's call only raises the limit. */
  dispatchUpTo(visibleOffset: number): void {
    this.#visibleOffset = visibleOffset;
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    try {
      this.#dispatchVisible();
    } finally {
      this.#isDispatching = false;
    }
  }

  #dispatchVisible(): void {
    const entries = this.#entries;
    while (this.#head < entries.length) {
      const entry = entries[this.#head];
      const endOffset = entry.physicalOffset + entry.bytes;
      if (endOffset > this.#visibleOffset) break;
      if (entry.physicalOffset < this.#dispatchedOffset) {
        brokenInvariant(`the record at ${entry.physicalOffset} is dispatched out of the log's order`);
      }
      this.#dispatchedOffset = endOffset;
      this.#lastRecordOffset = entry.physicalOffset;
      this.#dispatch(entry);
      if (entry.advance?.() !== true) this.#head++;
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

  /** Discards records from `physicalOffset` on, which never reached the disk, and takes back their queue offsets. */
  drop(physicalOffset: number): void {
    if (physicalOffset < this.#dispatchedOffset) {
      brokenInvariant(`the log is taken back to ${physicalOffset}, after consumers could read further`);
    }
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
      if (restartsQueue(queue, record)) this.#onRestart(queue);
      this.#dirty.add(queue);
      return enqueue(queue, record, undefined, bitMap);
    } catch (error) {
      logFailure("cannot enqueue", queue, record.queueOffset, error);
      return false;
    }
  }

  /** Undefined if the message is unreadable; filters then evaluate it when it is pulled. */
  #bitMap({ topic, physicalOffset, properties }: DispatchEntry): Uint8Array | undefined {
    try {
      return this.#bitMapOf?.(topic, properties);
    } catch (error) {
      logger.error("cannot evaluate filters for the message at offset {offset}: {error}", {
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
