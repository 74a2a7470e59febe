// SPDX-License-Identifier: Apache-2.0
/** Statistics of timed messages, for `config/timermetrics` and Prometheus. [RMQ TimerMetrics] */
import type { Clock } from "../../base/loop/clock.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import type { JsonFile } from "../state/json_file.ts";
import { Buckets } from "../stats/buckets.ts";
import { TopicCounts } from "../stats/topic_counts.ts";

/** Delay buckets, from one minute to three days. */
const DELAY_BOUNDS_S = [60, 600, 3600, 43_200, 86_400, 259_200];

/** Totals for one topic since startup. */
export interface TimerTotals {
  taken: number;
  delivered: number;
  readonly delaysS: Buckets;
}

/** Counts pending, enqueued and delivered messages per topic. */
export class TimerMetrics extends TopicCounts {
  readonly #totals = new Map<string, TimerTotals>();

  constructor(file: JsonFile, clock: Clock) {
    super(file, clock, "timingCount");
  }

  /** The totals, by topic. */
  get totals(): ReadonlyMap<string, Readonly<TimerTotals>> {
    return this.#totals;
  }

  /** Counts a message that entered the wheel. @param delayMs from its born time to its due time */
  onTaken(topic: string, delayMs: number): void {
    const totals = this.#totalsOf(topic);
    totals.taken++;
    totals.delaysS.add(Math.trunc(Math.max(0, delayMs) / 1000));
  }

  onDelivered(topic: string): void {
    this.#totalsOf(topic).delivered++;
  }

  /**
   * Corrects drift after a crash, using the wheel's actual counts.
   * @param counts by topic hash; topics whose hashes collide are left unchanged
   */
  correct(counts: ReadonlyMap<number, number>): void {
    const topics = Map.groupBy([...this.counts()].map(([topic]) => topic), (topic) => javaHashCode(topic));
    for (const [hash, [topic, ...others]] of topics) {
      const step = (counts.get(hash) ?? 0) - this.countOf(topic);
      if (others.length === 0 && step !== 0) this.add(topic, step);
    }
  }

  override keepOnly(exists: (topic: string) => boolean): void {
    super.keepOnly(exists);
    for (const topic of this.#totals.keys()) if (!exists(topic)) this.#totals.delete(topic);
  }

  #totalsOf(topic: string): TimerTotals {
    let totals = this.#totals.get(topic);
    if (totals === undefined) {
      totals = { taken: 0, delivered: 0, delaysS: new Buckets(DELAY_BOUNDS_S) };
      this.#totals.set(topic, totals);
    }
    return totals;
  }
}
