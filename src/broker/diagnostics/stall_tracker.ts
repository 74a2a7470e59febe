// SPDX-License-Identifier: Apache-2.0
/**
 * Remembers since when each lagging queue has stood still. The age of its first message can't tell a group that stands
 * still from one that works through an old backlog. The periodic look of `health/` and operators' questions both
 * note what they see here.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { queueKey } from "../pop/queue_key.ts";
import { lagOf, pendingCountOf, type Position, type PositionSources } from "./positions.ts";

/** Further queues count as moving. */
const MAX_QUEUES = 100_000;

export interface StallTrackerOptions extends PositionSources {
  readonly clock: Clock;
}

/** A stall's times are by the monotonic clock, and begin anew when a paused group resumes. */
export interface Stall {
  readonly floor: number;
  /** Since when the floor has been the same while consumers were connected. */
  readonly firstMs: number;
  /** Changes when the queue moves. */
  readonly progress: number;
  readonly movedMs: number;
  /** Kept, because reading it may need the disk. */
  floorStoredMs: number | undefined;
}

export class StallTracker {
  readonly #options: StallTrackerOptions;
  #before = new Map<string, Stall>();
  #now = new Map<string, Stall>();

  constructor(options: StallTrackerOptions) {
    this.#options = options;
  }

  /** Forgets the queues that were not noted since the previous call. */
  forgetUnseen(): void {
    this.#before = this.#now;
    this.#now = new Map();
  }

  /** @param position of a queue with unfinished messages */
  note(position: Position): Stall {
    const { clock, clients, groups } = this.#options;
    const { topic, group, queueId, floor, next, cursor } = position;
    const nowMs = clock.monotonicMs();
    const key = queueKey(topic, group, queueId);
    const last = this.#now.get(key) ?? this.#before.get(key);
    const isPaused = groups.table.groups.get(group)?.consumeEnable === false;
    const isAttended = !isPaused && clients.consumerGroup(group) !== undefined;
    // In order, the first message holds others up. Otherwise any acknowledgement is progress.
    const progress = cursor?.isOrdered ? floor : next - pendingCountOf(position);
    // A long job, or one message that waits for its retry, holds nothing up.
    const isBusy = lagOf(position) === 1 && cursor?.isLeased(nowMs);
    const stall = {
      floor,
      firstMs: last?.floor === floor && isAttended ? last.firstMs : nowMs,
      progress,
      movedMs: last?.progress === progress && !isBusy && !isPaused ? last.movedMs : nowMs,
      floorStoredMs: last?.floor === floor ? last.floorStoredMs : undefined,
    };
    if (this.#now.size < MAX_QUEUES || this.#now.has(key)) this.#now.set(key, stall);
    return stall;
  }

  /** The time since which the position's floor has not moved, at least. */
  sinceMs(position: Position): number {
    const { clock } = this.#options;
    return clock.nowMs() - Math.round(clock.monotonicMs() - this.note(position).firstMs);
  }
}
