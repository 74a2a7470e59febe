// SPDX-License-Identifier: Apache-2.0
/**
 * An index of the pending messages of a cursor that retries in place, so that no pop and no deadline has to walk
 * them. A line holds the messages that must not overtake each other: those of one key, or a single unordered one.
 * A line without a running lease is *ready*. The index follows from the pending messages alone, and is not stored.
 */
import { brokenInvariant } from "../../../base/invariant.ts";
import { Heap, type HeapNode, NOT_IN_HEAP } from "./heap.ts";
import { dueMsOf, endsInDeadLetter, type Lease, NO_TOKEN } from "./lease.ts";

/** While it is ready, its rank is its first offset. */
export class Line implements HeapNode {
  rank = 0;
  heapIndex = NOT_IN_HEAP;
  runningCount = 0;
  /** Ascending from `#head` on. */
  #offsets: number[];
  #head = 0;

  constructor(offset: number) {
    this.#offsets = [offset];
  }

  get size(): number {
    return this.#offsets.length - this.#head;
  }

  at(index: number): number {
    return this.#offsets[this.#head + index];
  }

  add(offset: number): void {
    if (offset > this.at(this.size - 1)) this.#offsets.push(offset);
    else this.#offsets.splice(this.#head + this.#indexOf(offset), 0, offset);
  }

  /** Adds consecutive offsets that are above all others. */
  extend(from: number, end: number): void {
    for (let offset = from; offset < end; offset++) this.#offsets.push(offset);
  }

  /** Costs as much as there are messages before it. */
  remove(offset: number): void {
    const index = this.#indexOf(offset);
    if (this.at(index) !== offset) brokenInvariant(`the pending message ${offset} is missing from its line`);
    this.#offsets.copyWithin(this.#head + 1, this.#head, this.#head + index);
    this.#head++;
    if (this.#head <= this.size) return;
    this.#offsets = this.#offsets.slice(this.#head);
    this.#head = 0;
  }

  #indexOf(offset: number): number {
    let index = 0;
    while (index < this.size && this.at(index) < offset) index++;
    return index;
  }
}

/** A lease that has not ended. Its rank is its deadline. */
interface Running extends HeapNode {
  readonly offset: number;
  readonly lease: Lease;
}

export class Lines {
  /** The messages whose last attempt has ended, and that wait for their dead letter. */
  readonly spent = new Set<number>();
  /** By key, or by offset if the messages are unordered. */
  readonly #lines = new Map<number, Line>();
  readonly #ready = new Heap<Line>();
  /** By offset. */
  readonly #running = new Map<number, Running>();
  readonly #deadlines = new Heap<Running>();
  readonly #byAttemptId = new Map<string, Set<Running>>();
  #hasEnded = false;

  constructor(pending: ReadonlyMap<number, Lease>, readonly isOrdered: boolean) {
    for (const [offset, lease] of pending) this.onHeld(offset, undefined, lease);
  }

  get readyCount(): number {
    return this.#ready.size;
  }

  get runningCount(): number {
    return this.#running.size;
  }

  /** No running lease ends before this time. */
  get nextDueMs(): number {
    return this.#deadlines.first?.rank ?? Infinity;
  }

  get oldestReady(): Line | undefined {
    return this.#ready.first;
  }

  /** Oldest first. */
  ready(): Iterable<Line> {
    return this.#ready.size === 1 ? [this.#ready.first!] : this.#ready.ascending();
  }

  ofKey(key: number): Line | undefined {
    return this.#lines.get(key);
  }

  lineOf(offset: number, lease: Lease): Line | undefined {
    return this.#lines.get(this.#idOf(offset, lease));
  }

  /** The lines with running leases of a pop that had this attempt id, and how many of them each has. */
  heldBy(attemptId: string | undefined): Map<Line, number> {
    const counts = new Map<Line, number>();
    for (const { offset, lease } of (attemptId !== undefined && this.#byAttemptId.get(attemptId)) || []) {
      const line = this.lineOf(offset, lease)!;
      counts.set(line, (counts.get(line) ?? 0) + 1);
    }
    return counts;
  }

  /** Whether a pop with this attempt id gets no pending message. */
  isBusyFor(attemptId: string | undefined): boolean {
    return this.#ready.size === 0 && !this.isHeldBy(attemptId);
  }

  isHeldBy(attemptId: string | undefined): boolean {
    return attemptId !== undefined && this.#byAttemptId.has(attemptId);
  }

  /** Whether a lease has run out since the last call. */
  takeEnded(): boolean {
    const hasEnded = this.#hasEnded;
    this.#hasEnded = false;
    return hasEnded;
  }

  /** Ends the leases that are due. */
  passTime(nowMs: number): void {
    while (this.nextDueMs <= nowMs) {
      const { offset, lease } = this.#deadlines.first!;
      const line = this.lineOf(offset, lease)!;
      this.#stopRunning(offset, line);
      // A lease from before a restart may have been extended.
      if (dueMsOf(lease) > nowMs) this.#startRunning(offset, lease, line);
      else {
        this.#hasEnded = true;
        if (endsInDeadLetter(lease)) this.spent.add(offset);
      }
      this.#updateReady(line);
    }
  }

  onHeld(offset: number, before: Lease | undefined, lease: Lease): void {
    const id = this.#idOf(offset, lease);
    const staysInLine = before !== undefined && this.#idOf(offset, before) === id;
    if (before !== undefined && !staysInLine) this.onFinished(offset, before);
    let line = this.#lines.get(id);
    if (line === undefined) {
      line = new Line(offset);
      this.#lines.set(id, line);
    } else if (staysInLine) this.#stopRunning(offset, line);
    else line.add(offset);
    if (lease.token !== NO_TOKEN) this.#startRunning(offset, lease, line);
    this.#updateReady(line);
  }

  onFinished(offset: number, lease: Lease): void {
    const line = this.lineOf(offset, lease)!;
    this.#stopRunning(offset, line);
    line.remove(offset);
    if (line.size === 0) this.#lines.delete(this.#idOf(offset, lease));
    this.#updateReady(line);
  }

  #idOf(offset: number, { key }: Lease): number {
    return this.isOrdered ? key : offset;
  }

  #startRunning(offset: number, lease: Lease, line: Line): void {
    const running = { rank: dueMsOf(lease), heapIndex: NOT_IN_HEAP, offset, lease };
    line.runningCount++;
    this.#running.set(offset, running);
    this.#deadlines.add(running);
    const { attemptId } = lease;
    if (attemptId === undefined) return;
    this.#byAttemptId.set(attemptId, (this.#byAttemptId.get(attemptId) ?? new Set<Running>()).add(running));
  }

  #stopRunning(offset: number, line: Line): void {
    this.spent.delete(offset);
    const running = this.#running.get(offset);
    if (running === undefined) return;
    line.runningCount--;
    this.#running.delete(offset);
    this.#deadlines.remove(running);
    const { attemptId } = running.lease;
    if (attemptId === undefined) return;
    const others = this.#byAttemptId.get(attemptId)!;
    others.delete(running);
    if (others.size === 0) this.#byAttemptId.delete(attemptId);
  }

  /** Keeps a free line among the ready ones exactly once. */
  #updateReady(line: Line): void {
    if (line.runningCount < 0 || line.runningCount > line.size) {
      brokenInvariant("a line has miscounted its leases");
    }
    const isFree = line.size > 0 && line.runningCount === 0;
    if (isFree && line.heapIndex !== NOT_IN_HEAP && line.rank === line.at(0)) return;
    this.#ready.remove(line);
    if (!isFree) return;
    line.rank = line.at(0);
    this.#ready.add(line);
  }
}
