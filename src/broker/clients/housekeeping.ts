// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";

/** [RMQ ClientHousekeepingService] */
const PERIOD_MS = 10_000;

/** A table whose entries expire unless refreshed, such as `Clients` or `QueueLocks`. */
export interface ExpiringTable {
  /** Works in steps, because the table may be large. */
  removeExpired(): Iterable<void>;
}

/** Removes expired entries every ten seconds. Cancelling also ends a sweep in progress. */
export function startHousekeeping(clock: Clock, ...expiring: readonly ExpiringTable[]): Timer {
  let isCancelled = false;
  function* removeExpired() {
    for (const each of expiring) {
      for (const _ of each.removeExpired()) {
        yield;
        if (isCancelled) return;
      }
    }
  }
  const timer = clock.every(PERIOD_MS, () => void eachSliced(clock, removeExpired(), () => {}));
  return {
    cancel() {
      isCancelled = true;
      timer.cancel();
    },
  };
}
