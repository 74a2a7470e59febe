// SPDX-License-Identifier: Apache-2.0
/** Lets the stores that this broker has set aside expire, and tells what is left of them. */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { type AsideStore, expireAsideStores } from "../../store/checkpoint/set_aside.ts";
import type { BrokerContext } from "../context.ts";

const logger = getLogger(["rmq", "broker"]);

const HOUR_MS = 3_600_000;

export class AsideStores {
  left: readonly AsideStore[] = [];
  readonly #context: BrokerContext;
  #round: Promise<void>;
  #timer: Timer | undefined;

  constructor(context: BrokerContext) {
    this.#context = context;
    this.#round = this.#expire();
    context.onStop(async () => {
      await this.#round;
      this.#timer?.cancel();
    });
  }

  /** A store is set aside only at an opening, so rounds end with the last one. */
  async #expire(): Promise<void> {
    const { files, clock, settings } = this.#context;
    try {
      const expiredBeforeMs = clock.nowMs() - settings().fileReservedHours * HOUR_MS;
      this.left = await expireAsideStores({ ...settings(), files }, expiredBeforeMs);
      if (this.left.length === 0) return;
    } catch (error) {
      logger.warn("can't clean the stores that were set aside: {error}", { error });
    }
    this.#timer = clock.after(settings().cleanIntervalMs, () => {
      this.#round = this.#expire();
    });
  }
}
