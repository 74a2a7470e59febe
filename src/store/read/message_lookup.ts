// SPDX-License-Identifier: Apache-2.0
/** Finds messages by log offset, queue offset, time and key. */
import type { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import { decodeRecord, type MessageRecord } from "../../protocol/message/record.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { extensionOffset } from "../queues/consume_queue_extension.ts";
import type { QueueEntry, TimeBoundary } from "../queues/queue_entry.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import { offsetByTime } from "../queues/time_search.ts";
import { type EntryPlace, recordSuspect } from "./damage_guard.ts";
import { EntriesAhead } from "./entries_ahead.ts";
import type { QueueReader } from "./queue_reader.ts";
import { offsetsByTag, type QueueSpan } from "./tag_search.ts";

export interface MessageLookupOptions {
  log: CommitLog;
  queues: QueueTable;
  index: MessageIndex | undefined;
  reader: QueueReader;
  dispatcher: Pick<Dispatcher, "dispatchedOffset" | "isPending">;
  /** SYNC: messages may be seen when they are flushed. */
  flushMode: "SYNC" | "ASYNC";
  /** Size of the log's tail that is assumed to be in the page cache. */
  inMemoryBytes: number;
  delayLevelsMs: readonly number[];
  clock: Pick<Clock, "monotonicMs">;
}

/** What a query by key or tags found. */
export interface KeyQueryResult {
  records: Uint8Array[];
  lastUpdateTimestampMs: number;
  lastUpdatePhysicalOffset: number;
}

export class MessageLookup {
  readonly #options: MessageLookupOptions;
  readonly #log: CommitLog;
  readonly #queues: QueueTable;
  readonly #reader: QueueReader;
  readonly #ahead = new EntriesAhead();
  readonly #isSync: boolean;
  /**
   * The entry that was looked up last. Services read an entry and then its record, which must be there. Any other
   * offset may come from a client, and finding no record at it is no sign of damage.
   */
  #expected: (EntryPlace & { readonly place: QueueEntry }) | undefined;

  constructor(options: MessageLookupOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#queues = options.queues;
    this.#reader = options.reader;
    this.#isSync = options.flushMode === "SYNC";
  }

  // By log offset

  /** Undefined if no visible record starts at this offset. */
  readRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#recordBefore(this.#visibleOffset, physicalOffset)?.bytes;
  }

  get #visibleOffset(): number {
    return this.#isSync ? this.#options.dispatcher.dispatchedOffset : this.#log.appendedOffset;
  }

  /** Like `readRecord`, including records not yet visible; used to compare logs. */
  readWrittenRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#recordBefore(this.#log.writtenOffset, physicalOffset)?.bytes;
  }

  #recordBefore(endOffset: number, physicalOffset: number, size?: number) {
    if (physicalOffset < this.#log.minOffset || physicalOffset >= endOffset) return undefined;
    const bytes = this.#reader.record(physicalOffset);
    const record = this.#decode(physicalOffset, bytes, size);
    return record && { bytes: bytes!, record };
  }

  /** @param size set if the caller knows that a record begins there @throws RepairPendingError */
  #decode(physicalOffset: number, bytes: Buffer | undefined, size?: number): MessageRecord | undefined {
    const decoded = bytes && decodeRecord(bytes);
    const record = typeof decoded === "object" && decoded.physicalOffset === physicalOffset
      ? decoded
      : undefined;
    const entry = this.#expected?.place.physicalOffset === physicalOffset ? this.#expected : undefined;
    size ??= entry?.place.size;
    const isSound = record !== undefined && record.totalBytes === size && !record.properties.endsWith("\0");
    if (size !== undefined && !isSound && physicalOffset >= this.#log.minOffset) {
      this.#expected = undefined;
      this.#reader.guard?.hold(recordSuspect({ physicalOffset, size }, bytes, entry));
    }
    return record;
  }

  #entry(queue: AnyQueue, queueOffset: number, ahead?: EntriesAhead): QueueEntry | undefined {
    const place = this.#reader.entry(queue, queueOffset, ahead);
    this.#expected = place && { queue, queueOffset, place };
    return place;
  }

  /** `readRecord`, decoded. @param bytes its length, if it is known to be there, so that damage is repaired */
  readMessage(physicalOffset: number, bytes?: number): MessageRecord | undefined {
    return this.#recordBefore(this.#visibleOffset, physicalOffset, bytes)?.record;
  }

  /** Like `readMessage`, including records that are not yet written or visible. */
  readAppendedMessage(physicalOffset: number): MessageRecord | undefined {
    return this.#recordBefore(this.#log.appendedOffset, physicalOffset)?.record;
  }

  /** Whether a record is in its queue or on its way there. A body that imitates a record is not. */
  isQueued({ topic, queueId, queueOffset, physicalOffset }: MessageRecord): boolean {
    const { dispatcher } = this.#options;
    if (physicalOffset >= dispatcher.dispatchedOffset) return dispatcher.isPending(physicalOffset);
    return this.#queues.get(topic, queueId)?.entry(queueOffset)?.physicalOffset === physicalOffset;
  }

  /** Reads a message of known length; synchronous near the end of the log. @throws I/O errors */
  fetchMessage(
    physicalOffset: number,
    bytes: number,
  ): MessageRecord | undefined | Promise<MessageRecord | undefined> {
    if (!this.#reader.isCold(physicalOffset)) return this.readMessage(physicalOffset, bytes);
    return this.#reader.recordAsync(physicalOffset, bytes).then((read) =>
      this.#decode(physicalOffset, read, bytes)
    );
  }

  /** Store time of the oldest message of the log; -1 in an empty one. */
  earliestTimestamp(): number {
    return this.#log.minOffset === this.#log.appendedOffset
      ? -1
      : this.#reader.storeTimestampAt(this.#log.minOffset);
  }

  // By queue offset

  /** A message's queue entry, with any extension address resolved to the tags code. */
  queueEntry(topic: string, queueId: number, queueOffset: number): QueueEntry | undefined {
    const queue = this.#queues.get(topic, queueId);
    const entry = queue && this.#entry(queue, queueOffset);
    if (queue === undefined || entry === undefined || queue.isBatched) return entry;
    if (extensionOffset(entry.tagsCode) === undefined) return entry;
    const { physicalOffset, size } = entry;
    const tagsCode = queue.extensionAt(entry.tagsCode)?.tagsCode ?? this.#tagsCodeAt(physicalOffset);
    return { physicalOffset, size, tagsCode };
  }

  /** Where a message is in the log. Reads entries ahead, for callers that go through a queue in order. */
  placeInOrder(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): Omit<QueueEntry, "tagsCode"> | undefined {
    const queue = this.#queues.get(topic, queueId);
    return queue && this.#entry(queue, queueOffset, this.#ahead);
  }

  /** Recomputes the tags code from the record; 0 if there is none. */
  #tagsCodeAt(physicalOffset: number): number {
    const record = this.readMessage(physicalOffset);
    if (record === undefined) return 0;
    const { topic, properties, storeTimestampMs } = record;
    return queueTagsCode(topic, parseProperties(properties), storeTimestampMs, this.#options.delayLevelsMs);
  }

  /** Whether a message exists and is probably in the page cache. */
  isHot(topic: string, queueId: number, queueOffset: number): boolean {
    const entry = this.queueEntry(topic, queueId, queueOffset);
    return entry !== undefined && entry.physicalOffset >= this.#log.minOffset &&
      this.#log.writtenOffset - entry.physicalOffset <= this.#options.inMemoryBytes;
  }

  /** Store time of a message; -1 if it can't be read. */
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number {
    const entry = this.queueEntry(topic, queueId, queueOffset);
    return entry === undefined ? -1 : this.#reader.storeTimestampAt(entry.physicalOffset);
  }

  // By time and by key

  /** Queue offset of the first message stored at or after a time (LOWER), or the last at or before it (UPPER). */
  offsetByTime(topic: string, queueId: number, timestampMs: number, boundary: TimeBoundary): number {
    const queue = this.#queues.get(topic, queueId);
    if (queue === undefined) return 0;
    return offsetByTime(
      queue,
      (entry) => this.#reader.storeTimestampAt(entry.physicalOffset),
      timestampMs,
      boundary,
    );
  }

  /** Messages by key or unique key, oldest first. Hashes may collide, so the client compares the keys. */
  queryByKey(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): KeyQueryResult | Promise<KeyQueryResult> {
    const offsets = this.#options.index?.query(topic, key, maxCount, beginMs, endMs) ?? [];
    return offsets instanceof Promise
      ? offsets.then((all) => this.#foundIn(topic, all))
      : this.#foundIn(topic, offsets);
  }

  /** The newest messages with these tags, oldest first; hashes may collide here, too. */
  async queryByTags(
    topic: string,
    tags: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): Promise<KeyQueryResult> {
    const spans: QueueSpan[] = [];
    for (const queueId of this.#queues.queueIdsOf(topic)) {
      const queue = this.#queues.get(topic, queueId);
      if (queue === undefined || queue.isBatched) continue;
      const from = this.offsetByTime(topic, queueId, beginMs, "LOWER");
      spans.push({ queue, from, end: this.offsetByTime(topic, queueId, endMs + 1, "LOWER") });
    }
    return this.#found(await offsetsByTag(spans, javaHashCode(tags), maxCount, this.#options.clock));
  }

  /** All topics share the index, and a caller can choose a key whose hash is that of another topic's key. */
  #foundIn(topic: string, offsets: readonly number[]): KeyQueryResult {
    const found = this.#found(offsets);
    const records = found.records.filter((bytes) => {
      const record = decodeRecord(bytes, 0, false);
      return typeof record === "object" && record.topic === topic;
    });
    return { ...found, records };
  }

  #found(offsets: readonly number[]): KeyQueryResult {
    const { index } = this.#options;
    return {
      records: offsets.map((offset) => this.readRecord(offset)).filter((record) => record !== undefined),
      lastUpdateTimestampMs: index?.lastUpdateTimestampMs ?? 0,
      lastUpdatePhysicalOffset: index?.lastUpdatePhysicalOffset ?? 0,
    };
  }
}
