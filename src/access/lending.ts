// SPDX-License-Identifier: Apache-2.0
/**
 * Decides whether a port may sign what it forwards to other brokers with its server's own super user. A port that
 * checks nobody never may. Nor may one whose dry run serves a client that it would refuse: the other brokers may
 * be enforcing.
 */
import type { Clock } from "../base/loop/clock.ts";

/** Longer than a call keeps working after its check. */
const WAIVED_CALL_MS = 180_000;

export interface LendingPort {
  readonly isChecked: boolean;
  readonly isDryRun: boolean;
}

export class Lending {
  readonly #clock: Clock;
  readonly #port: () => LendingPort;
  #waivedMs = -Infinity;

  constructor(clock: Clock, port: () => LendingPort) {
    this.#clock = clock;
    this.#port = port;
  }

  get isAllowed(): boolean {
    const { isChecked, isDryRun } = this.#port();
    return isChecked && (!isDryRun || this.#clock.monotonicMs() - this.#waivedMs > WAIVED_CALL_MS);
  }

  /** Call when `Access.check` returns `"waived"`, before the request is served. */
  readonly onWaived = (): void => {
    this.#waivedMs = this.#clock.monotonicMs();
  };
}
