// SPDX-License-Identifier: Apache-2.0
/**
 * Decides which messages of a queue one pop gets. The pop reads from `from` and offers each message in turn.
 *
 * - An unordered pop gets new messages. On an acting master, or in a broadcasting group, it also gets those whose
 *   lease has ended.
 * - An ordered pop waits until no lease of the queue lasts, and then gets the pending messages and new ones.
 * - A pop in order by key waits only for the keys that are leased. New messages of these keys become pending
 *   without a lease. When a lease has ended, only the first message of its key counts an attempt, and comes alone.
 */
import { attemptsAfter, type Cursor, dueMsOf, type Lease, type Leased, NO_KEY, NO_TOKEN } from "./cursor.ts";

/** With this many pending messages, a queue that is popped by key gives no new ones. */
export const MAX_PENDING_BY_KEY = 10_000;

export type PopOrder = "NONE" | "QUEUE" | "KEY";

export interface SelectionRules {
  readonly order: PopOrder;
  readonly attemptId: string | undefined;
  /** Whether messages whose lease has ended are delivered from this queue. */
  readonly isInPlace: boolean;
  /** False at a limit of pending messages. */
  readonly takesNew: boolean;
  /** A time of the monotonic clock. */
  readonly nowMs: number;
}

const NOTHING_PENDING: ReadonlyMap<number, Lease> = new Map();

export class Selection {
  /** The offset to read from; undefined if the pop must wait. */
  readonly from: number | undefined;
  /** Whether any message that the queue has from `from` on is delivered as it is. */
  readonly takesAll: boolean;
  readonly takesNew: boolean;
  readonly #rules: SelectionRules;
  readonly #next: number;
  readonly #pending: ReadonlyMap<number, Lease>;
  /** False while pending messages have no key, even if the pop is by key. */
  #isByKey = false;
  readonly #busyKeys = new Set<number>();
  readonly #takenKeys = new Set<number>();
  /** The offset of each key's message that is delivered again. */
  readonly #retriedKeys = new Map<number, number>();
  readonly #leases: Leased[] = [];

  /** @param next where the group is, if it has no cursor */
  constructor(cursor: Cursor | undefined, next: number, rules: SelectionRules) {
    this.#rules = rules;
    this.#next = next;
    this.#pending = rules.isInPlace ? cursor?.pending ?? NOTHING_PENDING : NOTHING_PENDING;
    this.takesNew = rules.takesNew && (rules.order !== "KEY" || this.#pending.size < MAX_PENDING_BY_KEY);
    const isBlocked = rules.order !== "NONE" && this.#findBusyKeys();
    this.from = isBlocked ? undefined : this.#firstFree() ?? (this.takesNew ? next : undefined);
    this.takesAll = this.from === next && rules.order !== "KEY";
  }

  /** Whether the message is pending, and its lease lets this pop have it. */
  isFree(offset: number): boolean {
    const lease = this.#pending.get(offset);
    return lease !== undefined && !this.#lasts(lease);
  }

  /**
   * @param fresh the lease of a first delivery
   * @returns the message's lease if it is delivered
   */
  offer(offset: number, key: number, fresh: Lease): Lease | undefined {
    const isNew = offset >= this.#next;
    if (isNew ? !this.takesNew : !this.isFree(offset)) return undefined;
    if (this.#busyKeys.has(key)) {
      if (isNew) this.#leases.push([offset, waiting({ ...fresh, key })]);
      return undefined;
    }
    const before = this.#pending.get(offset);
    const attempts = before === undefined ? 0 : this.#attemptsOf(offset, key, before);
    if (this.#isByKey) this.#takenKeys.add(key);
    const lease = attempts === 0 && key === NO_KEY ? fresh : { ...fresh, key, attempts };
    this.#leases.push([offset, lease]);
    return lease;
  }

  /** The leases to record after the last offer, in offset order. */
  leases(): Leased[] {
    if (this.#retriedKeys.size === 0) return this.#leases;
    // The later messages of a failed key wait without a lease, so that they count no attempt of their own.
    const followers = [...this.#pending].filter(([offset, { key, token }]) =>
      token !== NO_TOKEN && offset > (this.#retriedKeys.get(key) ?? Infinity)
    );
    const waitingFollowers = followers.map(([offset, lease]): Leased => [offset, waiting(lease)]);
    return [...this.#leases, ...waitingFollowers].sort(([a], [b]) => a - b);
  }

  #attemptsOf(offset: number, key: number, before: Lease): number {
    if (this.#isRepeated(before) || this.#takenKeys.has(key)) return before.attempts;
    if (this.#isByKey && before.token !== NO_TOKEN) {
      this.#busyKeys.add(key);
      this.#retriedKeys.set(key, offset);
    }
    return attemptsAfter(before);
  }

  /** @returns whether the whole queue must wait */
  #findBusyKeys(): boolean {
    this.#isByKey = this.#rules.order === "KEY";
    for (const lease of this.#pending.values()) {
      if (lease.key === NO_KEY) this.#isByKey = false;
      if (this.#lasts(lease)) this.#busyKeys.add(lease.key);
      if (!this.#isByKey && this.#busyKeys.size > 0) return true;
    }
    return false;
  }

  #firstFree(): number | undefined {
    for (const [offset, lease] of this.#pending) {
      if (!this.#lasts(lease) && !this.#busyKeys.has(lease.key)) return offset;
    }
    return undefined;
  }

  #lasts(lease: Lease): boolean {
    return lease.token !== NO_TOKEN && dueMsOf(lease) > this.#rules.nowMs && !this.#isRepeated(lease);
  }

  /** The client repeats a pop whose response it never got. */
  #isRepeated({ attemptId }: Lease): boolean {
    return attemptId !== undefined && attemptId === this.#rules.attemptId;
  }
}

function waiting(lease: Lease): Lease {
  return { ...lease, token: NO_TOKEN, dueMs: 0, attemptId: undefined, renewalMs: 0, inherited: undefined };
}
