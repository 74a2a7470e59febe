// SPDX-License-Identifier: Apache-2.0
/** The MQTT 5 properties of messages and wills. */
import { Buffer } from "node:buffer";
import { FieldReader, hasDisallowed, withLength } from "./fields.ts";
import { malformed, protocolError } from "./reasons.ts";

export const PropertyId = {
  PAYLOAD_FORMAT: 0x01,
  EXPIRY: 0x02,
  CONTENT_TYPE: 0x03,
  RESPONSE_TOPIC: 0x08,
  CORRELATION_DATA: 0x09,
  SUBSCRIPTION_ID: 0x0b,
  WILL_DELAY: 0x18,
  TOPIC_ALIAS: 0x23,
  USER: 0x26,
} as const;

/** What subscribers receive unchanged. */
export interface ForwardedProperties {
  payloadFormat?: number | undefined;
  contentType?: string | undefined;
  responseTopic?: string | undefined;
  correlationData?: Buffer | undefined;
  /** In order; names may repeat. */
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

function readText(fields: FieldReader): string {
  const text = fields.text();
  if (hasDisallowed(text)) throw malformed("a property contains a control character or a non-character");
  return text;
}

/** Without the length. */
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
