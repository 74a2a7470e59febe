// SPDX-License-Identifier: Apache-2.0
/**
 * Transaction statistics per topic: open transactions, saved in `config/transactionMetrics`, and outcomes
 * since startup. They are informational only. [RMQ TransactionMetrics, BrokerMetricsManager]
 */
import type { Clock } from "../../base/loop/clock.ts";
import type { JsonFile } from "../state/json_file.ts";
import { Buckets } from "../stats/buckets.ts";
import { TopicCounts } from "../stats/topic_counts.ts";

/** Commit latency buckets, from five seconds to one day. */
const LATENCY_BOUNDS_S = [5, 60, 600, 3600, 43_200, 86_400];

/** Totals for one topic since startup. */
export interface TransactionTotals {
  committed: number;
  rolledBack: number;
  readonly commitLatenciesS: Buckets;
}

export class TransactionMetrics extends TopicCounts {
  readonly #clock: Clock;
  readonly #totals = new Map<string, TransactionTotals>();

  constructor(file: JsonFile, clock: Clock) {
    super(file, clock, "transactionCount");
    this.#clock = clock;
  }

  /** The totals, by topic. */
  get totals(): ReadonlyMap<string, Readonly<TransactionTotals>> {
    return this.#totals;
  }

  onBegun(topic: string): void {
    this.add(topic, 1);
  }

  onEnded(topic: string, decision: "COMMIT" | "ROLLBACK", bornTimestampMs: number): void {
    this.add(topic, -1);
    let totals = this.#totals.get(topic);
    if (totals === undefined) {
      totals = { committed: 0, rolledBack: 0, commitLatenciesS: new Buckets(LATENCY_BOUNDS_S) };
      this.#totals.set(topic, totals);
    }
    if (decision === "ROLLBACK") {
      totals.rolledBack++;
      return;
    }
    totals.committed++;
    totals.commitLatenciesS.add(Math.max(0, Math.trunc((this.#clock.nowMs() - bornTimestampMs) / 1000)));
  }

  onGivenUp(topic: string): void {
    this.add(topic, -1);
  }

  /** Corrects drift from crashes or unreadable half messages, as far as the total allows. */
  correct(openCount: number): void {
    const wrong = [...this.counts()].filter(([, count]) => count !== 0);
    const isOnly = wrong.length === 1;
    for (const [topic, count] of wrong) {
      const wanted = openCount === 0 || isOnly ? openCount : Math.max(0, count);
      if (wanted !== count) this.add(topic, wanted - count);
    }
  }

  override keepOnly(exists: (topic: string) => boolean): void {
    super.keepOnly(exists);
    for (const topic of this.#totals.keys()) if (!exists(topic)) this.#totals.delete(topic);
  }
}
