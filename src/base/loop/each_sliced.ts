// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "./clock.ts";
import { Slices } from "./slices.ts";

/** A long job pauses this many times as long as its last slice took. */
const PAUSE_PER_SLICE = 4;
/** The longest pause, however slow the disk was. */
const MAX_PAUSE_MS = 100;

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
