// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../base/loop/clock.ts";

export interface Slot {
  readonly count: number;
  /** Where its latency counts from, by the monotonic clock. */
  readonly startMs: number;
}

/**
 * Hands out messages to concurrent loops, at a rate and up to a count. The schedule does not slip: if all loops
 * were busy when a message was due, that wait is part of its latency. Otherwise a stalled broker would look good.
 */
export class Pace {
  readonly #clock: Clock;
  readonly #perSecond: number;
  readonly #maxCount: number;
  /** The waiting senders, earliest first. */
  readonly #waiting: { dueMs: number; wake(): void }[] = [];
  #startMs: number | undefined;
  #takenCount = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  /** Both limits may be Infinity. */
  constructor(clock: Clock, perSecond: number, maxCount: number) {
    this.#clock = clock;
    this.#perSecond = perSecond;
    this.#maxCount = maxCount;
  }

  /** Waits until up to `wantedCount` messages are due. Undefined at the end. */
  async take(wantedCount: number): Promise<Slot | undefined> {
    const count = Math.min(wantedCount, this.#maxCount - this.#takenCount);
    if (count === 0 || this.#isStopped) return undefined;
    const nowMs = this.#clock.monotonicMs();
    this.#startMs ??= nowMs;
    const dueMs = this.#startMs + this.#takenCount * 1000 / this.#perSecond;
    this.#takenCount += count;
    if (dueMs <= nowMs) return { count, startMs: this.#perSecond === Infinity ? nowMs : dueMs };
    await new Promise<void>((wake) => {
      if (this.#waiting.push({ dueMs, wake }) === 1) this.#wakeDue();
    });
    // A late timer is not the broker's latency.
    return this.#isStopped ? undefined : { count, startMs: this.#clock.monotonicMs() };
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const { wake } of this.#waiting.splice(0)) wake();
  }

  #wakeDue(): void {
    const nowMs = this.#clock.monotonicMs();
    while (this.#waiting.length > 0 && this.#waiting[0].dueMs <= nowMs) this.#waiting.shift()!.wake();
    if (this.#waiting.length === 0) return;
    this.#timer = this.#clock.after(Math.ceil(this.#waiting[0].dueMs - nowMs), () => this.#wakeDue());
  }
}
