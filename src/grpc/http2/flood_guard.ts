// SPDX-License-Identifier: Apache-2.0
import { limitError } from "./errors.ts";
import type { Http2Limits } from "./limits.ts";

/** Clients answer data with two window updates, a ping that measures bandwidth, and sometimes a reset. */
const OVERHEAD_FRAMES_PER_USEFUL_FRAME = 4;

/** Ends a connection whose client causes work without completing requests. */
export class FloodGuard {
  readonly #limits: Http2Limits;
  #resetCount = 0;
  #overheadCount = 0;
  #credit = 0;
  /** Frames sent at the end of one period are answered in the next. */
  #previousCredit = 0;

  constructor(limits: Http2Limits) {
    this.#limits = limits;
  }

  /** @throws ConnectionError above the limit */
  countReset(): void {
    if (++this.#resetCount > this.#limits.maxResetsPerPeriod) throw limitError("too many streams were reset");
  }

  /** @throws ConnectionError above the limit */
  countOverhead(): void {
    const allowed = this.#limits.maxOverheadFramesPerPeriod + this.#credit + this.#previousCredit;
    if (++this.#overheadCount > allowed) throw limitError("too many frames that carry no request");
  }

  countUsefulFrame(): void {
    this.#credit += OVERHEAD_FRAMES_PER_USEFUL_FRAME;
  }

  startPeriod(): void {
    this.#previousCredit = this.#credit;
    this.#resetCount = 0;
    this.#overheadCount = 0;
    this.#credit = 0;
  }
}
