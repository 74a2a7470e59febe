// SPDX-License-Identifier: Apache-2.0
/**
 * A group's progress in one queue. Every message below `next` is either pending or finished, and none from
 * `next` on has been examined.
 */
import { dueMsOf, type Lease, type Leased, NO_TOKEN, waitingLease } from "./lease.ts";
import { type Line, Lines } from "./lines.ts";

export interface GroupQueue {
  readonly topic: string;
  /** Or the name of a member of a broadcasting group. */
  readonly group: string;
  readonly queueId: number;
}

/** The pending messages of several cursors. */
export class Tally {
  pendingCount = 0;
  /** Those among them that wait behind another of their key. */
  waitingCount = 0;
}

export class Cursor implements GroupQueue {
  readonly topic: string;
  readonly group: string;
  readonly queueId: number;
  /** Whether the last pop was ordered. Its messages stay in this queue when their leases end. */
  isOrdered = false;
  /** The cursor was replaced or removed, and work that began with it must end. */
  isDropped = false;
  /** Whether the cursor has changed since the last snapshot. */
  isChanged = true;
  /** The time of the first snapshot after the last change, by the monotonic clock. */
  idleSinceMs = 0;
  /** How many messages just before `next` were all of a busy key. The next read looks ahead as far. */
  busyRunCount = 0;
  /** After replay: where in the log the journal last named `next`. */
  loggedAt = Infinity;
  /** In offset order, because offsets are only added from `next` on. */
  readonly #pending = new Map<number, Lease>();
  #lowest = 0;
  #waitingCount = 0;
  #lines: Lines | undefined;
  /** Messages of a pop in the order of the whole queue that were acknowledged before an earlier one. */
  readonly #ackedEarly: Leased[] = [];

  /** @param rowTally counts for the group in this topic @param totalTally counts for all groups */
  constructor(
    readonly id: number,
    queue: GroupQueue,
    public next: number,
    readonly rowTally: Tally,
    readonly totalTally: Tally,
  ) {
    this.topic = queue.topic;
    this.group = queue.group;
    this.queueId = queue.queueId;
  }

  get pending(): ReadonlyMap<number, Lease> {
    return this.#pending;
  }

  /** The first offset that is not finished. */
  get floor(): number {
    return this.#pending.size === 0 ? this.next : this.#lowest;
  }

  /** The pending messages that wait behind another of their key. */
  get waitingCount(): number {
    return this.#waitingCount;
  }

  /** Undefined until `linesAt` needs them. */
  get lines(): Lines | undefined {
    return this.#lines;
  }

  /** The index of a cursor whose messages are retried in place, as of now. The first call builds it. */
  linesAt(nowMs: number, isOrdered: boolean): Lines {
    if (this.#lines?.isOrdered !== isOrdered) this.#lines = new Lines(this.#pending, isOrdered);
    this.#lines.passTime(nowMs);
    return this.#lines;
  }

  dropLines(): void {
    this.#lines = undefined;
  }

  /** @param offset pending, or above all that are */
  hold(offset: number, lease: Lease): void {
    const before = this.#pending.get(offset);
    if (this.#pending.size === 0) this.#lowest = offset;
    this.#pending.set(offset, lease);
    this.#count(
      Number(before === undefined),
      Number(lease.token === NO_TOKEN) - Number(before?.token === NO_TOKEN),
    );
    this.#lines?.onHeld(offset, before, lease);
  }

  /** The lease for a message that joins a line. The messages that wait in a line share one. */
  waitingLeaseIn(line: Line): Lease {
    const last = this.#pending.get(line.at(line.size - 1))!;
    return last.token === NO_TOKEN && last.attempts === 0 ? last : waitingLease(last.key);
  }

  /** Lets the messages from `next` to `end` wait at the end of a line. Like `hold` for each, but cheaper. */
  extendLine(line: Line, end: number, waiting: Lease): void {
    for (let offset = this.next; offset < end; offset++) this.#pending.set(offset, waiting);
    line.extend(this.next, end);
    this.#count(end - this.next, end - this.next);
    this.next = end;
  }

  finish(offset: number): void {
    const lease = this.#pending.get(offset);
    if (lease === undefined) return;
    this.#pending.delete(offset);
    this.#count(-1, lease.token === NO_TOKEN ? -1 : 0);
    this.#lines?.onFinished(offset, lease);
    if (offset === this.#lowest) this.#lowest = this.firstAbove(offset) ?? this.next;
  }

  /** Ends the cursor. Its messages leave the tallies. */
  drop(): void {
    this.#count(-this.#pending.size, -this.#waitingCount);
    this.isDropped = true;
  }

  #count(pendingChange: number, waitingChange: number): void {
    if (this.isDropped) return;
    this.#waitingCount += waitingChange;
    this.rowTally.pendingCount += pendingChange;
    this.rowTally.waitingCount += waitingChange;
    this.totalTally.pendingCount += pendingChange;
    this.totalTally.waitingCount += waitingChange;
  }

  noteEarlyAck(offset: number, lease: Lease): void {
    this.#ackedEarly.push([offset, lease]);
  }

  /** Forgets the early acks. @returns those that are still behind a pending message */
  takeEarlyAcks(): Leased[] {
    if (this.#ackedEarly.length === 0) return [];
    return this.#ackedEarly.splice(0).filter(([offset]) => offset > this.floor);
  }

  /** Finishes all messages below `floor`, examined or not. */
  raise(floor: number): void {
    for (const offset of this.#pending.keys()) {
      if (offset >= floor) break;
      this.finish(offset);
    }
    this.next = Math.max(this.next, floor);
  }

  /** Whether any message has a lease that has not ended. */
  isLeased(nowMs: number): boolean {
    if (this.#lines !== undefined) return this.leasedCount(nowMs) > 0;
    for (const lease of this.#pending.values()) if (dueMsOf(lease) > nowMs) return true;
    return false;
  }

  /** How many messages have a lease that has not ended. */
  leasedCount(nowMs: number): number {
    if (this.#lines !== undefined) return this.linesAt(nowMs, this.#lines.isOrdered).runningCount;
    let count = 0;
    for (const lease of this.#pending.values()) if (dueMsOf(lease) > nowMs) count++;
    return count;
  }

  /**
   * The first pending offset above this one. A new iterator steps over all deleted entries of a map, so it is used
   * only for a gap that is wider than the map is large.
   */
  firstAbove(offset: number): number | undefined {
    const pending = this.#pending;
    for (let above = offset + 1; above <= offset + pending.size; above++) {
      if (pending.has(above)) return above;
    }
    for (const above of pending.keys()) if (above > offset) return above;
    return undefined;
  }
}
