// SPDX-License-Identifier: Apache-2.0
/**
 * Decides which messages of a queue one pop gets. The pop reads the pending messages of `plan` and then new ones,
 * and offers each in turn.
 *
 * - An unordered pop gets new messages. On an acting master, or in a broadcasting group, it also gets those whose
 *   lease has ended.
 * - An ordered pop waits until no lease of the queue lasts, and then gets the pending messages and new ones.
 * - A pop in order by key gets the ready lines, oldest first. New messages of other lines join them without a lease.
 *   When a lease has ended, only the first message of its key counts an attempt, and comes without the later ones.
 * - A suspect of `protocol/attempts.ts` gets a response of its own.
 */
import { attemptAfterSilence, isLastAttempt, isSuspect } from "../../../protocol/attempts.ts";
import { MAX_BITS } from "../../../protocol/bodies/batch_ack.ts";
import type { Cursor } from "./cursor.ts";
import {
  attemptsAfter,
  endsInSilence,
  type Lease,
  type Leased,
  NO_KEY,
  NO_TOKEN,
  waitingLease,
} from "./lease.ts";
import type { Line, Lines } from "./lines.ts";

/** A batch ack has one bit for each offset from its start offset. */
export const MAX_DISTANCE = MAX_BITS - 1;
/** How many ready lines a plan looks at. Only suspects are passed over. */
const MAX_LINES_SEEN = 64;
/** The one line of a pop in the order of the whole queue. */
const WHOLE_QUEUE = -1;

export type PopOrder = "NONE" | "QUEUE" | "KEY";

export interface SelectionRules {
  readonly order: PopOrder;
  readonly attemptId: string | undefined;
  /** Whether messages whose lease has ended are delivered from this queue. */
  readonly isInPlace: boolean;
  /** False at a limit of pending messages. */
  readonly takesNew: boolean;
  /** How many messages the response can still take. */
  readonly room: number;
  /** A pop in order by key gets the messages of one key only. */
  readonly isOneKey: boolean;
  readonly maxAttempts: number | undefined;
  /** Whether the pop may get a suspect. */
  readonly takesSuspect: boolean;
  /** By the monotonic clock. */
  readonly nowMs: number;
}

/** What a record says about its message. */
export interface Offer {
  readonly offset: number;
  /** `NO_KEY` unless the pop is in order by key. */
  readonly key: number;
  /** The attempts that it had before it came into this queue, as far as the pop counts them. */
  readonly earlierCount: number;
  /** The latest of those attempts ended in silence. */
  readonly wasSilent: boolean;
  /** See `Lease.expiryMs`. */
  readonly expiryMs: number | undefined;
}

export class Selection {
  /** The pending messages that the pop may get, ascending. */
  readonly plan: readonly number[];
  /** Whether the pop has room for new messages after those of the plan. */
  readonly wantsNew: boolean;
  /** Whether no message of the queue is free for any pop like this one. */
  readonly isBlocked: boolean;
  /** The response may take nothing more, even from other queues. */
  isComplete = false;
  /** The response consists of a suspect. */
  hasSuspect = false;
  /** A suspect was left for another pop. */
  hasLeftSuspect = false;
  /** The first new message that the pop has left unexamined. */
  stopOffset = Infinity;
  readonly #rules: SelectionRules;
  readonly #cursor: Cursor | undefined;
  readonly #lines: Lines | undefined;
  /** Also true for a pop by key, while pending messages have no key. */
  readonly #isWhole: boolean;
  /** How many messages of each line the pop has taken. */
  readonly #takenCounts = new Map<number, number>();
  /** The lines of which it may take no more. */
  readonly #closed = new Set<number>();
  /** The messages that a key sets aside share a lease. */
  readonly #waitingLeases = new Map<number, Lease>();
  readonly #leases: Leased[] = [];
  #room: number;
  #firstOffset: number | undefined;

  constructor(cursor: Cursor | undefined, rules: SelectionRules) {
    const { order, isInPlace, nowMs, room, takesNew } = rules;
    this.#rules = rules;
    this.#room = room;
    this.#cursor = cursor;
    const lines = isInPlace ? cursor?.linesAt(nowMs, order !== "NONE") : undefined;
    this.#lines = lines;
    this.#isWhole = order === "QUEUE" || (order === "KEY" && lines?.ofKey(NO_KEY) !== undefined);
    const plan = lines === undefined ? [] : this.#isWhole ? this.#planWhole(lines) : this.#planLines(lines);
    this.plan = plan?.filter((offset) => offset - plan[0] <= MAX_DISTANCE) ?? [];
    const hasRoom = this.plan.length === 0 || (this.plan.length < room && !rules.isOneKey);
    this.wantsNew = takesNew && plan !== undefined && hasRoom;
    this.isBlocked = this.plan.length === 0 && !this.wantsNew;
  }

  /** @returns undefined if the queue waits for a lease */
  #planWhole(lines: Lines): number[] | undefined {
    const repeatedCount = [...lines.heldBy(this.#rules.attemptId).values()].reduce(
      (sum, one) => sum + one,
      0,
    );
    if (lines.runningCount > repeatedCount) return undefined;
    const cursor = this.#cursor!;
    const count = Math.min(cursor.pending.size, Math.max(1, this.#room));
    const plan = count === 0 ? [] : [cursor.floor];
    while (plan.length < count) plan.push(cursor.firstAbove(plan.at(-1)!)!);
    return plan;
  }

  /** Line after line, so that a response holds few keys. */
  #planLines(lines: Lines): number[] {
    const plan: number[] = [];
    const room = Math.max(1, this.#room);
    let seenCount = 0;
    for (const line of this.#freeLines(lines)) {
      const first = this.#cursor!.pending.get(line.at(0))!;
      if (this.#isSuspect(first, 0)) {
        if (this.#rules.takesSuspect && plan.length === 0) return [line.at(0)];
        this.hasLeftSuspect = true;
      } else {
        const count = this.#isRetry(first) ? 1 : Math.min(line.size, room - plan.length);
        for (let index = 0; index < count; index++) plan.push(line.at(index));
        if (plan.length === room || this.#rules.isOneKey) break;
      }
      if (++seenCount === MAX_LINES_SEEN) break;
    }
    return plan.sort((a, b) => a - b);
  }

  #freeLines(lines: Lines): Iterable<Line> {
    const { attemptId } = this.#rules;
    if (!lines.isHeldBy(attemptId)) return lines.ready();
    const repeated = [...lines.heldBy(attemptId)].filter(([line, count]) => count === line.runningCount);
    return [...repeated.map(([line]) => line), ...Iterator.from(lines.ready()).take(MAX_LINES_SEEN)];
  }

  /** A message of the plan was not read, or is for another member, so the later ones of its line must wait. */
  omit(offset: number): void {
    this.#closed.add(this.#lineIdOf(offset, this.#cursor!.pending.get(offset)!.key));
  }

  /**
   * Offers a message of the plan.
   * @param fresh the lease of a first delivery
   * @returns if it is delivered, the attempts that its record does not count; -1 if the record counts one too many
   */
  offerPending(offer: Offer, fresh: Lease): number | undefined {
    const before = this.#cursor!.pending.get(offer.offset)!;
    const id = this.#lineIdOf(offer.offset, before.key);
    const isFollower = this.#isByKey && this.#takenCounts.has(id);
    const isSuspect = !isFollower && this.#isSuspect(before, offer.earlierCount);
    if (this.#closed.has(id) || !this.#admits(offer.offset, isSuspect)) return void this.#closed.add(id);
    const isCounted = !isFollower && !this.#isRepeated(before);
    const attempts = this.#take(
      offer,
      id,
      isCounted ? attemptsAfter(before) : before.attempts,
      isSuspect,
      fresh,
    );
    if (this.#isByKey && !isFollower && this.#isRetry(before)) this.#setFollowersAside(id);
    return attempts;
  }

  /** Like `offerPending`, for a new message. Offer none after `stopOffset` is set. */
  offerNew(offer: Offer, fresh: Lease): number | undefined {
    const { offset, key, earlierCount, wasSilent } = offer;
    const id = this.#lineIdOf(offset, key);
    if (this.setAsideIfBusy(offset, key)) return undefined;
    const { maxAttempts } = this.#rules;
    const isAlone = wasSilent && maxAttempts !== undefined && isSuspect(earlierCount, maxAttempts);
    if (!this.#mustWait(id) && this.#admits(offset, isAlone)) return this.#take(offer, id, 0, isAlone, fresh);
    this.stopOffset = offset;
    return undefined;
  }

  /** Leaves a new message to another member. @param released takes it out of the way, if it may leave its queue */
  leaveNew(offset: number, released: Lease | undefined): void {
    if (released === undefined || this.#rules.isInPlace) this.stopOffset = offset;
    else this.#leases.push([offset, released]);
  }

  /** Lets a new message wait behind others of its key, or for another response. @returns whether it does */
  setAsideIfBusy(offset: number, key: number): boolean {
    if (!this.#isByKey || this.#room <= 0) return false;
    // The messages of a backlog follow one that was set aside.
    const shared = this.#waitingLeases.get(key);
    if (shared !== undefined) {
      this.#leases.push([offset, shared]);
      return true;
    }
    const isOfOtherKey = this.#rules.isOneKey && this.#takenCounts.size > 0 && !this.#takenCounts.has(key);
    if (!isOfOtherKey && !this.#mustWait(key)) return false;
    this.#setAside(offset, key);
    return true;
  }

  #mustWait(lineId: number): boolean {
    return this.#closed.has(lineId) || (this.#takenCounts.get(lineId) ?? 0) < this.#pendingCountOf(lineId);
  }

  /** The leases to record after the last offer, in offset order. */
  leases(): Leased[] {
    return this.#leases.sort((one, other) => one[0] - other[0]);
  }

  get #isByKey(): boolean {
    return this.#rules.order === "KEY" && !this.#isWhole;
  }

  #lineIdOf(offset: number, key: number): number {
    if (this.#isWhole) return WHOLE_QUEUE;
    return this.#isByKey ? key : offset;
  }

  #pendingCountOf(lineId: number): number {
    if (this.#isWhole) return this.#cursor?.pending.size ?? 0;
    return this.#isByKey ? this.#lines?.ofKey(lineId)?.size ?? 0 : 0;
  }

  #admits(offset: number, isSuspect: boolean): boolean {
    if (this.#room <= 0 || offset - (this.#firstOffset ?? offset) > MAX_DISTANCE) return false;
    if (!isSuspect || (this.#rules.takesSuspect && this.#firstOffset === undefined)) return true;
    this.hasLeftSuspect = true;
    return false;
  }

  #take(offer: Offer, lineId: number, attempts: number, isSuspect: boolean, fresh: Lease): number {
    const { offset, key, earlierCount, expiryMs } = offer;
    const shown = isSuspect
      ? attemptAfterSilence(earlierCount + attempts, this.#rules.maxAttempts!) - 1 - earlierCount
      : attempts;
    const isAtLimit = isLastAttempt(earlierCount + shown + 1, this.#rules.maxAttempts ?? Infinity);
    const isPlain = shown <= 0 && key === NO_KEY && isAtLimit === fresh.isAtLimit;
    const lease = isPlain ? fresh : { ...fresh, key, attempts: Math.max(0, shown), isAtLimit };
    this.#leases.push([offset, expiryMs === undefined ? lease : { ...lease, expiryMs }]);
    this.#takenCounts.set(lineId, (this.#takenCounts.get(lineId) ?? 0) + 1);
    this.#firstOffset ??= offset;
    this.#room = isSuspect ? 0 : this.#room - 1;
    this.hasSuspect = isSuspect;
    this.isComplete = isSuspect || this.#rules.isOneKey;
    return shown;
  }

  #setAside(offset: number, key: number): void {
    const line = this.#lines?.ofKey(key);
    const lease = line === undefined ? waitingLease(key) : this.#cursor!.waitingLeaseIn(line);
    this.#waitingLeases.set(key, lease);
    this.#closed.add(key);
    this.#leases.push([offset, lease]);
  }

  /** The later messages of a failed key wait without a lease, so that they count no attempt of their own. */
  #setFollowersAside(key: number): void {
    this.#closed.add(key);
    const line = this.#lines!.ofKey(key)!;
    // A response takes the first messages of a line, so those with a lease come first.
    for (let index = 1; index < line.size; index++) {
      const { token, attempts } = this.#cursor!.pending.get(line.at(index))!;
      if (token === NO_TOKEN) break;
      this.#leases.push([line.at(index), waitingLease(key, attempts)]);
    }
  }

  #isSuspect(lease: Lease, earlierCount: number): boolean {
    const { maxAttempts } = this.#rules;
    return maxAttempts !== undefined && endsInSilence(lease) && !this.#isRepeated(lease) &&
      isSuspect(earlierCount + attemptsAfter(lease), maxAttempts);
  }

  #isRetry(lease: Lease): boolean {
    return lease.token !== NO_TOKEN && !this.#isRepeated(lease);
  }

  /** The client repeats a pop whose response it never got. */
  #isRepeated({ attemptId }: Lease): boolean {
    return attemptId !== undefined && attemptId === this.#rules.attemptId;
  }
}
