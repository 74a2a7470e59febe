// SPDX-License-Identifier: Apache-2.0
/**
 * Runs periodic tasks on one shared timer. A server has dozens of them, and wake-ups are most of what an
 * idle process costs.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "./clock.ts";
import { Slices } from "./slices.ts";

const logger = getLogger(["rmq", "base"]);

/** Tasks run at multiples of this interval. */
export const BEAT_MS = 100;
const LONG_BEAT_MS = 500;
/** A task whose period is a multiple of one of these runs at multiples of the first such interval instead. */
const COARSE_BEATS_MS = [LONG_BEAT_MS, LONG_BEAT_MS / 2];
/** Timers may fire this much too early. */
const EARLY_MS = 1;
/** `alignedDelayMs` passes over a beat that is nearer than this. */
const NEAR_BEAT_MS = 20;
/** A task that keeps failing is logged at most this often. */
const FAILURE_LOG_INTERVAL_MS = 60_000;

/** Wraps a periodic callback so that an exception is logged instead of ending the process. */
export function loggingFailures(clock: Pick<Clock, "monotonicMs">, callback: () => void): () => void {
  let loggedMs = -Infinity;
  return () => {
    try {
      callback();
    } catch (error) {
      if (clock.monotonicMs() - loggedMs < FAILURE_LOG_INTERVAL_MS) return;
      loggedMs = clock.monotonicMs();
      logger.error("a periodic task failed and will run again: {error}", { error });
    }
  };
}

/**
 * Shortens a delay of whole half seconds, so that a single timer shares a wake-up with the periodic tasks. The result
 * is at most `NEAR_BEAT_MS` longer than `delayMs`. Other delays stay as they are.
 */
export function alignedDelayMs(clock: Pick<Clock, "nowMs">, delayMs: number): number {
  if (delayMs === 0 || delayMs % LONG_BEAT_MS !== 0) return delayMs;
  return delayMs + NEAR_BEAT_MS - (clock.nowMs() + NEAR_BEAT_MS) % LONG_BEAT_MS;
}

interface Task {
  readonly periodMs: number;
  readonly beatMs: number;
  readonly callback: () => void;
  nextMs: number;
}

export class PeriodicTasks {
  readonly #clock: Pick<Clock, "nowMs" | "monotonicMs" | "after">;
  /** Aligns beats with the wall clock, because other timers fire at full seconds. */
  readonly #phaseMs: number;
  readonly #tasks = new Set<Task>();
  #timer: Timer | undefined;
  #timerMs = Infinity;

  constructor(clock: Pick<Clock, "nowMs" | "monotonicMs" | "after">) {
    this.#clock = clock;
    this.#phaseMs = Math.floor(clock.nowMs() - clock.monotonicMs()) % LONG_BEAT_MS;
  }

  /** Calls `callback` every `periodMs`, rounded up to a beat. Runs missed during a stall collapse into one. */
  every(periodMs: number, callback: () => void): Timer {
    const beatMs = COARSE_BEATS_MS.find((ms) => periodMs % ms === 0) ?? BEAT_MS;
    const nextMs = this.#beatFrom(this.#clock.monotonicMs() + periodMs, beatMs);
    const task = { periodMs, beatMs, callback: loggingFailures(this.#clock, callback), nextMs };
    this.#tasks.add(task);
    this.#wakeAt(task.nextMs);
    return {
      cancel: () => {
        this.#tasks.delete(task);
        if (this.#tasks.size === 0) this.#sleep();
      },
    };
  }

  #wakeAt(ms: number): void {
    if (ms >= this.#timerMs) return;
    this.#sleep();
    this.#timerMs = ms;
    this.#timer = this.#clock.after(Math.max(1, ms - this.#clock.monotonicMs()), this.#beat);
  }

  #sleep(): void {
    this.#timer?.cancel();
    this.#timerMs = Infinity;
  }

  readonly #beat = (): void => {
    this.#timerMs = Infinity;
    const nowMs = this.#clock.monotonicMs() + EARLY_MS;
    const slices = new Slices(this.#clock);
    for (const task of this.#tasks) {
      if (task.nextMs > nowMs) continue;
      // Yield to the event loop; the remaining tasks run a millisecond later.
      if (slices.isOver) break;
      const isLate = nowMs - task.nextMs > task.beatMs;
      task.nextMs = this.#beatFrom((isLate ? nowMs : task.nextMs) + task.periodMs, task.beatMs);
      task.callback();
    }
    let nextMs = Infinity;
    for (const task of this.#tasks) nextMs = Math.min(nextMs, task.nextMs);
    if (nextMs < Infinity) this.#wakeAt(nextMs);
  };

  /** The first beat that is not before `ms`. */
  #beatFrom(ms: number, beatMs: number): number {
    return Math.ceil((ms + this.#phaseMs) / beatMs) * beatMs - this.#phaseMs;
  }
}
