// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../../base/loop/clock.ts";

const WINDOW_MS = 1000;

/** Measures and limits throughput in one-second windows. */
export class RateLimit {
  readonly #clock: Clock;
  readonly #maxBytesPerSecond: number;
  #windowStartMs: number;
  #windowBytes = 0;
  #lastWindowBytes = 0;

  /** @param maxBytesPerSecond Infinity to measure without a limit */
  constructor(clock: Clock, maxBytesPerSecond: number) {
    this.#clock = clock;
    this.#maxBytesPerSecond = maxBytesPerSecond;
    this.#windowStartMs = clock.monotonicMs();
  }

  /** Bytes in the last complete window. */
  get bytesPerSecond(): number {
    this.#turn();
    return this.#lastWindowBytes;
  }

  /** Bytes still allowed in the current window. */
  get allowance(): number {
    this.#turn();
    return Math.max(0, this.#maxBytesPerSecond - this.#windowBytes);
  }

  /** Always positive. */
  get msToNextWindow(): number {
    return Math.max(1, this.#windowStartMs + WINDOW_MS - this.#clock.monotonicMs());
  }

  add(bytes: number): void {
    this.#turn();
    this.#windowBytes += bytes;
  }

  #turn(): void {
    const elapsedMs = this.#clock.monotonicMs() - this.#windowStartMs;
    if (elapsedMs < WINDOW_MS) return;
    this.#lastWindowBytes = elapsedMs < 2 * WINDOW_MS ? this.#windowBytes : 0;
    this.#windowBytes = 0;
    this.#windowStartMs += elapsedMs - elapsedMs % WINDOW_MS;
  }
}
