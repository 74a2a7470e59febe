// SPDX-License-Identifier: Apache-2.0
/**
 * The access lease. A member of a broker set has a copy of the set's users, which is outdated if the member is cut
 * off. So it admits clients only for a limited time after it last knew that the copy was current.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../base/loop/clock.ts";

const logger = getLogger(["rmq", "access"]);

const WATCH_MS = 500;

export interface LeaseOptions {
  readonly clock: Clock;
  readonly durationMs: number;
  /** The last monotonic time at which the users were current, as far as more than copies show. */
  readonly currentAsOfMs?: (() => number) | undefined;
}

export class AccessLease {
  readonly #options: LeaseOptions;
  #endMs = -Infinity;

  constructor(options: LeaseOptions) {
    this.#options = options;
  }

  get isHeld(): boolean {
    const { clock, currentAsOfMs } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#endMs && currentAsOfMs !== undefined) this.renew(currentAsOfMs());
    return nowMs < this.#endMs;
  }

  /** @param askedMs the monotonic time of the request that showed the users to be current, not of its response */
  renew(askedMs: number): void {
    this.#endMs = Math.max(this.#endMs, askedMs + this.#options.durationMs);
  }

  /** Calls `onLapse` periodically while the lease is not held. */
  watch(onLapse: () => void): Timer {
    const { clock, durationMs } = this.#options;
    const startMs = clock.monotonicMs();
    let isReported = false;
    return clock.every(WATCH_MS, () => {
      const { isHeld } = this;
      if (!isHeld) onLapse();
      const hasLapsed = !isHeld && clock.monotonicMs() - startMs >= durationMs;
      if (hasLapsed && !isReported) {
        logger.error(
          "clients are refused: for {durationMs} ms (accessLeaseTime), this broker could not make sure that it " +
            "has the current users of its set",
          { durationMs },
        );
      } else if (isReported && !hasLapsed) logger.info("clients are admitted again");
      isReported = hasLapsed;
    });
  }
}
