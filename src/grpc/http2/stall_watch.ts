// SPDX-License-Identifier: Apache-2.0
import { MAX_PAYLOAD_BYTES } from "./frames.ts";
import { CHECK_PERIOD_MS } from "./limits.ts";

/** Measures how long output has waited without advancing by one full frame. */
export class StallWatch {
  #markBytes = 0;
  #stalledMs = 0;

  /** Call once per check period. Returns the length of the stall in ms. */
  observe(waitingBytes: number, totalSentBytes: number): number {
    if (waitingBytes > 0 && totalSentBytes - this.#markBytes < MAX_PAYLOAD_BYTES) {
      this.#stalledMs += CHECK_PERIOD_MS;
      return this.#stalledMs;
    }
    this.#markBytes = totalSentBytes;
    this.#stalledMs = 0;
    return 0;
  }
}
