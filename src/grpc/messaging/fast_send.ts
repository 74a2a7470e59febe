// SPDX-License-Identifier: Apache-2.0
/**
 * The fast path of SendMessage: one normal or FIFO message whose properties are ASCII goes from the request's bytes
 * to the store. Every other call and every rejection is left to `send.ts`; `fast_send_test.ts` compares the two.
 * A broker takes 1.3 times as many sends a second with it (`bench grpc`'s send 8 × 32, two builds in turns).
 */
import type { Buffer } from "node:buffer";
import { AsciiWriter } from "../../base/text/ascii_writer.ts";
import { recurringText } from "../../base/text/recurring_text.ts";
import type { Call } from "../../broker/call.ts";
import type { EncodedSend, Operations, SendResult } from "../../broker/operations.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { itemStart, Property } from "../../protocol/message/properties.ts";
import { writableQueueCount } from "../../protocol/topic_rules.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { Encoding, MessageType } from "../generated/definition_pb.ts";
import { Reader } from "../wire/reader.ts";
import { CallConnection } from "./broker_call.ts";
import { ANY_QUEUE, fifoQueueOf } from "../../protocol/fifo_queue.ts";
import { NAMESPACE } from "../../protocol/namespace.ts";
import { bornTimeOf, MessageField, SEND_ENTRIES, SendEntryField, SystemField } from "./message_fields.ts";
import {
  BORN_HOST,
  INHERITED_PROPERTIES,
  reservedProperties,
  TRACE_CONTEXT,
} from "../../protocol/message/reserved_properties.ts";
import { acceptedTypes, RESOURCE_NAME } from "./resources.ts";
import { OUTCOMES, respond, startResponse, type Status, statusOf, writeStatus } from "./status.ts";

const RESERVED_PROPERTIES = reservedProperties("grpc");
const MAX_TEXT_BYTES = 8192;
const SPACE = 0x20;
const BAR = 0x7c;

/** A string field of the request, which becomes a stored property. */
class Item {
  start = 0;
  end = 0;
  readonly prefix: string;

  constructor(name: string) {
    this.prefix = itemStart(name);
  }

  get length(): number {
    return this.end - this.start;
  }

  read(reader: Reader): void {
    this.start = reader.start;
    this.end = reader.end;
  }
}

const KEYS = itemStart(Property.KEYS);

/** Holds one request at a time, from `read` to `send`. */
export class FastGrpcSends implements EncodedSend {
  topic = "";
  queueId = 0;
  bornTimestampMs = 0;
  body!: Buffer;
  bodyStart = 0;
  bodyEnd = 0;
  readonly properties = new AsciiWriter(MAX_TEXT_BYTES);
  readonly #broker: Backend;
  readonly #local: Operations;
  readonly #id = new Item(Property.UNIQ_KEY);
  readonly #tag = new Item(Property.TAGS);
  readonly #group = new Item(Property.SHARDING_KEY);
  readonly #bornHost = new Item(BORN_HOST);
  readonly #traceContext = new Item(TRACE_CONTEXT);
  /** The start and the end of each key. */
  #keys: number[] | undefined;
  #userCount = 0;
  /** What counts toward `maxUserPropertySize`. */
  #userBytes = 0;

  constructor(broker: Backend, local: Operations) {
    this.#broker = broker;
    this.#local = local;
  }

  /** @returns whether the request is plain @throws GrpcError */
  read(bytes: Buffer): boolean {
    const request = new Reader(bytes);
    if (!request.next() || request.field !== 1 || request.end !== bytes.length) return false;
    this.#begin(bytes);
    for (const reader = request.message(); reader.next();) {
      const { field } = reader;
      if (field === MessageField.TOPIC) this.topic = reader.stringAt(RESOURCE_NAME, "name");
      else if (field === MessageField.BODY) {
        this.bodyStart = reader.start;
        this.bodyEnd = reader.end;
      } else if (field === MessageField.USER_PROPERTIES && !this.#readUserProperty(reader.message())) {
        return false;
      } else if (field === MessageField.SYSTEM_PROPERTIES && !this.#readSystem(reader.message())) {
        return false;
      }
    }
    return this.bodyEnd > this.bodyStart && this.#writeSystem() && this.properties.isValid;
  }

  /** Call after `read`, once the caller is authorized. @returns false, without side effects, unless it is stored */
  send(call: GrpcCall): boolean {
    const broker = this.#broker;
    const settings = broker.settings();
    const config = broker.topics.get(this.topic);
    if (config === undefined || writableQueueCount(config) <= 0) return false;
    if (config.attributes.has(NAMESPACE)) return false;
    const group = this.#group;
    const type = group.length > 0 ? MessageType.FIFO : MessageType.NORMAL;
    if (!this.#isWithin(settings) || !acceptedTypes(broker, config).includes(type)) return false;
    this.queueId = group.length > 0
      ? fifoQueueOf(this.body.toString("latin1", group.start, group.end), config.writeQueueNums)
      : ANY_QUEUE;
    this.bornTimestampMs = bornTimeOf(this.bornTimestampMs, broker.clock);
    const reply = new Reply(new CallConnection(call), this.body, this.#id.start, this.#id.end);
    return this.#local.encodedSend(this, reply);
  }

  #begin(bytes: Buffer): void {
    this.body = bytes;
    this.topic = "";
    this.bornTimestampMs = 0;
    this.bodyStart = 0;
    this.bodyEnd = 0;
    this.#userCount = 0;
    this.#userBytes = 0;
    this.#id.end = this.#id.start;
    this.#tag.end = this.#tag.start;
    this.#group.end = this.#group.start;
    this.#bornHost.end = this.#bornHost.start;
    this.#traceContext.end = this.#traceContext.start;
    this.#keys = undefined;
    this.properties.clear();
  }

  #readUserProperty(entry: Reader): boolean {
    if (!entry.next() || entry.field !== 1) return false;
    const { start, end } = entry;
    const name = recurringText(this.body, "utf8", start, end);
    // It needs a further right.
    if (name === Property.INNER_MQTT_TOPIC) return false;
    if (RESERVED_PROPERTIES.has(name) || INHERITED_PROPERTIES.has(name) || !this.#text(start, end)) {
      return false;
    }
    if (!entry.next() || (entry.field as number) !== 2) return false;
    this.properties.literal("\x01").printable(this.body, entry.start, entry.end).literal("\x02");
    this.#userCount++;
    this.#userBytes += end - start + entry.end - entry.start;
    return entry.end > entry.start && !entry.next() && this.properties.isValid;
  }

  #readSystem(reader: Reader): boolean {
    while (reader.next()) {
      switch (reader.field) {
        case SystemField.TAG:
          this.#tag.read(reader);
          break;
        case SystemField.KEYS:
          this.#keys ??= [];
          if (this.#keys.push(reader.start, reader.end) > MAX_TEXT_BYTES) return false;
          break;
        case SystemField.MESSAGE_ID:
          this.#id.read(reader);
          break;
        case SystemField.BODY_ENCODING:
          if (reader.int() === Encoding.GZIP) return false;
          break;
        case SystemField.MESSAGE_TYPE:
          if (reader.int() === MessageType.TRANSACTION) return false;
          break;
        case SystemField.BORN_TIMESTAMP:
          this.bornTimestampMs = reader.milliseconds();
          break;
        case SystemField.BORN_HOST:
          this.#bornHost.read(reader);
          break;
        case SystemField.MESSAGE_GROUP:
          this.#group.read(reader);
          break;
        case SystemField.TRACE_CONTEXT:
          this.#traceContext.read(reader);
          break;
        case SystemField.DELIVERY_TIMESTAMP:
        case SystemField.RECOVERY_DURATION:
        case SystemField.LITE_TOPIC:
        case SystemField.PRIORITY:
          return false;
      }
    }
    return true;
  }

  /** Writes the system properties in the order of `storedProperties`. */
  #writeSystem(): boolean {
    const tag = this.#tag;
    for (let at = tag.start; at < tag.end; at++) if (this.body[at] === BAR) return false;
    this.#userBytes += tag.length;
    return this.#id.length > 0 && this.#write(this.#id) && this.#write(tag) && this.#writeKeys() &&
      this.#write(this.#group) && this.#write(this.#bornHost) && this.#write(this.#traceContext);
  }

  #write({ prefix, start, end }: Item): boolean {
    if (start === end) return true;
    this.properties.literal(prefix);
    const isText = this.#text(start, end);
    this.properties.literal("\x02");
    return isText;
  }

  #writeKeys(): boolean {
    const keys = this.#keys;
    if (keys === undefined) return true;
    for (let at = 0; at < keys.length; at += 2) {
      this.properties.literal(at === 0 ? KEYS : " ");
      if (!this.#text(keys[at], keys[at + 1])) return false;
      this.#userBytes += keys[at + 1] - keys[at];
    }
    this.properties.literal("\x02");
    return true;
  }

  /** Appends a text of the request. @returns false if it may be blank */
  #text(start: number, end: number): boolean {
    this.properties.printable(this.body, start, end);
    return end > start && this.body[start] !== SPACE;
  }

  #isWithin(settings: BrokerSettings): boolean {
    return this.bodyEnd - this.bodyStart <= settings.maxMessageBytes &&
      this.#userCount <= settings.grpcMaxUserProperties &&
      this.#userBytes <= settings.grpcMaxUserPropertyBytes &&
      this.#group.length <= settings.grpcMaxMessageGroupBytes;
  }
}

class Reply implements Call<SendResult> {
  constructor(
    readonly connection: CallConnection,
    readonly request: Buffer,
    readonly idStart: number,
    readonly idEnd: number,
  ) {}

  answer({ outcome, queueOffset }: SendResult): void {
    this.#respond(OUTCOMES[outcome], queueOffset);
  }

  fail(error: unknown): void {
    this.#respond(statusOf(this.connection.call, error), undefined);
  }

  /** A send is never held. */
  release(): void {}

  #respond(status: Status, queueOffset: number | undefined): void {
    const { request, idStart, idEnd } = this;
    const writer = startResponse(status);
    const start = writer.begin(SEND_ENTRIES);
    writeStatus(writer, SendEntryField.STATUS, status).range(
      SendEntryField.MESSAGE_ID,
      request,
      idStart,
      idEnd,
    );
    if (queueOffset !== undefined) {
      writer.range(SendEntryField.TRANSACTION_ID, request, idStart, idEnd).int(
        SendEntryField.OFFSET,
        queueOffset,
      );
    }
    respond(this.connection.call, status, writer.end(start));
  }
}
