// SPDX-License-Identifier: Apache-2.0
/** SendMessage. Each message of a call is stored and answered separately, after all have been validated. */
import type { Buffer } from "node:buffer";
import type { Need } from "../../access/access.ts";
import { MAY_CONSUME, onMqttTopic, onSending } from "../../access/copies.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { Call } from "../../broker/call.ts";
import type { SendResult } from "../../broker/operations.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { plainSendRequest, type SendRequest } from "../../protocol/headers/send.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import { isDlqTopic, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { writableQueueCount } from "../../protocol/topic_rules.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { usernameIn } from "../client_headers.ts";
import { Code, MessageType } from "../generated/definition_pb.ts";
import { SendMessageRequestSchema } from "../generated/service_pb.ts";
import { CallConnection } from "./broker_call.ts";
import { authorize } from "./caller.ts";
import type { Context } from "./context.ts";
import { ANY_QUEUE, fifoQueueOf } from "../../protocol/fifo_queue.ts";
import { requireNamespace } from "../../protocol/namespace.ts";
import { bornTimeOf, SEND_ENTRIES, SendEntryField } from "./message_fields.ts";
import { acceptedTypes, topicNotFound, topicTypeOf, validTopic } from "./resources.ts";
import { decodeSendRequest, type SentMessage } from "./send_request.ts";
import { checkMessage, storedBody, storedProperties } from "./send_rules.ts";
import {
  commonStatus,
  OK,
  OUTCOMES,
  respond,
  startResponse,
  type Status,
  StatusError,
  statusOf,
  writeStatus,
} from "./status.ts";
import { transactionIdOf } from "./transaction_id.ts";

/** The messages of one call. The response waits for the last of them. */
class Sending {
  readonly entries: Entry[] = [];
  /** The first failure. */
  rejection: Status | undefined;
  /** Whether the rates have let the whole call in. */
  isAdmitted = false;
  onAnswered: ((entry: Entry, at: number) => void) | undefined;

  constructor(
    readonly broker: Backend,
    readonly connection: CallConnection,
    public pendingCount: number,
  ) {}

  onSettled(): void {
    if (--this.pendingCount > 0) return;
    respondWithEntries(this.broker, this.connection.call, this.entries);
    if (this.onAnswered !== undefined) this.entries.forEach(this.onAnswered);
  }
}

class Entry implements Call<SendResult> {
  status = OK;
  result: SendResult | undefined;

  constructor(readonly sending: Sending, readonly id: string, readonly isTransactional: boolean) {}

  get connection(): CallConnection {
    return this.sending.connection;
  }

  /** The messages of a call are admitted together, because a client repeats all of them. */
  get isUnrejectable(): boolean {
    return this.sending.isAdmitted;
  }

  answer(result: SendResult): void {
    this.status = OUTCOMES[result.outcome];
    this.result = result;
    this.sending.onSettled();
  }

  fail(error: unknown): void {
    this.status = statusOf(this.connection.call, error);
    this.sending.rejection ??= this.status;
    this.sending.onSettled();
  }

  /** A send is never held. */
  release(): void {}
}

export function sendMessage(context: Context, call: GrpcCall, bytes: Buffer): void | Promise<void> {
  const fast = context.fastSends?.read(bytes) ? context.fastSends : undefined;
  const decoded = fast ? undefined : decodeSendRequest(bytes);
  const topic = validTopic((fast ?? decoded![0]).topic);
  authorize(
    context.broker,
    call,
    SendMessageRequestSchema,
    () => [...onSending({ topic, properties: "" }, MAY_CONSUME), ...decoded?.flatMap(onMqttTopics) ?? []],
  );
  try {
    const creation = context.cluster.newTopics.creationOf(topic);
    if (creation === undefined && fast?.send(call)) return;
    const messages = decoded ?? decodeSendRequest(bytes);
    const loading = creation ?? context.broker.load(topic);
    const go = () => sendOrCreate(context, call, messages);
    return (loading ? loading.then(go) : go())?.catch((error) => refuse(context, call, topic, error));
  } catch (error) {
    refuse(context, call, topic, error);
  }
}

/** Counts a refusal of this port's own checks. The backend counts what it refuses itself. */
function refuse({ broker }: Context, call: GrpcCall, topic: string, error: unknown): never {
  broker.onSendRefused(topic, broker.access.isEnabled ? usernameIn(call.head) : undefined, error);
  throw error;
}

/** A new topic gets the type of its first message. */
function sendOrCreate(context: Context, call: GrpcCall, messages: SentMessage[]): void | Promise<void> {
  const { broker, cluster } = context;
  const [first] = messages;
  if (broker.topics.get(first.topic) !== undefined) return send(context, call, messages);
  checkMessage(first, broker.settings(), broker.clock.nowMs());
  return cluster.newTopics.create(first.topic, first.type).then(() => send(context, call, messages));
}

function onMqttTopics({ userProperties }: SentMessage): Need[] {
  return userProperties.filter(([name]) => name === Property.INNER_MQTT_TOPIC).map(([, value]) =>
    onMqttTopic(value)
  );
}

function send({ broker, sessions, traces }: Context, call: GrpcCall, messages: SentMessage[]): void {
  const { topic } = messages[0];
  const config = writableTopic(broker, topic);
  const nowMs = broker.clock.nowMs();
  prepare(broker, config, messages, nowMs);
  if (messages.some((message) => message.isTransactional)) sessions.of(call)?.addTopic(topic);

  const sending = new Sending(broker, new CallConnection(call), messages.length);
  if (traces !== undefined) {
    sending.onAnswered = ({ result, status }, at) =>
      traces.onSent(call, messages[at], result?.msgId, status === OK, nowMs);
  }
  if (messages.length > 1 && broker.local !== undefined) {
    broker.quotas.meter("send", call.user, topic)?.requireSendable();
    sending.isAdmitted = true;
  }
  for (const message of messages) {
    const entry = new Entry(sending, message.id, message.isTransactional);
    sending.entries.push(entry);
    const { rejection } = sending;
    // Storing the messages after a rejected one would leave a gap in their order.
    if (rejection) entry.fail(new StatusError(rejection.code, "an earlier message of the call failed"));
    else broker.fastSend(requestOf(message, config, broker.clock), message.body, CURRENT_VERSION, entry);
  }
}

function writableTopic(broker: Backend, topic: string): TopicConfig {
  const config = broker.topics.get(topic);
  if (config === undefined) throw topicNotFound(topic);
  if (writableQueueCount(config) > 0) return config;
  throw new StatusError(Code.FORBIDDEN, `the topic ${topic} has no writable queue`);
}

/** Validates the messages and decompresses their bodies. */
function prepare(broker: Backend, config: TopicConfig, messages: SentMessage[], nowMs: number): void {
  const settings = broker.settings();
  const accepted = acceptedTypes(broker, config);
  let byteCount = 0;
  for (const message of messages) {
    requireNamespace(message.namespace, config);
    message.body = storedBody(message, settings.maxMessageBytes);
    byteCount += message.body.length;
    if (byteCount > settings.grpcMaxRequestBytes) {
      throw new StatusError(
        Code.PAYLOAD_TOO_LARGE,
        "the decompressed bodies exceed grpcMaxInboundMessageSize",
      );
    }
    checkMessage(message, settings, nowMs);
    const { topic, type } = message;
    if (accepted.includes(type) || !settings.grpcChecksMessageType) continue;
    if (isRetryTopic(topic) || isDlqTopic(topic)) continue;
    throw new StatusError(
      Code.MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
      `the message has type ${MessageType[type]}, but the topic ${topic} has type ${topicTypeOf(config)}`,
    );
  }
}

function requestOf(
  message: SentMessage,
  { topicName, writeQueueNums }: TopicConfig,
  clock: Clock,
): SendRequest {
  const group = message.group || message.liteTopic;
  return plainSendRequest({
    producerGroup: topicName,
    topic: topicName,
    newTopicQueueCount: 0,
    queueId: group === "" ? ANY_QUEUE : fifoQueueOf(group, writeQueueNums),
    bornTimestamp: bornTimeOf(message.bornMs, clock),
    properties: storedProperties(message),
  });
}

function respondWithEntries(broker: Backend, call: GrpcCall, entries: readonly Entry[]): void {
  const overall = commonStatus(entries);
  const writer = startResponse(overall);
  for (const { id: sentId, isTransactional, status, result } of entries) {
    // A repeat by DEDUP_KEY gets the id under which consumers see the message.
    const id = result?.transactionId ?? sentId;
    const start = writer.begin(SEND_ENTRIES);
    writeStatus(writer, SendEntryField.STATUS, status).string(SendEntryField.MESSAGE_ID, id);
    if (result !== undefined) {
      const { queueOffset, recallHandle, brokerName = broker.settings().brokerName } = result;
      const half = isTransactional ? parseOffsetMessageId(result.msgId) : undefined;
      writer.string(
        SendEntryField.TRANSACTION_ID,
        half ? transactionIdOf(brokerName, id, queueOffset, half.physicalOffset) : id,
      );
      writer.int(SendEntryField.OFFSET, queueOffset).string(SendEntryField.RECALL_HANDLE, recallHandle);
    }
    writer.end(start);
  }
  respond(call, overall, writer);
}
