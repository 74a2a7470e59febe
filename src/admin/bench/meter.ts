// SPDX-License-Identifier: Apache-2.0
/** Counts messages and their latencies in constant memory. */

/** A percentile is at most 1 % above the true value. */
const GROWTH = Math.log(1.01);
const SHORTEST_MS = 0.001;
/** Enough for a latency of days. */
const BUCKET_COUNT = 2800;

export interface Latency {
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

export interface Throughput {
  readonly messages: number;
  readonly messagesPerSecond: number;
  /** The rate counts bodies only. */
  readonly bytesPerSecond: number;
  readonly latencyMs: Latency | null;
}

export class Meter {
  /** Not reset by `restart`. */
  totalCount = 0;
  #count = 0;
  #byteCount = 0;
  readonly #buckets = new Float64Array(BUCKET_COUNT);
  #maxMs = 0;

  add(count: number, byteCount: number, latencyMs?: number): void {
    this.totalCount += count;
    this.#count += count;
    this.#byteCount += byteCount;
    if (latencyMs === undefined) return;
    const bucket = Math.ceil(Math.log(Math.max(SHORTEST_MS, latencyMs) / SHORTEST_MS) / GROWTH);
    this.#buckets[Math.min(bucket, BUCKET_COUNT - 1)] += count;
    this.#maxMs = Math.max(this.#maxMs, latencyMs);
  }

  /** Ends the warm-up. */
  restart(): void {
    this.#count = 0;
    this.#byteCount = 0;
    this.#maxMs = 0;
    this.#buckets.fill(0);
  }

  over(elapsedMs: number): Throughput {
    const perSecond = (amount: number) => elapsedMs > 0 ? amount * 1000 / elapsedMs : 0;
    const [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map((share) => this.#percentile(share));
    return {
      messages: this.#count,
      messagesPerSecond: perSecond(this.#count),
      bytesPerSecond: perSecond(this.#byteCount),
      latencyMs: this.#buckets.some(Boolean) ? { p50, p90, p99, p999, max: this.#maxMs } : null,
    };
  }

  #percentile(share: number): number {
    let left = Math.ceil(share * this.#buckets.reduce((sum, count) => sum + count, 0));
    const bucket = this.#buckets.findIndex((count) => {
      left -= count;
      return left <= 0;
    });
    return Math.min(this.#maxMs, SHORTEST_MS * Math.exp(bucket * GROWTH));
  }
}
