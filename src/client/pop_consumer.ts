// SPDX-License-Identifier: Apache-2.0
/**
 * A pop consumer. It receives messages from any queue, which stay invisible to other members for a time, and
 * acknowledges those it has handled. Failed messages are retried with backoff and finally dead-lettered. A
 * group can have more members than queues, and a slow member blocks no other.
 */
import type { ClientTls } from "../base/tls/connect.ts";
import type { Credentials } from "../remoting/signature.ts";
import { RETRY_DELAYS_MS } from "../requests/pop_api.ts";
import type { ReceivedMessage } from "../requests/received_message.ts";
import { isWanted, subscriptionOf } from "../requests/subscription.ts";
import { EventSource } from "./events.ts";
import {
  atLeast,
  callback,
  checkOptions,
  CONNECTION,
  delays,
  filter,
  required,
  start,
  text,
} from "./options.ts";
import { FAILOVER_TIMEOUT_MS } from "./reconnect_backoff.ts";
import { batchesOf, runListener } from "./run_listener.ts";
import { Lease } from "./simple/lease.ts";
import { Membership } from "./simple/membership.ts";
import { newPollLoops, POLL_MS } from "./simple/poll_loops.ts";
import type { Source } from "./simple/source.ts";

export interface PopConsumerOptions {
  /** `host:port` items separated by `;`. */
  nameServers: string;
  group: string;
  topic: string;
  /** `*` (the default), tags separated by `||`, or an SQL92 expression. */
  expression?: string | { sql: string };
  /** Where a new group starts. Default: `last`. */
  from?: "first" | "last";
  /** How long popped messages stay invisible; the handler must finish within it. Default: one minute. */
  invisibleMs?: number;
  /** Maximum number of messages per `onMessages` call. Default and upper limit: 32. */
  batchCount?: number;
  /** Failed deliveries before a message goes to the dead-letter topic `%DLQ%group`. Default: 16. */
  maxTries?: number;
  /** The delay before each retry; the last value repeats. */
  retryDelaysMs?: readonly number[];
  /** If it throws, the whole batch is retried, one message per call. */
  onMessages: (messages: ReceivedMessage[]) => void | Promise<void>;
  /** Needed if the cluster has access control. */
  credentials?: Credentials;
  /** Connect to name servers and brokers with TLS. */
  tls?: ClientTls | undefined;
}

const KINDS = {
  ...CONNECTION,
  topic: required(text),
  expression: filter,
  from: start,
  invisibleMs: atLeast(1),
  batchCount: atLeast(1),
  maxTries: atLeast(0),
  retryDelaysMs: delays,
  onMessages: required(callback),
};

export class PopConsumer extends EventSource {
  readonly #options: Required<
    Pick<PopConsumerOptions, "invisibleMs" | "batchCount" | "retryDelaysMs" | "onMessages">
  >;
  readonly #membership: Membership;
  readonly #loops = newPollLoops((source) => this.#poll(source), this.report);
  /** Handler calls in progress. */
  readonly #handling = new Set<Promise<void>>();
  #isStopped = false;

  /** @throws TypeError for an invalid option */
  constructor(given: PopConsumerOptions) {
    super();
    checkOptions("PopConsumer", given, KINDS, "warn");
    const { group, topic, expression = "*", from = "last", maxTries = 16 } = given;
    const { invisibleMs = 60_000, batchCount = 32, retryDelaysMs = RETRY_DELAYS_MS, onMessages } = given;
    this.#options = { invisibleMs: Number(invisibleMs), batchCount, retryDelaysMs, onMessages };
    this.#membership = new Membership({
      nameServers: given.nameServers,
      credentials: given.credentials,
      tls: given.tls,
      clientId: undefined,
      settings: {
        group,
        from,
        maxAttempts: Math.max(1, Math.ceil(maxTries)),
        failoverTimeoutMs: FAILOVER_TIMEOUT_MS,
      },
      subscriptions: [subscriptionOf(topic, expression, Date.now())],
      onConnect: (connection, address) => this.reportConnection(connection, address),
      onSources: (sources) => this.#loops.cover(sources),
    });
  }

  /** Registers with the topic's brokers and starts popping from each. A broker's refusal is an `error` event. */
  async start(): Promise<void> {
    await this.#membership.join();
    if (!this.#isStopped) this.#membership.follow();
  }

  /**
   * Waits for running handlers and unregisters. Messages popped meanwhile are redelivered. Awaiting this
   * inside a handler deadlocks.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#membership.beginStop();
    const ended = this.#loops.end();
    await Promise.all(this.#handling);
    await this.#membership.leave();
    this.#membership.close();
    await ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #poll(source: Source): Promise<boolean> {
    const { batchCount, invisibleMs } = this.#options;
    const popped = await source.pop({ maxCount: batchCount, invisibleMs, waitMs: POLL_MS });
    if (popped.length === 0 || this.#isStopped) return false;
    const handled = this.#handleAll(popped.map((one) => new Lease(source, one, invisibleMs)));
    this.#handling.add(handled);
    await handled.finally(() => this.#handling.delete(handled));
    return true;
  }

  /** Failed requests are ignored: the message is redelivered when its invisible time ends. */
  async #handleAll(leases: readonly Lease[]): Promise<void> {
    // Brokers compare hashes of tags, which may collide.
    const { wanted = [], others = [] } = Object.groupBy(
      leases,
      ({ message, source }) => isWanted(message, source.subscription) ? "wanted" : "others",
    );
    await Promise.allSettled(others.map((lease) => lease.ack()));
    const batches = batchesOf(wanted, {
      maxCount: Infinity,
      messageOf: ({ message }) => message,
      isRetry: ({ attempt }) => attempt > 1,
    });
    for (const { items, messages } of batches) {
      const isHandled = await runListener(messages, this.#options.onMessages, this.report);
      await Promise.allSettled(items.map((lease) => isHandled ? lease.ack() : this.#retryLater(lease)));
    }
  }

  async #retryLater(lease: Lease): Promise<void> {
    const cause = await lease.causeIfFailed();
    if (cause !== undefined) await lease.deadLetter(cause);
    else await lease.giveBack(Math.ceil(lease.delayFrom(this.#options.retryDelaysMs)), true);
  }
}
