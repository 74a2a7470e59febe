// SPDX-License-Identifier: Apache-2.0
/** Reads the messages that a pop may get from one queue: pending ones by their offsets, and then new ones. */
import type { GetResult } from "../../store/types.ts";
import { MAX_POP_BYTES } from "./popped.ts";

/** Consecutive offsets. */
export interface Run {
  readonly offset: number;
  count: number;
  readonly isNew: boolean;
}

export interface Fetched extends Run {
  readonly result: GetResult;
}

/** @param offsets of pending messages, ascending */
export function runsOf(offsets: readonly number[]): Run[] {
  const runs: Run[] = [];
  for (const offset of offsets) {
    const last = runs.at(-1);
    if (last !== undefined && offset === last.offset + last.count) last.count++;
    else runs.push({ offset, count: 1, isNew: false });
  }
  return runs;
}

/**
 * Stops once the response is large enough, or before a later run that can't be read. Returns a promise only for disk
 * reads. @throws the error of the first run
 */
export function fetchRuns(
  runs: readonly Run[],
  read: (run: Run) => GetResult | Promise<GetResult>,
  fetched: Fetched[] = [],
): Fetched[] | Promise<Fetched[]> {
  while (fetched.length < runs.length && byteCountOf(fetched) < MAX_POP_BYTES) {
    const run = runs[fetched.length];
    const { offset, count, isNew } = run;
    let result: GetResult | Promise<GetResult>;
    try {
      result = read(run);
    } catch (error) {
      return endWith(fetched, error);
    }
    if (result instanceof Promise) {
      return result.then(
        (result) => fetchRuns(runs, read, [...fetched, { offset, count, isNew, result }]),
        (error) => endWith(fetched, error),
      );
    }
    fetched.push({ offset, count, isNew, result });
  }
  return fetched;
}

/** A later pop meets the error in its first run, and reports it with the right offset. */
function endWith(fetched: Fetched[], error: unknown): Fetched[] {
  if (fetched.length === 0) throw error;
  return fetched;
}

export function byteCountOf(fetched: readonly Fetched[]): number {
  return fetched.reduce((sum, { result }) => sum + result.byteCount, 0);
}
