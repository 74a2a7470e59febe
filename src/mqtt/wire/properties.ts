// SPDX-License-Identifier: Apache-2.0
/** The MQTT 5 properties of messages, wills, CONNECT and SUBSCRIBE. */
import { Buffer } from "node:buffer";
import { FieldReader, hasDisallowedCharacter, withLength } from "./fields.ts";
import { malformed, protocolError } from "./reasons.ts";

export const PropertyId = {
  PAYLOAD_FORMAT: 0x01,
  EXPIRY: 0x02,
  CONTENT_TYPE: 0x03,
  RESPONSE_TOPIC: 0x08,
  CORRELATION_DATA: 0x09,
  SUBSCRIPTION_ID: 0x0b,
  SESSION_EXPIRY: 0x11,
  ASSIGNED_CLIENT_ID: 0x12,
  KEEP_ALIVE: 0x13,
  AUTHENTICATION_METHOD: 0x15,
  AUTHENTICATION_DATA: 0x16,
  WANTS_PROBLEMS: 0x17,
  WILL_DELAY: 0x18,
  WANTS_RESPONSE_INFORMATION: 0x19,
  RECEIVE_MAXIMUM: 0x21,
  MAX_TOPIC_ALIAS: 0x22,
  TOPIC_ALIAS: 0x23,
  USER: 0x26,
  MAX_PACKET_SIZE: 0x27,
} as const;

/** What subscribers receive unchanged. */
export interface ForwardedProperties {
  payloadFormat?: number | undefined;
  contentType?: string | undefined;
  responseTopic?: string | undefined;
  correlationData?: Buffer | undefined;
  /** The user properties in order; names may repeat. */
  user: [name: string, value: string][];
}

export interface MessageProperties extends ForwardedProperties {
  expirySeconds?: number;
  willDelaySeconds?: number;
  topicAlias?: number;
}

/** Reads the length and the properties; undefined if there are none. @throws MqttError */
export function readProperties(outer: FieldReader, of: "PUBLISH" | "will"): MessageProperties | undefined {
  const length = outer.varint();
  if (length === 0) return undefined;
  const fields = new FieldReader(outer.bytes, outer.skip(length), outer.at);
  const properties: MessageProperties = { user: [] };
  const seen: number[] = [];
  while (fields.at < fields.end) {
    const id = fields.byte();
    if (id === PropertyId.USER) {
      properties.user.push([readText(fields), readText(fields)]);
      continue;
    }
    if (seen.includes(id)) throw protocolError(`a ${of} has the property ${id} twice`);
    seen.push(id);
    if (id === PropertyId.PAYLOAD_FORMAT) properties.payloadFormat = fields.byte();
    else if (id === PropertyId.EXPIRY) properties.expirySeconds = fields.int();
    else if (id === PropertyId.CONTENT_TYPE) properties.contentType = readText(fields);
    else if (id === PropertyId.RESPONSE_TOPIC) properties.responseTopic = readText(fields);
    else if (id === PropertyId.CORRELATION_DATA) properties.correlationData = fields.binary();
    else if (id === PropertyId.WILL_DELAY && of === "will") properties.willDelaySeconds = fields.int();
    else if (id === PropertyId.TOPIC_ALIAS && of === "PUBLISH") properties.topicAlias = fields.short();
    else throw malformed(`the property ${id} is not allowed in a client's ${of}`);
  }
  if (properties.payloadFormat! > 1) throw protocolError("the payload format is neither 0 nor 1");
  if (/[#+]/.test(properties.responseTopic ?? "")) throw protocolError("the response topic has a wildcard");
  return properties;
}

const NUMBER_TYPES: Record<
  "CONNECT" | "SUBSCRIBE",
  Record<number, "byte" | "short" | "int" | "varint" | "skipped">
> = {
  CONNECT: {
    [PropertyId.SESSION_EXPIRY]: "int",
    [PropertyId.AUTHENTICATION_METHOD]: "skipped",
    [PropertyId.AUTHENTICATION_DATA]: "skipped",
    [PropertyId.WANTS_PROBLEMS]: "byte",
    [PropertyId.WANTS_RESPONSE_INFORMATION]: "byte",
    [PropertyId.RECEIVE_MAXIMUM]: "short",
    [PropertyId.MAX_TOPIC_ALIAS]: "short",
    [PropertyId.MAX_PACKET_SIZE]: "int",
  },
  SUBSCRIBE: { [PropertyId.SUBSCRIPTION_ID]: "varint" },
};

/** Like `readProperties`, by id. It skips user properties; of other text, only the presence counts. */
export function readNumbers(
  outer: FieldReader,
  of: keyof typeof NUMBER_TYPES,
): Map<number, number> | undefined {
  const length = outer.varint();
  if (length === 0) return undefined;
  const fields = new FieldReader(outer.bytes, outer.skip(length), outer.at);
  const numbers = new Map<number, number>();
  while (fields.at < fields.end) {
    const id = fields.byte();
    if (id === PropertyId.USER) {
      fields.skip(fields.short());
      fields.skip(fields.short());
      continue;
    }
    const type = NUMBER_TYPES[of][id];
    if (type === undefined) throw malformed(`the property ${id} is not allowed in a ${of}`);
    if (numbers.has(id)) throw protocolError(`a ${of} has the property ${id} twice`);
    numbers.set(id, type === "skipped" ? fields.skip(fields.short()) : fields[type]());
  }
  return numbers;
}

function readText(fields: FieldReader): string {
  const text = fields.text();
  if (hasDisallowedCharacter(text)) {
    throw malformed("a property contains a control character or a non-character");
  }
  return text;
}

/** Encodes the properties without their length. */
export function encodeForwarded(properties: ForwardedProperties): Buffer {
  const { payloadFormat, contentType, responseTopic, correlationData, user } = properties;
  const parts: Buffer[] = payloadFormat === undefined
    ? []
    : [Buffer.of(PropertyId.PAYLOAD_FORMAT, payloadFormat)];
  const add = (id: number, value: string | Buffer | undefined) => {
    if (value !== undefined) parts.push(Buffer.of(id), withLength(value));
  };
  add(PropertyId.CONTENT_TYPE, contentType);
  add(PropertyId.RESPONSE_TOPIC, responseTopic);
  add(PropertyId.CORRELATION_DATA, correlationData);
  for (const [name, value] of user) {
    parts.push(Buffer.of(PropertyId.USER), withLength(name), withLength(value));
  }
  return Buffer.concat(parts);
}
