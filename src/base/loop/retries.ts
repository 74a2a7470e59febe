// SPDX-License-Identifier: Apache-2.0
/** The back-off stops growing at one attempt in this many. */
const MAX_INTERVAL = 1024;

/**
 * Exponential back-off for an optimization that only costs time while it fails.
 * @param failures the count since the last success
 */
export function isWorthATry(failures: number): boolean {
  return (failures & failures - 1) === 0 || failures % MAX_INTERVAL === 0;
}
