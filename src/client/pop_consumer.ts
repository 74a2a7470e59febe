// SPDX-License-Identifier: Apache-2.0
/**
 * A pop consumer. It receives messages from any queue, which stay invisible to other members for a time, and
 * acknowledges those it has handled. Failed messages are retried with backoff and finally dead-lettered. A
 * group can have more members than queues, and a slow member blocks no other.
 */
import type { SubscriptionData } from "../protocol/bodies/subscription_data.ts";
import { RemotingClient } from "../remoting/client.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import type { ClientTls } from "../base/tls/connect.ts";
import type { Credentials } from "../remoting/signature.ts";
import { type AdminPeer, adminPeer } from "../requests/ask.ts";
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
import { batchesOf, runListener } from "./run_listener.ts";
import {
  consumerHeartbeat,
  HEARTBEAT_MS,
  newClientId,
  unregisterConsumerRequest,
} from "../requests/heartbeats.ts";
import { PopApi, type Popped, type Receiver, RETRY_DELAYS_MS } from "../requests/pop_api.ts";
import { type ReceivedMessage, withPlainBody } from "../requests/received_message.ts";
import { Routes } from "../requests/routes.ts";
import { isWanted, subscriptionOf } from "../requests/subscription.ts";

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

/** How often to check the route for new brokers. */
const DISCOVER_MS = 1000;
const RETRY_MS = 1000;
const POLL_MS = 15_000;
const TIMEOUT_MS = 5000;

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
  #options: Required<Omit<PopConsumerOptions, "credentials" | "tls">>;
  #client: RemotingClient;
  #routes: Routes;
  #api: PopApi;
  #receiver: Receiver = { clientId: newClientId() };
  #subscription: SubscriptionData;
  /** The running loops, by `loopKey`. */
  #loops = new Map<string, { address: string; ended: Promise<void> }>();
  /** Handler calls in progress. */
  #handling = new Set<Promise<void>>();
  #timers: ReturnType<typeof setInterval>[] = [];
  #isStopped = false;

  /** @throws TypeError for an invalid option */
  constructor(given: PopConsumerOptions) {
    super();
    checkOptions("PopConsumer", given, KINDS, "warn");
    const {
      expression = "*",
      from = "last",
      invisibleMs = 60_000,
      batchCount = 32,
      maxTries = 16,
      retryDelaysMs = RETRY_DELAYS_MS,
      ...options
    } = given;
    this.#options = { ...options, expression, from, invisibleMs, batchCount, maxTries, retryDelaysMs };
    this.#client = new RemotingClient({
      credentials: options.credentials,
      tls: options.tls,
      onConnect: (connection, address) => this.reportConnection(connection, address),
    });
    this.#routes = new Routes(this.#client, options.nameServers);
    this.#api = new PopApi(options.group, options.topic, this.#receiver);
    this.#subscription = subscriptionOf(this.#options.topic, this.#options.expression, Date.now());
  }

  /** Registers with the topic's brokers and starts popping from each. */
  async start(): Promise<void> {
    this.#receiver.joinedMs = Date.now();
    await this.#discover();
    await this.#register();
    if (this.#isStopped) return;
    this.#timers.push(
      setInterval(() => void this.#discover().catch(() => {}), DISCOVER_MS),
      setInterval(() => void this.#register().catch(() => {}), HEARTBEAT_MS),
    );
  }

  /**
   * Waits for running handlers and unregisters. Messages popped meanwhile are redelivered. Awaiting this
   * inside a handler deadlocks.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearInterval(timer);
    await Promise.all(this.#handling);
    await this.#broadcast(unregisterConsumerRequest(this.#receiver.clientId, this.#options.group));
    this.#client.close();
    await Promise.all(this.#loops.values().map(({ ended }) => ended));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Starts a pop loop for each new broker. */
  async #discover(): Promise<void> {
    for (const { brokerName, address } of await this.#routes.readableQueues(this.#options.topic)) {
      const key = loopKey(brokerName, address);
      if (this.#loops.has(key) || this.#isStopped) continue;
      this.#loops.set(key, { address, ended: this.#popFrom(address, brokerName) });
    }
  }

  async #register(): Promise<void> {
    const subscriptions = [this.#subscription];
    await this.#broadcast(
      consumerHeartbeat(this.#receiver.clientId, "CONSUME_POP", this.#options, subscriptions),
    );
  }

  /** In parallel, so that an unreachable broker does not delay the others. */
  async #broadcast(request: OutgoingRequest): Promise<void> {
    const addresses = [...new Set(this.#loops.values().map(({ address }) => address))];
    await Promise.allSettled(addresses.map((address) => this.#client.request(address, request, TIMEOUT_MS)));
  }

  async #popFrom(address: string, brokerName: string): Promise<void> {
    const broker = adminPeer(this.#client, address, TIMEOUT_MS);
    let isFailing = false;
    while (!this.#isStopped) {
      try {
        const popped = await this.#pop(broker, brokerName);
        isFailing = false;
        if (popped.length === 0 || this.#isStopped) continue;
        const handled = this.#handleAll(broker, popped);
        this.#handling.add(handled);
        await handled.finally(() => this.#handling.delete(handled));
      } catch (error) {
        if (this.#isStopped) return;
        if (!isFailing) this.report(`cannot pop from ${brokerName}, retrying`, error);
        isFailing = true;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
        const key = loopKey(brokerName, address);
        if (await this.#isGone(key)) return void this.#loops.delete(key);
      }
    }
  }

  /** True if the address has left the route. Discovery picks up the broker's new address. */
  async #isGone(key: string): Promise<boolean> {
    this.#routes.invalidate(this.#options.topic);
    const queues = await this.#routes.readableQueues(this.#options.topic).catch(() => undefined);
    return queues !== undefined && queues.every((queue) => loopKey(queue.brokerName, queue.address) !== key);
  }

  /** One long poll; empty on timeout. */
  async #pop(broker: AdminPeer, brokerName: string): Promise<Popped[]> {
    const { batchCount, invisibleMs, from } = this.#options;
    const popped = await this.#api.pop(broker, {
      brokerName,
      subscription: this.#subscription,
      from,
      maxCount: batchCount,
      invisibleMs,
      waitMs: POLL_MS,
      nowMs: Date.now(),
    });
    // Brokers compare hashes of tags, which may collide.
    const isMine = ({ message }: Popped) => isWanted(message, this.#subscription);
    const others = popped.filter((item) => !isMine(item));
    await Promise.allSettled(others.map(({ receipt }) => this.#api.ack(broker, receipt)));
    return popped.filter(isMine);
  }

  async #handleAll(broker: AdminPeer, popped: readonly Popped[]): Promise<void> {
    const batches = batchesOf(popped, Infinity, ({ earlierCount }) => earlierCount > 0);
    for (const batch of batches) await this.#handle(broker, batch);
  }

  /** Failed requests are ignored: the message is redelivered when its invisible time ends. */
  async #handle(broker: AdminPeer, popped: readonly Popped[]): Promise<void> {
    const messages = popped.map(({ message }) => withPlainBody(message));
    const isHandled = await runListener(messages, this.#options.onMessages, this.report);
    await Promise.allSettled(
      popped.map((item) => isHandled ? this.#api.ack(broker, item.receipt) : this.#retryLater(broker, item)),
    );
  }

  async #retryLater(broker: AdminPeer, { message, receipt }: Popped): Promise<void> {
    const { maxTries, retryDelaysMs } = this.#options;
    if (message.reconsumeTimes + 1 >= maxTries) {
      await this.#api.copyToDeadLetters(broker, receipt, message);
      await this.#api.ack(broker, receipt);
      return;
    }
    const delayMs = retryDelaysMs[Math.min(message.reconsumeTimes, retryDelaysMs.length - 1)];
    await this.#api.changeInvisibleTime(broker, receipt, delayMs);
  }
}

/** Behind a proxy, all brokers have one address. */
function loopKey(brokerName: string, address: string): string {
  return `${brokerName} ${address}`;
}
