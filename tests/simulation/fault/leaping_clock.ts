// SPDX-License-Identifier: Apache-2.0
import type { Timer } from "../../../src/base/loop/clock.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

/** Lets hours pass cheaply. `advance` would run each periodic timer thousands of times, without a turn in between. */
export class LeapingClock extends ManualClock {
  override every(periodMs: number, callback: () => void): Timer {
    const tick = () => {
      next = this.after(periodMs, tick);
      callback();
    };
    let next = this.after(periodMs, tick);
    return { cancel: () => next.cancel() };
  }

  /** Runs each timer that has become due once, as after a suspend. */
  leap(ms: number): void {
    this.holdUp(ms);
    this.advance(0);
  }
}
