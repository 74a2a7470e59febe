// SPDX-License-Identifier: Apache-2.0
/**
 * Reads messages for a pop, queue by queue, and leases them in the group's cursors. The response must wait until
 * the leases are stored. [RMQ PopMessageProcessor.popMsgFromQueue]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { CURSOR_REVIVE_QUEUE, retryFlagOf } from "../../protocol/pop_receipt.ts";
import { isMediumError } from "../../store/files/files.ts";
import { RepairPendingError } from "../../store/read/damage_guard.ts";
import { mayExpire } from "../../store/retention/expired_records.ts";
import type { GetLimits, GetResult, ReadableQueues } from "../../store/types.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import type { Cursor, GroupQueue } from "./cursors/cursor.ts";
import type { Cursors } from "./cursors/cursors.ts";
import { type Leased, NO_KEY } from "./cursors/lease.ts";
import { type NextInLine, nextInLine } from "./cursors/next_in_line.ts";
import { MAX_DISTANCE, Selection } from "./cursors/selection.ts";
import { byteCountOf, type Fetched, fetchRuns, type Run, runsOf } from "./fetch.ts";
import type { LeasedCopies } from "./leased_copies.ts";
import type { LoneDeliveries } from "./lone_deliveries.ts";
import { hasLookedFarEnough, holdsTooMany, lookAheadCount, type PendingLimits } from "./pending_limits.ts";
import type { PopCounts } from "./pop_counts.ts";
import type { Popped, PopQuery } from "./popped.ts";
import { queueKey } from "./queue_key.ts";
import { queueOffsetsIn } from "../queue_records.ts";
import { withOriginalTopic } from "./record_views.ts";
import type { Retries } from "./retries.ts";
import {
  commonKeyOf,
  firstLease,
  looksAhead,
  placedRecords,
  recordsByOffset,
  type Taken,
  takesAll,
  Taking,
} from "./taking.ts";

const logger = getLogger(["rmq", "pop"]);

export interface PopReaderOptions {
  store: ReadableQueues;
  leased: Pick<LeasedCopies, "read" | "has" | "onPopped">;
  offsets: Pick<ConsumerOffsets, "commit" | "takeReset" | "hasPendingReset">;
  cursors: Cursors;
  retries: Pick<Retries, "isForeign">;
  lone: Pick<LoneDeliveries, "takesSuspect" | "onLeft">;
  counts: Pick<PopCounts, "onPut">;
  statistics: {
    onDelivered(topic: string, group: string, messageCount: number, byteCount: number): void;
    onGetMiss(): void;
  };
  /** Called when a queue that a pop skipped as busy can be read again. */
  onQueueFree: (topic: string, group: string, queueId: number) => void;
  clock: Pick<Clock, "monotonicMs" | "nowMs">;
  brokerName: string;
  /** True on a slave that must not correct out-of-range offsets: its master may have those messages. */
  leavesOffsets: () => boolean;
  settings: () => PopReaderSettings;
}

export interface PopReaderSettings extends PendingLimits {
  /** Messages of retry topics show the retry topic's name. */
  readonly popShowsRetryTopic: boolean;
}

/** The part of a pop that decides which messages are free for it. */
type Asker = Pick<PopQuery, "group" | "order" | "attemptId" | "maxAttempts" | "isOneKey">;

/** One pop at one queue. While it finds nothing to deliver, it reads several times. */
interface Visit {
  readonly query: PopQuery;
  readonly queue: GroupQueue;
  /** By `queueKey`. */
  readonly key: string;
  readonly popped: Popped;
  /** What it has examined in vain. */
  messageCount: number;
  byteCount: number;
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
    const reading = this.#visit({ query, queue, key, popped, messageCount: 0, byteCount: 0 })?.finally(() => {
      // Wake only if delivery is possible, or waiting pops would wake each other forever.
      const { isWanted } = this.#busy.get(key)!;
      this.#busy.delete(key);
      if (isWanted && !popped.isRefused) this.#options.onQueueFree(topic, group, queueId);
    });
    if (reading !== undefined) this.#busy.set(key, { reading, isWanted: false });
    return reading;
  }

  /**
   * Tells the queues of the pop's own topic that have only busy keys. Idle workers ask this of every queue after
   * every delivery, so what the queues share is looked up once. The test is valid until the next wait.
   */
  busyKeysTest({ topic, group, order, attemptId }: PopQuery): ((queueId: number) => boolean) | undefined {
    const { cursors, offsets, store, clock, settings } = this.#options;
    const row = order === "KEY" && cursors.isWritable ? cursors.byQueue(topic, group) : undefined;
    if (row === undefined || offsets.hasPendingReset(group, topic)) return undefined;
    const nowMs = clock.monotonicMs();
    const limits = settings();
    return (queueId) => {
      const cursor = row.get(queueId);
      const lines = cursor?.lines;
      if (!lines?.isOrdered || !cursor!.isOrdered || cursor!.pending.size === 0) return false;
      if (!lines.isBusyFor(attemptId) || lines.nextDueMs <= nowMs) return false;
      const hasNoNew = cursor!.next === store.maxOffset(topic, queueId) ||
        hasLookedFarEnough(cursor!, limits);
      return hasNoNew && cursor!.floor >= store.minOffset(topic, queueId);
    };
  }

  #visit(visit: Visit): Promise<void> | undefined {
    const { query, queue, key, popped } = visit;
    const { topic, group, queueId } = queue;
    const { cursors, clock } = this.#options;
    const cursor = this.#cursorFor(visit);
    const next = cursor?.next ?? cursors.nextOf(topic, group, queueId);
    // A full response only asks whether another pop should be woken.
    if (query.order === "KEY" && cursor?.lines?.readyCount && popped.roomFor(query) <= 0) {
      popped.restCount += cursor.lines.readyCount + this.#unread(topic, queueId, next);
      return;
    }
    const isPlain = takesAll(query, topic) && !cursors.retriesInPlace(queue, false);
    const inLine = this.#nextInLine(visit, cursor);
    const selection = isPlain || inLine ? undefined : this.#select(visit, cursor);
    const runs = inLine
      ? [{ offset: inLine.offset, count: inLine.count, isNew: false }]
      : this.#runsFor(visit, cursor, selection, next);
    if (runs.length === 0) {
      this.#noteLeft(visit, selection);
      return void this.#skipBusy(query, queue, popped);
    }
    if (popped.roomFor(query) <= 0) {
      popped.restCount += (selection?.plan.length ?? 0) + this.#unread(topic, queueId, next);
      return;
    }
    const from = runs[0].offset;
    const bad = this.#unreadable.get(key);
    if (bad?.offset === from && clock.monotonicMs() < bad.retryAtMs) return;
    const { filter } = query;
    let fetched: Fetched[] | Promise<Fetched[]>;
    try {
      fetched = fetchRuns(
        runs,
        ({ offset, count, isNew }) => {
          // Only a look-ahead reads more than the response can take.
          const isBulk = count > query.maxCount;
          const read = () =>
            this.#get(topic, queueId, offset, {
              maxCount: count,
              filter,
              maxDistance: MAX_DISTANCE,
              isBulk,
            });
          return isNew ? read() : this.#options.leased.read(queue, offset, count, read);
        },
      );
    } catch (error) {
      return void this.#skipUnreadable(key, from, error);
    }
    if (!(fetched instanceof Promise)) {
      if (inLine && isIntact(fetched[0])) return this.#takeInLine(visit, cursor!, inLine, fetched[0].result);
      return isPlain
        ? this.#takeAll(visit, cursor, fetched[0])
        : this.#take(visit, cursor, selection, fetched);
    }
    const { removalCount } = cursors;
    return fetched.then((fetched) => {
      if (!cursors.isWritable) return this.#refuse(queue, popped);
      // After a reset or a deletion, the offsets of the read would skip messages or name others.
      const isCurrent = cursors.removalCount === removalCount && this.#cursorFor(visit) === cursor &&
        cursors.nextOf(topic, group, queueId) === next;
      if (!isCurrent) return this.#discard(query, queue, popped);
      return isPlain
        ? this.#takeAll(visit, cursor, fetched[0])
        : this.#take(visit, cursor, undefined, fetched);
    }, (error) => this.#skipUnreadable(key, from, error));
  }

  #nextInLine({ query, queue: { topic, queueId }, popped }: Visit, cursor: Cursor | undefined) {
    const { order, attemptId, isOneKey = false } = query;
    if (order !== "KEY" || !cursor?.isOrdered || query.mixed !== undefined) return undefined;
    const { clock, store } = this.#options;
    const found = nextInLine(cursor, {
      room: popped.roomFor(query),
      isOneKey,
      attemptId,
      nowMs: clock.monotonicMs(),
    });
    return found && cursor.floor >= store.minOffset(topic, queueId) ? found : undefined;
  }

  /** @param selection undefined if the pop takes all that it reads */
  #runsFor(visit: Visit, cursor: Cursor | undefined, selection: Selection | undefined, next: number): Run[] {
    const { query, queue: { topic, queueId }, popped } = visit;
    if (selection === undefined) {
      return cursor && this.isFull(cursor)
        ? []
        : [{ offset: next, count: popped.roomFor(query), isNew: true }];
    }
    const runs = runsOf(selection.plan);
    // A leased message that has expired would block its key. Only a read can tell that it is gone.
    const mayHaveExpired = query.order !== "NONE" && cursor !== undefined && cursor.pending.size > 0 &&
      cursor.floor < this.#options.store.minOffset(topic, queueId) && selection.plan[0] !== cursor.floor;
    if (mayHaveExpired) runs.unshift({ offset: cursor.floor, count: 1, isNew: false });
    const isAtEnd = query.order === "KEY" && !!cursor?.pending.size &&
      next === this.#options.store.maxOffset(topic, queueId);
    if (!selection.wantsNew || isAtEnd) return runs;
    const aheadCount = query.order === "KEY" && cursor !== undefined
      ? lookAheadCount(
        cursor,
        Math.max(visit.messageCount, Math.min(cursor.busyRunCount, MAX_VISIT_MESSAGES)),
        this.#options.settings(),
      )
      : 0;
    const count = Math.max(popped.roomFor(query) - selection.plan.length, aheadCount);
    runs.push({ offset: next, count, isNew: true });
    return runs;
  }

  /** Whether the topic has messages that a pop of the group may get. */
  isBehind(query: Asker, config: TopicConfig): boolean {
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
  firstFree(asker: Asker, topic: string, queueId: number): number | undefined {
    const { cursors, store } = this.#options;
    const cursor = cursors.find(topic, asker.group, queueId);
    const { plan, isBlocked } = this.#selectionOf(asker, topic, cursor, 1, true);
    if (isBlocked) return undefined;
    if (plan.length > 0 && this.#options.leased.has({ topic, queueId }, plan[0])) return plan[0];
    return Math.max(plan[0] ?? cursors.nextOf(topic, asker.group, queueId), store.minOffset(topic, queueId));
  }

  /** Whether a limit on unacknowledged messages keeps the group from new messages of the queue. */
  isFull(cursor: Cursor): boolean {
    return holdsTooMany(cursor, this.#options.settings());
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
    // The store reports what it is repairing.
    if (isLogged || error instanceof RepairPendingError) return;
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

  /** The queue's cursor, once it is ready for this kind of pop. */
  #cursorFor({ query, queue, popped }: Visit): Cursor | undefined {
    const { order } = query;
    const { cursors, clock } = this.#options;
    this.#followReset(queue);
    const cursor = cursors.find(queue.topic, queue.group, queue.queueId);
    if (!cursor?.isOrdered) return cursor;
    if (order === "NONE") cursors.endOrder(cursor);
    else if (order === "KEY") cursor.takeEarlyAcks();
    else if (popped.roomFor(query) > 0 && !cursor.isLeased(clock.monotonicMs())) {
      return cursors.undoEarlyAcks(cursor);
    }
    return cursor;
  }

  #select({ query, queue, popped }: Visit, cursor: Cursor | undefined): Selection {
    const takesSuspect = popped.messageCount === 0 && this.#options.lone.takesSuspect(query);
    return this.#selectionOf(query, queue.topic, cursor, popped.roomFor(query), takesSuspect);
  }

  #selectionOf(
    asker: Asker,
    topic: string,
    cursor: Cursor | undefined,
    room: number,
    takesSuspect: boolean,
  ): Selection {
    const { group, order, attemptId, maxAttempts } = asker;
    const { cursors, clock, settings } = this.#options;
    const isInPlace = cursors.retriesInPlace({ topic, group }, order !== "NONE");
    return new Selection(cursor, {
      order,
      attemptId: order === "NONE" ? undefined : attemptId,
      isInPlace,
      takesNew: cursor === undefined || !(this.isFull(cursor) || hasLookedFarEnough(cursor, settings())),
      room,
      isOneKey: order === "KEY" && asker.isOneKey === true,
      maxAttempts,
      takesSuspect,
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

  /** Makes the pop read the queue again. */
  #discard(query: PopQuery, queue: GroupQueue, popped: Popped): void {
    this.#skipBusy(query, queue, popped);
    popped.hasMore = true;
  }

  /** The usual pop: unordered, of new messages, none of which needs to be decoded. */
  #takeAll(visit: Visit, known: Cursor | undefined, { offset: from, result }: Fetched): undefined {
    const { query, queue, popped } = visit;
    const { cursors, statistics, clock } = this.#options;
    const { records, byteCount, messageCount, nextBeginOffset, maxOffset } = result;
    if (messageCount === 0) statistics.onGetMiss();
    if (messageCount === 0 && nextBeginOffset === from) return;
    const offsets = queueOffsetsIn(queue.topic, records);
    if ((offsets[0] ?? nextBeginOffset) < from) return void this.#moveBack(queue, result, offsets, popped);
    const lease = firstLease(query, clock.monotonicMs());
    const leases = offsets.map((offset): Leased => [offset, lease]);
    cursors.lease(known ?? cursors.open(queue, from), nextBeginOffset, leases);
    popped.restCount += Math.max(0, maxOffset - nextBeginOffset);
    if (messageCount > 0) {
      popped.reads.push(result);
      this.#deliver(visit, from, { records, offsets, attempts: [], byteCount, leases });
    } else if (maxOffset > nextBeginOffset) {
      popped.hasMore = true;
      // Without a filter, the read has passed expired messages, which must not make the queue look empty.
      popped.isLookingAhead ||= query.filter === undefined;
    }
  }

  #takeInLine(visit: Visit, cursor: Cursor, { offset, count, key }: NextInLine, read: GetResult): undefined {
    const { query, popped } = visit;
    const { cursors, clock } = this.#options;
    const lease = firstLease(query, clock.monotonicMs(), key);
    const offsets: number[] = [];
    while (offsets.length < count) offsets.push(offset + offsets.length);
    const leases = offsets.map((one): Leased => [one, lease]);
    cursors.lease(cursor, cursor.next, leases);
    popped.restCount += this.#restOf(cursor);
    popped.isComplete = query.isOneKey === true;
    popped.reads.push(read);
    const { records, byteCount } = read;
    this.#deliver(visit, offset, { records, offsets, attempts: offsets.map(() => 0), byteCount, leases });
  }

  /** The messages that another pop by key might get. */
  #restOf(cursor: Cursor): number {
    const { topic, queueId, next, lines } = cursor;
    const looksFurther = !hasLookedFarEnough(cursor, this.#options.settings());
    return lines!.readyCount + (looksFurther ? this.#unread(topic, queueId, next) : 0);
  }

  /** @param planned undefined if the cursor may have changed since the reads were planned */
  #take(
    visit: Visit,
    known: Cursor | undefined,
    planned: Selection | undefined,
    fetched: readonly Fetched[],
  ): Promise<void> | undefined {
    const { query, queue, popped } = visit;
    const { topic, queueId } = queue;
    const { cursors, statistics } = this.#options;
    if (known !== undefined && this.#passBusyRun(visit, known, fetched)) {
      return this.#unread(topic, queueId, known.next) > 0 ? this.#lookFurther(visit, fetched, 0) : undefined;
    }
    if (fetched.every(({ result }) => result.messageCount === 0)) statistics.onGetMiss();
    const { pending, goneCount } = this.#finishGone(known, fetched);
    const selection = (goneCount === 0 ? planned : undefined) ?? this.#select(visit, known);
    const last = fetched.at(-1)!;
    // Without its pending messages, a line would send its new ones past them or set them aside in vain.
    const fresh = last.isNew && selection.wantsNew && goneCount === 0 ? last : undefined;
    const offsets = fresh === undefined ? [] : queueOffsetsIn(topic, fresh.result.records);
    if (fresh !== undefined && (offsets[0] ?? fresh.result.nextBeginOffset) < fresh.offset) {
      return void this.#moveBack(queue, fresh.result, offsets, popped);
    }
    const isStale = planned === undefined && selection.plan.some((offset) => !pending.has(offset));
    popped.hasMore ||= isStale;
    const hasAdvanced = fresh !== undefined && fresh.result.nextBeginOffset > fresh.offset;
    if (!hasAdvanced && pending.size === 0 && goneCount === 0) return void this.#noteLeft(visit, selection);
    const unexamined = hasAdvanced ? placedRecords(fresh.result, offsets) : [];
    const limit = topic === query.topic ? query.fence?.limitOf(queueId) : undefined;
    const taken = new Taking(this.#options, query, topic).select(selection, pending, unexamined, limit);
    const cursor = known ?? cursors.open(queue, last.offset);
    const from = cursor.next;
    const next = hasAdvanced ? Math.min(fresh.result.nextBeginOffset, selection.stopOffset) : from;
    cursor.isOrdered = query.order !== "NONE";
    if (hasAdvanced) cursor.busyRunCount = 0;
    cursors.lease(cursor, next, taken.leases);
    this.#noteLeft(visit, selection);
    const unreadCount = this.#unread(topic, queueId, next);
    if (taken.offsets.length > 0) {
      popped.restCount += unreadCount + (cursor.lines?.readyCount ?? 0);
      popped.isComplete = selection.isComplete;
      popped.hasSuspect = selection.hasSuspect;
      for (const { result } of fetched) popped.reads.push(result);
      return void this.#deliver(visit, Math.min(from, taken.offsets[0]), taken);
    }
    const hasMore = goneCount > 0 || (next > from && unreadCount > 0);
    if (hasMore && (query.order === "KEY" || goneCount > 0 || query.filter === undefined || query.mixed)) {
      return this.#lookFurther(visit, fetched, goneCount);
    }
    popped.hasMore ||= hasMore;
    popped.restCount += unreadCount;
    return undefined;
  }

  /** Sets a read aside as a whole, if no key is free and all its messages are new and of one busy key. */
  #passBusyRun(
    { query, queue }: Visit,
    cursor: Cursor,
    [{ offset, isNew, result }]: readonly Fetched[],
  ): boolean {
    const { cursors, clock } = this.#options;
    const { messageCount, nextBeginOffset } = result;
    const isWhole = isNew && messageCount > 0 && nextBeginOffset === offset + messageCount;
    if (!isWhole || !cursor.isOrdered || !looksAhead(query, queue.topic)) return false;
    if (query.fence?.holds(queue.queueId)) return false;
    const lines = cursor.linesAt(clock.monotonicMs(), true);
    if (!lines.isBusyFor(query.attemptId) || lines.ofKey(NO_KEY) !== undefined) return false;
    const key = commonKeyOf(result);
    const line = key === undefined ? undefined : lines.ofKey(key);
    if (line === undefined) return false;
    cursors.extendLine(cursor, line, nextBeginOffset);
    cursor.busyRunCount += messageCount;
    return true;
  }

  #lookFurther(visit: Visit, fetched: readonly Fetched[], goneCount: number): Promise<void> | undefined {
    for (const { result } of fetched) result.giveBack?.();
    const examinedCount = fetched.reduce(
      (sum, { offset, result }) => sum + result.nextBeginOffset - offset,
      0,
    );
    visit.messageCount += Math.max(1, goneCount, examinedCount);
    visit.byteCount += byteCountOf(fetched);
    if (visit.messageCount < MAX_VISIT_MESSAGES && visit.byteCount < MAX_VISIT_BYTES) {
      return this.#visit(visit);
    }
    visit.popped.hasMore = true;
    visit.popped.isLookingAhead = true;
    visit.popped.restCount++;
    return undefined;
  }

  #noteLeft({ query, popped }: Visit, selection: Selection | undefined): void {
    if (!selection?.hasLeftSuspect) return;
    if (popped.messageCount === 0) return this.#options.lone.onLeft(query);
    // A suspect that only the company has kept from this response is for the next.
    popped.hasMore = true;
    popped.restCount++;
  }

  /**
   * Finishes the pending messages that a read of their own offsets has passed over: they have expired, or no longer
   * match the filter. A read that fails finishes nothing.
   * @returns the other messages of these reads
   */
  #finishGone(cursor: Cursor | undefined, fetched: readonly Fetched[]) {
    const { cursors } = this.#options;
    const pending = new Map<number, Uint8Array>();
    if (cursor === undefined) return { pending, goneCount: 0 };
    const countBefore = cursor.pending.size;
    for (const { offset: from, count, isNew, result } of fetched) {
      if (isNew) continue;
      const found = recordsByOffset(cursor.topic, result);
      const firstKept = Math.min(result.minOffset, result.nextBeginOffset, cursor.next, ...found.keys());
      // The queue begins later, so that all before its start go at once.
      if (firstKept > Math.max(from, cursor.floor)) cursors.raise(cursor, firstKept);
      for (let offset = from; offset < Math.min(from + count, result.nextBeginOffset); offset++) {
        if (found.has(offset)) pending.set(offset, found.get(offset)!);
        else if (cursor.pending.has(offset)) cursors.finish(cursor, offset);
      }
    }
    return { pending, goneCount: countBefore - cursor.pending.size };
  }

  /** The group is beyond the end of its queue. */
  #moveBack(
    { topic, group, queueId }: GroupQueue,
    result: GetResult,
    offsets: number[],
    popped: Popped,
  ): void {
    // A missing queue says nothing about the offset.
    if (result.status !== "NO_MATCHED_LOGIC_QUEUE") {
      this.#options.offsets.commit(group, topic, queueId, offsets[0] ?? result.nextBeginOffset);
    }
    popped.hasMore ||= result.messageCount > 0;
  }

  /** @param from where the read began */
  #deliver({ query, queue: { topic, group, queueId }, popped }: Visit, from: number, taken: Taken): void {
    const { offsets, byteCount } = taken;
    this.#options.leased.onPopped(topic, queueId, taken.records);
    // A batch ack counts its distances from here.
    const startOffset = offsets[offsets.length - 1] - from <= MAX_DISTANCE ? from : offsets[0];
    popped.queues.push({ retry: retryFlagOf(topic), queueId, startOffset, offsets });
    popped.leased.push({ topic, queueId, offsets });
    popped.messageCount += offsets.length;
    popped.byteCount += byteCount;
    popped.records.push(...this.#recordsForClient(query, topic, startOffset, taken.records));
    popped.attempts.push(...taken.attempts);
    this.#options.counts.onPut(topic, group, "CK", "PUT_OK");
    this.#options.statistics.onDelivered(query.topic, groupOfName(group), offsets.length, byteCount);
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
/** A pop that has examined this much of a queue in vain lets other requests run before it goes on. */
const MAX_VISIT_MESSAGES = 1024;
const MAX_VISIT_BYTES = 1 << 20;

/** Whether a read has all the messages of its run and no others, and none of them has a time to live. */
function isIntact({ offset, count, result }: Fetched): boolean {
  return result.messageCount === count && result.nextBeginOffset === offset + count && !mayExpire(result);
}

function isOutOfRange({ status }: GetResult): boolean {
  return status === "OFFSET_TOO_SMALL" || status === "OFFSET_OVERFLOW_BADLY" ||
    status === "OFFSET_FOUND_NULL";
}
