// SPDX-License-Identifier: Apache-2.0
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { deflateSync } from "node:zlib";
import type { ClientTls } from "../base/tls/connect.ts";
import { type BatchPart, encodeBatch } from "../protocol/batch_body.ts";
import { recallMessageRequest } from "../protocol/headers/recall.ts";
import type { SendRequest } from "../protocol/headers/send.ts";
import { parseOffsetMessageId } from "../protocol/message/message_id.ts";
import { encodeProperties, Property } from "../protocol/message/properties.ts";
import { retryTopicOf } from "../protocol/message/retry_topic.ts";
import { SysFlag } from "../protocol/message/sys_flag.ts";
import { MAX_PLAIN_BODY_BYTES } from "../protocol/plain_body.ts";
import { forBroker } from "../protocol/headers/broker_name.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { CONNECT_TIMEOUT_MS, RemotingClient } from "../remoting/client.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import type { Credentials } from "../remoting/signature.ts";
import { successful } from "../requests/answer.ts";
import { AutoBatch } from "./auto_batch.ts";
import { EventSource } from "./events.ts";
import { HEARTBEAT_MS, newClientId } from "../requests/heartbeats.ts";
import { anyText, atLeast, callback, checkOptions, CONNECTION, flag, required } from "./options.ts";
import {
  bytesOf,
  isGiven,
  newUniqueKey,
  type OutgoingMessage,
  propertiesOf,
  type SendResult,
} from "./outgoing_message.ts";
import { abortable, FAILOVER_TIMEOUT_MS } from "./reconnect_backoff.ts";
import type { ReceivedMessage } from "../requests/received_message.ts";
import { Replies, type Reply, ReplyProperty } from "./replies.ts";
import { type RoutedQueue, Routes } from "../requests/routes.ts";
import { type Destination, Sender, type Sent } from "./sender.ts";
import { checkedDecision, checkHandler, type Decide, type Decision, endRequest } from "./transactions.ts";

export type { SendResult };

export interface ProducerOptions {
  /** `host:port` items separated by `;`. */
  nameServers: string;
  group: string;
  /** Timeout per send attempt. Default: 3000. */
  timeoutMs?: number;
  /** Extra attempts, on another broker if there is one and `queueId` is not set. Default: 2. */
  retries?: number;
  /**
   * How long a send waits for a broker that restarts or fails over. Attempts that certainly stored nothing go on for
   * this time, whatever `retries` says. A message group waits for its own broker, and a producer that has never
   * reached a broker fails at once. Default: 30 s, or 0 if `retries` is set.
   */
  failoverTimeoutMs?: number | undefined;
  /**
   * Joins sends that are made together into batches of up to 64, without delaying any. Delayed messages, those of a
   * message group and those over 32 KiB travel alone. Default: false.
   */
  autoBatch?: boolean | undefined;
  /** Compresses larger bodies with ZLIB, which all RocketMQ consumers undo. Default: none. */
  compressOverBytes?: number | undefined;
  /** Adds the caller's trace context to each message: `(carrier) => propagation.inject(context.active(), carrier)`. */
  injectTraceContext?: ((carrier: Record<string, string>) => void) | undefined;
  /**
   * Answers transaction checks. With it, the producer registers with every master at once, so that it is asked about
   * the group's open transactions. Without it, the answer is UNKNOWN and the broker checks again.
   */
  decide?: Decide;
  /** Needed if the cluster has access control. */
  credentials?: Credentials | undefined;
  /** Connect to name servers and brokers with TLS. */
  tls?: ClientTls | undefined;
}

const KINDS = {
  ...CONNECTION,
  group: required(anyText),
  timeoutMs: atLeast(1),
  retries: atLeast(0),
  failoverTimeoutMs: atLeast(0),
  autoBatch: flag,
  compressOverBytes: atLeast(0),
  injectTraceContext: callback,
  decide: callback,
};

/** The delay level of the first retry; each further retry adds one. */
const FIRST_RETRY_LEVEL = 3;
/** How often a producer that answers transaction checks looks for new masters. */
const DISCOVER_MS = 3000;

/**
 * Sends messages.
 *
 * ```ts
 * const producer = new Producer({ nameServers: "127.0.0.1:9876", group: "orders" });
 * const { messageId } = await producer.send({ topic: "Orders", body: "…", keys: "order-1" });
 * await producer.stop();
 * ```
 */
export class Producer extends EventSource {
  readonly #options: ProducerOptions & { timeoutMs: number };
  readonly #replies = new Replies();
  readonly #client: RemotingClient;
  readonly #routes: Routes;
  readonly #sender: Sender;
  readonly #batches: AutoBatch | undefined;
  readonly #clientId = newClientId();
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  /** Failures to find the masters are reported at most once for each heartbeat. */
  #hasReported = false;
  /** The last send of each message group that has one in progress. None rejects. */
  readonly #lastInGroup = new Map<string, Promise<unknown>>();
  #pendingCount = 0;
  #isStopping = false;
  /** Resolves once no send is in progress. */
  #idle: PromiseWithResolvers<void> | undefined;

  /** @throws TypeError for an invalid option */
  constructor(options: ProducerOptions) {
    super();
    checkOptions("Producer", options, KINDS, "warn");
    const timeoutMs = Number(options.timeoutMs ?? 3000);
    this.#options = { ...options, timeoutMs };
    const served = new Map([checkHandler(options.decide, this.report), this.#replies.handler()]);
    this.#client = new RemotingClient({
      dispatch: new Dispatch(served),
      credentials: options.credentials,
      tls: options.tls,
      // Even a slow broker connects quickly, so a long send timeout need not delay failover.
      connectTimeoutMs: Math.min(timeoutMs, CONNECT_TIMEOUT_MS),
      onConnect: (connection, address) => {
        this.reportConnection(connection, address);
        // A restarted broker needs a new heartbeat.
        this.#sender.registerAgain(address);
        connection.onClose(() => this.#sender.onDisconnect(address));
      },
    });
    this.#routes = new Routes(this.#client, options.nameServers);
    this.#sender = new Sender(this.#client, this.#routes, {
      group: options.group,
      clientId: this.#clientId,
      timeoutMs,
      retries: Number(options.retries ?? 2),
      failoverTimeoutMs: Number(
        options.failoverTimeoutMs ?? (options.retries === undefined ? FAILOVER_TIMEOUT_MS : 0),
      ),
    });
    this.#batches = options.autoBatch ? new AutoBatch(this.#sender) : undefined;
    this.#timers.push(setInterval(() => {
      this.#sender.registerAgain();
      this.#hasReported = false;
    }, HEARTBEAT_MS));
    if (!options.decide) return;
    this.#timers.push(setInterval(() => this.#registerForChecks(), DISCOVER_MS));
    this.#registerForChecks();
  }

  /** Brokers ask only registered producers, and a producer that has restarted may not send for a long time. */
  #registerForChecks(): void {
    this.#sender.registerWithMasters().catch((error) => {
      if (this.#isStopping || this.#hasReported) return;
      this.#hasReported = true;
      this.report("cannot register for transaction checks; retrying", error);
    });
  }

  /**
   * @param options.signal ends the waiting and the retries; the message may be stored all the same
   * @throws ResponseError with the broker's code, RemotingIoError when no broker was reached
   */
  async send(message: OutgoingMessage, options?: { signal?: AbortSignal | undefined }): Promise<SendResult> {
    const signal = options?.signal;
    signal?.throwIfAborted();
    const [properties, body] = [this.#propertiesOf(message), bytesOf(message.body)];
    const sendAlone = async () => (await this.#sendOne(message, body, properties, {}, signal)).result;
    const send = () => {
      if (this.#batches && !this.#compresses(body) && AutoBatch.fits(message, properties, body)) {
        return this.#batches.add(message, properties, body, sendAlone);
      }
      // It must not overtake earlier sends to its queue.
      if (isGiven(message.queueId)) this.#batches?.flush();
      return sendAlone();
    };
    return await abortable(this.#pending(() => this.#inOrder(message, send)), signal);
  }

  /**
   * Stores a half message and then runs `execute`. Consumers receive the message only after a COMMIT. If the
   * decision is UNKNOWN or is lost, the broker later checks with `decide` of any producer in the group.
   * @throws like `send`, before `execute` runs; or the error of `execute`, or a TypeError if it
   * returns no decision; the broker then checks
   */
  sendInTransaction(
    message: OutgoingMessage,
    execute: (sent: SendResult) => Decision | Promise<Decision>,
  ): Promise<{ result: SendResult; decision: Decision }> {
    return this.#pending(() => this.#transact(message, execute));
  }

  async #transact(message: OutgoingMessage, execute: (sent: SendResult) => Decision | Promise<Decision>) {
    const properties = this.#propertiesOf(message);
    properties.set(Property.TRANSACTION_PREPARED, "true");
    properties.set(Property.PRODUCER_GROUP, this.#options.group);
    const { result, address } = await this.#sendOne(message, bytesOf(message.body), properties, {
      sysFlag: SysFlag.TRANSACTION_PREPARED,
    });
    // Don't run the transaction unless the half message is durable.
    const decision: Decision = result.status === "SEND_OK"
      ? checkedDecision(await execute(result), "the transaction")
      : "ROLLBACK";
    // No need to send UNKNOWN: the broker checks anyway, and Apache would not respond.
    if (decision === "UNKNOWN") return { result, decision };
    const request = endRequest(decision, {
      topic: message.topic,
      producerGroup: this.#options.group,
      tranStateTableOffset: result.queueOffset,
      commitLogOffset: parseOffsetMessageId(result.offsetMessageId)!.physicalOffset,
      fromTransactionCheck: false,
      msgId: result.messageId,
      transactionId: result.messageId,
    }, result.brokerName);
    try {
      successful(await this.#client.request(address, request, this.#options.timeoutMs));
    } catch (error) {
      this.report(
        `cannot send ${decision} for ${result.messageId}; the broker will check the transaction`,
        error,
      );
    }
    return { result, decision };
  }

  /** Sends a message and resolves to a consumer's reply. @throws RemotingIoError on timeout */
  async request(message: OutgoingMessage, timeoutMs: number): Promise<Reply> {
    const correlationId = randomUUID();
    const properties = this.#propertiesOf(message);
    properties.set(ReplyProperty.CORRELATION_ID, correlationId);
    properties.set(ReplyProperty.REPLY_TO_CLIENT, this.#clientId);
    properties.set(ReplyProperty.TTL, String(timeoutMs));
    const reply = this.#replies.wait(correlationId, timeoutMs);
    // An unreachable broker must not use up the timeout.
    const deadline = delay(timeoutMs / 4, undefined, { ref: false });
    Promise.race([this.#registerWithCluster(message.topic), deadline])
      .then(() => this.#sendOne(message, bytesOf(message.body), properties))
      .catch((error) => this.#replies.fail(correlationId, error));
    return await reply;
  }

  /** A reply can go through any broker of the cluster, and brokers push only to registered clients. */
  async #registerWithCluster(topic: string): Promise<void> {
    const cluster = (await this.#routes.route(topic))?.brokerDatas[0]?.cluster;
    if (cluster === undefined) return;
    const queues = await this.#routes.writableQueues(replyTopicOf(cluster));
    const addresses = new Set(queues.map(({ address }) => address));
    await Promise.all([...addresses].map((address) => {
      // Reconnect to a restarted broker; `onConnect` then sends a heartbeat.
      this.#client.connection(address).catch(() => {});
      return this.#sender.registered(address);
    }));
  }

  /** Replies to a received request. @throws ResponseError if the requester has disconnected */
  async reply(request: Pick<ReceivedMessage, "properties">, body: Uint8Array | string): Promise<void> {
    const asked = request.properties;
    const cluster = asked.get(Property.CLUSTER);
    if (cluster === undefined || !asked.has(ReplyProperty.CORRELATION_ID)) {
      throw new Error("cannot reply: the message is not a request");
    }
    const topic = replyTopicOf(cluster);
    const properties = propertiesOf({ topic, body });
    properties.set(ReplyProperty.MSG_TYPE, "reply");
    for (const name of [ReplyProperty.CORRELATION_ID, ReplyProperty.REPLY_TO_CLIENT, ReplyProperty.TTL]) {
      properties.set(name, asked.get(name) ?? "");
    }
    await this.#pending(async () => {
      const queue = await this.#sender.queue({ topic });
      const sending = {
        code: RequestCode.SEND_REPLY_MESSAGE_V2,
        fields: this.#sender.fields(queue, encodeProperties(properties)),
        body: bytesOf(body),
      };
      successful(await this.#client.request(queue.address, sending, this.#options.timeoutMs));
    });
  }

  /** Sends messages of one topic to one queue, all or none. */
  async sendBatch(messages: readonly OutgoingMessage[]): Promise<SendResult> {
    if (messages.length === 0) throw new TypeError("a batch needs at least one message");
    const { topic } = messages[0];
    const ids: string[] = [];
    const parts = messages.map((message): BatchPart => {
      if (message.topic !== topic) throw new Error("all messages of a batch must have the same topic");
      const properties = this.#propertiesOf(message);
      ids.push(properties.get(Property.UNIQ_KEY)!);
      return { flag: 0, body: bytesOf(message.body), properties: encodeProperties(properties) };
    });
    const body = encodeBatch(parts);
    // A BatchCQ topic stores the batch as one record, indexed under its own key.
    const key = encodeProperties([[Property.UNIQ_KEY, newUniqueKey()]]);
    const send = () =>
      this.#sender.send(messages[0], ids.join(","), (queue) => ({
        code: RequestCode.SEND_BATCH_MESSAGE,
        fields: this.#sender.fields(queue, key, { batch: true }),
        body,
      }));
    const { result } = await this.#pending(() => this.#inOrder(messages[0], send));
    return result;
  }

  /**
   * Cancels a timed message; requires `recallMessageEnable`. Success means that the recall is stored, not
   * that the message was found.
   * @throws ResponseError with the broker's code
   */
  async recall(
    topic: string,
    { brokerName, recallHandle }: Pick<SendResult, "brokerName" | "recallHandle">,
  ): Promise<void> {
    if (recallHandle === undefined) throw new Error("cannot recall a message without a recall handle");
    const queues = await this.#routes.writableQueues(topic);
    const queue = queues.find((queue) => queue.brokerName === brokerName);
    if (queue === undefined) throw new Error(`broker ${brokerName} is unavailable for topic ${topic}`);
    const fields = recallMessageRequest.encode({ producerGroup: this.#options.group, topic, recallHandle });
    const request = { code: RequestCode.RECALL_MESSAGE, fields: forBroker(brokerName, fields) };
    successful(await this.#client.request(queue.address, request, this.#options.timeoutMs));
  }

  /**
   * The fallback for a failed send-back: sends a copy to the group's retry topic, with a growing delay.
   * [RMQ DefaultMQPushConsumerImpl.sendMessageBackAsNormalMessage]
   */
  async sendAgain(message: ReceivedMessage, group: string, maxReconsumeTimes?: number): Promise<void> {
    const { topic, messageId, body } = message;
    const reconsumeTimes = message.reconsumeTimes + 1;
    const properties = new Map([
      [Property.RETRY_TOPIC, topic],
      [Property.ORIGIN_MESSAGE_ID, messageId],
      ...message.properties,
      [Property.DELAY, String(FIRST_RETRY_LEVEL + message.reconsumeTimes)],
    ]);
    properties.delete(Property.TRANSACTION_PREPARED);
    const retry = { topic: retryTopicOf(group) };
    await this.#pending(() => this.#sendOne(retry, body, properties, { reconsumeTimes, maxReconsumeTimes }));
  }

  /** Sends a message to which the broker does not respond. */
  sendOneway(message: OutgoingMessage): Promise<void> {
    return this.#pending(async () => {
      const properties = encodeProperties(this.#propertiesOf(message));
      const { body, sysFlag } = this.#packed(bytesOf(message.body));
      const queue = await this.#sender.queue(message);
      const fields = this.#sender.fields(queue, properties, { sysFlag });
      const connection = await this.#client.connection(queue.address);
      await connection.inTurn(() => connection.notify({ code: RequestCode.SEND_MESSAGE_V2, fields, body }));
    });
  }

  /**
   * Refuses new sends, completes those in progress, and closes the connections so that the program can exit. Requests
   * that wait for a reply are rejected. Never rejects.
   * @param options.signal closes them sooner; sends in progress then fail, and may or may not be stored
   */
  async stop(options?: { signal?: AbortSignal | undefined }): Promise<void> {
    this.#isStopping = true;
    this.#idle ??= Promise.withResolvers();
    this.#replies.stop();
    if (this.#pendingCount > 0 && !options?.signal?.aborted) {
      await abortable(this.#idle.promise, options?.signal).catch(() => {});
    }
    this.#timers.forEach(clearInterval);
    this.#client.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Runs a send that `stop` waits for. */
  async #pending<T>(send: () => Promise<T>): Promise<T> {
    if (this.#isStopping) throw new RemotingIoError("the producer is stopped");
    this.#pendingCount++;
    try {
      return await send();
    } finally {
      if (--this.#pendingCount === 0) this.#idle?.resolve();
    }
  }

  /** A send waits for the previous one of its message group, whose retry it could otherwise overtake. */
  #inOrder<T>({ topic, messageGroup }: OutgoingMessage, send: () => Promise<T>): Promise<T> {
    if (!isGiven(messageGroup)) return send();
    const key = `${topic} ${messageGroup}`;
    const sent = this.#lastInGroup.get(key)?.then(send) ?? send();
    const ended = sent.catch(() => {}).finally(() => {
      if (this.#lastInGroup.get(key) === ended) this.#lastInGroup.delete(key);
    });
    this.#lastInGroup.set(key, ended);
    return sent;
  }

  #propertiesOf(message: OutgoingMessage): Map<string, string> {
    const { injectTraceContext } = this.#options;
    if (!injectTraceContext) return propertiesOf(message);
    const carrier = {};
    injectTraceContext(carrier);
    return propertiesOf({ ...message, properties: { ...carrier, ...message.properties } });
  }

  #compresses(body: Uint8Array): boolean {
    return body.length > (this.#options.compressOverBytes ?? Infinity);
  }

  #packed(plain: Uint8Array): { body: Uint8Array; sysFlag: number } {
    const body = this.#compresses(plain) && plain.length <= MAX_PLAIN_BODY_BYTES ? deflateSync(plain) : plain;
    return body.length < plain.length ? { body, sysFlag: SysFlag.COMPRESSED } : { body: plain, sysFlag: 0 };
  }

  #sendOne(
    destination: Destination,
    plain: Uint8Array,
    properties: Map<string, string>,
    overrides: Partial<SendRequest> = {},
    signal?: AbortSignal,
  ): Promise<Sent> {
    const { body, sysFlag } = this.#packed(plain);
    const header = { ...overrides, sysFlag: sysFlag | (overrides.sysFlag ?? 0) };
    const requestFor = (queue: RoutedQueue) => ({
      code: RequestCode.SEND_MESSAGE_V2,
      fields: this.#sender.fields(queue, encodeProperties(properties), header),
      body,
    });
    // Brokers send transaction checks and replies only to registered clients.
    const isRegistering = overrides.sysFlag !== undefined || properties.has(ReplyProperty.REPLY_TO_CLIENT);
    const request = (queue: RoutedQueue) =>
      isRegistering
        ? this.#sender.registered(queue.address).then(() => requestFor(queue))
        : requestFor(queue);
    return this.#sender.send(destination, properties.get(Property.UNIQ_KEY)!, request, signal);
  }
}

function replyTopicOf(cluster: string): string {
  return `${cluster}_REPLY_TOPIC`;
}
