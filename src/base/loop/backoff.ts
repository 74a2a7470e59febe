// SPDX-License-Identifier: Apache-2.0
/** Exponential back-off, in time and in attempts. */

export interface Backoff {
  readonly firstMs: number;
  readonly maxMs: number;
}

/** The delay doubles with each failure. @param earlierFailures 0 for the first failure since a success */
export function backoffMs({ firstMs, maxMs }: Backoff, earlierFailures: number): number {
  return Math.min(firstMs * 2 ** earlierFailures, maxMs);
}

/** `isWorthATry` allows at least one attempt in this many. */
const MAX_INTERVAL = 1024;

/**
 * Skips attempts, for an optimization that only costs time while it fails.
 * @param failures the count since the last success
 */
export function isWorthATry(failures: number): boolean {
  return (failures & failures - 1) === 0 || failures % MAX_INTERVAL === 0;
}
