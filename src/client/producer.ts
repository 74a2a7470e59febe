// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { type BatchPart, encodeBatch } from "../protocol/batch_body.ts";
import { DEFAULT_TOPIC } from "../protocol/bodies/topic_config.ts";
import { recallMessageRequest } from "../protocol/headers/recall.ts";
import { encodeSendV2, type SendRequest, sendResponse } from "../protocol/headers/send.ts";
import { parseOffsetMessageId } from "../protocol/message/message_id.ts";
import { encodeProperties, Property } from "../protocol/message/properties.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { retryTopicOf } from "../protocol/message/retry_topic.ts";
import { SysFlag } from "../protocol/message/sys_flag.ts";
import { CONNECT_TIMEOUT_MS, RemotingClient } from "../remoting/client.ts";
import type { Credentials } from "../remoting/signature.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import { Dispatch } from "../remoting/dispatch.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { RemotingIoError } from "../remoting/errors.ts";
import { refusal, successful } from "./answer.ts";
import { HEARTBEAT_MS, newClientId, producerHeartbeat } from "./heartbeats.ts";
import { bytesOf, newUniqueKey, type OutgoingMessage, propertiesOf } from "./outgoing_message.ts";
import type { ReceivedMessage } from "./received_message.ts";
import { Replies, type Reply, ReplyProperty } from "./replies.ts";
import { type RoutedQueue, Routes } from "./routes.ts";
import { checkHandler, type Decide, type Decision, endRequest } from "./transactions.ts";

export interface ProducerOptions {
  /** `host:port` items separated by `;`. */
  nameServers: string;
  group: string;
  /** How long a broker may take to answer one try of a send; 3000 if left out. */
  timeoutMs?: number;
  /** Further tries (2 if left out), at other brokers where there are any and the message names no queue. */
  retries?: number;
  /** What brokers are told when they ask about a transaction; without it they ask again. */
  decide?: Decide;
  /** For clusters with access control. */
  credentials?: Credentials | undefined;
}

/** Where a message is. A status other than SEND_OK: stored, but less safely than asked. */
export interface SendResult {
  status: "SEND_OK" | "FLUSH_DISK_TIMEOUT" | "FLUSH_SLAVE_TIMEOUT" | "SLAVE_NOT_AVAILABLE";
  /** The unique key, as clients show it; of a batch, those of its messages. */
  messageId: string;
  /** Tells where the message lies in the broker's log. */
  offsetMessageId: string;
  brokerName: string;
  queueId: number;
  queueOffset: number;
  /** What takes back a message with `delayMs` or `deliverAtMs`, as long as it waits. */
  recallHandle?: string | undefined;
}

/** A message that is stored, and at which broker. */
interface Sent {
  result: SendResult;
  address: string;
}

const STATUS: ReadonlyMap<number, SendResult["status"]> = new Map([
  [ResponseCode.SUCCESS, "SEND_OK"],
  [ResponseCode.FLUSH_DISK_TIMEOUT, "FLUSH_DISK_TIMEOUT"],
  [ResponseCode.FLUSH_SLAVE_TIMEOUT, "FLUSH_SLAVE_TIMEOUT"],
  [ResponseCode.SLAVE_NOT_AVAILABLE, "SLAVE_NOT_AVAILABLE"],
]);

/** What another broker, or the same one a moment later, may do better. [RMQ DefaultMQProducer.retryResponseCodes] */
const WORTH_A_RETRY: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_ERROR,
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
  ResponseCode.NO_PERMISSION,
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.GO_AWAY,
]);

const logger = getLogger(["rmq", "client"]);

/** How many queues we ask for where a send makes a topic. */
const DEFAULT_QUEUE_COUNT = 4;
/** The delay of a message that a group could not deal with once; each further one is a level longer. */
const FIRST_RETRY_LEVEL = 3;

/**
 * Sends messages.
 *
 * ```ts
 * const producer = new Producer({ nameServers: "127.0.0.1:9876", group: "orders" });
 * const { messageId } = await producer.send({ topic: "Orders", body: "…", keys: "order-1" });
 * producer.stop();
 * ```
 */
export class Producer {
  #options: Required<Omit<ProducerOptions, "decide" | "credentials">>;
  #replies = new Replies();
  #client: RemotingClient;
  #routes: Routes;
  #clientId = newClientId();
  #next = Math.floor(Math.random() * 1000);
  /** Brokers that were told who we are. */
  #brokers = new Map<string, Promise<void>>();
  #heartbeat: ReturnType<typeof setInterval>;

  constructor({ timeoutMs = 3000, retries = 2, ...options }: ProducerOptions) {
    this.#options = { ...options, timeoutMs, retries };
    const served = new Map([checkHandler(options.decide), this.#replies.handler()]);
    this.#client = new RemotingClient({
      dispatch: new Dispatch(served),
      credentials: options.credentials,
      // a broker that is slow to answer is not slow to connect, and one that is gone does neither
      connectTimeoutMs: Math.min(timeoutMs, CONNECT_TIMEOUT_MS),
      // a broker that was restarted has forgotten us
      onConnect: (_connection, address) => this.#brokers.has(address) && this.#introduce(address),
    });
    this.#routes = new Routes(this.#client, options.nameServers);
    this.#heartbeat = setInterval(
      () => [...this.#brokers.keys()].forEach((address) => this.#introduce(address)),
      HEARTBEAT_MS,
    );
  }

  /** @throws ResponseError with the broker's code, RemotingIoError when no broker was reached */
  async send(message: OutgoingMessage): Promise<SendResult> {
    return (await this.#sendOne(message, propertiesOf(message))).result;
  }

  /**
   * Sends a message that consumers get only if `execute`, run when it is stored, decides to COMMIT. Where that is
   * UNKNOWN, or does not reach the broker, `decide` is asked later, by any producer of the group.
   * @throws as `send`, before anything was executed; or what `execute` throws, and the broker will ask
   */
  async sendInTransaction(
    message: OutgoingMessage,
    execute: (sent: SendResult) => Decision | Promise<Decision>,
  ): Promise<{ result: SendResult; decision: Decision }> {
    const properties = propertiesOf(message);
    properties.set(Property.TRANSACTION_PREPARED, "true");
    properties.set(Property.PRODUCER_GROUP, this.#options.group);
    const { result, address } = await this.#sendOne(message, properties, {
      sysFlag: SysFlag.TRANSACTION_PREPARED,
    });
    // what is stored less safely than it should be is not relied upon
    const decision = result.status === "SEND_OK" ? await execute(result) : "ROLLBACK";
    // the broker asks by itself then, and Apache's gives no answer to that
    if (decision === "UNKNOWN") return { result, decision };
    const request = endRequest(decision, {
      topic: message.topic,
      producerGroup: this.#options.group,
      tranStateTableOffset: result.queueOffset,
      commitLogOffset: parseOffsetMessageId(result.offsetMessageId)!.physicalOffset,
      fromTransactionCheck: false,
      msgId: result.messageId,
      transactionId: result.messageId,
    });
    try {
      successful(await this.#client.request(address, request, this.#options.timeoutMs));
    } catch (error) {
      logger.warn("the broker did not take {decision} for {messageId}, it will ask: {error}", {
        decision,
        messageId: result.messageId,
        error,
      });
    }
    return { result, decision };
  }

  /** Sends a message and resolves with what a consumer replies to it. @throws RemotingIoError where nobody does */
  async request(message: OutgoingMessage, timeoutMs: number): Promise<Reply> {
    const correlationId = randomUUID();
    const properties = propertiesOf(message);
    properties.set(ReplyProperty.CORRELATION_ID, correlationId);
    properties.set(ReplyProperty.REPLY_TO_CLIENT, this.#clientId);
    properties.set(ReplyProperty.TTL, String(timeoutMs));
    const reply = this.#replies.wait(correlationId, timeoutMs);
    // A broker that is gone must not hold it up for long.
    const patience = delay(timeoutMs / 4, undefined, { ref: false });
    Promise.race([this.#introduceToCluster(message.topic), patience])
      .then(() => this.#sendOne(message, properties))
      .catch((error) => this.#replies.fail(correlationId, error));
    return await reply;
  }

  /** A consumer hands its reply to any broker of the cluster, and each pushes it to those it knows. */
  async #introduceToCluster(topic: string): Promise<void> {
    const cluster = (await this.#routes.route(topic))?.brokerDatas[0]?.cluster;
    if (cluster === undefined) return;
    const queues = await this.#routes.writableQueues(replyTopicOf(cluster));
    const addresses = new Set(queues.map(({ address }) => address));
    await Promise.all([...addresses].map((address) => {
      // One that was restarted has forgotten us: it is told again as soon as we are connected.
      this.#client.connection(address).catch(() => {});
      return this.#brokers.get(address) ?? this.#introduce(address);
    }));
  }

  /** Replies to a request that a consumer has received. @throws ResponseError when the one who asked has gone */
  async reply(request: ReceivedMessage, body: Uint8Array | string): Promise<void> {
    const asked = request.properties;
    const cluster = asked.get(Property.CLUSTER);
    if (cluster === undefined || !asked.has(ReplyProperty.CORRELATION_ID)) {
      throw new Error("the message is no request");
    }
    const topic = replyTopicOf(cluster);
    const properties = propertiesOf({ topic, body });
    properties.set(ReplyProperty.MSG_TYPE, "reply");
    for (const name of [ReplyProperty.CORRELATION_ID, ReplyProperty.REPLY_TO_CLIENT, ReplyProperty.TTL]) {
      properties.set(name, asked.get(name) ?? "");
    }
    const queue = await this.#queue(topic, undefined);
    const sending = {
      code: RequestCode.SEND_REPLY_MESSAGE_V2,
      fields: this.#fields(queue, encodeProperties(properties)),
      body: bytesOf(body),
    };
    successful(await this.#client.request(queue.address, sending, this.#options.timeoutMs));
  }

  /** Sends messages of one topic to one queue, all or none. */
  async sendBatch(messages: readonly OutgoingMessage[]): Promise<SendResult> {
    const { topic, queueId } = messages[0];
    const ids: string[] = [];
    const parts = messages.map((message): BatchPart => {
      if (message.topic !== topic) throw new Error("a batch has one topic");
      const properties = propertiesOf(message);
      ids.push(properties.get(Property.UNIQ_KEY)!);
      return { flag: 0, body: bytesOf(message.body), properties: encodeProperties(properties) };
    });
    const body = encodeBatch(parts);
    // a topic that keeps batches as one record each finds this one by a key of its own
    const key = encodeProperties([[Property.UNIQ_KEY, newUniqueKey()]]);
    const { result } = await this.#send(topic, queueId, ids.join(","), (queue) => ({
      code: RequestCode.SEND_BATCH_MESSAGE,
      fields: this.#fields(queue, key, { batch: true }),
      body,
    }));
    return result;
  }

  /**
   * Takes back a message that waits for its moment; the broker must allow it (`recallMessageEnable`). That this
   * succeeds means that the wish is stored, not that the message has been found.
   * @throws ResponseError with the broker's code
   */
  async recall(
    topic: string,
    { brokerName, recallHandle }: Pick<SendResult, "brokerName" | "recallHandle">,
  ): Promise<void> {
    if (recallHandle === undefined) throw new Error("the message does not wait: it can't be taken back");
    const queues = await this.#routes.writableQueues(topic);
    const queue = queues.find((queue) => queue.brokerName === brokerName);
    if (queue === undefined) throw new Error(`the broker ${brokerName} is not there`);
    const fields = recallMessageRequest.encode({ producerGroup: this.#options.group, topic, recallHandle });
    const request = { code: RequestCode.RECALL_MESSAGE, fields };
    successful(await this.#client.request(queue.address, request, this.#options.timeoutMs));
  }

  /**
   * Gives a group a message once more that it could not deal with and that its broker does not take back: as a new one,
   * later each time. [RMQ DefaultMQPushConsumerImpl.sendMessageBackAsNormalMessage]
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
    await this.#sendOne({ topic: retryTopicOf(group), body }, properties, {
      reconsumeTimes,
      maxReconsumeTimes,
    });
  }

  /** Sends without waiting for an answer: there is none. */
  async sendOneway(message: OutgoingMessage): Promise<void> {
    const properties = encodeProperties(propertiesOf(message));
    const queue = await this.#queue(message.topic, message.queueId);
    const fields = this.#fields(queue, properties);
    const request = { code: RequestCode.SEND_MESSAGE_V2, fields, body: bytesOf(message.body) };
    const connection = await this.#client.connection(queue.address);
    await connection.inTurn(() => connection.notify(request));
  }

  /** A program does not end by itself before. Messages that have no answer yet may be stored or not. */
  stop(): void {
    clearInterval(this.#heartbeat);
    this.#replies.stop();
    this.#client.close();
  }

  #sendOne(
    message: OutgoingMessage,
    properties: Map<string, string>,
    special: Partial<SendRequest> = {},
  ): Promise<Sent> {
    const body = bytesOf(message.body);
    return this.#send(message.topic, message.queueId, properties.get(Property.UNIQ_KEY)!, async (queue) => {
      // brokers ask, and push replies, only to those they know
      if (special.sysFlag !== undefined || properties.has(ReplyProperty.REPLY_TO_CLIENT)) {
        await this.#brokers.get(queue.address);
      }
      const fields = this.#fields(queue, encodeProperties(properties), special);
      return { code: RequestCode.SEND_MESSAGE_V2, fields, body };
    });
  }

  async #send(
    topic: string,
    queueId: number | undefined,
    messageId: string,
    request: (queue: RoutedQueue) => OutgoingRequest | Promise<OutgoingRequest>,
  ): Promise<Sent> {
    let brokerName: string | undefined;
    for (let tries = 0;; tries++) {
      try {
        const queue = await this.#queue(topic, queueId, brokerName);
        brokerName = queue.brokerName;
        const sending = await request(queue);
        const connection = await this.#client.connection(queue.address);
        const answer = await connection.inTurn(() => connection.request(sending, this.#options.timeoutMs));
        const status = STATUS.get(answer.code);
        if (status === undefined) throw refusal(answer);
        const sent = sendResponse.decode(answer.fields);
        const result = {
          status,
          messageId,
          offsetMessageId: sent.msgId,
          brokerName,
          queueId: sent.queueId,
          queueOffset: sent.queueOffset,
          recallHandle: sent.recallHandle,
        };
        return { result, address: queue.address };
      } catch (error) {
        const isWorth = error instanceof RemotingIoError ||
          (error instanceof ResponseError && WORTH_A_RETRY.has(error.code));
        if (!isWorth) throw error;
        this.#routes.doubt(topic);
        // By way of it we send to topics that are not known yet.
        this.#routes.doubt(DEFAULT_TOPIC);
        if (tries >= this.#options.retries) throw error;
      }
    }
  }

  /**
   * The next queue of a topic; of the template where the topic is not known yet.
   * @param failed the broker that did not take the message, to be left out where there are others
   */
  async #queue(topic: string, queueId: number | undefined, failed?: string): Promise<RoutedQueue> {
    let queues = await this.#routes.writableQueues(topic);
    // A topic whose brokers can't be written to now is not made anew on others.
    if (queues.length === 0 && await this.#routes.route(topic) === undefined) {
      queues = (await this.#routes.writableQueues(DEFAULT_TOPIC))
        .filter((queue) => queue.queueId < DEFAULT_QUEUE_COUNT)
        .map((queue) => ({ ...queue, topic }));
    }
    const wanted = queueId === undefined ? queues : queues.filter((queue) => queue.queueId === queueId);
    if (wanted.length === 0) {
      throw new ResponseError(
        ResponseCode.TOPIC_NOT_EXIST,
        `the topic ${topic} has no queue that can be written`,
      );
    }
    const others = wanted.filter(({ brokerName }) => brokerName !== failed);
    const left = others.length > 0 ? others : wanted;
    // Who says which queue wants messages to stay in order: all at one broker, also those that it did not take at once.
    const queue = queueId === undefined
      ? left[this.#next++ % left.length]
      : wanted.reduce((first, other) => other.brokerName < first.brokerName ? other : first);
    if (!this.#brokers.has(queue.address)) this.#introduce(queue.address);
    return queue;
  }

  /** Tells a broker who we are; plain sends don't depend on it, so a failure does not matter to them. */
  #introduce(address: string): Promise<void> {
    const request = producerHeartbeat(this.#clientId, this.#options.group);
    const told = this.#client.request(address, request, this.#options.timeoutMs).then(() => {}, () => {});
    // Requests wait for the first time only: a broker that is gone would hold them up again and again.
    if (!this.#brokers.has(address)) this.#brokers.set(address, told);
    return told;
  }

  #fields(queue: RoutedQueue, properties: string, special: Partial<SendRequest> = {}) {
    return encodeSendV2({
      producerGroup: this.#options.group,
      topic: queue.topic,
      defaultTopic: DEFAULT_TOPIC,
      defaultTopicQueueNums: DEFAULT_QUEUE_COUNT,
      queueId: queue.queueId,
      sysFlag: 0,
      bornTimestamp: Date.now(),
      flag: 0,
      properties,
      reconsumeTimes: 0,
      unitMode: false,
      maxReconsumeTimes: undefined,
      batch: false,
      ...special,
    });
  }
}

function replyTopicOf(cluster: string): string {
  return `${cluster}_REPLY_TOPIC`;
}
