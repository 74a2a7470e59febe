// SPDX-License-Identifier: Apache-2.0
/** What has gone wrong with sends and deliveries since the broker opened, whatever the cause. `health/` judges it. */
import { messageOf } from "../../base/message_of.ts";
import { ResponseError } from "../../protocol/response_error.ts";

/** Clients choose the names. Each look of `health/` forgets those that are no topic or group. */
const MAX_NAMES = 10_000;
const MAX_NAME_LENGTH = 255;

/** Twice as long as a read waits for a quota. */
const THROTTLED_MS = 60_000;

export interface Refusals {
  count: number;
  /** The topic's stored sends before the first refusal. */
  readonly storedBefore: number;
  /** The sender and the cause of the latest refusal. */
  user: string | undefined;
  cause: unknown;
}

export interface Deliveries {
  delivered: number;
  /** Sent back, not acknowledged in time, or made a dead letter. */
  failed: number;
}

export interface Throttling {
  /** By the monotonic clock. */
  readonly atMs: number;
  readonly quota: string;
}

export class Outcomes {
  /** By topic. */
  readonly refusals = new Map<string, Refusals>();
  /** By group: the latest read that a quota has delayed or refused. */
  readonly throttlings = new Map<string, Throttling>();

  /** Only counts, because a flood of refusals must stay cheap. */
  onSendRefused(
    topic: string,
    user: string | undefined,
    cause: unknown,
    count: number,
    storedCount: number,
  ): void {
    const known = this.refusals.get(topic);
    if (known !== undefined) {
      known.count += count;
      known.user = user;
      known.cause = cause;
    } else if (this.refusals.size < MAX_NAMES && topic.length <= MAX_NAME_LENGTH) {
      this.refusals.set(topic, { count, storedBefore: storedCount, user, cause });
    }
  }

  onThrottled(group: string, throttling: Throttling): void {
    if (group.length > MAX_NAME_LENGTH) return;
    if (this.throttlings.size < MAX_NAMES || this.throttlings.has(group)) {
      this.throttlings.set(group, throttling);
    }
  }

  /** The quota that holds a group back now, if any. @param nowMs by the monotonic clock */
  quotaHolding(group: string, nowMs: number): string | undefined {
    const latest = this.throttlings.get(group);
    return latest !== undefined && nowMs - latest.atMs < THROTTLED_MS ? latest.quota : undefined;
  }
}

export function reasonOf(cause: unknown): string {
  return cause instanceof ResponseError ? cause.remark : messageOf(cause);
}
