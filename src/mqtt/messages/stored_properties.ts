// SPDX-License-Identifier: Apache-2.0
/** Translates between the fields of an MQTT message and the properties of a RocketMQ message. */
import { Buffer } from "node:buffer";
import { parseProperties, Property, propertyItem } from "../../protocol/message/properties.ts";
import { FieldReader, hasDisallowed, writeVarint } from "../wire/fields.ts";
import { NO_BYTES } from "../wire/framer.ts";
import { encodeForwarded, type MessageProperties, readProperties } from "../wire/properties.ts";
import type { Publish } from "../wire/publish.ts";
import { MqttError } from "../wire/reasons.ts";
import { isStorable } from "./topics.ts";

/** The first four have the names that Apache's MQTT gateway gives them. */
export const MqttProperty = {
  TOPIC: "originMqttTopic",
  QOS: "qosLevel",
  CLIENT_ID: "clientId",
  /** RocketMQ's clients can't handle an empty body, so it is stored as one zero byte. */
  IS_EMPTY: "IS_EMPTY_MSG",
  RETAIN: "mqttRetain",
  /** On QoS 2 messages of kept sessions. */
  PACKET_ID: "mqttPacketId",
  EXPIRY_SECONDS: "mqttExpirySeconds",
  PAYLOAD_FORMAT: "mqttPayloadFormat",
  CONTENT_TYPE: "mqttContentType",
  RESPONSE_TOPIC: "mqttResponseTopic",
  /** In base64. */
  CORRELATION_DATA: "mqttCorrelationData",
  /** All forwarded properties as MQTT encodes them, in base64, if the other properties can't express them. */
  ENCODED: "mqttProperties",
} as const;

/** Leaves room for the properties that the broker adds, also to retries and dead letters. */
const MAX_PROPERTIES_BYTES = 28_000;
/** Marks a user property whose name has a meaning in RocketMQ. */
const ESCAPE = "mqtt.";
const RESERVED_PREFIX = /^(__|_SYS_|TIMER_|INNER_|DLQ_ORIGIN_|mqtt\.)/;
/** `KEYS` is not reserved: it lets a device give keys to its messages. [RMQ MessageConst] */
const RESERVED: ReadonlySet<string> = new Set([
  ...Object.values(Property).filter((name) => name !== Property.KEYS),
  ...Object.values(MqttProperty),
  ...`MIN_OFFSET MAX_OFFSET BUYER_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME EXTEND_UNIQ_INFO
  MAX_RECONSUME_TIMES CONSUME_START_TIME DUP_INFO INSTANCE_ID CORRELATION_ID TTL ARRIVE_TIME MSG_TYPE
  POP_CK_OFFSET TRACE_CONTEXT`.split(/\s+/),
]);

function isReserved(name: string): boolean {
  return RESERVED.has(name) || RESERVED_PREFIX.test(name);
}

/** @throws MqttError if the properties are too long */
export function storedProperties(publish: Publish, tag: string, clientId: string): string {
  const { topic, qos, retain, payload, properties } = publish;
  let text = propertyItem(MqttProperty.TOPIC, topic) + propertyItem(MqttProperty.QOS, qos) +
    propertyItem(MqttProperty.CLIENT_ID, clientId);
  if (tag !== "") text += propertyItem(Property.TAGS, tag);
  if (retain) text += propertyItem(MqttProperty.RETAIN, "true");
  if (payload.length === 0) text += propertyItem(MqttProperty.IS_EMPTY, "true");
  if (qos === 0) text += propertyItem(Property.WAIT, "false");
  if (properties !== undefined) text += storedExtras(properties);
  if (Buffer.byteLength(text) <= MAX_PROPERTIES_BYTES) return text;
  throw new MqttError("quota_exceeded", `topic and properties need more than ${MAX_PROPERTIES_BYTES} bytes`);
}

function storedExtras(properties: MessageProperties): string {
  const items = new Map<string, string>();
  let isExact = true;
  const add = (name: string, value: string | number | undefined) => {
    if (value === undefined) return;
    const isPossible = isStorable(name) && isStorable(String(value));
    isExact &&= isPossible && !items.has(name);
    if (isPossible) items.set(name, String(value));
  };
  add(MqttProperty.EXPIRY_SECONDS, properties.expirySeconds);
  add(MqttProperty.PAYLOAD_FORMAT, properties.payloadFormat);
  add(MqttProperty.CONTENT_TYPE, properties.contentType);
  add(MqttProperty.RESPONSE_TOPIC, properties.responseTopic);
  add(MqttProperty.CORRELATION_DATA, properties.correlationData?.toString("base64"));
  for (const [name, value] of properties.user) add(isReserved(name) ? ESCAPE + name : name, value);
  if (!isExact) add(MqttProperty.ENCODED, encodeForwarded(properties).toString("base64"));
  return Array.from(items, ([name, value]) => propertyItem(name, value)).join("");
}

/** The encoded MQTT 5 properties of a stored message. Values that MQTT forbids are left out. */
export function forwardedProperties(text: string): Buffer {
  const stored = parseProperties(text);
  const encoded = stored.get(MqttProperty.ENCODED);
  const exact = encoded === undefined ? undefined : reencoded(Buffer.from(encoded, "base64"));
  if (exact !== undefined) return exact;
  const user: [string, string][] = [];
  let hasOthers = false;
  for (const [name, value] of stored) {
    if (hasDisallowed(name) || hasDisallowed(value)) stored.delete(name);
    else if (name.startsWith(ESCAPE)) user.push([name.slice(ESCAPE.length), value]);
    else if (!isReserved(name)) user.push([name, value]);
    else hasOthers ||= name.startsWith("mqtt");
  }
  if (user.length === 0 && !hasOthers) return NO_BYTES;
  const format = stored.get(MqttProperty.PAYLOAD_FORMAT);
  const responseTopic = stored.get(MqttProperty.RESPONSE_TOPIC);
  const correlationData = stored.get(MqttProperty.CORRELATION_DATA);
  return encodeForwarded({
    payloadFormat: format === "0" || format === "1" ? Number(format) : undefined,
    contentType: stored.get(MqttProperty.CONTENT_TYPE),
    responseTopic: /[#+]/.test(responseTopic ?? "") ? undefined : responseTopic,
    correlationData: correlationData === undefined ? undefined : Buffer.from(correlationData, "base64"),
    user,
  });
}

/** Any producer can set the property, and invalid bytes would make subscribers disconnect. */
function reencoded(encoded: Buffer): Buffer | undefined {
  const length = Buffer.alloc(4);
  const bytes = Buffer.concat([length.subarray(0, writeVarint(length, 0, encoded.length)), encoded]);
  try {
    return encodeForwarded(
      readProperties(new FieldReader(bytes, 0, bytes.length), "PUBLISH") ?? { user: [] },
    );
  } catch {
    return undefined;
  }
}
