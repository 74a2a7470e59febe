// SPDX-License-Identifier: Apache-2.0
/** When both ends of a replication connection check it for silence, and send a heartbeat. */

const CHECKS_PER_INTERVAL = 4;
/** The members of a controlled set wake this often anyway. */
const SHARED_CHECK_MS = 500;

export interface KeepAliveIntervals {
  /** An idle connection gets a heartbeat after this long. */
  readonly heartbeatIntervalMs: number;
  /** A connection whose peer is silent for this long is closed. */
  readonly housekeepingIntervalMs: number;
}

export function checkPeriodMs({ heartbeatIntervalMs, housekeepingIntervalMs }: KeepAliveIntervals): number {
  const shortestMs = Math.min(heartbeatIntervalMs, housekeepingIntervalMs);
  const isSharable = heartbeatIntervalMs >= SHARED_CHECK_MS &&
    housekeepingIntervalMs >= CHECKS_PER_INTERVAL * SHARED_CHECK_MS;
  return Math.max(shortestMs / CHECKS_PER_INTERVAL, isSharable ? SHARED_CHECK_MS : 1);
}

/** Rounds to the nearest check, so that a check which comes a moment early does not put the heartbeat off. */
export function isHeartbeatDue(quietMs: number, intervals: KeepAliveIntervals): boolean {
  return quietMs > intervals.heartbeatIntervalMs - checkPeriodMs(intervals) / 2;
}
