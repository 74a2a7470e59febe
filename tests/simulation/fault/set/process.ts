// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../../../src/base/loop/clock.ts";
import type { ManualClock } from "../../../harness/manual_clock.ts";

/** One run of a program. Its events wait while it is paused, and are dropped once it is dead. */
export class Process implements Clock {
  isDead = false;
  /** Added to the wall clock. */
  skewMs = 0;
  readonly host: string;
  readonly #time: ManualClock;
  readonly #timers = new Set<Timer>();
  #waiting: (() => void)[] | undefined;

  constructor(host: string, time: ManualClock) {
    this.host = host;
    this.#time = time;
  }

  get isPaused(): boolean {
    return this.#waiting !== undefined;
  }

  run(event: () => void): void {
    if (this.isDead) return;
    if (this.#waiting === undefined) event();
    else this.#waiting.push(event);
  }

  pause(): void {
    this.#waiting ??= [];
  }

  resume(): void {
    const events = this.#waiting ?? [];
    this.#waiting = undefined;
    for (const event of events) this.run(event);
  }

  die(): void {
    this.isDead = true;
    this.#waiting = undefined;
    for (const timer of this.#timers) timer.cancel();
  }

  nowMs(): number {
    return this.#time.nowMs() + this.skewMs;
  }

  monotonicMs(): number {
    return this.#time.monotonicMs();
  }

  after(delayMs: number, callback: () => void): Timer {
    let isOver = false;
    const timer = {
      cancel: () => {
        isOver = true;
        real.cancel();
        this.#timers.delete(timer);
      },
    };
    const real = this.#time.after(delayMs, () =>
      this.run(() => {
        if (isOver) return;
        timer.cancel();
        callback();
      }));
    this.#timers.add(timer);
    return timer;
  }

  /** Runs that are missed during a pause collapse into one. */
  every(periodMs: number, callback: () => void): Timer {
    const repeat = () => {
      timer = this.after(periodMs, repeat);
      callback();
    };
    let timer = this.after(periodMs, repeat);
    return { cancel: () => timer.cancel() };
  }
}
