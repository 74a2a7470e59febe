// SPDX-License-Identifier: Apache-2.0
/** Encodes a stored record as a `Message`. [RMQ GrpcConverter] */
import type { Buffer } from "node:buffer";
import { formatHost } from "../../base/net/hosts.ts";
import { stepByStep } from "../../base/loop/steps.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import {
  bornHostAt,
  bornTimestampAt,
  reconsumeTimesAt,
  type RecordFrame,
  storeHostAt,
} from "../../protocol/message/record.ts";
import { requireFrame } from "../../protocol/message/records.ts";
import { DLQ_PREFIX, isDlqTopic, normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { type PlainBody, plainBodyApart, plainBodyOf } from "../../protocol/plain_body.ts";
import { DigestType, Encoding, MessageType } from "../generated/definition_pb.ts";
import type { Writer } from "../wire/writer.ts";
import { type BodyDigest, checksumOf, writeDigest } from "./body_digest.ts";
import type { Handles } from "./handles.ts";
import { MAX_TIMESTAMP_MS, MessageField, SystemField } from "./message_fields.ts";
import { RESOURCE_NAME } from "./resources.ts";
import { Known, StoredProperties } from "./stored_properties.ts";

const MAX_INT32 = 0x7fffffff;
const TIMED = Known.TIMER_DELIVER_MS | Known.TIMER_OUT_MS;

/** A view of a record, whose bytes must not change until it is written. */
export class DeliveredMessage {
  readonly frame: RecordFrame;
  readonly properties: StoredProperties;
  /** The body as it is stored, until `decompress`. */
  body: Uint8Array;
  /** 1 for the first delivery. */
  attempt: number;
  /** Undefined for a message that is not leased. */
  handles: Handles | undefined;
  /** The offset that its handle names, which differs from the record's in a light queue. */
  leasedOffset = 0;
  readonly #bytes: Buffer;
  readonly #at: number;
  #plain: PlainBody | undefined;
  #checksum: string | undefined;

  /**
   * @param topic the topic that the client knows, which is never a pop's retry topic
   * @throws CorruptRecordError
   */
  constructor(readonly topic: string, bytes: Buffer, at: number) {
    this.frame = requireFrame(bytes, at);
    const { bodyAt, bodyBytes, propertiesAt, propertiesBytes } = this.frame;
    this.properties = new StoredProperties(bytes, propertiesAt, propertiesAt + propertiesBytes);
    this.body = bytes.subarray(bodyAt, bodyAt + bodyBytes);
    this.attempt = 1 + reconsumeTimesAt(bytes, at);
    this.#bytes = bytes;
    this.#at = at;
  }

  get id(): string {
    return this.properties.get(Known.UNIQ_KEY) ??
      offsetMessageId(storeHostAt(this.#bytes, this.#at), this.frame.physicalOffset);
  }

  get handle(): string {
    return this.handles!.textOf(this.leasedOffset, this.frame.physicalOffset);
  }

  /** No compression format is understood by all clients. @returns the problem if the body stays as stored */
  decompress(): string | undefined {
    return (this.#plain ?? this.#use(plainBodyOf(this.#stored))).problem;
  }

  /** Like `decompress`. @returns false, and changes nothing, if the body is damaged or would exceed `maxBytes` */
  decompressUpTo(maxBytes: number): boolean {
    const plain = plainBodyOf(this.#stored, { maxOutputLength: Math.max(1, maxBytes) });
    if (plain.body !== undefined) this.#use(plain);
    return plain.body !== undefined;
  }

  /** Does the work of `decompress` and computes the digest, without holding the event loop. */
  async prepare(digest: BodyDigest): Promise<void> {
    if (this.#plain === undefined) this.#use(await plainBodyApart(this.#stored));
    this.#checksum = await stepByStep(checksumOf(digest, this.body));
  }

  /** Whether its decompression is still to be tried. */
  get isCompressed(): boolean {
    return this.#plain === undefined && (this.frame.sysFlag & SysFlag.COMPRESSED) !== 0;
  }

  get #stored() {
    return { body: this.body, sysFlag: this.frame.sysFlag };
  }

  #use(plain: PlainBody): PlainBody {
    this.#plain = plain;
    this.body = plain.body ?? this.body;
    return plain;
  }

  write(writer: Writer, field: number, digest: BodyDigest = DigestType.MD5): Writer {
    const start = writer.begin(field);
    const topic = writer.begin(MessageField.TOPIC);
    writer.string(RESOURCE_NAME, this.topic).end(topic);
    this.properties.writeOwn(writer, MessageField.USER_PROPERTIES);
    const system = writer.begin(MessageField.SYSTEM_PROPERTIES);
    this.#writeProducerFields(writer);
    this.#writeBrokerFields(writer, digest);
    if (isDlqTopic(this.topic)) this.#writeOrigin(writer);
    return writer.end(system).bytes(MessageField.BODY, this.body).end(start);
  }

  #writeProducerFields(writer: Writer): void {
    const { properties } = this;
    properties.write(writer, SystemField.TAG, Known.TAGS);
    properties.writeWords(writer, SystemField.KEYS, Known.KEYS);
    if (!properties.write(writer, SystemField.MESSAGE_ID, Known.UNIQ_KEY)) {
      writer.string(SystemField.MESSAGE_ID, this.id);
    }
    const bornMs = inRange(bornTimestampAt(this.#bytes, this.#at), MAX_TIMESTAMP_MS) ?? 0;
    writer.int(SystemField.MESSAGE_TYPE, typeOf(properties)).milliseconds(SystemField.BORN_TIMESTAMP, bornMs);
    if (!properties.write(writer, SystemField.BORN_HOST, Known.BORN_HOST)) {
      writer.string(SystemField.BORN_HOST, formatHost(bornHostAt(this.#bytes, this.#at)));
    }
    properties.write(writer, SystemField.MESSAGE_GROUP, Known.SHARDING_KEY);
    properties.write(writer, SystemField.LITE_TOPIC, Known.LITE_TOPIC);
    properties.write(writer, SystemField.TRACE_CONTEXT, Known.TRACE_CONTEXT);
    if (!properties.has(TIMED | Known.PRIORITY)) return;
    const deliveryTime = properties.get(Known.TIMER_DELIVER_MS) ?? properties.get(Known.TIMER_OUT_MS);
    const deliveryMs = inRange(Number(deliveryTime), MAX_TIMESTAMP_MS);
    if (deliveryMs !== undefined) writer.milliseconds(SystemField.DELIVERY_TIMESTAMP, deliveryMs);
    const priority = inRange(Number(properties.get(Known.PRIORITY)), MAX_INT32);
    if (priority !== undefined) writer.int(SystemField.PRIORITY, priority);
  }

  #writeBrokerFields(writer: Writer, digest: BodyDigest): void {
    const { storeTimestampMs, queueId, queueOffset, physicalOffset } = this.frame;
    writeDigest(writer, SystemField.BODY_DIGEST, digest, this.#checksum ?? this.body)
      .int(SystemField.BODY_ENCODING, Encoding.IDENTITY)
      .milliseconds(SystemField.STORE_TIMESTAMP, storeTimestampMs)
      .string(SystemField.STORE_HOST, storeHostText(storeHostAt(this.#bytes, this.#at)));
    this.handles?.write(writer, SystemField.RECEIPT_HANDLE, this.leasedOffset, physicalOffset);
    writer.int(SystemField.QUEUE_ID, queueId)
      .int(SystemField.QUEUE_OFFSET, queueOffset)
      .int(SystemField.DELIVERY_ATTEMPT, inRange(this.attempt, MAX_INT32) || 1);
  }

  #writeOrigin(writer: Writer): void {
    const origin = this.properties.get(Known.RETRY_TOPIC);
    if (origin === undefined) return;
    const start = writer.begin(SystemField.DEAD_LETTER_QUEUE);
    writer.string(1, normalTopicOf(origin, this.topic.slice(DLQ_PREFIX.length))).string(2, this.id).end(
      start,
    );
  }
}

let lastHost = { ip: new Uint8Array(0) as Uint8Array, port: 0, text: "" };

/** Nearly all records have the same store host, and equal IPv4 addresses are read as one object. */
function storeHostText(host: { ip: Uint8Array; port: number }): string {
  if (host.ip !== lastHost.ip || host.port !== lastHost.port) lastHost = { ...host, text: formatHost(host) };
  return lastHost.text;
}

function typeOf(properties: StoredProperties): MessageType {
  if (properties.get(Known.TRANSACTION_PREPARED) === "true") return MessageType.TRANSACTION;
  if (properties.has(Known.DELAY | TIMED)) return MessageType.DELAY;
  if (properties.has(Known.SHARDING_KEY)) return MessageType.FIFO;
  if (properties.has(Known.PRIORITY)) return MessageType.PRIORITY;
  return properties.has(Known.LITE_TOPIC) ? MessageType.LITE : MessageType.NORMAL;
}

/** Remoting producers can store any number, and one that a client can't parse would fail its whole batch. */
function inRange(value: number, max: number): number | undefined {
  return Number.isInteger(value) && value >= 0 && value <= max ? value : undefined;
}
