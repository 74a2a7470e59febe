// SPDX-License-Identifier: Apache-2.0
/** Tells lasting failures from a passing burst, by comparing two counters from look to look. */

/** Failures have ended once something has succeeded, and nothing has failed for this long. */
const RECOVERED_MS = 120_000;
/** Without any success, they have ended after this long. Retries pause for up to ten minutes at first. */
const IDLE_MS = 900_000;

export interface Counts {
  readonly failed: number;
  readonly succeeded: number;
}

interface Reading extends Counts {
  readonly atMs: number;
}

export class Streak {
  #previous: Counts;
  /** The counts before the first bad look, and the time of that look. */
  #start: Reading | undefined;
  #latestBad: Reading | undefined;

  constructor(before: Counts = { failed: 0, succeeded: 0 }) {
    this.#previous = before;
  }

  /**
   * @param counts totals since the broker opened. `succeeded` is an estimate, whose highest value counts
   * @param isBad whether what has happened between two looks counts as failing
   * @returns what has happened in the current streak, and the time from its first to its latest bad look
   */
  note(
    counts: Counts,
    nowMs: number,
    isBad: (change: Counts) => boolean,
  ): Counts & { lastedMs: number } | undefined {
    const previous = this.#previous;
    const now = {
      failed: counts.failed,
      succeeded: Math.max(counts.succeeded, previous.succeeded),
      atMs: nowMs,
    };
    this.#previous = now;
    if (now.failed > previous.failed && isBad(between(previous, now))) {
      this.#start ??= { ...previous, atMs: nowMs };
      this.#latestBad = now;
    }
    const start = this.#start;
    const latestBad = this.#latestBad;
    if (start === undefined || latestBad === undefined) return undefined;
    if (nowMs - latestBad.atMs < (now.succeeded > latestBad.succeeded ? RECOVERED_MS : IDLE_MS)) {
      return { ...between(start, now), lastedMs: Math.round(latestBad.atMs - start.atMs) };
    }
    this.#start = undefined;
    return undefined;
  }
}

function between(earlier: Counts, later: Counts): Counts {
  return { failed: later.failed - earlier.failed, succeeded: later.succeeded - earlier.succeeded };
}

export function failedPercent({ failed, succeeded }: Counts): number {
  return 100 * failed / (failed + succeeded);
}
