// SPDX-License-Identifier: Apache-2.0
/**
 * Applies quotas to AMQP clients. Their traffic counts at the broker that they are connected to: only the worker
 * knows whose it is, because the consumers of a queue share what is fetched.
 */
import type { Meter } from "../../access/quotas/meter.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Holding } from "../../protocol/bodies/quotas.ts";
import type { MeteredMessage, RateOutcome } from "../channel.ts";

/** What one connection holds and waits for. */
export class ClientQuotas {
  readonly #quotas: Quotas;
  readonly #held = new Map<Holding, number>();
  #user: string | undefined;
  /** Each function ends one wait. */
  readonly #waits = new Set<() => void>();
  #isClosed = false;

  constructor(quotas: Quotas) {
    this.#quotas = quotas;
  }

  /** @returns the reason for a refusal */
  change(user: string | undefined, holding: Holding, change: number): string | undefined {
    this.#user ??= user;
    const refusal = this.#quotas.refusal(this.#user, holding, change);
    if (refusal !== undefined) return refusal.message;
    if (this.#user === undefined) return undefined;
    this.#quotas.hold(this.#user, holding, change);
    this.#held.set(holding, (this.#held.get(holding) ?? 0) + change);
    return undefined;
  }

  delay(meter: Meter, waitMs: number, pass: (pacing: RateOutcome) => void): void {
    const end = this.#quotas.delay(meter, waitMs, () => {
      this.#waits.delete(end);
      pass(this.#isClosed ? "lost" : "passed");
    });
    this.#waits.add(end);
  }

  /** Waiting messages would hold memory that all clients share. */
  close(): void {
    this.#isClosed = true;
    for (const end of this.#waits) end();
    for (const [holding, count] of this.#held) this.#quotas.hold(this.#user, holding, -count);
    this.#held.clear();
  }
}

/**
 * Counts a message, and calls `pass` once the earlier ones are within every rate. See `Services.pace`.
 * @param client undefined if the connection is lost
 */
export function pace(
  quotas: Quotas,
  client: ClientQuotas | undefined,
  { user, direction, topic, byteCount }: MeteredMessage,
  pass: (pacing: RateOutcome) => void,
): void {
  const meter = quotas.meter(direction, user, topic);
  if (meter === undefined) return pass("unmetered");
  const earlierMs = meter.waitMs;
  if (client === undefined && earlierMs > 0) return pass("lost");
  meter.add(1, byteCount);
  // A consumer asks after it has delivered, a producer before it stores.
  const waitMs = direction === "consume" ? meter.waitMs : earlierMs;
  if (client === undefined || waitMs === 0) pass("passed");
  else client.delay(meter, waitMs, pass);
}
