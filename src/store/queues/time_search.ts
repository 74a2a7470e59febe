// SPDX-License-Identifier: Apache-2.0
import { isMediumError } from "../files/files.ts";
import type { AnyQueue } from "./any_queue.ts";
import type { QueueEntry, TimeBoundary } from "./queue_entry.ts";

/**
 * Binary search by store time, clamped to the queue's bounds. With unreadable or missing messages the result
 * may be too early, but never too late, so a consumer that starts there misses nothing. [RMQ
 * ConsumeQueue.getOffsetInQueueByTime]
 */
export function offsetByTime(
  queue: AnyQueue,
  storeTimestampOf: (entry: QueueEntry) => number,
  timestampMs: number,
  boundary: TimeBoundary,
): number {
  if (queue.isBatched) return queue.offsetByTime(timestampMs, boundary);
  const timeAt = (queueOffset: number): number => {
    try {
      const entry = queue.entry(queueOffset);
      return entry === undefined ? -1 : storeTimestampOf(entry);
    } catch (error) {
      if (!isMediumError(error)) throw error;
      return -1;
    }
  };
  /** A message at or after `queueOffset` whose time is readable. */
  const knownFrom = (queueOffset: number, end: number) => {
    // Steps double, because hundreds of thousands of entries may be unreadable.
    for (let step = 0; queueOffset + step < end; step = step * 2 || 1) {
      const timeMs = timeAt(queueOffset + step);
      if (timeMs >= 0) return { queueOffset: queueOffset + step, timeMs };
    }
    return undefined;
  };
  const isBefore = boundary === "LOWER"
    ? (timeMs: number) => timeMs < timestampMs
    : (timeMs: number) => timeMs <= timestampMs;
  let low = queue.minOffset;
  let high = queue.maxOffset;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const known = knownFrom(middle, high);
    if (known !== undefined && isBefore(known.timeMs)) low = known.queueOffset + 1;
    else high = middle;
  }
  if (boundary === "LOWER") return low;
  return Math.max(low - 1, queue.minOffset);
}
