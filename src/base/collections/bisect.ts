// SPDX-License-Identifier: Apache-2.0
/** Binary search: the first index in `[low, high)` for which `isBefore` is false, or `high`. */
export function bisect(low: number, high: number, isBefore: (index: number) => boolean): number {
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
