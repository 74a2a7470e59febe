// SPDX-License-Identifier: Apache-2.0
/** Decodes a `SendMessageRequest`. */
import type { Buffer } from "node:buffer";
import { Code, Encoding, MessageType } from "../generated/definition_pb.ts";
import { Reader } from "../wire/reader.ts";
import { MessageField, SystemField } from "./message_fields.ts";
import { RESOURCE_NAME, RESOURCE_NAMESPACE } from "./resources.ts";
import { StatusError } from "./status.ts";

const MAX_MESSAGES = 1024;
/** Keys and properties of a whole request. Bounds memory before the configured limits apply. */
const MAX_ITEMS = 1 << 18;
const NO_BODY = new Uint8Array(0);

/** A message as the producer sent it. Empty strings stand for absent fields. */
export class SentMessage {
  topic = "";
  namespace = "";
  body: Uint8Array = NO_BODY;
  readonly userProperties: [name: string, value: string][] = [];
  readonly keys: string[] = [];
  id = "";
  tag = "";
  group = "";
  bornHost = "";
  traceContext = "";
  liteTopic = "";
  isCompressed = false;
  isTransactional = false;
  bornMs = 0;
  deliveryMs: number | undefined;
  recoveryMs: number | undefined;
  priority: number | undefined;

  /** In Apache's order of precedence. [RMQ TopicMessageType.parseFromMessageProperty] */
  get type(): MessageType {
    if (this.isTransactional) return MessageType.TRANSACTION;
    if (this.deliveryMs !== undefined) return MessageType.DELAY;
    if (this.group !== "") return MessageType.FIFO;
    if (this.priority !== undefined) return MessageType.PRIORITY;
    return this.liteTopic === "" ? MessageType.NORMAL : MessageType.LITE;
  }

  get itemCount(): number {
    return this.keys.length + this.userProperties.length;
  }
}

/** @returns one or more messages of one topic @throws GrpcError, StatusError */
export function decodeSendRequest(bytes: Buffer): SentMessage[] {
  const messages: SentMessage[] = [];
  let maxItems = MAX_ITEMS;
  for (const request = new Reader(bytes); request.next();) {
    if (request.field !== 1) continue;
    const message = readMessage(request.message(), maxItems);
    maxItems -= message.itemCount;
    if (messages.push(message) > MAX_MESSAGES) {
      throw new StatusError(Code.PAYLOAD_TOO_LARGE, `a call can send at most ${MAX_MESSAGES} messages`);
    }
    if (message.topic !== messages[0].topic) {
      throw new StatusError(Code.MESSAGE_CORRUPTED, "the messages of one call must have the same topic");
    }
  }
  if (messages.length === 0) throw new StatusError(Code.MESSAGE_CORRUPTED, "no message to send");
  return messages;
}

function readMessage(reader: Reader, maxItems: number): SentMessage {
  const message = new SentMessage();
  while (reader.next() && message.itemCount <= maxItems) {
    switch (reader.field) {
      case MessageField.TOPIC:
        message.topic = reader.stringAt(RESOURCE_NAME, "name");
        message.namespace = reader.stringAt(RESOURCE_NAMESPACE, "name");
        break;
      case MessageField.USER_PROPERTIES:
        message.userProperties.push([reader.stringAt(1), reader.stringAt(2)]);
        break;
      case MessageField.SYSTEM_PROPERTIES:
        readSystemProperties(reader.message(), message, maxItems);
        break;
      case MessageField.BODY:
        message.body = reader.bytes();
    }
  }
  if (message.itemCount <= maxItems) return message;
  throw new StatusError(Code.MESSAGE_PROPERTIES_TOO_LARGE, "the call has too many keys and properties");
}

function readSystemProperties(reader: Reader, message: SentMessage, maxItems: number): void {
  while (reader.next() && message.itemCount <= maxItems) {
    const { field } = reader;
    if (field === SystemField.TAG) message.tag = reader.name();
    else if (field === SystemField.KEYS) message.keys.push(reader.string());
    else if (field === SystemField.MESSAGE_ID) message.id = reader.string();
    else if (field === SystemField.BODY_ENCODING) message.isCompressed = reader.int() === Encoding.GZIP;
    else if (field === SystemField.MESSAGE_TYPE) {
      message.isTransactional = reader.int() === MessageType.TRANSACTION;
    } else if (field === SystemField.BORN_TIMESTAMP) message.bornMs = reader.milliseconds();
    else if (field === SystemField.BORN_HOST) message.bornHost = reader.name();
    else if (field === SystemField.DELIVERY_TIMESTAMP) message.deliveryMs = reader.milliseconds();
    else if (field === SystemField.MESSAGE_GROUP) message.group = reader.string();
    else if (field === SystemField.TRACE_CONTEXT) message.traceContext = reader.string();
    else if (field === SystemField.RECOVERY_DURATION) message.recoveryMs = reader.milliseconds();
    else if (field === SystemField.LITE_TOPIC) message.liteTopic = reader.string();
    else if (field === SystemField.PRIORITY) message.priority = reader.int();
  }
}
