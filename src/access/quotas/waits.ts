// SPDX-License-Identifier: Apache-2.0
/** The requests and connections that wait for a rate. A flood has thousands, so those of one tick share a timer. */
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";

/** A late end costs a client nothing, because its rate saves up meanwhile. */
const TICK_MS = 5;
const MIN_SWEPT_WAITS = 1024;

export interface Waiter {
  readonly closed?: boolean;
}

interface Tick {
  readonly timer: Timer;
  /** The waiters, by the function that ends the wait. */
  readonly waits: Map<() => void, Waiter | undefined>;
}

export class RateWaits {
  readonly #clock: Clock;
  /** The ticks, by their monotonic time. */
  readonly #ticks = new Map<number, Tick>();
  #count = 0;
  #sweptAtCount = MIN_SWEPT_WAITS;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * @param connection once it is closed, the wait may end at any time, so that a long debt holds no memory
   * @returns a function that ends the wait at once
   */
  add(waitMs: number, resume: () => void, connection?: Waiter): () => void {
    if (this.#count >= this.#sweptAtCount) this.#endAbandoned();
    const nowMs = this.#clock.monotonicMs();
    const dueMs = Math.ceil((nowMs + waitMs) / TICK_MS) * TICK_MS;
    const { timer, waits } = this.#ticks.get(dueMs) ?? this.#addTick(dueMs, nowMs);
    const end = () => {
      if (!waits.delete(end)) return;
      this.#count--;
      if (waits.size === 0) {
        timer.cancel();
        this.#ticks.delete(dueMs);
      }
      resume();
    };
    waits.set(end, connection);
    this.#count++;
    return end;
  }

  endAll(): void {
    for (const [end] of this.#all()) end();
  }

  /** Like `endAll`, in time slices. */
  endAllSoon(): void {
    void eachSliced(this.#clock, this.#all(), ([end]) => end());
  }

  #addTick(dueMs: number, nowMs: number): Tick {
    const waits: Tick["waits"] = new Map();
    const timer = this.#clock.after(dueMs - nowMs, () => {
      void eachSliced(this.#clock, waits.keys(), (end) => end());
    });
    const tick = { timer, waits };
    this.#ticks.set(dueMs, tick);
    return tick;
  }

  #all(): [end: () => void, connection: Waiter | undefined][] {
    return [...this.#ticks.values()].flatMap(({ waits }) => [...waits]);
  }

  #endAbandoned(): void {
    const abandoned = this.#all().filter(([, connection]) => connection?.closed);
    this.#sweptAtCount = Math.max(MIN_SWEPT_WAITS, (this.#count - abandoned.length) * 2);
    for (const [end] of abandoned) end();
  }
}
