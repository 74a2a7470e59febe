// SPDX-License-Identifier: Apache-2.0
/** Pops from every source while the consumer has room. It has its own connections: closing them ends the polls. */
import type { RemotingClient } from "../../remoting/client.ts";
import type { PollLoops } from "../../requests/poll_loops.ts";
import { isWanted } from "../../requests/subscription.ts";
import { pause } from "../reconnect_backoff.ts";
import { Delivery, type Surroundings, withhold } from "./delivery.ts";
import { Lease } from "./lease.ts";
import { newPollLoops, POLL_MS } from "./poll_loops.ts";
import type { Source } from "./source.ts";

const MAX_COUNT = 32;
/** A response that is on its way arrives within this time. Its messages would otherwise wait out their lease. */
const LAST_RESPONSE_MS = 250;

export class Polling {
  readonly #around: Surroundings;
  readonly #client: RemotingClient;
  readonly #loops: PollLoops<Source>;

  constructor(around: Surroundings, client: RemotingClient) {
    this.#around = around;
    this.#client = client;
    this.#loops = newPollLoops((source) => this.#poll(source), around.report);
  }

  /** Polls these sources from now on. */
  cover(sources: Iterable<Source>): void {
    this.#loops.cover(sources);
  }

  async end(): Promise<void> {
    const closing = new AbortController();
    const ended = this.#loops.end().finally(() => closing.abort());
    this.#around.held.wake();
    await pause(LAST_RESPONSE_MS, closing.signal);
    this.#client.close();
    await ended;
  }

  async #poll(source: Source): Promise<boolean> {
    const { held, settings: { maxUnacked, orderly, leaseMs } } = this.#around;
    const room = maxUnacked - held.size;
    // Waiting for some room keeps responses large. Not for more than half: slow messages may hold the rest.
    if (room < Math.min(MAX_COUNT, maxUnacked / 2) && (room < 1 || held.hasReady)) {
      await held.changed();
      return true;
    }
    const maxCount = Math.min(room, MAX_COUNT);
    const query = { maxCount, invisibleMs: leaseMs, waitMs: POLL_MS, isRenewed: true, isOrderly: orderly };
    const popped = await source.pop(query, this.#client);
    const maxAttempts = popped.some(({ earlierCount }) => earlierCount > 0) ? await source.maxAttempts() : 1;
    for (const one of popped) this.#admit(new Lease(source, one, leaseMs), maxAttempts);
    return popped.length > 0;
  }

  #admit(lease: Lease, maxAttempts: number): void {
    const { message, source } = lease;
    // Brokers compare hashes of tags, which may collide.
    if (!isWanted(message, source.subscription)) return void new Delivery(lease, this.#around).ack();
    const problem = lease.excessOver(maxAttempts);
    if (problem === undefined) this.#around.held.add(lease);
    else withhold(lease, this.#around, problem);
  }
}
