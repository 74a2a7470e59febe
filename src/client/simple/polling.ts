// SPDX-License-Identifier: Apache-2.0
/** Pops from every source while the consumer has room. It has its own connections: closing them ends the polls. */
import type { RemotingClient } from "../../remoting/client.ts";
import { backOff, pause } from "../reconnect_backoff.ts";
import type { Popped } from "../../requests/pop_api.ts";
import { withPlainBody } from "../../requests/received_message.ts";
import { isWanted } from "../../requests/subscription.ts";
import { Delivery, type Surroundings } from "./delivery.ts";
import { Lease } from "./lease.ts";
import type { Source } from "./source.ts";

const MAX_COUNT = 32;
/** The poll time also bounds how long a frozen master goes unnoticed. */
const POLL_MS = 8000;
/** A broker whose clock is ahead answers every poll at once. */
const MIN_EMPTY_POLL_MS = 200;
/** A response that is on its way arrives within this time. Its messages would otherwise wait out their lease. */
const LAST_RESPONSE_MS = 250;
/** The first failure is usually a restart or an election, which is no news. */
const QUIET_FAILURES = 3;

export class Polling {
  readonly #around: Surroundings;
  readonly #client: RemotingClient;
  readonly #ending = new AbortController();
  readonly #loops = new Map<Source, Promise<void>>();

  constructor(around: Surroundings, client: RemotingClient) {
    this.#around = around;
    this.#client = client;
  }

  /** Polls these sources from now on. */
  cover(sources: Iterable<Source>): void {
    const wanted = new Set(sources);
    for (const source of this.#loops.keys()) if (!wanted.has(source)) this.#loops.delete(source);
    for (const source of wanted) {
      if (!this.#loops.has(source)) this.#loops.set(source, Promise.resolve().then(() => this.#loop(source)));
    }
  }

  async end(): Promise<void> {
    const closing = new AbortController();
    const ended = Promise.all(this.#loops.values()).finally(() => closing.abort());
    this.#ending.abort();
    this.#around.held.wake();
    await pause(LAST_RESPONSE_MS, closing.signal);
    this.#client.close();
    await ended;
  }

  async #loop(source: Source): Promise<void> {
    const { held, settings, report } = this.#around;
    const { signal } = this.#ending;
    const own = this.#loops.get(source);
    let failures = 0;
    while (!signal.aborted && this.#loops.get(source) === own) {
      const room = settings.maxUnacked - held.size;
      // Waiting for some room keeps responses large. Not for more than half: slow messages may hold the rest.
      if (room < Math.min(MAX_COUNT, settings.maxUnacked / 2) && (room < 1 || held.hasReady)) {
        await held.changed();
        continue;
      }
      try {
        await this.#poll(source, Math.min(room, MAX_COUNT));
        failures = 0;
      } catch (error) {
        if (signal.aborted) return;
        if (++failures === QUIET_FAILURES) report(`cannot receive from ${source.name}; retrying`, error);
        await backOff(failures, signal);
      }
    }
  }

  async #poll(source: Source, maxCount: number): Promise<void> {
    const { from, orderly, leaseMs } = this.#around.settings;
    const startMs = performance.now();
    const popped = await source.call((broker) =>
      source.api.pop(broker, {
        brokerName: source.brokerName,
        subscription: source.subscription,
        from,
        maxCount,
        invisibleMs: leaseMs,
        waitMs: POLL_MS,
        nowMs: Date.now(),
        isRenewed: true,
        isOrderly: orderly,
      }), this.#client);
    if (popped.length === 0) {
      return await pause(Math.max(0, startMs + MIN_EMPTY_POLL_MS - performance.now()), this.#ending.signal);
    }
    const maxAttempts = popped.some(({ earlierCount }) => earlierCount > 0) ? await source.maxAttempts() : 1;
    for (const one of popped) this.#admit(source, one, maxAttempts);
  }

  #admit(source: Source, popped: Popped, maxAttempts: number): void {
    const { held, settings, report } = this.#around;
    const message = withPlainBody(popped.message);
    const lease = new Lease(source, { ...popped, message }, settings.leaseMs);
    // Brokers compare hashes of tags, which may collide.
    if (!isWanted(message, source.subscription)) return void new Delivery(lease, this.#around).ack();
    // Attempts that ended without a decision count too, or a message that crashes its consumer would never stop.
    const problem = message.bodyProblem ??
      (lease.attempt > maxAttempts
        ? `it was delivered ${lease.attempt - 1} times without an ack`
        : undefined);
    if (problem === undefined) return held.add(lease);
    report(`the message ${message.messageId} becomes a dead letter`, new Error(problem));
    void new Delivery(lease, this.#around).deadLetter(problem);
  }
}
