// SPDX-License-Identifier: Apache-2.0
/** Registers this broker's AMQP producers, as one client, with the masters that they may send to. */
import { HEARTBEAT_MS, producerHeartbeat, unregisterProducerRequest } from "../../requests/heartbeats.ts";
import type { Master } from "../channel.ts";
import { type Context, memberIdOf } from "../context.ts";

/** Not the group of the sends: a RocketMQ producer in the same group would lose transaction checks to this one. */
const GROUP = "JMS_PRODUCERS";
/** Many programs open a producer for each message. Longer than a route is used without being refreshed. */
const LINGER_MS = 15_000;

export class ProducerPresence {
  readonly #context: Context;
  /** When each master last got a heartbeat, by address. */
  readonly #registeredMs = new Map<string, number>();
  #lastUseMs = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Called when a producer attaches to a topic or sends to it. */
  onUse(masters: readonly Master[]): void {
    this.#lastUseMs = this.#context.clock.monotonicMs();
    for (const { address, writeQueueCount } of masters) {
      if (writeQueueCount > 0 && !this.#registeredMs.has(address)) this.#register(address);
    }
  }

  tick(): void {
    const { clock, cluster, counts } = this.#context;
    const nowMs = clock.monotonicMs();
    const hasProducers = counts.links.producer > 0 || nowMs - this.#lastUseMs < LINGER_MS;
    for (const [address, registeredMs] of this.#registeredMs) {
      if (!hasProducers) {
        this.#registeredMs.delete(address);
        cluster.request(address, unregisterProducerRequest(memberIdOf(this.#context), GROUP)).catch(() => {});
      } else if (nowMs - registeredMs >= HEARTBEAT_MS) {
        this.#register(address);
      }
    }
  }

  /** A master that is not reached is tried again at the next use, and so is dropped once it has left the routes. */
  #register(address: string): void {
    const { clock, cluster } = this.#context;
    this.#registeredMs.set(address, clock.monotonicMs());
    cluster.request(address, producerHeartbeat(memberIdOf(this.#context), GROUP)).catch(() => {
      clock.after(HEARTBEAT_MS / 2, () => this.#registeredMs.delete(address));
    });
  }
}
