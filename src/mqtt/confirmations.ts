// SPDX-License-Identifier: Apache-2.0
/**
 * Holds acknowledgements until the log meets the broker's durability policy. MQTT has no answer for "stored,
 * but not safely yet", and a failure would make the client store the message again, so a timeout waits on.
 */
import type { Broker } from "./broker_view.ts";

export interface DurabilityWaiter {
  /** False once the client has gone. */
  readonly isWanted: boolean;
  confirm(): void;
  fail(error: unknown): void;
}

export class Confirmations {
  readonly #broker: Pick<Broker, "store" | "durability">;
  #overdue: DurabilityWaiter[] = [];

  constructor(broker: Pick<Broker, "store" | "durability">) {
    this.#broker = broker;
  }

  /** Waits for everything that is appended so far. */
  add(waiter: DurabilityWaiter): void {
    const { store, durability } = this.#broker;
    durability.when(store.maxPhysicalOffset, true, (outcome) => this.settle(waiter, outcome));
  }

  settle(waiter: DurabilityWaiter, outcome: string | Error): void {
    if (outcome === "STORED") waiter.confirm();
    else if (typeof outcome === "string") this.#overdue.push(waiter);
    else waiter.fail(outcome);
  }

  /** Called periodically. */
  retry(): void {
    const overdue = this.#overdue.filter(({ isWanted }) => isWanted);
    const { refusal } = this.#broker.store;
    this.#overdue = [];
    for (const waiter of overdue) {
      if (refusal === undefined) this.add(waiter);
      else waiter.fail(new Error(refusal.message));
    }
  }
}
