// SPDX-License-Identifier: Apache-2.0
/** The reading half of `MessageStore`. A message may be in the log, in a compacted copy or in tiered storage. */
import { bisect } from "../base/collections/bisect.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import { requireRecord } from "../protocol/message/records.ts";
import type { CompactedTopics } from "./compaction/compacted_topics.ts";
import type { QueueEntry, TimeBoundary } from "./queues/queue_entry.ts";
import type { KeyQueryResult } from "./read/message_lookup.ts";
import type { Repairs } from "./repair/repairs.ts";
import type { Retention } from "./retention/retention.ts";
import type { Tiers } from "./tiers/open.ts";
import type { GetLimits, GetResult } from "./types.ts";
import type { StoreParts } from "./store_parts.ts";

export class StoreReads {
  readonly compacted: CompactedTopics;
  readonly retention: Retention;
  readonly repairs: Repairs;
  /** Finds the copy of a record that a consumer still holds, by the offset that it had in a deleted log file. */
  readCarried: (physicalOffset: number) => Uint8Array | undefined = () => undefined;
  /** Finds such records by key. Undefined if there are none at all. */
  findCarried: (topic: string, key: string, maxCount: number) => Promise<Uint8Array[]> | undefined = () =>
    undefined;
  readonly #parts: StoreParts;

  protected constructor(parts: StoreParts) {
    this.#parts = parts;
    this.compacted = parts.compacted;
    this.retention = parts.retention;
    this.repairs = parts.repairs;
  }

  /** Undefined without tiered storage, until a topic is kept for longer than the log. */
  get tiers(): Tiers | undefined {
    return this.#parts.tiers;
  }

  /** Whether recovery has found flushed messages missing at the end of the log, which other members may have. */
  get hasLostEnd(): boolean {
    return this.#parts.opened.recovered.hasLostEnd ?? false;
  }

  minOffset(topic: string, queueId: number): number {
    return this.retention.minOffset(topic, queueId);
  }

  /** One past the last message that consumers may see. */
  maxOffset(topic: string, queueId: number): number {
    return this.#parts.queues.maxOffset(topic, queueId);
  }

  /** Like `maxOffset`, but counts the messages that consumers can't see yet. */
  nextOffset(topic: string, queueId: number): number {
    return this.#parts.queues.openedOf(topic).find((queue) => queue.queueId === queueId)?.nextOffset ??
      this.maxOffset(topic, queueId);
  }

  getMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult> {
    return this.retention.getMessages(topic, queueId, offset, limits);
  }

  /** See `MessageLookup.readRecord`. */
  readRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#parts.lookup.readRecord(physicalOffset) ?? this.#readBeforeLog(physicalOffset);
  }

  #readBeforeLog(physicalOffset: number): Uint8Array | undefined {
    return this.readCarried(physicalOffset) ?? this.tiers?.readRecord(physicalOffset);
  }

  /** See `MessageLookup.readWrittenRecord`. */
  readWrittenRecord(physicalOffset: number): Uint8Array | undefined {
    return this.#parts.lookup.readWrittenRecord(physicalOffset);
  }

  /** See `MessageLookup.readMessage`. */
  readMessage(physicalOffset: number, bytes?: number): MessageRecord | undefined {
    const message = this.#parts.lookup.readMessage(physicalOffset, bytes);
    if (message !== undefined) return message;
    const record = this.#readBeforeLog(physicalOffset);
    return record && requireRecord(record);
  }

  /** See `MessageLookup.readAppendedMessage`. */
  readAppendedMessage(physicalOffset: number): MessageRecord | undefined {
    return this.#parts.lookup.readAppendedMessage(physicalOffset);
  }

  /** See `MessageLookup.isQueued`. */
  isQueued(record: MessageRecord): boolean {
    return this.#parts.lookup.isQueued(record) || this.tiers?.holds(record.topic, record) ||
      this.readCarried(record.physicalOffset) !== undefined;
  }

  /** See `MessageLookup.fetchMessage`. @throws I/O errors */
  fetchMessage(
    physicalOffset: number,
    bytes: number,
  ): MessageRecord | undefined | Promise<MessageRecord | undefined> {
    return this.repairs.patiently(() => this.#parts.lookup.fetchMessage(physicalOffset, bytes));
  }

  /** See `MessageLookup.queueEntry`. */
  queueEntry(topic: string, queueId: number, queueOffset: number): QueueEntry | undefined {
    return this.#parts.lookup.queueEntry(topic, queueId, queueOffset);
  }

  /** Where the log has a queue's first message from `queueOffset` on; Infinity if there is none. @throws I/O errors */
  logOffsetFrom(topic: string, queueId: number, queueOffset: number): number {
    const { queues, log } = this.#parts;
    const first = Math.max(
      queueOffset,
      this.minOffset(topic, queueId),
      queues.minOffset(topic, queueId, log.minOffset),
    );
    return this.queueEntry(topic, queueId, first)?.physicalOffset ?? Infinity;
  }

  /** The first message at or after a log offset; in the tier, the first of that log file. @throws I/O errors */
  queueOffsetFrom(topic: string, queueId: number, logOffset: number): number {
    const { log } = this.#parts;
    if (logOffset < log.minOffset && this.tiers?.isListed === false) return this.minOffset(topic, queueId);
    const spans = this.tiers?.archive.segmentIndex.spansOf(topic, queueId) ?? [];
    const span = spans[bisect(0, spans.length, (at) => spans[at].segment.start + log.fileBytes <= logOffset)];
    const from = this.tiers?.firstInLog(topic, queueId) ?? this.minOffset(topic, queueId);
    if (span !== undefined && span.first < from) return span.first;
    const end = this.maxOffset(topic, queueId);
    const isBefore = (offset: number) =>
      (this.queueEntry(topic, queueId, offset)?.physicalOffset ?? Infinity) < logOffset;
    return from >= end || isBefore(end - 1) ? end : bisect(from, end, isBefore);
  }

  /** See `MessageLookup.placeInOrder`. */
  placeInOrder(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): Omit<QueueEntry, "tagsCode"> | undefined {
    return this.#parts.lookup.placeInOrder(topic, queueId, queueOffset);
  }

  /** See `MessageLookup.isHot`. */
  isHot(topic: string, queueId: number, queueOffset: number): boolean {
    return this.#parts.lookup.isHot(topic, queueId, queueOffset);
  }

  /** Store time of a message; -1 if it can't be read. */
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number {
    return this.compacted.storeTimestampOf(topic, queueId, queueOffset) ??
      this.tiers?.storeTimestampOf(topic, queueId, queueOffset) ??
      this.#parts.lookup.storeTimestampOf(topic, queueId, queueOffset);
  }

  /** Store time of the oldest message of a queue; -1 if it has none. */
  earliestTimestampOf(topic: string, queueId: number): number {
    return this.storeTimestampOf(topic, queueId, this.minOffset(topic, queueId));
  }

  /** Store time of the oldest message of the log; -1 in an empty one. */
  earliestTimestamp(): number {
    return this.#parts.lookup.earliestTimestamp();
  }

  /** See `MessageLookup.offsetByTime`. */
  offsetByTime(topic: string, queueId: number, timestampMs: number, boundary: TimeBoundary): number {
    const fromMs = Math.max(timestampMs, this.retention.oldestMsOf(topic));
    return this.compacted.offsetByTime(topic, queueId, timestampMs, boundary) ??
      this.#parts.lookup.offsetByTime(topic, queueId, fromMs, fromMs > timestampMs ? "LOWER" : boundary);
  }

  /** `offsetByTime` including tiered storage; undefined if that has no part in the queue. */
  offsetInTiers(
    topic: string,
    queueId: number,
    timestampMs: number,
    boundary: TimeBoundary,
  ): Promise<number> | undefined {
    if (this.compacted.minOffset(topic, queueId) !== undefined) return undefined;
    const fromMs = Math.max(timestampMs, this.retention.oldestMsOf(topic));
    return this.tiers?.offsetByTime(topic, queueId, fromMs, fromMs > timestampMs ? "LOWER" : boundary);
  }

  /** See `MessageLookup.queryByKey`. */
  queryByKey(
    topic: string,
    key: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): KeyQueryResult | Promise<KeyQueryResult> {
    const stored = (this.tiers ?? this.#parts.lookup).queryByKey(topic, key, maxCount, beginMs, endMs);
    const carried = this.findCarried(topic, key, maxCount);
    const isMissing = (record: MessageRecord) =>
      record.storeTimestampMs >= beginMs && record.storeTimestampMs <= endMs &&
      record.physicalOffset < this.#parts.log.minOffset && !this.tiers?.holds(topic, record);
    const found = carried === undefined ? stored : Promise.all([stored, carried]).then(([all, copies]) => ({
      ...all,
      records: [...copies.filter((copy) => isMissing(requireRecord(copy))), ...all.records].slice(-maxCount),
    }));
    if (this.retention.oldestMsOf(topic) === -Infinity) return found;
    // The index has whole seconds, so its range of times can't tell.
    const kept = (all: KeyQueryResult) => ({
      ...all,
      records: all.records.filter((record) => !this.retention.hidesRecord(record)),
    });
    return found instanceof Promise ? found.then(kept) : kept(found);
  }

  /** See `MessageLookup.queryByTags`. */
  queryByTags(
    topic: string,
    tags: string,
    maxCount: number,
    beginMs: number,
    endMs: number,
  ): Promise<KeyQueryResult> {
    const fromMs = Math.max(beginMs, this.retention.oldestMsOf(topic));
    return this.#parts.lookup.queryByTags(topic, tags, maxCount, fromMs, endMs);
  }
}
