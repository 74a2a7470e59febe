// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps unacknowledged messages whose log file is deleted. Each is copied to a private queue, and stays pending at its
 * old offset, so its receipt, its attempts, its place in an order and its broadcasting member are unchanged. Only reads
 * of pending messages, and those by log offset or key, see a copy. Its body is a stored format:
 *
 *     topic | queue id | queue offset | the original record
 */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { LEASED_TOPIC } from "../../protocol/message/private_topics.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { asBuffer, emptyFrame, type MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords, requireFrame, requireRecord } from "../../protocol/message/records.ts";
import type { LogHolder } from "../../store/cleaning/holders.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { withoutExpired } from "../../store/retention/expired_records.ts";
import type { GetResult, ReadableQueues, StoredHost } from "../../store/types.ts";
import { EntryReader, EntryWriter } from "../state/journal_entries.ts";
import { PrivateQueue } from "../state/private_queue.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Cursor } from "./cursors/cursor.ts";
import type { Cursors } from "./cursors/cursors.ts";
import { dueMsOf, type Lease, NO_TOKEN } from "./cursors/lease.ts";
import { MAX_POP_BYTES } from "./popped.ts";
import { recordsByOffset } from "./taking.ts";

const HOUR_MS = 3_600_000;
const INDEX_READ_COUNT = 256;
const FRAME = emptyFrame();

export interface LeasedCopiesOptions {
  readonly clock: Clock;
  readonly storeHost: StoredHost;
  readonly store: MessageStore;
  readonly cursors: Cursors;
  readonly deletedTopics: Pick<DeletedTopics, "ends">;
  readonly isSlave: boolean;
  readonly settings: () => { readonly fileReservedHours: number };
}

interface Queue {
  readonly topic: string;
  readonly queueId: number;
}

/** Where a message's last copy is. */
interface Copy {
  readonly queueOffset: number;
  readonly physicalOffset: number;
}

type Read = GetResult | Promise<GetResult>;

export class LeasedCopies implements LogHolder {
  readonly name = "unacknowledged messages";
  readonly #options: LeasedCopiesOptions;
  readonly #queue: PrivateQueue;
  /** By `keyOf`, and then by the original's queue offset. */
  readonly #copies = new Map<string, Map<number, Copy>>();
  /** The queue offsets of the copies, by the original's log offset. */
  readonly #byLogOffset = new Map<number, number>();
  /** The part of the private queue that `#copies` describes. */
  #indexed = { start: 0, end: 0 };
  #indexing: Promise<void> | undefined;

  constructor(options: LeasedCopiesOptions) {
    this.#options = options;
    this.#queue = new PrivateQueue(options, LEASED_TOPIC);
  }

  /** Reads pending messages. @param readQueue reads them from their own queue @throws I/O errors */
  read(queue: Queue, offset: number, count: number, readQueue: () => Read): Read {
    const readIndexed = () =>
      (this.#copies.size > 0 && this.#copies.has(keyOf(queue)) && this.#readCopies(queue, offset, count)) ||
      readQueue();
    const isDeleted = offset < this.#options.store.minOffset(queue.topic, queue.queueId);
    if (isDeleted && !this.#queue.isReadable) return this.secure().then(readIndexed);
    return this.#indexed.end < this.#queue.maxOffset ? this.#index().then(readIndexed) : readIndexed();
  }

  /** Like `read`, in the form of a store. */
  readonly getMessages: ReadableQueues["getMessages"] = (topic, queueId, offset, limits) =>
    this.read(
      { topic, queueId },
      offset,
      limits.maxCount,
      () => this.#options.store.getMessages(topic, queueId, offset, limits),
    );

  /** Consumers name a message by its log offset when they make it a dead letter. @throws I/O errors */
  originalAt(physicalOffset: number): Uint8Array | undefined {
    return this.#originalIn(this.#byLogOffset.get(physicalOffset));
  }

  /** See `StoreReads.findCarried`. */
  originalsByKey(topic: string, key: string, maxCount: number): Promise<Uint8Array[]> | undefined {
    if (topic === LEASED_TOPIC || this.#queue.minOffset >= this.#queue.maxOffset) return undefined;
    return this.#index().then(async () => {
      const found = await this.#options.store.queryByKey(
        LEASED_TOPIC,
        key,
        maxCount,
        0,
        Number.MAX_SAFE_INTEGER,
      );
      return decodeRecords(found.records).flatMap(({ queueOffset }) => this.#originalIn(queueOffset) ?? [])
        .filter((record) => requireRecord(record).topic === topic);
    });
  }

  /** The pending messages of a cursor that only their copies keep, by offset. @throws I/O errors */
  *orphansOf(cursor: Cursor): Iterable<[number, MessageRecord]> {
    const startOffset = this.#options.store.minOffset(cursor.topic, cursor.queueId);
    for (const offset of cursor.pending.keys()) {
      if (offset >= startOffset) return;
      if (this.#indexed.end < this.#queue.nextOffset) {
        this.start();
        throw new Error("the copies of unacknowledged messages are being read; try again");
      }
      for (const record of this.#readCopies(cursor, offset, 1)!.records) {
        yield [offset, requireRecord(record)];
      }
    }
  }

  /** Copies the messages of a pop that `carryForward` may have missed. They precede their leases in the log. */
  onPopped(topic: string, queueId: number, records: readonly Uint8Array[]): void {
    const { store, isSlave } = this.#options;
    const { leavingOffset } = store.holders;
    if (requireFrame(asBuffer(records[0]), 0, FRAME).physicalOffset >= leavingOffset) return;
    if (isSlave || store.compacted.has(topic)) return;
    const queue = { topic, queueId };
    try {
      for (const [offset, record] of recordsByOffset(topic, { records })) {
        const frame = requireFrame(asBuffer(record), 0, FRAME);
        const isLeaving = (this.#copyOf(queue, offset) ?? frame).physicalOffset < leavingOffset;
        if (isLeaving && !store.tiers?.holds(topic, frame)) this.#append(queue, offset, record);
      }
    } catch (error) {
      store.holders.onRefused(error as Error);
    }
    // The next read reports a failure.
    if (!this.#queue.isReadable) this.secure().catch(() => {});
  }

  /** Resolves once the copies so far are durable, and can be read. */
  async secure(): Promise<void> {
    await this.#options.store.holders.secureCopies();
    await this.#index();
  }

  /** Finds the copies of an earlier master. After a failure, the next read tries again and reports it. */
  start(): void {
    this.#index().catch(() => {});
  }

  /** How many of a cursor's messages before `endOffset` have a copy. */
  countBefore(cursor: Cursor, endOffset: number): number {
    let count = 0;
    for (const offset of this.#copies.has(keyOf(cursor)) ? cursor.pending.keys() : []) {
      if (offset >= endOffset) break;
      if (this.has(cursor, offset)) count++;
    }
    return count;
  }

  /** Whether a message has a copy. */
  has(queue: Queue, offset: number): boolean {
    return this.#copyOf(queue, offset) !== undefined;
  }

  firstNeededOffset(): number {
    const { store, cursors, isSlave } = this.#options;
    // A master examines its cursors in `carryForward`, in time slices.
    if (!isSlave && cursors.isWritable) return cursors.pendingCount > 0 ? 0 : Infinity;
    let first = Infinity;
    for (const { topic, queueId, floor, pending } of cursors.journaled()) {
      if (pending.size === 0) continue;
      const ofCopies = floor < store.minOffset(topic, queueId)
        ? store.logOffsetFrom(LEASED_TOPIC, 0, 0)
        : Infinity;
      first = Math.min(first, ofCopies, store.logOffsetFrom(topic, queueId, floor));
    }
    return first;
  }

  async carryForward(endOffset: number): Promise<void> {
    const { clock, cursors } = this.#options;
    const slices = new Slices(clock);
    cursors.requireWritable();
    for (const cursor of cursors.all()) {
      const { next } = cursor;
      for (const [offset, lease] of cursor.pending) {
        // Later pops have made their own copies.
        if (offset >= next) break;
        if (slices.isOver) await slices.pause();
        if (this.#waits(cursor, lease) && !await this.carry(cursor, offset, endOffset)) break;
      }
      if (slices.isOver) await slices.pause();
    }
    await this.secure();
    // A stop empties the table of cursors, which ends the loop too soon.
    cursors.requireWritable();
  }

  /** A message that its group could have had again for a whole retention expires, as it would in a retry topic. */
  #waits(cursor: Cursor, lease: Lease): boolean {
    const { clock, cursors, settings } = this.#options;
    if (!cursors.retriesInPlace(cursor, cursor.isOrdered)) return true;
    return lease.token !== NO_TOKEN &&
      dueMsOf(lease) + settings().fileReservedHours * HOUR_MS > clock.monotonicMs();
  }

  /**
   * Copies a message that the log has only before `endOffset`.
   * @returns false if no later message of its queue needs that
   */
  async carry(queue: Queue, offset: number, endOffset: number): Promise<boolean> {
    const { store, deletedTopics } = this.#options;
    const { topic, queueId } = queue;
    const original = offset < store.minOffset(topic, queueId)
      ? undefined
      : store.queueEntry(topic, queueId, offset);
    if (store.compacted.has(topic) || (original?.physicalOffset ?? 0) >= endOffset) return false;
    await this.#index();
    if (((this.#copyOf(queue, offset) ?? original)?.physicalOffset ?? Infinity) >= endOffset) return true;
    const deletionEnd = deletedTopics.ends.get(topic);
    const read = this.#readCopies(queue, offset, 1) ??
      await store.getMessages(topic, queueId, offset, { maxCount: 1 });
    const record = recordsByOffset(topic, read).get(offset);
    if (record !== undefined && deletedTopics.ends.get(topic) === deletionEnd) {
      this.#append(queue, offset, record);
    }
    return true;
  }

  #append({ topic, queueId }: Queue, offset: number, record: Uint8Array): void {
    const head = new EntryWriter().text(topic).integer(queueId).integer(offset).take();
    const properties = new PropertyText(requireRecord(record, 0, false).properties);
    const keys = [Property.UNIQ_KEY, Property.KEYS].flatMap((name) => properties.get(name) ?? []).join(" ");
    this.#queue.append(Buffer.concat([head, record]), new Map(keys ? [[Property.KEYS, keys]] : []), "carry");
  }

  /** @param queueOffset of a copy, which must be its message's last */
  #originalIn(queueOffset: number | undefined): Uint8Array | undefined {
    const stored = queueOffset === undefined ? undefined : this.#queue.recordAt(queueOffset);
    const original = stored && decodeCopy(asBuffer(stored.body));
    const isCurrent = original && this.#copyOf(original, original.offset)?.queueOffset === queueOffset;
    return isCurrent ? Buffer.from(original.record) : undefined;
  }

  /** Passes over the deleted messages that have no copy. Undefined if the first message is only in its queue. */
  #readCopies(queue: Queue, from: number, count: number): GetResult | undefined {
    const { clock, store } = this.#options;
    const startOffset = store.minOffset(queue.topic, queue.queueId);
    const records: Uint8Array[] = [];
    let [offset, byteCount] = [from, 0];
    for (; offset < from + count && byteCount < MAX_POP_BYTES; offset++) {
      const record = this.#originalIn(this.#copyOf(queue, offset)?.queueOffset);
      if (record === undefined && offset >= startOffset) break;
      if (record === undefined || store.retention.hidesRecord(record)) continue;
      records.push(record);
      byteCount += record.length;
    }
    if (offset === from) return undefined;
    const result: GetResult = {
      status: records.length > 0 ? "FOUND" : "NO_MATCHED_MESSAGE",
      nextBeginOffset: offset,
      // A reader would finish all pending messages before the start of the queue.
      minOffset: 0,
      maxOffset: store.maxOffset(queue.topic, queue.queueId),
      records,
      messageCount: records.length,
      byteCount,
    };
    return withoutExpired(result, clock.nowMs(), store.retention.rules);
  }

  /** A copy from before its topic's deletion is of another message. */
  #copyOf(queue: Queue, offset: number): Copy | undefined {
    const { store, deletedTopics } = this.#options;
    const copy = this.#copies.get(keyOf(queue))?.get(offset);
    const firstOffset = Math.max(store.minPhysicalOffset, deletedTopics.ends.get(queue.topic) ?? 0);
    return copy !== undefined && copy.physicalOffset >= firstOffset ? copy : undefined;
  }

  /** Indexes the copies so far, and does not follow pops that add more. Rejects with read errors. */
  async #index(): Promise<void> {
    const { maxOffset } = this.#queue;
    const slices = new Slices(this.#options.clock);
    while (this.#indexed.end < maxOffset || this.#indexed.start < this.#queue.minOffset) {
      this.#indexing ??= this.#indexSome().finally(() => {
        this.#indexing = undefined;
      });
      await this.#indexing;
      if (slices.isOver) await slices.pause();
    }
  }

  async #indexSome(): Promise<void> {
    const { minOffset } = this.#queue;
    if (minOffset > this.#indexed.start) {
      this.#copies.clear();
      this.#byLogOffset.clear();
      this.#indexed = { start: minOffset, end: minOffset };
      return;
    }
    this.#indexed.end = await this.#queue.read(
      this.#indexed.end,
      INDEX_READ_COUNT,
      (body, { queueOffset, physicalOffset }) => {
        const original = decodeCopy(body);
        const copies = this.#copies.get(keyOf(original)) ?? new Map<number, Copy>();
        this.#copies.set(keyOf(original), copies.set(original.offset, { queueOffset, physicalOffset }));
        this.#byLogOffset.set(requireFrame(asBuffer(original.record), 0).physicalOffset, queueOffset);
      },
    );
  }
}

function keyOf({ topic, queueId }: Queue): string {
  return `${queueId}@${topic}`;
}

function decodeCopy(body: Buffer) {
  const reader = new EntryReader(body);
  return { topic: reader.text(), queueId: reader.integer(), offset: reader.integer(), record: reader.rest() };
}
