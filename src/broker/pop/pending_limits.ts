// SPDX-License-Identifier: Apache-2.0
/** The limits on pending messages, at which a queue gives no new ones. Its pending messages are still delivered. */
import type { Cursor } from "./cursors/cursor.ts";

/** How far a pop in order by key looks past the messages of busy keys, in one queue. */
export const MAX_WAITING_PER_QUEUE = 100_000;
/** At the broker's limits, a queue with fewer messages is still served. */
const MIN_UNACKNOWLEDGED = 32;
const MIN_WAITING = 256;
/** A queue at its limit looks further in steps of this share of its waiting messages, and of at most this many. */
const STEP_SHARE = 1 / 128;
const MAX_STEP = 256;

export interface PendingLimits {
  /** Per group and queue; Infinity for no limit. */
  readonly maxPopsInFlight: number;
  /** The unacknowledged messages of all groups. */
  readonly maxPendingMessages: number;
  /** The messages of all groups that wait behind another of their key. */
  readonly maxWaitingMessages: number;
}

export function holdsTooMany(
  cursor: Cursor,
  { maxPopsInFlight, maxPendingMessages }: PendingLimits,
): boolean {
  const count = cursor.pending.size - cursor.waitingCount;
  const totalCount = cursor.totalTally.pendingCount - cursor.totalTally.waitingCount;
  return count > maxPopsInFlight || (totalCount >= maxPendingMessages && count >= MIN_UNACKNOWLEDGED);
}

/**
 * How many more messages may wait in the queue. A group stops when it has twice as many as are free, so that a
 * backlog always leaves room for other groups.
 */
export function lookAheadRoom(cursor: Cursor, { maxWaitingMessages }: PendingLimits): number {
  const { waitingCount, rowTally, totalTally } = cursor;
  const freeCount = maxWaitingMessages - totalTally.waitingCount;
  // Each further message adds one to the group's, and takes one from the free.
  const shareRoom = Math.floor((2 * freeCount - rowTally.waitingCount) / 3);
  return Math.max(MIN_WAITING - waitingCount, Math.min(MAX_WAITING_PER_QUEUE - waitingCount, shareRoom) + 1);
}

/**
 * How many new messages a pop by key reads next. Reads double while it finds only busy keys. The last one passes the
 * limit a little, or each delivery would make room for one more message, and cost a read of its own.
 * @param examinedCount what the pop has examined in vain
 */
export function lookAheadCount(cursor: Cursor, examinedCount: number, limits: PendingLimits): number {
  const room = lookAheadRoom(cursor, limits);
  const step = Math.min(MAX_STEP, Math.floor(cursor.waitingCount * STEP_SHARE));
  return room < step ? step : Math.min(examinedCount, room);
}

export function hasLookedFarEnough(cursor: Cursor, limits: PendingLimits): boolean {
  return lookAheadRoom(cursor, limits) <= 0;
}
