// SPDX-License-Identifier: Apache-2.0
/** Counts the messages that one member of a group has skipped although another wanted them. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";

const logger = getLogger(["rmq", "broker"]);

/** How long after the last one they are reported. */
const KEPT_MS = 3_600_000;

export interface Skips {
  count: number;
  /** The store time of the oldest. */
  firstStoredMs: number;
  lastSkippedMs: number;
  /** The last counted offset of each queue, because a pull may be repeated. */
  readonly offsets: Map<number, number>;
}

export class SkippedMessages {
  readonly #clock: Clock;
  readonly #groups = new Map<string, Map<string, Skips>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** By topic. */
  of(group: string): ReadonlyMap<string, Readonly<Skips>> | undefined {
    return this.#groups.get(group);
  }

  add(group: string, { topic, queueId, queueOffset, storeTimestampMs }: MessageRecord): void {
    const topics = this.#groups.get(group) ?? new Map<string, Skips>();
    const skips = topics.get(topic) ??
      { count: 0, firstStoredMs: Infinity, lastSkippedMs: 0, offsets: new Map() };
    this.#groups.set(group, topics.set(topic, skips));
    if (queueOffset <= (skips.offsets.get(queueId) ?? -1)) return;
    skips.offsets.set(queueId, queueOffset);
    skips.firstStoredMs = Math.min(skips.firstStoredMs, storeTimestampMs);
    skips.lastSkippedMs = this.#clock.nowMs();
    if (++skips.count > 1) return;
    logger.error(
      "{group} skips messages of {topic} that some of its members want: no member's subscriptions include all others",
      { group, topic },
    );
  }

  removeExpired(): void {
    for (const [group, topics] of this.#groups) {
      for (const [topic, { lastSkippedMs }] of topics) {
        if (this.#clock.nowMs() - lastSkippedMs >= KEPT_MS) topics.delete(topic);
      }
      if (topics.size === 0) this.#groups.delete(group);
    }
  }
}
