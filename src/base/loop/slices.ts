// SPDX-License-Identifier: Apache-2.0
/**
 * Splits background jobs into time slices, so that the event loop serves requests in between. Only one
 * paused job resumes per turn: several together would block the loop for as long as one unsliced job.
 */
import { setImmediate } from "node:timers";
import type { Clock } from "./clock.ts";

/** How long a job may block the event loop. */
const SLICE_MS = 3;
/** A long job pauses this many times as long as its last slice took. */
const PAUSE_PER_SLICE = 4;
/** The longest pause, however slow the disk was. */
const MAX_PAUSE_MS = 100;

const waiting: (() => void)[] = [];

/** Tracks the event loop time of one job. */
export class Slices {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #startMs: number;
  #workedMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
  }

  /** Whether it is time to `pause`. */
  get isOver(): boolean {
    return this.#sliceMs >= SLICE_MS;
  }

  /** The total time of all slices, without the pauses. */
  get workedMs(): number {
    return this.#workedMs + this.#sliceMs;
  }

  /** @param pause waits between slices; by default for one turn */
  async pause(pause: (sliceMs: number) => Promise<void> = nextTurn): Promise<void> {
    const sliceMs = this.#sliceMs;
    this.#workedMs += sliceMs;
    await pause(sliceMs);
    this.#startMs = this.#clock.monotonicMs();
  }

  get #sliceMs(): number {
    return this.#clock.monotonicMs() - this.#startMs;
  }
}

/** How long a job with many slices pauses after one of them. */
export function pauseMsAfter(sliceMs: number): number {
  return Math.min(sliceMs * PAUSE_PER_SLICE, MAX_PAUSE_MS);
}

/**
 * Calls `work` for each item, yielding to the event loop between slices. `items` may change meanwhile.
 * @param pause waits between slices; by default for one turn
 * @returns the working time in ms, without the pauses
 */
export async function eachSliced<T>(
  clock: Clock,
  items: Iterable<T>,
  work: (item: T) => void,
  pause?: (sliceMs: number) => Promise<void>,
): Promise<number> {
  const slices = new Slices(clock);
  for (const item of items) {
    work(item);
    if (slices.isOver) await slices.pause(pause);
  }
  return slices.workedMs;
}

/** Resolves in the next turn, ahead of paused background jobs. For work whose client has a timeout. */
export function nextUrgentTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Resolves in a later turn of the event loop, after the jobs that paused earlier. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    if (waiting.push(resolve) === 1) setImmediate(resumeNext);
  });
}

function resumeNext(): void {
  waiting.shift()!();
  if (waiting.length > 0) setImmediate(resumeNext);
}
