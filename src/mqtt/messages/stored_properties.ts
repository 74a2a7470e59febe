// SPDX-License-Identifier: Apache-2.0
/** Translates between the fields of an MQTT message and the properties of a RocketMQ message. */
import { Buffer } from "node:buffer";
import { parseProperties, Property, propertyItem } from "../../protocol/message/properties.ts";
import { JmsProperty, MqttProperty, reservedProperties } from "../../protocol/message/reserved_properties.ts";
import { FieldReader, hasDisallowedCharacter, writeVarint } from "../wire/fields.ts";
import { NO_BYTES } from "../wire/framer.ts";
import { encodeForwarded, type MessageProperties, readProperties } from "../wire/properties.ts";
import type { Publish } from "../wire/publish.ts";
import { MqttError } from "../wire/reasons.ts";
import { isStorable } from "./topics.ts";

/** Leaves room for the properties that the broker adds, also to retries and dead letters. */
const MAX_PROPERTIES_BYTES = 28_000;
/** Marks a user property whose name has a meaning in RocketMQ. */
const ESCAPE = "mqtt.";
const RESERVED_PREFIX = /^(__|_SYS_|TIMER_|INNER_|DLQ_ORIGIN_|mqtt\.)/;
const RESERVED = reservedProperties("mqtt");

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
  return withinLimit(text);
}

/**
 * The properties of a message for the default topic, from those for the topic that it names.
 * @throws MqttError if they are too long
 */
export function redirectedProperties(stored: string, tag: string, topic: string): string {
  // The tag precedes the user properties, so none of those is taken for it.
  const others = tag === "" ? stored : stored.replace(propertyItem(Property.TAGS, tag), "");
  return withinLimit(
    others + propertyItem(Property.TAGS, topic) + propertyItem(Property.INNER_MQTT_TOPIC, topic),
  );
}

function withinLimit(text: string): string {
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
  // `clientId` is a common name, and reserved only where it names a publisher.
  const isPublished = stored.has(MqttProperty.TOPIC);
  const user: [string, string][] = [];
  let hasOthers = false;
  for (const [name, value] of stored) {
    if (hasDisallowedCharacter(name) || hasDisallowedCharacter(value)) stored.delete(name);
    else if (name.startsWith(ESCAPE)) user.push([name.slice(ESCAPE.length), value]);
    else if (!isReserved(name) || (name === MqttProperty.CLIENT_ID && !isPublished)) user.push([name, value]);
    else hasOthers ||= name.startsWith("mqtt") || name === JmsProperty.CONTENT_TYPE;
  }
  if (user.length === 0 && !hasOthers) return NO_BYTES;
  const format = stored.get(MqttProperty.PAYLOAD_FORMAT);
  const responseTopic = stored.get(MqttProperty.RESPONSE_TOPIC);
  const correlationData = stored.get(MqttProperty.CORRELATION_DATA);
  return encodeForwarded({
    payloadFormat: format === "0" || format === "1" ? Number(format) : undefined,
    contentType: stored.get(MqttProperty.CONTENT_TYPE) ?? stored.get(JmsProperty.CONTENT_TYPE),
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
