// SPDX-License-Identifier: Apache-2.0
import { ManualClock } from "./manual_clock.ts";

/** A clock that advances one millisecond each time it is read. */
export class SlowClock extends ManualClock {
  override monotonicMs(): number {
    this.holdUp(1);
    return super.monotonicMs();
  }
}
