// SPDX-License-Identifier: Apache-2.0
/**
 * A group's progress in one queue. Every message below `next` is either pending or finished, and none from
 * `next` on has been examined.
 */
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { HostAddress } from "../../../remoting/connection.ts";

/** The state of a pending message. Messages of one response share it, so it is replaced and never changed. */
export interface Lease {
  /** The pop time, which the receipt repeats. `NO_TOKEN` while the message waits behind another of its key. */
  readonly token: number;
  /** By the monotonic clock. Read it with `dueMsOf`. */
  readonly dueMs: number;
  /** Earlier deliveries from this queue that count as attempts. */
  readonly attempts: number;
  /** The next delivery does not count as an attempt. */
  readonly isSuspended: boolean;
  /** The hash of the message group, or `NO_KEY` unless it was popped in order by key. */
  readonly key: number;
  /** An ordered pop that repeats this id gets the message again at once. */
  readonly attemptId: string | undefined;
  /** The period for which a server renews the lease on behalf of its client; 0 if none does. */
  readonly renewalMs: number;
  /** Extends all of a group's renewed leases from before a restart, whose renewals may have stopped. */
  readonly inherited: { untilMs: number } | undefined;
  /** The journal does not keep it. */
  readonly holder?: Holder | undefined;
}

/** The client that has popped a message. */
export interface Holder {
  /** Remoting clients state none. */
  readonly clientId: string | undefined;
  readonly address: HostAddress;
  /** A server renewed the lease at first. If it has stopped, the client has reported a failure. */
  readonly isRenewed: boolean;
}

export const MAX_CLIENT_ID_LENGTH = 255;

export function holderOf(address: HostAddress, clientId: string | undefined, isRenewed = false): Holder {
  const isKept = clientId !== undefined && clientId !== "" && clientId.length <= MAX_CLIENT_ID_LENGTH;
  return { clientId: isKept ? clientId : undefined, address, isRenewed };
}

export type Leased = readonly [offset: number, lease: Lease];

export const NO_TOKEN = 0;
export const NO_KEY = 0;

const MAX_LEASE_MS = 365 * 24 * 3_600_000;

/** The length of the lease that a client asks for. @throws ResponseError INVALID_PARAMETER */
export function leaseMsOf(invisibleMs: number): number {
  if (invisibleMs <= MAX_LEASE_MS) return Math.max(0, Math.ceil(invisibleMs));
  throw new ResponseError(ResponseCode.INVALID_PARAMETER, "invisibleTime is longer than a year");
}

export function dueMsOf({ dueMs, inherited }: Lease): number {
  return inherited === undefined ? dueMs : Math.max(dueMs, inherited.untilMs);
}

/** The attempts that a message has had once this lease has ended without an ack. */
export function attemptsAfter({ token, attempts, isSuspended }: Lease): number {
  return token === NO_TOKEN || isSuspended ? attempts : attempts + 1;
}

export interface GroupQueue {
  readonly topic: string;
  /** Or the name of a member of a broadcasting group. */
  readonly group: string;
  readonly queueId: number;
}

/** How many offsets are tried in turn to find the next pending message. */
const FLOOR_PROBES = 32;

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
  /** After replay: where in the log the journal last named `next`. */
  loggedAt = Infinity;
  /** In offset order, because offsets are only added from `next` on. */
  readonly #pending = new Map<number, Lease>();
  #lowest = 0;
  readonly #total: { pendingCount: number };

  /** @param total counts the pending messages of all cursors */
  constructor(readonly id: number, queue: GroupQueue, public next: number, total: { pendingCount: number }) {
    this.topic = queue.topic;
    this.group = queue.group;
    this.queueId = queue.queueId;
    this.#total = total;
  }

  get pending(): ReadonlyMap<number, Lease> {
    return this.#pending;
  }

  /** The first offset that is not finished. */
  get floor(): number {
    return this.#pending.size === 0 ? this.next : this.#lowest;
  }

  /** @param offset pending, or above all that are */
  hold(offset: number, lease: Lease): void {
    const count = this.#pending.size;
    if (count === 0) this.#lowest = offset;
    this.#pending.set(offset, lease);
    this.#total.pendingCount += this.#pending.size - count;
  }

  finish(offset: number): void {
    if (!this.#pending.delete(offset)) return;
    this.#total.pendingCount--;
    if (offset === this.#lowest && this.#pending.size > 0) this.#lowest = this.#firstAbove(offset);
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
    for (const lease of this.#pending.values()) if (dueMsOf(lease) > nowMs) return true;
    return false;
  }

  /** How many messages have a lease that has not ended. */
  leasedCount(nowMs: number): number {
    let count = 0;
    for (const lease of this.#pending.values()) if (dueMsOf(lease) > nowMs) count++;
    return count;
  }

  /** A new iterator steps over all deleted entries of a map, so try the neighbours first. */
  #firstAbove(offset: number): number {
    for (let above = offset + 1; above <= offset + FLOOR_PROBES; above++) {
      if (this.#pending.has(above)) return above;
    }
    return this.#pending.keys().next().value!;
  }
}
