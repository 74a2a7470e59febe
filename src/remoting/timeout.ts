// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../base/loop/clock.ts";

/**
 * A timeout in two halves. A process that was busy runs its timers before it reads its sockets; the second
 * half gives it time to read a response that has already arrived.
 */
export function timeout(clock: Clock, timeoutMs: number, callback: () => void): Timer {
  const halfMs = timeoutMs / 2;
  let timer = clock.after(halfMs, () => {
    timer = clock.after(halfMs, callback);
  });
  return { cancel: () => timer.cancel() };
}
