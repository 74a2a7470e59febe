// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../../base/loop/clock.ts";
import { QUIET_MS } from "../../../protocol/headers/member.ts";

/** Tells whether a master is quiet, so that its slaves need not ask for each table again. It needs no timer. */
export class QuietWatch {
  readonly #clock: Clock;
  readonly #versions: () => readonly unknown[];
  #last: readonly unknown[] = [];
  #changedMs = 0;

  /** @param versions values that are replaced at every change, and never return */
  constructor(clock: Clock, versions: () => readonly unknown[]) {
    this.#clock = clock;
    this.#versions = versions;
  }

  /** A change counts from the first call after it. */
  isQuiet(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const versions = this.#versions();
    if (versions.some((version, index) => version !== this.#last[index])) this.#changedMs = nowMs;
    this.#last = versions;
    return nowMs - this.#changedMs >= QUIET_MS;
  }
}
