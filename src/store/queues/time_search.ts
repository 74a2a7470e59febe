// SPDX-License-Identifier: Apache-2.0
import { isMediumError } from "../files/files.ts";
import type { AnyQueue } from "./any_queue.ts";
import type { QueueEntry, TimeBoundary } from "./queue_entry.ts";

/**
 * Binary search in a queue by store time, which never falls along a queue. Before the first message the
 * queue's start; LOWER past the last one its end. Where messages can't be read, or never were here, the answer may lie
 * before the right one, but never behind it: who goes on there misses nothing.
 * [RMQ ConsumeQueue.getOffsetInQueueByTime]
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
  /** A message whose time is known: the first one, or where that can't be read, one further on. */
  const knownFrom = (queueOffset: number, end: number) => {
    // In longer and longer steps, for there may be hundreds of thousands that can't.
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
