// SPDX-License-Identifier: Apache-2.0
/** Chooses the queue of each attempt at a send, and decides whether to try again. */
import { DEFAULT_TOPIC } from "../protocol/bodies/topic_config.ts";
import { mastersOf, type TopicRouteData } from "../protocol/bodies/topic_route.ts";
import { fifoQueueOf } from "../protocol/fifo_queue.ts";
import {
  encodeSendV2,
  plainSendRequest,
  type SendOutcome,
  sendOutcomeOf,
  type SendRequest,
  sendResponse,
} from "../protocol/headers/send.ts";
import { javaHashCode } from "../protocol/message/java_string.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { SystemTopic } from "../protocol/topic_name.ts";
import { writableQueueCount } from "../protocol/topic_rules.ts";
import type { RemotingClient } from "../remoting/client.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import { ConnectError, isUnanswered, RemotingIoError } from "../remoting/errors.ts";
import { refusal } from "../requests/answer.ts";
import { producerHeartbeat } from "../requests/heartbeats.ts";
import type { OutgoingMessage, SendResult } from "./outgoing_message.ts";
import { backOff, isUnavailable, NoMasterError } from "./reconnect_backoff.ts";
import type { RoutedQueue, Routes } from "../requests/routes.ts";
import { RememberedBrokers } from "./remembered_brokers.ts";

export interface SenderOptions {
  readonly group: string;
  readonly clientId: string;
  readonly timeoutMs: number;
  readonly retries: number;
  readonly failoverTimeoutMs: number;
}

export type Destination = Pick<OutgoingMessage, "topic" | "queueId" | "brokerName" | "messageGroup">;

export interface Sent {
  result: SendResult;
  address: string;
}

export const SEND_STATUS: Record<SendOutcome, SendResult["status"]> = {
  STORED: "SEND_OK",
  FLUSH_TIMEOUT: "FLUSH_DISK_TIMEOUT",
  SLAVE_TIMEOUT: "FLUSH_SLAVE_TIMEOUT",
  SLAVE_NOT_AVAILABLE: "SLAVE_NOT_AVAILABLE",
};

/** Errors that may not recur on another broker. [RMQ DefaultMQProducer.retryResponseCodes] */
const RETRYABLE_CODES: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_ERROR,
  ResponseCode.NO_PERMISSION,
  ResponseCode.TOPIC_NOT_EXIST,
]);

/** The queue count requested when a send auto-creates a topic. */
const DEFAULT_QUEUE_COUNT = 4;

export class Sender {
  readonly #client: RemotingClient;
  readonly #routes: Routes;
  readonly #options: SenderOptions;
  readonly #remembered: RememberedBrokers;
  #next = Math.floor(Math.random() * 1000);
  /** The first heartbeat to each broker, by address. */
  readonly #brokers = new Map<string, Promise<void>>();
  /** The masters at the last route update, without those whose connection has closed since. */
  #masters = new Set<string>();
  /** Until then, a failure to connect means a wrong address more often than a failover. */
  #hasReachedBroker = false;

  constructor(client: RemotingClient, routes: Routes, options: SenderOptions) {
    this.#client = client;
    this.#routes = routes;
    this.#options = options;
    this.#remembered = new RememberedBrokers(options.failoverTimeoutMs);
  }

  /**
   * An attempt that may have stored the message counts against `retries`, which thus bounds the duplicates. While
   * the broker is only unavailable, attempts go on until `failoverTimeoutMs` has passed.
   * @throws ConnectError only if no attempt went unanswered
   */
  async send(
    destination: Destination,
    messageId: string,
    request: (queue: RoutedQueue) => OutgoingRequest | Promise<OutgoingRequest>,
    signal?: AbortSignal,
  ): Promise<Sent> {
    const { retries, failoverTimeoutMs } = this.#options;
    let queue: RoutedQueue | undefined;
    let endMs: number | undefined;
    let unanswered: RemotingIoError | undefined;
    for (let failures = 0, doubts = 0;; failures++) {
      try {
        queue = await this.queue(destination, queue?.brokerName);
        return await this.#attempt(queue, messageId, await request(queue), signal);
      } catch (error) {
        const isPassing = isUnavailable(error);
        const mayRecur = error instanceof RemotingIoError ||
          (error instanceof ResponseError && RETRYABLE_CODES.has(error.code));
        if (!isPassing && !mayRecur) throw error;
        this.#routes.invalidate(destination.topic);
        // Sends to a topic without a route use the route of the default topic.
        this.#routes.invalidate(DEFAULT_TOPIC);
        endMs ??= performance.now() + failoverTimeoutMs;
        if (!isPassing) doubts++;
        if (isUnanswered(error)) unanswered = error;
        if (failures < retries) continue;
        const mayWait = this.#hasReachedBroker && performance.now() < endMs && !this.#client.isClosed;
        if (!mayWait || doubts > retries) throw error instanceof ConnectError ? unanswered ?? error : error;
        await backOff(failures - retries, signal);
        signal?.throwIfAborted();
      }
    }
  }

  async #attempt(
    { address, brokerName }: RoutedQueue,
    messageId: string,
    request: OutgoingRequest,
    signal: AbortSignal | undefined,
  ): Promise<Sent> {
    const connection = await this.#client.connection(address);
    const answer = await connection.inTurn(() => {
      signal?.throwIfAborted();
      return connection.request(request, this.#options.timeoutMs);
    });
    this.#hasReachedBroker = true;
    const outcome = sendOutcomeOf(answer.code);
    // A slave refuses with the code that, with an id, means "stored".
    if (outcome === undefined || answer.fields?.msgId === undefined) throw refusal(answer);
    const { msgId: offsetMessageId, queueId, queueOffset, recallHandle } = sendResponse.decode(answer.fields);
    const status = SEND_STATUS[outcome];
    return {
      result: { status, messageId, offsetMessageId, brokerName, queueId, queueOffset, recallHandle },
      address,
    };
  }

  /**
   * Selects the next queue, from the default topic if `topic` has no route yet.
   * @param failed the broker of the previous attempt, avoided if possible
   */
  async queue(destination: Destination, failed?: string): Promise<RoutedQueue> {
    const { topic } = destination;
    const queueId = destination.queueId ?? undefined;
    const messageGroup = destination.messageGroup ?? undefined;
    const own = await this.#routes.route(topic);
    // Don't auto-create an existing topic elsewhere just because its brokers are not writable.
    const route = own ?? await this.#routes.route(DEFAULT_TOPIC);
    const known = own && messageGroup !== undefined
      ? this.#remembered.queuesOf(topic, own)
      : route?.queueDatas;
    const only = destination.brokerName ??
      (known && messageGroup !== undefined ? brokerOfGroup(known, messageGroup) : undefined);
    const masters = (route ? mastersOf(route) : []).filter(({ brokerName }) =>
      (only ?? brokerName) === brokerName
    );
    const countOf = (master: typeof masters[number]) =>
      Math.min(writableQueueCount(master), own ? Infinity : DEFAULT_QUEUE_COUNT);
    const wanted = masters.filter((master) => countOf(master) > (queueId ?? 0));
    if (wanted.length === 0) {
      const remark = `topic ${topic} has no writable queue`;
      const lacksMaster = own !== undefined && mastersOf(own).length < known!.length;
      throw lacksMaster ? new NoMasterError(remark) : new ResponseError(ResponseCode.TOPIC_NOT_EXIST, remark);
    }
    const at = ({ brokerName, address }: typeof masters[number], queueId: number) => {
      if (!this.#brokers.has(address)) this.register(address);
      return { topic, brokerName, queueId, address };
    };
    // An explicit queue ID implies ordering, so every attempt goes to the same broker.
    if (queueId !== undefined) {
      return at(
        wanted.reduce((first, other) => other.brokerName < first.brokerName ? other : first),
        queueId,
      );
    }
    if (messageGroup !== undefined) return at(wanted[0], fifoQueueOf(messageGroup, countOf(wanted[0])));
    const others = wanted.filter(({ brokerName }) => brokerName !== failed);
    const left = others.length > 0 ? others : wanted;
    let place = this.#next++ % left.reduce((sum, master) => sum + countOf(master), 0);
    let index = 0;
    while (place >= countOf(left[index])) place -= countOf(left[index++]);
    return at(left[index], place);
  }

  /** Resolves after the first heartbeat to a broker. Never rejects. */
  registered(address: string): Promise<void> {
    return this.#brokers.get(address) ?? this.register(address);
  }

  /** Never rejects: ordinary sends work without a heartbeat. */
  register(address: string): Promise<void> {
    const { clientId, group, timeoutMs } = this.#options;
    const sent = this.#client.request(address, producerHeartbeat(clientId, group), timeoutMs)
      .then(() => {}, () => {});
    // Sends wait only for the first heartbeat, or an unreachable broker would delay them repeatedly.
    if (!this.#brokers.has(address)) this.#brokers.set(address, sent);
    return sent;
  }

  /** Sends a heartbeat to each master that is new since the last call. Rejects if no name server responds. */
  async registerWithMasters(): Promise<void> {
    // Every broker has this topic, and a proxy serves routes but no list of brokers.
    this.#routes.invalidate(SystemTopic.SELF_TEST);
    const route = await this.#routes.route(SystemTopic.SELF_TEST);
    const masters = new Set((route ? mastersOf(route) : []).map(({ address }) => address));
    for (const address of masters.difference(this.#masters)) void this.register(address);
    this.#masters = masters;
  }

  onDisconnect(address: string): void {
    this.#masters.delete(address);
  }

  /** Repeats the heartbeat to one broker that has had one, or to all. */
  registerAgain(only?: string): void {
    for (const address of this.#brokers.keys()) if ((only ?? address) === address) this.register(address);
  }

  fields(queue: RoutedQueue, properties: string, overrides: Partial<SendRequest> = {}) {
    const fields = encodeSendV2({
      ...plainSendRequest({
        producerGroup: this.#options.group,
        topic: queue.topic,
        newTopicQueueCount: DEFAULT_QUEUE_COUNT,
        queueId: queue.queueId,
        bornTimestamp: Date.now(),
        properties,
      }),
      ...overrides,
    });
    // This header's name for `bname`.
    fields.n = queue.brokerName;
    return fields;
  }
}

/** A broker that is away keeps its message groups: elsewhere they would overtake their earlier messages. */
function brokerOfGroup(queueDatas: TopicRouteData["queueDatas"], messageGroup: string): string | undefined {
  const names = queueDatas.filter((queues) => writableQueueCount(queues) > 0).map(({ brokerName }) =>
    brokerName
  );
  return names.sort()[Math.abs(javaHashCode(messageGroup)) % names.length];
}
