// SPDX-License-Identifier: Apache-2.0
/** Encodes a stored record as a `Message`. [RMQ GrpcConverter] */
import { hash } from "node:crypto";
import { formatHost } from "../../base/hosts.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { DLQ_PREFIX, isDlqTopic, normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { DigestType, Encoding, MessageType } from "../generated/definition_pb.ts";
import type { Writer } from "../wire/writer.ts";
import { MAX_TIMESTAMP_MS, MessageField, SystemField } from "./message_fields.ts";
import { BORN_HOST, RESERVED_PROPERTIES, TRACE_CONTEXT } from "./properties.ts";
import { RESOURCE_NAME } from "./resources.ts";

const MAX_INT32 = 0x7fffffff;

export interface DeliveredMessage {
  /** The topic that the client knows, which is never a pop's retry topic. */
  readonly topic: string;
  readonly record: MessageRecord;
  readonly properties: ReadonlyMap<string, string>;
  /** Decompressed: no compression format is understood by all clients. */
  readonly body: Uint8Array;
  /** 1 for the first delivery. */
  readonly attempt: number;
  readonly handle: string | undefined;
}

export function messageIdOf({ properties, record }: DeliveredMessage): string {
  return properties.get(Property.UNIQ_KEY) ?? offsetMessageId(record.storeHost, record.physicalOffset);
}

export function writeMessage(writer: Writer, field: number, message: DeliveredMessage): Writer {
  const start = writer.begin(field);
  const topic = writer.begin(MessageField.TOPIC);
  writer.string(RESOURCE_NAME, message.topic).end(topic);
  for (const [name, value] of message.properties) {
    if (!RESERVED_PROPERTIES.has(name)) writePair(writer, MessageField.USER_PROPERTIES, name, value);
  }
  const system = writer.begin(MessageField.SYSTEM_PROPERTIES);
  writeProducerFields(writer, message);
  writeBrokerFields(writer, message);
  return writer.end(system).bytes(MessageField.BODY, message.body).end(start);
}

function writeProducerFields(writer: Writer, message: DeliveredMessage): void {
  const { record, properties } = message;
  writer.string(SystemField.TAG, properties.get(Property.TAGS));
  properties.get(Property.KEYS)?.split(" ").forEach((key) =>
    writer.string(SystemField.KEYS, key || undefined)
  );
  writer.string(SystemField.MESSAGE_ID, messageIdOf(message))
    .int(SystemField.MESSAGE_TYPE, typeOf(properties))
    .milliseconds(SystemField.BORN_TIMESTAMP, inRange(record.bornTimestampMs, MAX_TIMESTAMP_MS) ?? 0)
    .string(SystemField.BORN_HOST, properties.get(BORN_HOST) ?? formatHost(record.bornHost))
    .string(SystemField.MESSAGE_GROUP, properties.get(Property.SHARDING_KEY))
    .string(SystemField.LITE_TOPIC, properties.get(Property.LITE_TOPIC))
    .string(SystemField.TRACE_CONTEXT, properties.get(TRACE_CONTEXT));
  const deliveryMs = inRange(Number(deliveryTimeOf(properties)), MAX_TIMESTAMP_MS);
  if (deliveryMs !== undefined) writer.milliseconds(SystemField.DELIVERY_TIMESTAMP, deliveryMs);
  const priority = inRange(Number(properties.get(Property.PRIORITY)), MAX_INT32);
  if (priority !== undefined) writer.int(SystemField.PRIORITY, priority);
}

function writeBrokerFields(writer: Writer, message: DeliveredMessage): void {
  const { topic, record } = message;
  // Clients require a digest and compare it as text. They pad CRC32 differently, but agree on MD5.
  const digest = writer.begin(SystemField.BODY_DIGEST);
  writer.int(1, DigestType.MD5).string(2, hash("md5", message.body, "hex").toUpperCase()).end(digest)
    .int(SystemField.BODY_ENCODING, Encoding.IDENTITY)
    .milliseconds(SystemField.STORE_TIMESTAMP, record.storeTimestampMs)
    .string(SystemField.STORE_HOST, formatHost(record.storeHost))
    .string(SystemField.RECEIPT_HANDLE, message.handle)
    .int(SystemField.QUEUE_ID, record.queueId)
    .int(SystemField.QUEUE_OFFSET, record.queueOffset)
    .int(SystemField.DELIVERY_ATTEMPT, inRange(message.attempt, MAX_INT32) || 1);
  const origin = isDlqTopic(topic) ? message.properties.get(Property.RETRY_TOPIC) : undefined;
  if (origin === undefined) return;
  writePair(
    writer,
    SystemField.DEAD_LETTER_QUEUE,
    normalTopicOf(origin, topic.slice(DLQ_PREFIX.length)),
    messageIdOf(message),
  );
}

function writePair(writer: Writer, field: number, first: string, second: string): void {
  const start = writer.begin(field);
  writer.string(1, first).string(2, second).end(start);
}

function deliveryTimeOf(properties: ReadonlyMap<string, string>): string | undefined {
  return properties.get(Property.TIMER_DELIVER_MS) ?? properties.get(Property.TIMER_OUT_MS);
}

function typeOf(properties: ReadonlyMap<string, string>): MessageType {
  if (properties.get(Property.TRANSACTION_PREPARED) === "true") return MessageType.TRANSACTION;
  if (properties.has(Property.DELAY) || deliveryTimeOf(properties) !== undefined) return MessageType.DELAY;
  if (properties.has(Property.SHARDING_KEY)) return MessageType.FIFO;
  if (properties.has(Property.PRIORITY)) return MessageType.PRIORITY;
  return properties.has(Property.LITE_TOPIC) ? MessageType.LITE : MessageType.NORMAL;
}

/** Remoting producers can store any number, and one that a client can't parse would fail its whole batch. */
function inRange(value: number, max: number): number | undefined {
  return Number.isInteger(value) && value >= 0 && value <= max ? value : undefined;
}
