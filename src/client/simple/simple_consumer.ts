// SPDX-License-Identifier: Apache-2.0
import { RemotingClient } from "../../remoting/client.ts";
import { resetOffset } from "../../requests/offsets.ts";
import { withPlainBody } from "../../requests/received_message.ts";
import { subscriptionOf } from "../../requests/subscription.ts";
import { EventSource } from "../events.ts";
import { atLeast, checkOptions } from "../options.ts";
import { abortable, pause } from "../reconnect_backoff.ts";
import { Delivery, type Message, type Surroundings, withhold } from "./delivery.ts";
import { Held } from "./held.ts";
import type { Lease } from "./lease.ts";
import { Membership } from "./membership.ts";
import { settingsOf, type SimpleConsumerOptions } from "./options.ts";
import { Polling } from "./polling.ts";
import { STOP_TIMEOUT_MS } from "./source.ts";

const RENEWALS_PER_LEASE = 10;
const LAST = -1;

/**
 * Receives messages one by one. Each is held, with its lease renewed, until it is acknowledged or retried.
 *
 * ```ts
 * await using consumer = new SimpleConsumer({ nameServers, group: "billing", subscriptions: { orders: "*" } });
 * for await (const message of consumer) {
 *   await bill(message.json());
 *   await message.ack();
 * }
 * ```
 */
export class SimpleConsumer extends EventSource {
  readonly #options: SimpleConsumerOptions;
  readonly #around: Surroundings;
  readonly #membership: Membership;
  /** Set once the consumer has started. */
  #renewals: ReturnType<typeof setInterval> | undefined;
  /** Handlers of `run`, which `stop` waits for. */
  readonly #workers = new Set<Promise<void>>();
  #polling: Polling | undefined;
  /** Starting and ending the polls, and seeks, one after the other. Never rejects. */
  #steps: Promise<unknown> = Promise.resolve();
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #isPaused = false;
  #seekCount = 0;
  /** Ends every wait of a stop. */
  readonly #stopNow = new AbortController();
  readonly #onAbort = () => void this.#beginStop(true);

  /** @throws TypeError for an unknown or invalid option */
  constructor(options: SimpleConsumerOptions) {
    super();
    const settings = settingsOf(options);
    this.#options = options;
    this.#around = { settings, held: new Held(settings, this.report), report: this.report };
    this.#membership = new Membership({
      nameServers: options.nameServers,
      credentials: options.credentials,
      tls: options.tls,
      clientId: options.clientId,
      settings,
      subscriptions: Object.entries(options.subscriptions)
        .map(([topic, filter]) => subscriptionOf(topic, filter, Date.now())),
      onConnect: (connection, address) => this.reportConnection(connection, address),
      onSources: (sources) => this.#polling?.cover(sources),
      onMissing: (topic) => this.report(`waiting for the topic ${topic}`, new Error("it does not exist")),
    });
    if (options.signal?.aborted) this.#onAbort();
    else options.signal?.addEventListener("abort", this.#onAbort);
  }

  /**
   * Joins the group and begins to fetch messages. Iterating and `run` call it. It can be repeated after a failure.
   * @throws RemotingIoError if no name server responds, ResponseError if a broker refuses the consumer
   */
  start(): Promise<void> {
    this.#starting ??= this.#start().catch((error) => {
      this.#starting = undefined;
      this.#membership.client.disconnect();
      throw error;
    });
    return this.#starting;
  }

  async #start(): Promise<void> {
    if (this.#stopping !== undefined) return;
    const refusal = await this.#membership.join();
    if (refusal !== undefined) throw refusal;
    if (this.#stopping !== undefined) return;
    const { held, settings } = this.#around;
    this.#membership.follow();
    this.#renewals = setInterval(() => held.renew(), settings.leaseMs / RENEWALS_PER_LEASE);
    await this.#adjustPolling();
  }

  /** Ends when the consumer stops. Leaving the loop does not stop it, and several loops share the messages. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Message, void> {
    await this.start();
    const { held } = this.#around;
    while (this.#stopping === undefined) {
      const lease = this.#isWanted ? held.take() : undefined;
      if (lease === undefined) await held.changed();
      else yield* this.#handOut(lease);
    }
  }

  *#handOut(lease: Lease): Generator<Message, void> {
    const { body, bodyProblem } = withPlainBody(lease.message);
    if (bodyProblem !== undefined) return withhold(lease, this.#around, bodyProblem);
    let isLoopLeft = true;
    try {
      yield new Delivery(lease, this.#around, body);
      isLoopLeft = false;
    } finally {
      lease.isAbandoned = isLoopLeft;
      if (isLoopLeft) this.#around.held.wake();
    }
  }

  /**
   * Calls `handler` for each message, until the consumer stops. A message is acknowledged when the handler returns,
   * and retried when it throws, unless the handler has decided itself.
   * @param options.concurrency how many handlers run at once, at most `maxUnacked`; 1 by default
   */
  async run(
    handler: (message: Message) => unknown,
    options: { concurrency?: number | undefined } = {},
  ): Promise<void> {
    if (typeof handler !== "function") throw new TypeError("run: the handler must be a function");
    checkOptions("run", options, { concurrency: atLeast(1) }, "reject");
    const { concurrency = 1 } = options;
    if (concurrency > this.#around.settings.maxUnacked) {
      throw new TypeError(`run: a concurrency of ${concurrency} needs at least as large a maxUnacked`);
    }
    await this.start();
    const workers = Array.from({ length: concurrency }, () => this.#work(handler));
    for (const worker of workers) this.#workers.add(worker);
    await Promise.all(workers);
    await this.#stopping;
  }

  async #work(handler: (message: Message) => unknown): Promise<void> {
    for await (const message of this) {
      try {
        await handler(message);
        void message.ack();
      } catch (error) {
        this.report(`the handler failed at attempt ${message.attempt} of ${message.messageId}`, error);
        void message.retry();
      }
    }
  }

  /** Hands out no more messages, and gives back those that it has fetched ahead. The others keep their leases. */
  pause(): Promise<void> {
    this.#isPaused = true;
    return this.#adjustPolling();
  }

  resume(): Promise<void> {
    this.#isPaused = false;
    return this.#adjustPolling();
  }

  /**
   * Resets the offsets of the whole group in this consumer's topics. With access control, that needs `Update`.
   * @param to the first stored message, the next new one, or the first that was stored at or after a time
   */
  async seek(to: "first" | "last" | Date): Promise<void> {
    const timestamp = to === "first" ? 0 : to === "last" ? LAST : to instanceof Date ? to.getTime() : NaN;
    if (Number.isNaN(timestamp)) throw new TypeError('seek: pass "first", "last" or a valid Date');
    const { group } = this.#around.settings;
    await this.start();
    this.#seekCount++;
    try {
      await this.#adjustPolling();
      await Promise.all([...this.#membership.sources].map((source) => {
        const reset = {
          topic: source.subscription.topic,
          group,
          queueId: -1,
          offset: -1,
          timestamp,
          isForce: true,
        };
        return source.persist((broker) => resetOffset(broker, reset));
      }));
    } finally {
      // Only now: given back before the reset, they could reach the retry topic just after it.
      await this.#around.held.releaseWaiting();
      this.#seekCount--;
      await this.#adjustPolling();
    }
  }

  /**
   * Waits for the handlers of `run` and for decisions on their way, gives back all other messages, and closes the
   * connections. A broker that is down gets 5 s. Awaiting it inside a handler of `run` deadlocks. Never rejects.
   * @param options.signal closes the connections sooner; unsettled messages come again when their leases end
   */
  async stop(options?: { signal?: AbortSignal | undefined }): Promise<void> {
    const stopping = this.#beginStop(false);
    await abortable(stopping, options?.signal).catch(() => this.#stopNow.abort());
    await stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** @param waitsForLoops false for a call of `stop`, which may come from inside a loop that holds a message */
  #beginStop(waitsForLoops: boolean): Promise<void> {
    this.#stopping ??= Promise.resolve().then(() => this.#stop(waitsForLoops));
    return this.#stopping;
  }

  async #stop(waitsForLoops: boolean): Promise<void> {
    const { signal } = this.#stopNow;
    this.#membership.beginStop();
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    const pollsEnded = Promise.allSettled([this.#starting]).then(() => this.#adjustPolling());
    const handled = Promise.allSettled([...this.#workers, waitsForLoops && this.#messagesDecided()]);
    await abortable(handled, signal).catch(() => {});
    const deadline = setTimeout(() => this.#stopNow.abort(), STOP_TIMEOUT_MS);
    await abortable(pollsEnded.then(() => this.#leave()), signal).catch(() => {});
    clearTimeout(deadline);
    this.#stopNow.abort();
    clearInterval(this.#renewals);
    this.#around.held.loseAll("the consumer has stopped");
    this.#membership.close();
  }

  /** Waits for at most one lease, because an application may never decide. */
  async #messagesDecided(): Promise<void> {
    const { held, settings } = this.#around;
    const decided = async () => {
      while (held.awaitsDecision) await held.changed();
    };
    await Promise.race([decided(), pause(settings.leaseMs, this.#stopNow.signal)]);
  }

  async #leave(): Promise<void> {
    await this.#around.held.drain();
    await this.#membership.leave();
  }

  get #isWanted(): boolean {
    return !this.#isPaused && this.#seekCount === 0 && this.#stopping === undefined;
  }

  /** Starts or ends the polls, as the state requires by then. */
  #adjustPolling(): Promise<void> {
    const { credentials, tls } = this.#options;
    const step = this.#steps.then(async () => {
      const isWanted = this.#isWanted && this.#renewals !== undefined;
      this.#around.held.wake();
      if (isWanted && this.#polling === undefined) {
        this.#polling = new Polling(this.#around, new RemotingClient({ credentials, tls }));
        this.#polling.cover(this.#membership.sources);
      } else if (!isWanted && this.#polling !== undefined) {
        const polling = this.#polling;
        this.#polling = undefined;
        await polling.end();
        if (this.#seekCount === 0) await this.#around.held.releaseWaiting();
      }
    });
    this.#steps = step.catch(() => {});
    return step;
  }
}
