// SPDX-License-Identifier: Apache-2.0
/**
 * The cursors of all popping groups. Every change goes through this class, which writes it to the journal.
 * An acting master replays its copy of the journal, and then keeps changes in memory and commits floors at once.
 */
import { getLogger } from "@logtape/logtape";
import { ByteGate } from "../../../base/loop/byte_gate.ts";
import type { Timer } from "../../../base/loop/clock.ts";
import { isMemberName } from "../../../protocol/broadcast.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { EntryWriter } from "../../state/journal_entries.ts";
import { asResponseError } from "../../durability/put_outcome.ts";
import type { OffsetMoves } from "../../offsets/consumer_offsets.ts";
import { NO_OFFSET, type PopProgress } from "../../offsets/offset_table.ts";
import { copiedOffsets } from "./copied.ts";
import type { Cursor, GroupQueue } from "./cursor.ts";
import { CursorJournal, type CursorJournalOptions } from "./cursor_journal.ts";
import { dueMsOf, type Lease, type Leased, NO_TOKEN } from "./lease.ts";
import { CursorTable, type Row } from "./cursor_table.ts";
import {
  writeDrop,
  writeFinish,
  writeLeases,
  writeRaise,
  writeStart,
  writeState,
  writeWaiting,
} from "./entries.ts";
import { restoreExpiries } from "./expiries.ts";
import type { Line } from "./lines.ts";
import { PendingOffsetCommits } from "./pending_offset_commits.ts";
import { exceptionFor, isRowExcepted, type Scope, UnflushedResets } from "./moves.ts";

const logger = getLogger(["rmq", "pop"]);

const MAX_UNDELIVERED_BYTES = 4_194_304;
/** A snapshot leaves a cursor to the offset table if nothing is pending and it has not changed for this long. */
const IDLE_MS = 600_000;
/** A token further ahead than this is from before the clock was set back. */
const MAX_TOKEN_LEAD_MS = 1000;
/** A slow disk must not keep all messages from a consumer with very short leases. */
const MIN_STALL_MS = 5000;

export interface CursorsOptions extends CursorJournalOptions {
  /** Called when cursors can be changed. Unless `isTrusted`, another broker may have left leases of its own. */
  readonly onOpened: (isTrusted: boolean) => void;
  /** How long a consumer offset may wait for a flush. Without it, the store decides. */
  readonly flushDelayMs?: number;
  /** See `JournalOwner.beforeBatch`. */
  readonly beforeBatch?: () => void;
  /** Called before a commit drops a cursor. If it throws, the cursor stays until the next commit. */
  readonly beforePulling?: (cursor: Cursor) => void;
  /** Called when a cursor has a lease that ends at `dueMs`. */
  readonly onDeadline: (cursor: Cursor, dueMs: number) => void;
}

export class Cursors implements OffsetMoves {
  /** The bodies of pops that wait for their leases to be stored. No connection counts them yet. */
  readonly undelivered = new ByteGate(MAX_UNDELIVERED_BYTES);
  readonly #options: CursorsOptions;
  readonly #table = new CursorTable();
  readonly #journal: CursorJournal;
  readonly #floors: PendingOffsetCommits;
  readonly #moves: UnflushedResets;
  #flushTimer: Timer | undefined;
  #minToken = 0;
  #removalCount = 0;

  constructor(options: CursorsOptions) {
    this.#options = options;
    this.#floors = new PendingOffsetCommits(options.store, options.offsets);
    this.#moves = new UnflushedResets(options.store);
    this.#journal = new CursorJournal(options, this.#table, {
      snapshot: () => this.#snapshot(),
      beforeBatch: () => options.beforeBatch?.(),
      onAppended: (endOffset) => {
        this.#moves.onAppended(endOffset);
        this.#floors.onAppended(endOffset);
        this.#flushSoon();
      },
      onLost: () => {
        this.#floors.clear();
        this.#except(this.#moves.take());
      },
      onReplayed: (lastBatchOffset) => this.#onReplayed(lastBatchOffset),
    });
    options.log.holders.add(this.#journal.holder());
    options.offsets.moves = this;
  }

  start(): void {
    this.#journal.start();
  }

  /** Leaves the offset table up to date, for a successor that knows nothing else. */
  async stop(): Promise<void> {
    const wasOpen = this.#journal.state === "OPEN";
    this.#journal.stop();
    this.#flushTimer?.cancel();
    this.#flushTimer = undefined;
    // The store logs a failed flush, and the floors then stay behind.
    if (wasOpen && this.#floors.count > 0) await this.#options.store.flush().catch(() => {});
    this.#floors.commitFlushed();
    this.#floors.clear();
    await this.#journal.marking;
    this.#table.clear();
  }

  // Reading

  /** Whether cursors can be changed now. */
  get isWritable(): boolean {
    return this.#journal.tryOpen() && this.#journal.refusal === undefined;
  }

  /**
   * A pop waits through a start or a change of role, but a disk needs an operator.
   * @throws ResponseError SERVICE_NOT_AVAILABLE if the disk can't take the journal
   */
  requireDisk(): void {
    const reason = this.#journal.refusal?.reason;
    if (reason !== undefined && reason !== "REPLACED" && reason !== "SHUT_DOWN") this.requireWritable();
  }

  /** @throws ResponseError SERVICE_NOT_AVAILABLE */
  requireWritable(): void {
    if (this.isWritable) return;
    const why = this.#journal.refusal?.message ?? "the state of consumer groups is not loaded; try again";
    throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, `service not available now: ${why}`);
  }

  /**
   * Whether a lease that ends leaves its message in the queue, instead of moving it to the retry topic. The copy of a
   * compacted message would expire with the log, while its original stays.
   */
  retriesInPlace({ topic, group }: Pick<GroupQueue, "topic" | "group">, isOrdered: boolean): boolean {
    const { isSlave, log } = this.#options;
    return isOrdered || isSlave || isMemberName(group) || log.compacted.has(topic);
  }

  get pendingCount(): number {
    return this.#table.total.pendingCount;
  }

  /** Grows whenever a topic or a group loses its offsets. */
  get removalCount(): number {
    return this.#removalCount;
  }

  /** The floors that wait for a flush. */
  get uncommittedCount(): number {
    return this.#floors.count;
  }

  all(): Iterable<Cursor> {
    return this.#table.cursors();
  }

  /** Like `all`, but read from the log, for a broker that has no cursors in memory. @throws I/O errors */
  journaled(): Iterable<Cursor> {
    return this.#journal.peek();
  }

  rows(): Iterable<Pick<Row, "topic" | "group">> {
    return this.#table.rows();
  }

  ofGroup(topic: string, group: string): Iterable<Cursor> {
    return this.byQueue(topic, group)?.values() ?? [];
  }

  /** A live view of a group's cursors in a topic. */
  byQueue(topic: string, group: string): ReadonlyMap<number, Cursor> | undefined {
    return this.#table.row(topic, group)?.cursors;
  }

  find(topic: string, group: string, queueId: number): Cursor | undefined {
    return this.#table.find(topic, group, queueId);
  }

  /** The first offset that the group has not finished, or `NO_OFFSET`. */
  floorOf(topic: string, group: string, queueId: number): number {
    return this.find(topic, group, queueId)?.floor ?? this.#options.offsets.query(group, topic, queueId);
  }

  /** The first offset that the group has not popped, or `NO_OFFSET`. */
  nextOf(topic: string, group: string, queueId: number): number {
    return this.find(topic, group, queueId)?.next ?? this.#options.offsets.query(group, topic, queueId);
  }

  progressOf(topic: string, group: string, queueId: number): PopProgress | undefined {
    const cursor = this.find(topic, group, queueId);
    if (cursor === undefined) return undefined;
    const { floor, next, pending, isOrdered } = cursor;
    const leasedCount = cursor.leasedCount(this.#options.clock.monotonicMs());
    return { floor, next, pendingCount: pending.size, leasedCount, isOrdered };
  }

  startMsOf(topic: string, group: string): number | undefined {
    return this.#table.row(topic, group)?.startMs;
  }

  /** The pop time for a new lease. It differs from that of earlier deliveries of the same offset. */
  newToken(): number {
    const nowMs = this.#options.clock.nowMs();
    return this.#minToken - nowMs > MAX_TOKEN_LEAD_MS ? nowMs : Math.max(nowMs, this.#minToken);
  }

  // Changing, only while `isWritable`

  /** Replaces the queue's cursor with one that has nothing pending. */
  open(queue: GroupQueue, next: number): Cursor {
    const cursor = this.#table.add(queue, next);
    const { offsets } = this.#options;
    const { topic, group, queueId } = queue;
    if (offsets.query(group, topic, queueId) === NO_OFFSET) offsets.commitFloor(group, topic, queueId, next);
    this.#write(cursor, (writer) => writeState(writer, cursor, 0));
    return cursor;
  }

  setStart(topic: string, group: string, startMs: number | undefined): void {
    this.#table.setStart(topic, group, startMs);
    if (!this.#options.isSlave) writeStart(this.#journal.entries, topic, group, startMs);
  }

  /**
   * Finishes all messages from the cursor's `next` to the new one, except those in `leases`.
   * @param leases in offset order; those below the cursor's `next` must be pending
   */
  lease(cursor: Cursor, next: number, leases: readonly Leased[]): void {
    // Offsets come from stored records, so a wrong one fails its pop and not the broker.
    const wrong = leases.find(([offset]) =>
      offset >= next || (offset < cursor.next && !cursor.pending.has(offset))
    );
    if (wrong) throw new Error(`the message ${wrong[0]} of ${cursor.topic} is not open for ${cursor.group}`);
    let dueMs = Infinity;
    const nowMs = this.#options.clock.monotonicMs();
    for (const [offset, lease] of leases) {
      cursor.hold(offset, lease);
      if (lease.token !== NO_TOKEN) dueMs = Math.min(dueMs, dueMsOf(lease));
    }
    cursor.next = next;
    // Messages that a filter rejects need no entry: after a crash it rejects them again.
    if (leases.length === 0) return this.#noteChange(cursor);
    this.#write(cursor, (writer) => writeLeases(writer, cursor, leases, nowMs));
    this.#options.onDeadline(cursor, dueMs);
  }

  /** Like `lease`, for new messages up to `next` that all wait in one line. */
  extendLine(cursor: Cursor, line: Line, next: number): void {
    const from = cursor.next;
    const lease = cursor.waitingLeaseIn(line);
    cursor.extendLine(line, next, lease);
    this.#write(cursor, (writer) => writeWaiting(writer, cursor, from, lease));
  }

  /**
   * Makes the messages pending again that were acknowledged behind an unacknowledged one. Apache repeats them after
   * it, so that a remoting consumer of a whole queue processes them in order.
   * @returns the cursor, or the one that has replaced it
   */
  undoEarlyAcks(cursor: Cursor): Cursor {
    const acked = cursor.takeEarlyAcks();
    if (acked.length === 0) return cursor;
    const ended = acked.map((
      [offset, lease],
    ): Leased => [offset, { ...lease, dueMs: 0, renewalMs: 0, inherited: undefined }]);
    const { floor, next, pending } = cursor;
    const reopened = this.open(cursor, floor);
    reopened.isOrdered = true;
    this.lease(reopened, next, [...pending, ...ended].sort(([a], [b]) => a - b));
    return reopened;
  }

  /** Lets the pending messages of ordered pops move to the retry topic. */
  endOrder(cursor: Cursor): void {
    cursor.isOrdered = false;
    cursor.takeEarlyAcks();
    this.#options.onDeadline(cursor, 0);
  }

  /** Replaces the lease of a pending message. */
  change(cursor: Cursor, offset: number, lease: Lease): void {
    // A replay extends the lease by the period that was written, which covers any shorter renewal.
    const { renewalMs } = cursor.pending.get(offset)!;
    if (lease.renewalMs > 0 && lease.renewalMs <= renewalMs) {
      cursor.hold(offset, { ...lease, renewalMs });
      return this.#options.onDeadline(cursor, lease.dueMs);
    }
    if (lease.dueMs - this.#options.clock.monotonicMs() < MAX_TOKEN_LEAD_MS) this.#retire(lease.token);
    this.lease(cursor, cursor.next, [[offset, lease]]);
  }

  finish(cursor: Cursor, offset: number): void {
    cursor.finish(offset);
    if (!this.#options.isSlave) writeFinish(this.#journal.entries, cursor, offset);
    this.#noteChange(cursor);
  }

  /** Finishes all messages below `floor`. */
  raise(cursor: Cursor, floor: number): void {
    cursor.raise(floor);
    this.#write(cursor, (writer) => writeRaise(writer, cursor, floor));
  }

  /** Appends this turn's changes now, next to the records that they belong to. */
  append(): void {
    this.#journal.append();
  }

  /** Resolves once all floors so far are committed. Rejects if the log can't be written. */
  async flush(): Promise<void> {
    this.append();
    await this.#options.store.flush();
    this.requireWritable();
    this.#floors.commitFlushed();
  }

  /**
   * Calls `settle` once all changes so far are as durable as a sent message.
   * @param isFinal fail, instead of going on, if the flush is late or the set is below its minimum
   * @param settle gets the error to respond with, if any
   */
  whenStored(isFinal: boolean, settle: (error: unknown) => void): void {
    this.#journal.whenStored(isFinal, settle);
  }

  /** Like `whenStored`, for new leases. A master that has stood still until they ended may have a successor. */
  whenLeased(leaseMs: number, settle: (error: unknown) => void): void {
    const { clock, isControlled } = this.#options;
    if (!isControlled) return this.whenStored(false, settle);
    const endMs = clock.monotonicMs() + Math.max(leaseMs, MIN_STALL_MS);
    this.whenStored(false, (error) => {
      if (error !== undefined || clock.monotonicMs() < endMs) return settle(error);
      settle(new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, "the lease has ended already; try again"));
    });
  }

  // Changes of the offset table

  /** A group that pulls needs no cursor. */
  onCommit(group: string, topic: string, queueId: number, offset: number): boolean {
    const cursor = this.#cursorToMove(topic, group, queueId);
    if (cursor === undefined) return false;
    try {
      this.#options.beforePulling?.(cursor);
    } catch (error) {
      logger.debug("{group} keeps its popped messages of {topic}: {error}", { group, topic, error });
      return false;
    }
    this.#move(cursor, () => this.#drop(cursor));
    return offset < cursor.next;
  }

  onAdvance(group: string, topic: string, queueId: number, offset: number): void {
    const cursor = this.#cursorToMove(topic, group, queueId);
    if (cursor !== undefined && offset > cursor.floor) this.#move(cursor, () => this.raise(cursor, offset));
  }

  onReset(group: string, topic: string, queueId: number, offset: number): void {
    const cursor = this.#cursorToMove(topic, group, queueId);
    if (cursor === undefined) return;
    this.#retire(this.newToken());
    this.#move(cursor, () => this.open(cursor, offset));
  }

  onRemove(group: string | undefined, topic: string | undefined): void {
    this.#removalCount++;
    if (this.#isUnread()) return this.#except([exceptionFor({ topic, group })]);
    const rows = [...this.#table.rows(topic)].filter((row) => row.group === (group ?? row.group));
    if (rows.length > 0) this.#move({ topic, group }, () => rows.forEach((row) => this.#dropRow(row)));
  }

  /** Resolves once no crash or failover can undo a reset or deletion. Save the offset table afterwards. */
  async flushMoves(): Promise<void> {
    if (this.#moves.isEmpty) return;
    this.append();
    await this.#options.store.flush().catch((error) => {
      // After a failed write, the table and its mark keep the change.
      if (!this.#moves.isEmpty && this.#options.offsets.mark !== undefined) throw asResponseError(error);
    });
  }

  #move(scope: Scope, change: () => void): void {
    if (this.#journal.state === "STOPPED") return;
    change();
    // An acting master can't tell its journal either, which would undo the change after a promotion.
    if (this.#journal.state === "OPEN" && !this.#options.isSlave) this.#moves.add(scope);
    else this.#except([exceptionFor(scope)]);
  }

  #cursorToMove(topic: string, group: string, queueId: number): Cursor | undefined {
    if (!this.#isUnread()) return this.find(topic, group, queueId);
    this.#except([exceptionFor({ topic, group, queueId })]);
    return undefined;
  }

  /** A journal that can't be read yet may have a cursor for any queue. */
  #isUnread(): boolean {
    return !this.#journal.tryOpen() && this.#journal.state === "UNREAD";
  }

  #except(exceptions: readonly string[]): void {
    this.#options.offsets.weakenMark(new Set(exceptions));
  }

  #dropExcepted(exceptions: ReadonlySet<string>): void {
    for (const row of [...this.#table.rows()]) {
      if (isRowExcepted(exceptions, row)) this.#dropRow(row);
      for (const cursor of row.cursors.values()) {
        if (exceptions.has(exceptionFor(cursor))) this.#drop(cursor);
      }
    }
  }

  #dropRow({ topic, group, cursors, startMs }: Row): void {
    for (const cursor of [...cursors.values()]) this.#drop(cursor);
    if (startMs !== undefined) this.setStart(topic, group, undefined);
  }

  #drop(cursor: Cursor): void {
    if (cursor.pending.size > 0) this.#retire(this.newToken());
    this.#table.drop(cursor);
    if (!this.#options.isSlave) writeDrop(this.#journal.entries, cursor);
  }

  /** The store flushes a few bytes only every ten seconds, and tools would show a lag meanwhile. */
  #flushSoon(): void {
    const { clock, store, flushDelayMs } = this.#options;
    if (this.#flushTimer !== undefined || flushDelayMs === undefined || this.#floors.count === 0) return;
    const { flushedOffset } = store;
    this.#flushTimer = clock.after(flushDelayMs, () => {
      this.#flushTimer = undefined;
      // A busy store flushes by itself. It also logs a failure.
      if (store.flushedOffset > flushedOffset) this.#flushSoon();
      else store.flush().catch(() => {});
    });
  }

  #retire(token: number): void {
    this.#minToken = Math.max(token + 1, this.newToken());
  }

  #write(cursor: Cursor, write: (writer: EntryWriter) => void): void {
    if (!this.#options.isSlave) write(this.#journal.entries);
    this.#noteChange(cursor);
  }

  #noteChange(cursor: Cursor): void {
    if (this.#options.isSlave) return this.#floors.commit(cursor, cursor.floor);
    cursor.isChanged = true;
    this.#floors.note(cursor);
    this.#journal.schedule();
  }

  // The journal

  *#snapshot(): Iterable<void> {
    const { clock, offsets } = this.#options;
    for (const { topic, group, startMs, cursors } of this.#table.rows()) {
      if (startMs !== undefined) writeStart(this.#journal.entries, topic, group, startMs);
      for (const cursor of cursors.values()) {
        const nowMs = clock.monotonicMs();
        if (cursor.isChanged) cursor.idleSinceMs = nowMs;
        cursor.isChanged = false;
        const isSaved = cursor.pending.size === 0 &&
          cursor.next === offsets.query(group, topic, cursor.queueId);
        if (isSaved && nowMs - cursor.idleSinceMs >= IDLE_MS) this.#move(cursor, () => this.#drop(cursor));
        else writeState(this.#journal.entries, cursor, nowMs);
        yield;
      }
    }
  }

  #onReplayed(lastBatchOffset: number): void {
    const { mark } = this.#options.offsets;
    if (mark?.size) this.#dropExcepted(mark);
    for (const cursor of [...this.all()]) this.#reconcile(cursor, lastBatchOffset);
    this.#options.onOpened(mark !== undefined);
  }

  /** Makes a replayed cursor agree with its queue and with the offset table. */
  #reconcile(cursor: Cursor, lastBatchOffset: number): void {
    const { offsets, isControlled, onDeadline } = this.#options;
    const { topic, group, queueId } = cursor;
    if (!this.#isOfSameMessages(cursor)) return this.#move(cursor, () => this.#drop(cursor));
    this.#finishCopied(cursor, lastBatchOffset);
    this.#restoreExpiries(cursor);
    const committed = offsets.query(group, topic, queueId);
    // In a classic set, a higher offset is the work of an acting master. In a controlled one, it predates a reset.
    if (committed > cursor.floor && !isControlled) this.raise(cursor, committed);
    else if (committed > cursor.floor || committed === NO_OFFSET) {
      offsets.commitFloor(group, topic, queueId, cursor.floor);
    }
    this.#noteChange(cursor);
    let dueMs = Infinity;
    for (const lease of cursor.pending.values()) dueMs = Math.min(dueMs, dueMsOf(lease));
    onDeadline(cursor, dueMs);
  }

  #finishCopied(cursor: Cursor, lastBatchOffset: number): void {
    try {
      for (const offset of copiedOffsets(this.#options.log, cursor, lastBatchOffset)) {
        this.finish(cursor, offset);
      }
    } catch (error) {
      const { topic, group } = cursor;
      logger.warn("{group} may get retries of {topic} twice: {error}", { group, topic, error });
    }
  }

  #restoreExpiries(cursor: Cursor): void {
    const { log, clock } = this.#options;
    try {
      restoreExpiries(log, cursor, clock);
    } catch (error) {
      const { topic, group } = cursor;
      logger.warn("expired messages of {topic} may block their keys for {group}: {error}", {
        group,
        topic,
        error,
      });
    }
  }

  /** False if the topic was deleted, so that the cursor's offsets name later messages or none. */
  #isOfSameMessages({ topic, queueId, next, loggedAt }: Cursor): boolean {
    const { log } = this.#options;
    try {
      if (next > log.nextOffset(topic, queueId)) return false;
      return next === 0 || (log.queueEntry(topic, queueId, next - 1)?.physicalOffset ?? 0) <= loggedAt;
    } catch {
      return false;
    }
  }
}
