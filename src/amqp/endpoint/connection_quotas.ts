// SPDX-License-Identifier: Apache-2.0
/** Asks the broker's thread about the quotas of one connection, but about rates only where one applies. */
import type { Direction } from "../../access/quotas/quotas.ts";
import type { Holding } from "../../protocol/bodies/quotas.ts";
import type { RateOutcome, ServiceCall } from "../channel.ts";
import type { Context } from "../context.ts";
import { AmqpError, Condition } from "../wire/errors.ts";

export class ConnectionQuotas {
  readonly #context: Context;
  readonly #ask: ServiceCall;
  readonly #id: number;
  /** Set once the connection is open, if it has proven a password. */
  #user: string | undefined;
  /** The directions and topics that had no rate in `#version` of the quotas. */
  readonly #unmetered = new Set<string>();
  #version: string | undefined;

  constructor(context: Context, ask: ServiceCall, id: number) {
    this.#context = context;
    this.#ask = ask;
    this.#id = id;
  }

  /** Counts the connection. @throws AmqpError */
  async open(): Promise<void> {
    this.#user = await this.#hold("connections", 1);
  }

  /** Counts a message. @returns a promise if the next must wait for it; it never rejects */
  pace(direction: Direction, topic: string, byteCount: number): Promise<RateOutcome> | undefined {
    const { quotaVersion } = this.#context.settings();
    if (quotaVersion === undefined) return undefined;
    if (quotaVersion !== this.#version) this.#unmetered.clear();
    this.#version = quotaVersion;
    const key = `${direction} ${topic}`;
    if (this.#unmetered.has(key)) return undefined;
    return this.#ask("pace", { id: this.#id, user: this.#user, direction, topic, byteCount }).then(
      (pacing) => {
        if (pacing === "unmetered" && this.#version === quotaVersion) this.#unmetered.add(key);
        return pacing;
      },
    );
  }

  /** @returns the function that gives it back @throws AmqpError */
  async take(holding: Holding, amount: number): Promise<() => void> {
    if (this.#user === undefined || amount === 0) return () => {};
    await this.#hold(holding, amount);
    return () => void this.#ask("hold", { id: this.#id, holding, change: -amount });
  }

  async #hold(holding: Holding, change: number): Promise<string | undefined> {
    const { user, refusal } = await this.#ask("hold", { id: this.#id, holding, change });
    if (refusal !== undefined) throw new AmqpError(Condition.LIMIT, refusal);
    return user;
  }
}
