// SPDX-License-Identifier: Apache-2.0
/**
 * Tracks which half messages are open, and settles them.
 *
 * All state is in the log: half messages, committed messages, and op messages that list the settled offsets.
 * The final message is stored before its op message, so a crash between the two repeats a check but loses
 * nothing.
 *
 * As in Apache, progress is saved as the consumer offsets of `CID_RMQ_SYS_TRANS`. They advance only after the
 * records they depend on are flushed, so a power failure may repeat checks but loses no transaction.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { decodeQueueRead, type QueueRead } from "../../protocol/message/records.ts";
import {
  type Appended,
  type AppendKind,
  type MessageDraft,
  type ReadableQueues,
  type StoredHost,
  StoreRefusedError,
} from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import { isDeposed } from "../durability/put_outcome.ts";
import { placeOfMessage, type PlaceWatch, type UnreadablePlaces } from "../state/unreadable_places.ts";
import type { Statistics } from "../stats/statistics.ts";
import { HALF_QUEUE_ID, HALF_TOPIC, TRANSACTION_GROUP } from "./half.ts";
import { OpLog, type OpLogSettings } from "./op_log.ts";
import { halfOffsetsOf, OP_TOPIC } from "./op_message.ts";
import { FinishedHalves } from "./finished_halves.ts";

const logger = getLogger(["rmq", "broker"]);

export interface TransactionStore extends ReadableQueues {
  /** End of the log as appended. */
  readonly maxPhysicalOffset: number;
  readonly writtenOffset: number;
  readonly flushedOffset: number;
  flush(): Promise<void>;
  append(draft: MessageDraft, kind?: AppendKind): Appended;
  queueEntry(
    topic: string,
    queueId: number,
    queueOffset: number,
  ): { readonly physicalOffset: number } | undefined;
}

export interface TransactionsOptions {
  store: TransactionStore;
  /** Calls back once the log up to `endOffset` is as durable as a send requires. */
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
  };
  statistics: Pick<Statistics, "onStored">;
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  storeHost: StoredHost;
  settings: () => OpLogSettings;
}

type OnEnd = (outcome: Outcome, counts: boolean) => void;

/** How often progress is committed; matches the flush interval of consumer offsets. */
const PROGRESS_INTERVAL_MS = 5000;
/** Size limit of `#moved`. */
const MAX_MOVED = 100_000;
/** Size limit of `#decided`. */
const MAX_DECIDED = 100_000;
const GIVEN_UP = -1;
/** Limit on remembered settled offsets before the first open one; Apache's copies refer to them. */
const MAX_SETTLED_BEFORE = 1_000_000;

export class Transactions {
  #options: TransactionsOptions;
  #settled: FinishedHalves;
  #ops: OpLog;
  /** Half messages whose outcome is being written. */
  #ending = new Set<number>();
  /** Half messages being renewed or given up, with the decisions that arrived meanwhile. */
  #moving = new Map<number, (() => void)[]>();
  /** Maps a moved half message's old offset to its new one, or to `GIVEN_UP`. */
  #moved = new Map<number, number>();
  /** From this offset on, a half message that is settled and not in `#moved` was decided by its producer. */
  #knownFrom: number;
  /** Offsets before `#knownFrom` that were decided since startup, to detect repeated decisions. */
  #decided = new Set<number>();
  #settledBefore = new Set<number>();
  /** See `whenEnded`; by the current offset of the half message. */
  readonly #watchers = new Map<number, () => void>();
  /** The range of op messages still to replay. */
  #opsAtStart: { offset: number; end: number };
  #recovering: Promise<void> | undefined;
  #due: { half: number; op: number; writtenOffset: number } | undefined;
  #committed: { half: number; op: number };
  #timer: Timer | undefined;
  #isStopped = false;
  #watch: PlaceWatch;

  constructor(options: TransactionsOptions) {
    this.#options = options;
    this.#watch = options.unreadable.watch();
    const half = this.#committedOffset(HALF_TOPIC);
    const op = this.#committedOffset(OP_TOPIC);
    this.#settled = new FinishedHalves(half);
    this.#ops = new OpLog({
      store: options.store,
      whenStored: options.whenStored,
      clock: options.clock,
      storeHost: options.storeHost,
      settings: options.settings,
      onStored: (appended) => this.#count(OP_TOPIC, appended),
    }, op);
    this.#knownFrom = options.store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    this.#opsAtStart = { offset: op, end: options.store.maxOffset(OP_TOPIC, HALF_QUEUE_ID) };
    this.#committed = { half, op };
  }

  start(): void {
    this.#timer = this.#options.clock.every(PROGRESS_INTERVAL_MS, () => this.keepProgress());
    this.recovered().catch((error) => logger.error("op messages can't be read yet: {error}", { error }));
  }

  /** Writes batched op messages, flushes and commits the progress. */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#recovering?.catch(() => {});
    this.#ops.stop();
    try {
      await this.#options.store.flush();
      this.keepProgress();
    } catch (error) {
      if (!isDeposed(error)) {
        logger.error("settled transactions may be checked again after the next start: {error}", { error });
      }
    }
  }

  get isRunning(): boolean {
    return this.#timer !== undefined && !this.#isStopped;
  }

  /** Offset of the first half that is open. */
  get firstOpen(): number {
    return this.#settled.first;
  }

  get openCount(): number {
    return this.#settled.openCount(this.#options.store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID));
  }

  isOpen(halfOffset: number): boolean {
    return !this.#settled.has(halfOffset);
  }

  /** The first offset in [from, end) that is open and not being settled, or `end` if there is none. */
  nextOpen(from: number, end: number): number {
    let offset = this.#settled.nextOpen(from, end);
    while (offset < end && this.#ending.has(offset)) offset = this.#settled.nextOpen(offset + 1, end);
    return offset;
  }

  /** The number of consecutive open offsets starting at `from`, at most `max`. */
  openRun(from: number, end: number, max: number): number {
    let count = 1;
    while (count < max && from + count < end && this.nextOpen(from + count, end) === from + count) count++;
    return count;
  }

  /** Resolves once the op messages are replayed. No check may be sent earlier. @throws read errors */
  recovered(): Promise<void> {
    this.#recovering ??= this.#replayOps().catch((error) => {
      this.#recovering = undefined;
      throw error;
    });
    return this.#recovering;
  }

  /**
   * Applies a producer's decision. `final` is the committed message, or undefined for a rollback. The first
   * decision wins; repeats are ignored as long as this process remembers it.
   * @param onEnd also receives whether this decision took effect
   * @throws if the store rejects the final message; the transaction stays open
   */
  end(halfOffset: number, final: MessageDraft | undefined, onEnd: OnEnd): void {
    const offset = this.#currentOffsetOf(halfOffset);
    const waiting = this.#moving.get(offset);
    if (waiting !== undefined) {
      waiting.push(() => this.#endLater(offset, final, onEnd));
      return;
    }
    const isKnown = offset >= this.#knownFrom ? this.#settled.has(offset) : this.#decided.has(offset);
    if ((isKnown && !this.#moved.has(offset)) || this.#ending.has(offset)) {
      // The first decision may not be durable yet, even if its own wait has timed out.
      const { store, whenStored } = this.#options;
      return whenStored(store.maxPhysicalOffset, (outcome) => onEnd(outcome, false));
    }
    this.#settle(offset, final, (outcome) => {
      const counts = !(outcome instanceof Error);
      if (counts) this.#tellEnded(offset);
      if (counts && offset < this.#knownFrom) this.#noteDecided(offset);
      // A transaction that was given up can be decided only once.
      if (counts && this.#moved.get(offset) === GIVEN_UP) this.#moved.delete(offset);
      onEnd(outcome, counts);
    });
  }

  /** Calls `listener` once the transaction is decided, given up or lost. A half message has one listener. */
  whenEnded(halfOffset: number, listener: () => void): void {
    const offset = this.#currentOffsetOf(halfOffset);
    if (this.#settled.has(offset)) listener();
    else this.#watchers.set(offset, listener);
  }

  /** Replaces a half message with a new copy. @throws store errors */
  renew(halfOffset: number, draft: MessageDraft, kind?: AppendKind): Promise<Appended> {
    return this.#move(halfOffset, draft, true, kind);
  }

  /** Moves a half message out of the half topic, which ends its checks. @throws store errors */
  giveUp(halfOffset: number, draft: MessageDraft): Promise<Appended> {
    return this.#move(halfOffset, draft, false);
  }

  /** Marks a half message as settled without writing an op message. */
  leaveOut(halfOffset: number): void {
    this.#tellEnded(halfOffset);
    this.#settled.add(halfOffset);
  }

  /** Skips all earlier half messages, whose log files are deleted. @returns how many were open */
  leaveOutBefore(halfOffset: number): number {
    const openCount = this.#settled.openCount(halfOffset);
    this.#settled.addAllBefore(halfOffset);
    for (const offset of this.#watchers.keys()) if (offset < halfOffset) this.#tellEnded(offset);
    return openCount;
  }

  /** Stops checking a half message that can't be moved. Its producer can still decide it. */
  abandon(halfOffset: number): void {
    this.#noteMoved(halfOffset, GIVEN_UP);
    this.#settled.add(halfOffset);
  }

  /**
   * Handles a copy made by Apache, whose producer still refers to the original at `firstOffset`. Returns
   * whether the original is settled.
   */
  isCopyOfSettled(halfOffset: number, firstOffset: number): boolean {
    if (firstOffset >= this.#settled.first) return this.#settled.has(firstOffset);
    if (this.#settledBefore.has(firstOffset)) return true;
    if (firstOffset < halfOffset) this.#noteMoved(firstOffset, halfOffset);
    return false;
  }

  /** Commits the progress that is settled and flushed. */
  keepProgress(): void {
    this.#commitDue();
    if (this.#opsAtStart.offset < this.#opsAtStart.end) return;
    const half = this.#settled.first;
    const op = this.#ops.progress(half);
    if (this.#due !== undefined || (half === this.#committed.half && op === this.#committed.op)) return;
    this.#due = { half, op, writtenOffset: this.#options.store.writtenOffset };
    this.#commitDue();
  }

  #commitDue(): void {
    const due = this.#due;
    if (due === undefined || this.#options.store.flushedOffset < due.writtenOffset) return;
    this.#due = undefined;
    this.#committed = due;
    const { offsets } = this.#options;
    offsets.commit(TRANSACTION_GROUP, HALF_TOPIC, HALF_QUEUE_ID, due.half);
    offsets.commit(TRANSACTION_GROUP, OP_TOPIC, HALF_QUEUE_ID, due.op);
  }

  /** The committed offset in the half or op topic, clamped to the queue's range. */
  #committedOffset(topic: string): number {
    const { store, offsets } = this.#options;
    const kept = offsets.query(TRANSACTION_GROUP, topic, HALF_QUEUE_ID);
    const min = store.minOffset(topic, HALF_QUEUE_ID);
    return Math.max(min, Math.min(kept, store.maxOffset(topic, HALF_QUEUE_ID)));
  }

  async #replayOps(): Promise<void> {
    const range = this.#opsAtStart;
    const slices = new Slices(this.#options.clock);
    let opCount = 0;
    while (range.offset < range.end && !this.#isStopped) {
      const result = await this.#opsFrom(range.offset);
      if (result === undefined) {
        range.offset++;
        continue;
      }
      for (const record of result.records) {
        if (record.queueOffset >= range.end) break;
        const halfOffsets = halfOffsetsOf(record);
        // Any client can send to this topic, and a huge offset would inflate the bit set.
        const end = this.#options.store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
        for (const offset of halfOffsets) if (offset < end) this.#noteSettled(offset);
        this.#ops.noteStored(record.queueOffset, halfOffsets);
        opCount++;
      }
      range.offset = Math.max(range.offset + 1, result.nextBeginOffset);
      if (slices.isOver) await slices.pause();
    }
    const open = this.#knownFrom - this.#settled.first;
    if (open > 0) {
      logger.info("{opCount} op messages read; the first open transaction is {first} of {end}", {
        opCount,
        first: this.#settled.first,
        end: this.#knownFrom,
      });
    }
  }

  /**
   * Undefined if the op message has stayed unreadable and must be skipped; its transactions are then checked
   * again.
   * @throws read errors until then
   */
  async #opsFrom(offset: number): Promise<QueueRead | undefined> {
    const { store } = this.#options;
    try {
      return decodeQueueRead(await store.getMessages(OP_TOPIC, HALF_QUEUE_ID, offset, { maxCount: 32 }));
    } catch (error) {
      const what = `the transaction op message ${offset}`;
      if (this.#watch.givesUp(placeOfMessage(store, what, OP_TOPIC, offset), error)) return undefined;
      throw error;
    }
  }

  /** The half message must exist, but need not be flushed. */
  #noteSettled(offset: number): void {
    if (offset >= this.#settled.first) this.#settled.add(offset);
    else if (this.#settledBefore.size < MAX_SETTLED_BEFORE) this.#settledBefore.add(offset);
  }

  /** Stores `message`, then the op message. */
  #settle(
    offset: number,
    message: MessageDraft | undefined,
    onEnd: (outcome: Outcome, appended?: Appended) => void,
    kind?: AppendKind,
  ): void {
    const { store } = this.#options;
    const appended = message && store.append(message, kind);
    const op = this.#ops.writesAtOnce ? this.#appendOp(offset, appended, kind) : undefined;
    const last = op ?? appended;
    if (last === undefined) {
      this.#settled.add(offset);
      this.#ops.gather(offset);
      onEnd("STORED");
      return;
    }
    this.#ending.add(offset);
    this.#options.whenStored(last.endOffset, (outcome) => {
      this.#ending.delete(offset);
      if (!(outcome instanceof Error)) {
        if (message !== undefined) this.#count(message.topic, appended!, "transaction");
        if (op === undefined) this.#ops.gather(offset);
        else {
          this.#ops.noteStored(op.queueOffset, [offset]);
          this.#count(OP_TOPIC, op);
        }
        this.#noteSettled(offset);
      }
      onEnd(outcome, appended);
    });
  }

  /**
   * Undefined if the store kept the final message but rejected the op message, which is then written later.
   * @throws the store's error if there is no final message, or the store discarded it too
   */
  #appendOp(offset: number, final: Appended | undefined, kind?: AppendKind): Appended | undefined {
    const { store } = this.#options;
    try {
      return store.append(this.#ops.messageOf(offset), kind);
    } catch (error) {
      if (final !== undefined && final.endOffset <= store.maxPhysicalOffset) return undefined;
      throw error;
    }
  }

  #move(offset: number, draft: MessageDraft, isRenewed: boolean, kind?: AppendKind): Promise<Appended> {
    return new Promise((resolve, reject) => {
      this.#settle(offset, draft, (outcome, appended) => {
        const waiting = this.#moving.get(offset) ?? [];
        this.#moving.delete(offset);
        if (outcome instanceof Error) {
          reject(outcome);
        } else {
          this.#noteMoved(offset, isRenewed ? appended!.queueOffset : GIVEN_UP);
          resolve(appended!);
        }
        for (const end of waiting) end();
      }, kind);
      this.#moving.set(offset, []);
    });
  }

  /** Applies a deferred decision, passing store errors to `onEnd`. */
  #endLater(offset: number, final: MessageDraft | undefined, onEnd: OnEnd): void {
    try {
      this.end(offset, final, onEnd);
    } catch (error) {
      const reason = error instanceof Error ? error : new Error(String(error));
      onEnd(
        error instanceof StoreRefusedError ? error : new StoreRefusedError("WRITE_FAILED", reason.message),
        false,
      );
    }
  }

  #tellEnded(offset: number): void {
    this.#watchers.get(offset)?.();
    this.#watchers.delete(offset);
  }

  #noteMoved(from: number, to: number): void {
    if (to === GIVEN_UP) this.#tellEnded(from);
    else if (this.#watchers.has(from)) this.#watchers.set(to, this.#watchers.get(from)!);
    this.#watchers.delete(from);
    this.#moved.set(from, to);
    if (this.#moved.size <= MAX_MOVED) return;
    const [oldest] = this.#moved.keys();
    this.#moved.delete(oldest);
    // Up to this offset, a moved half message can no longer be told from a decided one.
    this.#knownFrom = Math.max(this.#knownFrom, oldest + 1);
  }

  #noteDecided(offset: number): void {
    this.#decided.add(offset);
    if (this.#decided.size <= MAX_DECIDED) return;
    const [oldest] = this.#decided;
    this.#decided.delete(oldest);
  }

  /** Follows renewals from the offset that a producer knows to the current one. */
  #currentOffsetOf(halfOffset: number): number {
    let offset = halfOffset;
    while ((this.#moved.get(offset) ?? offset) > offset) offset = this.#moved.get(offset)!;
    return offset;
  }

  #count(topic: string, appended: Appended, kind?: "transaction"): void {
    this.#options.statistics.onStored(topic, 1, appended.endOffset - appended.physicalOffset, kind);
  }
}
