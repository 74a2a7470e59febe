// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "./clock.ts";

/** Waits for `work`, but no longer than `delayMs`. Rejects if `work` fails within that time. */
export async function atMost(clock: Clock, delayMs: number, work: Promise<unknown>): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = clock.after(delayMs, resolve);
  try {
    await Promise.race([work, promise]);
  } finally {
    timer.cancel();
  }
}
