// SPDX-License-Identifier: Apache-2.0
/** What a group has left to do: how much, how old it is, and whether it moves. */
import { parseLiteQueue } from "../../protocol/lite.ts";
import type { Diagnostics } from "../diagnostics/diagnostics.ts";
import { lagOf, type Position } from "../diagnostics/positions.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { type GroupTopic, reportedTopic } from "./group_queues.ts";

/** The part of the retention after which a backlog is in danger. */
export const NEAR_EXPIRY = 0.8;

/** The backlog of one queue, or of all queues of a topic. */
export interface Backlog extends GroupTopic {
  readonly lag: number;
  /** The age of the oldest unfinished message. */
  readonly ageMs: number;
  /** The longest time for which one of the queues has not moved while messages waited. */
  readonly stillMs: number;
  /** The sum of the offsets that the group has read up to, whether or not its filter matched. */
  readonly passed: number;
}

/** @throws I/O errors */
export function backlogAt({ clock, store, offsets, stalls }: Diagnostics, position: Position): Backlog {
  const { group, topic, queueId, floor, next, cursor } = position;
  const lag = lagOf(position);
  const backlog = { group, topic: reportedTopic(position), lag, ageMs: 0, stillMs: 0, passed: next };
  if (lag === 0) return backlog;
  // Read first, so that a queue that moves now has stood still for no time.
  const lookedMs = clock.monotonicMs();
  const stall = stalls.note(position);
  // Consumers that are given their queues by hand may never read this one.
  const isUntouched = next === floor && cursor === undefined &&
    offsets.query(group, topic, queueId) === NO_OFFSET;
  if (isUntouched && parseLiteQueue(topic) === undefined) return backlog;
  const storedMs = stall.floorStoredMs ?? store.storeTimestampOf(topic, queueId, floor);
  if (storedMs >= 0) stall.floorStoredMs = storedMs;
  const ageMs = storedMs < 0 ? 0 : Math.max(0, clock.nowMs() - storedMs);
  return { ...backlog, ageMs, stillMs: Math.max(0, Math.round(lookedMs - stall.movedMs)) };
}

/** Adds up the backlogs of two queues. */
export function joined(a: Backlog, b: Backlog): Backlog {
  return {
    ...a,
    lag: a.lag + b.lag,
    ageMs: Math.max(a.ageMs, b.ageMs),
    stillMs: Math.max(a.stillMs, b.stillMs),
    passed: a.passed + b.passed,
  };
}
