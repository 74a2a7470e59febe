// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages for a pop, queue by queue, and leases them in the group's cursors. The response must wait until
 * the leases are stored. [RMQ PopMessageProcessor.popMsgFromQueue]
 */
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { MAX_BITS } from "../../protocol/bodies/batch_ack.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { liteAddresseeOf, parseLiteQueue } from "../../protocol/lite.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { mapRecords, requireRecord } from "../../protocol/message/records.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { CURSOR_REVIVE_QUEUE, type PoppedQueue, RetryFlag, retryFlagOf } from "../../protocol/pop_receipt.ts";
import { isMediumError } from "../../store/files/files.ts";
import type { GetLimits, GetResult, MessageFilter, ReadableQueues } from "../../store/types.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import {
  type Cursor,
  type GroupQueue,
  type Holder,
  type Lease,
  type Leased,
  NO_KEY,
} from "./cursors/cursor.ts";
import type { Cursors } from "./cursors/cursors.ts";
import { type PopOrder, Selection } from "./cursors/selection.ts";
import type { PopCounts } from "./pop_counts.ts";
import { queueKey } from "./queue_key.ts";
import { queueOffsetsIn } from "./queue_offset.ts";
import { withAttempts, withOriginalTopic } from "./record_views.ts";
import type { Retries } from "./retries.ts";

const logger = getLogger(["rmq", "pop"]);

export interface PopReaderOptions {
  store: ReadableQueues;
  offsets: Pick<ConsumerOffsets, "commit" | "takeReset">;
  cursors: Cursors;
  retries: Pick<Retries, "isForeign">;
  counts: Pick<PopCounts, "onPut">;
  statistics: {
    onDelivered(topic: string, group: string, messageCount: number, byteCount: number): void;
    onGetMiss(): void;
  };
  /** Called when a queue that a pop skipped as busy can be read again. */
  onQueueFree: (topic: string, group: string, queueId: number) => void;
  clock: Pick<Clock, "monotonicMs">;
  brokerName: string;
  /** True on a slave that must not correct out-of-range offsets: its master may have those messages. */
  leavesOffsets: () => boolean;
  settings: () => PopReaderSettings;
}

export interface PopReaderSettings {
  /** Messages of retry topics show the retry topic's name. */
  readonly popShowsRetryTopic: boolean;
  /** Per group and queue; Infinity for no limit. */
  readonly maxPopsInFlight: number;
  /** The limit on the pending messages of all groups together. */
  readonly maxPendingMessages: number;
}

/** The parameters of a pop that apply to all queues. */
export interface PopQuery {
  /** The requested topic, even while one of its retry topics or lite topics is read. */
  readonly topic: string;
  /** Or the name of a member of a broadcasting group. */
  readonly group: string;
  readonly maxCount: number;
  /** The result of `leaseMsOf`. */
  readonly invisibleMs: number;
  readonly order: PopOrder;
  readonly attemptId: string | undefined;
  /** A server renews the leases on behalf of the client. */
  readonly isRenewed: boolean;
  readonly filter: MessageFilter | undefined;
  /** From `Cursors.newToken`. */
  readonly popTimeMs: number;
  readonly holder?: Holder;
}

/** Accumulates the result of one pop. */
export class Popped {
  readonly records: Uint8Array[] = [];
  /** The reads that `records` came from. */
  readonly reads: GetResult[] = [];
  messageCount = 0;
  byteCount = 0;
  /** Messages left in the queues. */
  restCount = 0;
  readonly queues: PoppedQueue[] = [];
  /** Like `queues`, with the topic in which each message is stored. */
  readonly leased: { topic: string; queueId: number; offsets: readonly number[] }[] = [];
  /** For each message of an ordered pop: how often it was delivered before. */
  readonly attempts: number[] = [];
  /** Messages were skipped, and later ones have not been examined yet. */
  hasMore = false;
  /** A queue was skipped because it was being read, blocked or at its in-flight limit. It may be free now. */
  sawBusy = false;
  /** Another pop's disk read for which a queue was skipped. */
  otherRead: Promise<void> | undefined;
  /** No lease can be stored now, so an immediate retry is pointless. */
  isRefused = false;
}

/** The messages of one read that a pop delivers. */
interface Taken {
  readonly records: readonly Uint8Array[];
  readonly offsets: readonly number[];
  readonly attempts: readonly number[];
  readonly byteCount: number;
  readonly leases: readonly Leased[];
}

export class PopReader {
  #options: PopReaderOptions;
  /** Queues with a disk read in progress, and whether another pop skipped them meanwhile. */
  #busy = new Map<string, { readonly reading: Promise<void>; isWanted: boolean }>();
  /** Offsets at which a disk error blocks a group (logged once), and when to retry. */
  #unreadable = new Map<string, { offset: number; retryAtMs: number }>();

  constructor(options: PopReaderOptions) {
    this.#options = options;
  }

  /** Reads one queue of the topic or its retry topic into `popped`. Returns a promise only for disk reads. */
  read(query: PopQuery, topic: string, queueId: number, popped: Popped): void | Promise<void> {
    const { group } = query;
    const queue = { topic, group, queueId };
    const key = queueKey(topic, group, queueId);
    if (!this.#options.cursors.isWritable) return this.#refuse(queue, popped);
    const busy = this.#busy.get(key);
    if (busy !== undefined) {
      busy.isWanted = true;
      popped.otherRead = busy.reading;
      return this.#skipBusy(query, queue, popped);
    }
    this.#followReset(queue);
    const selection = this.#select(query, queue);
    const { from } = selection;
    if (from === undefined) return this.#skipBusy(query, queue, popped);
    const maxCount = query.maxCount - popped.messageCount;
    if (maxCount <= 0 || popped.byteCount >= MAX_POP_BYTES) {
      popped.restCount += this.#unread(topic, queueId, from);
      return;
    }
    const bad = this.#unreadable.get(key);
    if (bad?.offset === from && this.#options.clock.monotonicMs() < bad.retryAtMs) return;
    let result: GetResult | Promise<GetResult>;
    try {
      result = this.#get(topic, queueId, from, { maxCount, filter: query.filter, maxDistance: MAX_DISTANCE });
    } catch (error) {
      return this.#skipUnreadable(key, from, error);
    }
    if (!(result instanceof Promise)) return this.#take(query, queue, selection, result, popped);
    const { cursors } = this.#options;
    const { removalCount } = cursors;
    const reading = result.then(
      (result) => {
        // The messages of a deleted topic must not be leased at the offsets of its successor.
        if (cursors.removalCount !== removalCount) this.#discard(query, queue, popped);
        else this.#takeLate(query, queue, from, result, popped);
      },
      (error) => this.#skipUnreadable(key, from, error),
    ).finally(() => {
      // Wake only if delivery is possible, or waiting pops would wake each other forever.
      const { isWanted } = this.#busy.get(key)!;
      this.#busy.delete(key);
      if (isWanted && !popped.isRefused) this.#options.onQueueFree(topic, group, queueId);
    });
    this.#busy.set(key, { reading, isWanted: false });
    return reading;
  }

  /** Whether the topic has messages that a pop of the group may get. */
  isBehind(query: Pick<PopQuery, "group" | "order" | "attemptId">, config: TopicConfig): boolean {
    const { topicName: topic, readQueueNums } = config;
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      // Only an unordered read of the queue releases the messages of ordered pops.
      const cursor = this.#options.cursors.find(topic, query.group, queueId);
      if (query.order === "NONE" && cursor?.isOrdered && cursor.pending.size > 0) return true;
      const from = this.firstFree(query, topic, queueId);
      if (from !== undefined && this.#unread(topic, queueId, from) > 0) return true;
    }
    return false;
  }

  /** The offset from which a pop would read; undefined if it would have to wait. */
  firstFree(
    { group, order, attemptId }: Pick<PopQuery, "group" | "order" | "attemptId">,
    topic: string,
    queueId: number,
  ): number | undefined {
    const { cursors, store } = this.#options;
    const next = Math.max(cursors.nextOf(topic, group, queueId), store.minOffset(topic, queueId));
    return this.#selectionOf({ group, order, attemptId }, cursors.find(topic, group, queueId), next).from;
  }

  /** Whether a limit keeps the group from new messages of the queue. */
  isFull(cursor: Cursor): boolean {
    const { cursors, settings } = this.#options;
    const { maxPopsInFlight, maxPendingMessages } = settings();
    const { size } = cursor.pending;
    return size > maxPopsInFlight || (cursors.pendingCount >= maxPendingMessages && size >= MIN_PENDING);
  }

  #refuse({ topic, group, queueId }: GroupQueue, popped: Popped): void {
    popped.isRefused = true;
    popped.restCount += this.#unread(topic, queueId, this.#options.cursors.nextOf(topic, group, queueId));
  }

  #skipBusy({ order }: PopQuery, { topic, group, queueId }: GroupQueue, popped: Popped): void {
    popped.sawBusy = true;
    if (order !== "NONE") return;
    popped.restCount += this.#unread(topic, queueId, this.#options.cursors.nextOf(topic, group, queueId));
  }

  /** A bad sector, or an outage of tiered storage, blocks only its own queue. @throws any other error */
  #skipUnreadable(key: string, offset: number, error: unknown): void {
    if (!isMediumError(error) && !(error instanceof UnreachableError)) throw error;
    const isLogged = this.#unreadable.get(key)?.offset === offset;
    if (!isLogged && this.#unreadable.size >= MAX_UNREADABLE) this.#unreadable.clear();
    this.#unreadable.set(key, { offset, retryAtMs: this.#options.clock.monotonicMs() + UNREADABLE_PAUSE_MS });
    if (isLogged) return;
    const [queueId, topic, group] = key.split("@");
    logger.error(
      "{topic}, queue {queueId}: the message at {offset} can't be read, which blocks the queue for {group} " +
        "(skip it with `rmq offset reset`): {error}",
      { topic, queueId, offset, group, error },
    );
  }

  /** Ends a pending reset, and gives a group that has no offset the queue's first message. */
  #followReset({ topic, group, queueId }: GroupQueue): void {
    const { offsets, cursors, store } = this.#options;
    const reset = offsets.takeReset(group, topic, queueId);
    const next = cursors.nextOf(topic, group, queueId);
    if (reset !== undefined && reset !== next) offsets.commit(group, topic, queueId, reset);
    else if (next === NO_OFFSET) offsets.commit(group, topic, queueId, store.minOffset(topic, queueId));
  }

  #select(query: PopQuery, { topic, group, queueId }: GroupQueue): Selection {
    const { cursors } = this.#options;
    const cursor = cursors.find(topic, group, queueId);
    if (cursor?.isOrdered && query.order === "NONE") cursors.endOrder(cursor);
    return this.#selectionOf(query, cursor, cursor?.next ?? cursors.nextOf(topic, group, queueId));
  }

  #selectionOf(
    { group, order, attemptId }: Pick<PopQuery, "group" | "order" | "attemptId">,
    cursor: Cursor | undefined,
    next: number,
  ): Selection {
    const { cursors, clock } = this.#options;
    const isInPlace = cursors.retriesInPlace(group, order !== "NONE");
    return new Selection(cursor, next, {
      order,
      attemptId: order === "NONE" ? undefined : attemptId,
      isInPlace,
      takesNew: cursor === undefined || !this.isFull(cursor),
      nowMs: isInPlace ? clock.monotonicMs() : 0,
    });
  }

  /** Reads at `offset`, or at the nearest valid offset if it is out of range. */
  #get(topic: string, queueId: number, offset: number, limits: GetLimits): GetResult | Promise<GetResult> {
    const result = this.#options.store.getMessages(topic, queueId, offset, limits);
    if (result instanceof Promise || !isOutOfRange(result)) return result;
    if (this.#options.leavesOffsets()) return { ...result, nextBeginOffset: offset };
    logger.warn("{topic}, queue {queueId}: consumer offset {offset} is out of range; continuing at {next}", {
      topic,
      queueId,
      offset,
      next: result.nextBeginOffset,
    });
    return this.#options.store.getMessages(topic, queueId, result.nextBeginOffset, limits);
  }

  /** If the cursor was reset during the read, using the result would skip messages. */
  #takeLate(query: PopQuery, queue: GroupQueue, from: number, result: GetResult, popped: Popped): void {
    if (!this.#options.cursors.isWritable) return this.#refuse(queue, popped);
    this.#followReset(queue);
    const selection = this.#select(query, queue);
    if (selection.from === from) return this.#take(query, queue, selection, result, popped);
    this.#discard(query, queue, popped);
  }

  /** Makes the pop read the queue again. */
  #discard(query: PopQuery, queue: GroupQueue, popped: Popped): void {
    this.#skipBusy(query, queue, popped);
    popped.hasMore = true;
  }

  #take(query: PopQuery, queue: GroupQueue, selection: Selection, result: GetResult, popped: Popped): void {
    const { statistics, offsets: table } = this.#options;
    const { topic, group, queueId } = queue;
    const from = selection.from!;
    const { nextBeginOffset, maxOffset, messageCount } = result;
    if (messageCount === 0) statistics.onGetMiss();
    if (messageCount === 0 && nextBeginOffset === from) return;
    const offsets = queueOffsetsIn(topic, result.records);
    const firstOffset = offsets[0] ?? nextBeginOffset;
    if (firstOffset < from) {
      // Move back only to the end of an existing queue; a missing queue says nothing about the offset.
      if (result.status !== "NO_MATCHED_LOGIC_QUEUE") table.commit(group, topic, queueId, firstOffset);
      popped.hasMore ||= messageCount > 0;
      return;
    }
    const taken = this.#choose(query, topic, selection, result, offsets);
    this.#lease(query, queue, selection, offsets, nextBeginOffset, taken.leases);
    popped.restCount += Math.max(0, maxOffset - nextBeginOffset);
    if (taken.offsets.length === 0) {
      popped.hasMore ||= maxOffset > nextBeginOffset;
      return;
    }
    // A batch ack counts its distances from here.
    const startOffset = taken.offsets[taken.offsets.length - 1] - from <= MAX_DISTANCE
      ? from
      : taken.offsets[0];
    popped.queues.push({ retry: retryFlagOf(topic), queueId, startOffset, offsets: taken.offsets });
    popped.leased.push({ topic, queueId, offsets: taken.offsets });
    popped.messageCount += taken.offsets.length;
    popped.byteCount += taken.byteCount;
    popped.reads.push(result);
    popped.records.push(...this.#recordsForClient(query, topic, startOffset, taken.records));
    if (query.order !== "NONE") popped.attempts.push(...taken.attempts);
    this.#options.counts.onPut(topic, group, "CK", "PUT_OK");
    statistics.onDelivered(query.topic, groupOfName(group), taken.offsets.length, taken.byteCount);
  }

  #choose(query: PopQuery, topic: string, selection: Selection, result: GetResult, offsets: number[]): Taken {
    const fresh = this.#freshLease(query);
    const mayBeShared = topic !== query.topic && retryFlagOf(topic) === RetryFlag.V1;
    if (selection.takesAll && !mayBeShared && parseLiteQueue(topic) === undefined) {
      const { records, byteCount } = result;
      const attempts = query.order === "NONE" ? [] : offsets.map(() => 0);
      return { records, offsets, attempts, byteCount, leases: offsets.map((offset) => [offset, fresh]) };
    }
    const taken = {
      records: [] as Uint8Array[],
      offsets: [] as number[],
      attempts: [] as number[],
      byteCount: 0,
    };
    const group = groupOfName(query.group);
    const stored = mapRecords(result.records, (bytes, at) => bytes.subarray(at, at + bytes.readInt32BE(at)));
    for (const [index, bytes] of stored.entries()) {
      const offset = offsets[index];
      const record = requireRecord(bytes, 0, false);
      const properties = parseProperties(record.properties);
      if ((liteAddresseeOf(record.topic, properties) ?? group) !== group) continue;
      const isForeign = mayBeShared && !selection.isFree(offset) &&
        this.#options.retries.isForeign(topic, group, properties);
      const key = query.order === "KEY" ? keyOf(properties) : NO_KEY;
      const lease = isForeign ? undefined : selection.offer(offset, key, fresh);
      if (lease === undefined) continue;
      // Only the response to an ordered pop has a field for the attempts.
      taken.records.push(query.order === "NONE" ? withAttempts(bytes, lease.attempts) : bytes);
      taken.offsets.push(offset);
      taken.attempts.push(lease.attempts);
      taken.byteCount += bytes.length;
    }
    return { ...taken, leases: selection.leases() };
  }

  #freshLease({ popTimeMs, invisibleMs, order, attemptId, isRenewed, holder }: PopQuery): Lease {
    return {
      token: popTimeMs,
      dueMs: this.#options.clock.monotonicMs() + invisibleMs,
      attempts: 0,
      isSuspended: false,
      key: NO_KEY,
      attemptId: order === "NONE" ? undefined : attemptId,
      renewalMs: isRenewed ? invisibleMs : 0,
      inherited: undefined,
      holder,
    };
  }

  /** @param found the offsets that a read up to `endOffset` has returned */
  #lease(
    { order }: PopQuery,
    queue: GroupQueue,
    selection: Selection,
    found: readonly number[],
    endOffset: number,
    leases: readonly Leased[],
  ): void {
    const { cursors } = this.#options;
    const from = selection.from!;
    const cursor = cursors.find(queue.topic, queue.group, queue.queueId) ?? cursors.open(queue, from);
    // Pending messages that the read has passed over are gone, or no longer match the filter.
    for (const offset of from < cursor.next ? cursor.pending.keys() : []) {
      if (offset >= endOffset) break;
      if (offset >= from && selection.isFree(offset) && !found.includes(offset)) {
        cursors.finish(cursor, offset);
      }
    }
    cursor.isOrdered = order !== "NONE";
    const next = selection.takesNew ? Math.max(cursor.next, endOffset) : cursor.next;
    const isHeld = ([offset]: Leased) => offset >= cursor.next || cursor.pending.has(offset);
    cursors.lease(cursor, next, selection.takesAll ? leases : leases.filter(isHeld));
  }

  #recordsForClient(
    query: PopQuery,
    topic: string,
    startOffset: number,
    records: readonly Uint8Array[],
  ): readonly Uint8Array[] {
    if (topic === query.topic || !isRetryTopic(topic) || this.#options.settings().popShowsRetryTopic) {
      return records;
    }
    const { popTimeMs, invisibleMs } = query;
    const { brokerName } = this.#options;
    const retry = retryFlagOf(topic);
    const pop = {
      startOffset,
      popTimeMs,
      invisibleMs,
      reviveQueueId: CURSOR_REVIVE_QUEUE,
      retry,
      brokerName,
    };
    return withOriginalTopic(query.topic, pop, records);
  }

  #unread(topic: string, queueId: number, offset: number): number {
    return Math.max(0, this.#options.store.maxOffset(topic, queueId) - Math.max(0, offset));
  }
}

const MAX_UNREADABLE = 1000;
/** Retry interval for an unreadable message, regardless of the pop rate. */
const UNREADABLE_PAUSE_MS = 5000;
/** No further queue is read beyond this size: clients reject frames over 16 MiB. */
export const MAX_POP_BYTES = 4 << 20;
/** A batch ack has one bit for each offset from its start offset. */
const MAX_DISTANCE = MAX_BITS - 1;
/** At the broker's limit, a queue with fewer pending messages is still served. */
const MIN_PENDING = 32;

function isOutOfRange({ status }: GetResult): boolean {
  return status === "OFFSET_TOO_SMALL" || status === "OFFSET_OVERFLOW_BADLY" ||
    status === "OFFSET_FOUND_NULL";
}

/** Messages without a message group share one key. So do groups with the same hash, which only makes them wait. */
function keyOf(properties: ReadonlyMap<string, string>): number {
  return NO_KEY + 1 + (crc32(properties.get(Property.SHARDING_KEY) ?? "") >>> 4);
}
