// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps unacknowledged messages whose log file is deleted. Each is copied to a private queue, and stays pending at its
 * old offset, so its receipt, its attempts, its place in an order and its broadcasting member are unchanged. Only reads
 * of pending messages, and those by log offset, see a copy. Its body is a stored format:
 *
 *     topic | queue id | queue offset | the original record
 */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { LEASED_TOPIC } from "../../protocol/message/private_topics.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { requireFrame } from "../../protocol/message/records.ts";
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
    if (this.#indexed.end < this.#queue.maxOffset) {
      return this.#index().then(() => this.read(queue, offset, count, readQueue));
    }
    if (this.#copies.size === 0 || !this.#copies.has(keyOf(queue))) return readQueue();
    return this.#readCopies(queue, offset, count) ?? readQueue();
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
    const queueOffset = this.#byLogOffset.get(physicalOffset);
    const stored = queueOffset === undefined ? undefined : this.#queue.recordAt(queueOffset);
    const original = stored && decodeCopy(asBuffer(stored.body));
    const isCurrent = original && this.#copyOf(original, original.offset)?.queueOffset === queueOffset;
    return isCurrent ? Buffer.from(original.record) : undefined;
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
    const { clock, store, cursors } = this.#options;
    const slices = new Slices(clock);
    await this.#index();
    cursors.requireWritable();
    for (const cursor of cursors.all()) {
      const { topic, queueId, pending } = cursor;
      for (const [offset, lease] of store.compacted.has(topic) ? [] : pending) {
        if (slices.isOver) await slices.pause();
        if (!this.#waits(cursor, lease)) continue;
        const copy = this.#copyOf(cursor, offset);
        const original = offset < store.minOffset(topic, queueId)
          ? undefined
          : store.queueEntry(topic, queueId, offset);
        if (original !== undefined && original.physicalOffset >= endOffset) break;
        if (((copy ?? original)?.physicalOffset ?? Infinity) < endOffset) await this.#carry(cursor, offset);
      }
      if (slices.isOver) await slices.pause();
    }
    await store.holders.secureCopies();
    await this.#index();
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

  async #carry(cursor: Cursor, offset: number): Promise<void> {
    const { deletedTopics } = this.#options;
    const { topic, queueId } = cursor;
    const deletionEnd = deletedTopics.ends.get(topic);
    const read = await this.getMessages(topic, queueId, offset, { maxCount: 1 });
    const record = recordsByOffset(topic, read).get(offset);
    if (record === undefined || deletedTopics.ends.get(topic) !== deletionEnd) return;
    const head = new EntryWriter().text(topic).integer(queueId).integer(offset).take();
    this.#queue.append(Buffer.concat([head, record]), undefined, "carry");
  }

  /** Passes over the deleted messages that have no copy. Undefined if the first message is only in its queue. */
  #readCopies(queue: Queue, from: number, count: number): GetResult | undefined {
    const { clock, store } = this.#options;
    const startOffset = store.minOffset(queue.topic, queue.queueId);
    const records: Uint8Array[] = [];
    let [offset, byteCount] = [from, 0];
    for (; offset < from + count && byteCount < MAX_POP_BYTES; offset++) {
      const copy = this.#copyOf(queue, offset);
      const stored = copy && this.#queue.recordAt(copy.queueOffset);
      if (stored === undefined && offset >= startOffset) break;
      const record = stored && decodeCopy(asBuffer(stored.body)).record;
      if (record === undefined || store.retention.hidesRecord(record)) continue;
      records.push(Buffer.from(record));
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

  /** Rejects with read errors. */
  #index(): Promise<void> {
    this.#indexing ??= this.#readIndex().finally(() => {
      this.#indexing = undefined;
    });
    return this.#indexing;
  }

  async #readIndex(): Promise<void> {
    const { minOffset } = this.#queue;
    if (minOffset > this.#indexed.start) {
      this.#copies.clear();
      this.#byLogOffset.clear();
      this.#indexed = { start: minOffset, end: minOffset };
    }
    this.#indexed.end = await this.#queue.readToEnd(
      this.#indexed.end,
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
