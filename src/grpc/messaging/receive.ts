// SPDX-License-Identifier: Apache-2.0
/** ReceiveMessage: a long-polling pop from any queue of one broker. [RMQ ReceiveMessageActivity] */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { MAY_CONSUME, onRecords } from "../../access/copies.ts";
import type { Call } from "../../broker/call.ts";
import type { PopResult } from "../../broker/operations.ts";
import { readablePart } from "../../broker/pop/readable_part.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { isBeyondLimit, limitsDeliveries, maxAttemptsOf } from "../../protocol/attempts.ts";
import { ALL_QUEUES, PopInitMode } from "../../protocol/headers/pop.ts";
import { isCopyTopic, isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { requireNamespace } from "../../protocol/namespace.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { isCongested } from "../../remoting/connection.ts";
import type { Queues } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { Code } from "../generated/definition_pb.ts";
import { ReceiveMessageRequestSchema } from "../generated/service_pb.ts";
import { popFromAnyMaster, popLiteFromAnyMaster } from "./any_master.ts";
import { digestFor } from "./body_digest.ts";
import { CallConnection, perform } from "./broker_call.ts";
import { authorize, clientIdOf, clientKeyOf, consumerNeeds, reauthorize } from "./caller.ts";
import type { Context } from "./context.ts";
import type { DeliveredMessage } from "./delivered_message.ts";
import { parseHandle } from "./handles.ts";
import { decompressesAtOnce, joinLine } from "./large_bodies.ts";
import { changeLease, deadLetter, parseLease, RELEASE_MS, targetOf } from "./lease.ts";
import { liteMessages, receivesLite } from "./lite.ts";
import { poppedMessages } from "./popped_messages.ts";
import { ReceiveRequest } from "./receive_request.ts";
import type { Receiver } from "./renewals.ts";
import { requireGroup, subscriptionOf, validGroup, validTopic } from "./resources.ts";
import {
  OK,
  respond,
  respondWithError,
  startResponse,
  type Status,
  StatusError,
  statusOf,
} from "./status.ts";
import { Known } from "./stored_properties.ts";

const logger = getLogger(["rmq", "grpc"]);

const MAX_BATCH_SIZE = 32;
const MAX_ATTEMPT_ID_LENGTH = 255;
/** Messages that reach a client after its deadline stay invisible, so polling ends this much earlier. */
const DEADLINE_RESERVE_MS = 1000;
/** Bounds what decompression makes of one batch. */
const MAX_RESPONSE_BYTES = 16_777_216;
const ResponseField = { MESSAGE: 2, DELIVERY_TIMESTAMP: 3 } as const;
const NO_MESSAGE: Status = { code: Code.MESSAGE_NOT_FOUND, message: "no new message" };
const POLLING_FULL: Status = {
  code: Code.TOO_MANY_REQUESTS,
  message: "too many long polls (popPollingSize)",
};

interface Query extends Receiver {
  /** Empty unless the filter is a list of tags. */
  readonly tags: readonly string[];
  readonly maxAttempts: number;
  readonly renews: boolean;
  readonly isLite: boolean;
}

export function receiveMessage(context: Context, call: GrpcCall, bytes: Buffer): void | Promise<void> {
  const { broker } = context;
  const request = new ReceiveRequest(bytes);
  const topic = validTopic(request.topic);
  const group = validGroup(request.group);
  const needs = () => consumerNeeds(topic, group);
  authorize(broker, call, ReceiveMessageRequestSchema, needs);
  const onRefused = (error: unknown) => respondWithError(call, error);
  context.openCalls.watch(call, { request: ReceiveMessageRequestSchema, needs, onRefused });
  const loading = broker.load(topic, group);
  const go = () => (broker.topics.get(topic) ? receive : receiveMissing)(context, call, request);
  return loading ? loading.then(go) : go();
}

/** A consumer may start before the first message has created its topic. */
async function receiveMissing(context: Context, call: GrpcCall, request: ReceiveRequest): Promise<void> {
  const pollMs = pollingMsOf(request.pollingMs, call.timeoutMs, context.broker.settings());
  if (await context.cluster.newTopics.isAwaited(request.topic, pollMs)) {
    return respondWithMessages(context, call, NO_MESSAGE, []);
  }
  // The topic may have come meanwhile.
  await context.broker.load(request.topic, request.group);
  receive(context, call, request);
}

function receive(context: Context, call: GrpcCall, request: ReceiveRequest): void {
  const { broker, renewals } = context;
  const { topic, group } = request;
  const settings = broker.settings();
  const renews = request.autoRenew;
  if (request.batchSize <= 0) throw new StatusError(Code.BAD_REQUEST, "the batch size must be positive");
  if (renews && renewals.isFull) {
    throw new StatusError(Code.TOO_MANY_REQUESTS, "push consumers hold too many unacknowledged messages");
  }
  const invisibleTime = renews
    ? settings.grpcLeaseMs
    : validInvisibleMs(request.invisibleMs, settings.grpcMinInvisibleMs, settings.grpcMaxInvisibleMs);
  const subscription = subscriptionOf(broker, topic, request.filter);
  const { tagsSet: tags, subString, expressionType } = subscription;
  const config = requireGroup(broker, group);
  if (request.namespace !== "") requireNamespace(request.namespace, broker.topics.get(topic), config);
  const isLite = receivesLite(config, topic);
  const maxAttempts = maxAttemptsOf(config);
  const session = renews ? context.sessions.of(call) : undefined;
  const attemptId = request.attemptId.slice(0, MAX_ATTEMPT_ID_LENGTH) || undefined;
  const query = {
    call,
    clientKey: clientKeyOf(call),
    link: session ?? call.peer,
    topic,
    group,
    attemptId,
    tags,
    maxAttempts,
    renews,
    isLite,
  };
  if (renews) renewals.onAttempt(query);
  // A push consumer's assignment may name a master without a gRPC port.
  const assigned = renews && broker.local && request.brokerName
    ? broker.queuesOf(topic, request.brokerName)
    : undefined;
  // A lite simple consumer always names the first broker, so a proxy must choose for it.
  const queues = assigned ?? broker.queuesFor(topic, isLite && !renews ? "" : request.brokerName);
  const maxMsgNum = Math.min(request.batchSize, MAX_BATCH_SIZE);
  const pollTime = pollingMsOf(request.pollingMs, call.timeoutMs, settings);
  if (isLite) {
    const pop = {
      clientId: clientIdOf(call),
      consumerGroup: group,
      topic,
      maxMsgNum,
      invisibleTime,
      pollTime,
      attemptId,
      renewed: renews,
      maxAttempts,
      bornTime: 0,
    };
    if (renews) return queues.popLite(pop, new Receive(context, query, queues));
    return popLiteFromAnyMaster(broker, queues, pop, (source) => new Receive(context, query, source));
  }
  const sessions = context.sessions.allOf(call);
  for (const one of sessions) one.onReceive(group, subscription);
  const pop = {
    consumerGroup: group,
    topic,
    queueId: ALL_QUEUES,
    maxMsgNums: maxMsgNum,
    invisibleTime,
    pollTime,
    bornTime: 0,
    // Dead letters are usually older than the group that is created to read them.
    initMode: isDlqTopic(topic) ? PopInitMode.MIN : PopInitMode.MAX,
    expType: expressionType,
    exp: subString,
    order: config.consumeMessageOrderly,
    orderByKey: true,
    // Some push consumers work through a response in order, so that one slow key would hold up the others.
    oneKey: renews || undefined,
    oneMessage: session?.isToldUnordered || undefined,
    maxAttempts,
    renewed: renews,
    receiver: clientIdOf(call),
    joinedTime: sessions[0]?.channel.connectedMs ?? broker.clock.nowMs(),
    attemptId,
  };
  // A push consumer polls every master at once.
  if (renews) queues.pop(pop, new Receive(context, query, queues));
  else popFromAnyMaster(broker, queues, pop, (source) => new Receive(context, query, source));
}

/** @throws StatusError */
export function validInvisibleMs(ms: number | undefined, minMs: number, maxMs: number): number {
  if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms;
  throw new StatusError(
    Code.ILLEGAL_INVISIBLE_TIME,
    `the invisible duration must be from ${minMs} to ${maxMs} ms`,
  );
}

function pollingMsOf(wantedMs: number | undefined, timeoutMs: number, settings: BrokerSettings): number {
  return Math.min(
    Math.max(wantedMs ?? Infinity, settings.grpcMinPollingMs),
    settings.grpcMaxPollingMs,
    Math.max(timeoutMs - DEADLINE_RESERVE_MS, timeoutMs / 2),
  );
}

type Outcome = "deliver" | "skip" | "release" | "dead-letter";

class Receive implements Call<PopResult> {
  readonly connection: CallConnection;
  readonly #context: Context;
  readonly #query: Query;
  readonly #queues: Queues;
  #byteCount = 0;

  constructor(context: Context, query: Query, queues: Queues) {
    this.connection = new CallConnection(query.call);
    this.#context = context;
    this.#query = query;
    this.#queues = queues;
  }

  answer(popped: PopResult): void {
    if (popped.code !== ResponseCode.SUCCESS) {
      return this.#respond(popped.code === ResponseCode.POLLING_FULL ? POLLING_FULL : NO_MESSAGE, []);
    }
    try {
      const result = this.#withoutForbiddenLetters(popped);
      const { topic, isLite } = this.#query;
      const messages = (isLite ? liteMessages : poppedMessages)(topic, this.#queues.brokerName, result);
      const later = () => this.#deliverLarge(result, messages).catch((error) => this.fail(error));
      if (decompressesAtOnce(messages) || !joinLine(later)) this.#deliver(result, messages);
    } catch (error) {
      this.fail(error);
    }
  }

  /** @throws the refusal if all are forbidden and later ones wait, which their release would hold up */
  #withoutForbiddenLetters(result: PopResult): PopResult {
    const { broker } = this.#context;
    const { call, topic } = this.#query;
    if (!broker.access.isEnabled || !isDlqTopic(topic) || result.orderCountInfo) return result;
    let refusal: unknown;
    const readable = readablePart(result, (record) => {
      try {
        reauthorize(
          broker,
          call,
          ReceiveMessageRequestSchema,
          () => onRecords([record], ["Sub"], MAY_CONSUME),
        );
        return true;
      } catch (error) {
        refusal = error;
        return false;
      }
    });
    if (readable === undefined && result.restNum > 0) throw refusal;
    return readable ?? result;
  }

  async #deliverLarge(result: PopResult, messages: readonly DeliveredMessage[]): Promise<void> {
    const { call } = this.#query;
    let byteCount = 0;
    for (const message of messages) {
      // The receives before this one may have filled the buffers since the pop.
      if (call.isClosed || byteCount >= MAX_RESPONSE_BYTES || isCongested(this.connection)) break;
      if (this.#outcomeByProperties(message) !== undefined) continue;
      await message.prepare(digestFor(call.head));
      byteCount += message.body.length;
    }
    this.#deliver(result, messages);
  }

  fail(error: unknown): void {
    this.#respond(statusOf(this.#query.call, error), []);
  }

  release(): void {
    const { call } = this.#query;
    if (call.isHeld) return;
    call.isHeld = true;
    const polls = this.#context.sessions.of(call)?.polls;
    polls?.add(this);
    call.onClose(() => polls?.delete(this));
  }

  stopWaiting(): void {
    this.#respond(NO_MESSAGE, []);
  }

  /** Rights count at delivery. The messages of a call that has ended are released. */
  #endIfRefused({ records }: PopResult): void {
    const { call, topic, group } = this.#query;
    const needs = () => [
      ...consumerNeeds(topic, group),
      ...isCopyTopic(topic) ? onRecords(records, ["Sub"], MAY_CONSUME) : [],
    ];
    try {
      reauthorize(this.#context.broker, call, ReceiveMessageRequestSchema, needs);
    } catch (error) {
      this.fail(error);
    }
  }

  #deliver(result: PopResult, messages: readonly DeliveredMessage[]): void {
    const { renewals } = this.#context;
    const traces = this.#context.traces?.of(this.#query.topic);
    this.#endIfRefused(result);
    const outcomes = messages.map((message) => this.#outcomeOf(message));
    const delivered = messages.filter((_, at) => outcomes[at] === "deliver");
    if (delivered.length > 0) {
      this.#respond(OK, delivered);
      if (traces !== undefined) {
        const { call, group } = this.#query;
        for (const { id, handle, attempt } of delivered) {
          traces.onDelivered(call, group, id, parseHandle(handle), attempt);
        }
      }
      if (this.#query.renews) {
        renewals.add(
          this.#query,
          delivered.map(({ handle }) => handle),
          result.popTime,
        );
      }
    }
    const withheld: Promise<void>[] = [];
    messages.forEach((message, at) => {
      if (outcomes[at] !== "deliver") withheld.push(this.#withhold(message, outcomes[at]));
    });
    // After an empty response a FIFO client repeats its attempt id, which would pop unsettled messages again.
    if (delivered.length === 0) void Promise.all(withheld).then(() => this.stopWaiting());
    result.giveBack?.();
  }

  #outcomeByProperties(message: DeliveredMessage): Outcome | undefined {
    const { topic, tags, maxAttempts } = this.#query;
    // The broker compares only the hashes of tags.
    if (tags.length > 0 && !tags.includes(message.properties.get(Known.TAGS) ?? "")) return "skip";
    return limitsDeliveries(topic) && isBeyondLimit(message.attempt, maxAttempts) ? "dead-letter" : undefined;
  }

  #outcomeOf(message: DeliveredMessage): Outcome {
    const { call, topic } = this.#query;
    const outcome = this.#outcomeByProperties(message);
    if (outcome !== undefined) return outcome;
    // Later messages must not overtake it.
    if (message.isCompressed) this.#byteCount = MAX_RESPONSE_BYTES;
    if (call.isClosed || this.#byteCount >= MAX_RESPONSE_BYTES) return "release";
    const problem = message.decompress();
    if (problem !== undefined && !isDlqTopic(topic)) {
      logger.warn("message {id} of {topic} becomes a dead letter: {problem}", {
        id: message.id,
        topic,
        problem,
      });
      return "dead-letter";
    }
    this.#byteCount += message.body.length;
    return "deliver";
  }

  /** If this fails, the lease expires and the message is popped again. */
  async #withhold({ handle, id }: DeliveredMessage, outcome: Outcome): Promise<void> {
    const { broker } = this.#context;
    const { call, topic, group } = this.#query;
    try {
      const lease = parseLease(topic, group, handle);
      if (outcome === "skip") await perform(call, this.#queues.ack, targetOf(call, lease));
      // Suspended, because no consumer has seen the message: it must not use up an attempt.
      else if (outcome === "release") await changeLease(broker, call, lease, RELEASE_MS, { suspend: true });
      else await deadLetter(broker, call, lease, id);
    } catch (error) {
      logger.warn("can't {outcome} a message of {topic} for {group}: {error}", {
        outcome,
        topic,
        group,
        error,
      });
    }
  }

  #respond(status: Status, messages: readonly DeliveredMessage[]): void {
    respondWithMessages(this.#context, this.#query.call, status, messages);
  }
}

function respondWithMessages(
  { broker }: Context,
  call: GrpcCall,
  status: Status,
  messages: readonly DeliveredMessage[],
): void {
  const writer = startResponse(status);
  const digest = digestFor(call.head);
  for (const message of messages) message.write(writer.nextFrame(), ResponseField.MESSAGE, digest);
  writer.nextFrame().milliseconds(ResponseField.DELIVERY_TIMESTAMP, broker.clock.nowMs());
  respond(call, status, writer);
}
