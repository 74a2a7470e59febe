// SPDX-License-Identifier: Apache-2.0
/** What MQTT and JMS both have and RocketMQ lacks. Each reads it from a message of the other, too. */
import { Property } from "./properties.ts";
import { asBuffer } from "./record.ts";
import { JmsProperty, MqttProperty } from "./reserved_properties.ts";

type Properties = Pick<ReadonlyMap<string, string>, "get">;

export const MAX_MQTT_EXPIRY_SECONDS = 0xffff_ffff;

/** What each protocol stores for a message without a body. */
export const MQTT_EMPTY_BODY = Uint8Array.of(0);
export const JMS_EMPTY_BODY = Uint8Array.of(0x20);

/** AMQP's body sections with null, and with a string or binary of no bytes in their short and long forms. */
const EMPTY_SECTION = /^0053(7740|7[57](a[01]00|b[01]00000000))$/;
const MAX_EMPTY_SECTION_BYTES = 8;

/** The body must fit its marker, because applications copy properties to messages with other bodies. */
export function isEmptyBody(body: Uint8Array, properties: Properties): boolean {
  if (body.length > MAX_EMPTY_SECTION_BYTES) return false;
  const form = properties.get(JmsProperty.BODY);
  if (body.length > 1) return form === "amqp" && EMPTY_SECTION.test(asBuffer(body).toString("hex"));
  if (body[0] === JMS_EMPTY_BODY[0]) return form === "empty";
  return body[0] === MQTT_EMPTY_BODY[0] && properties.get(MqttProperty.IS_EMPTY) !== undefined;
}

/** In ms since 1970; Infinity if the message never expires. @param storedMs when MQTT's interval began */
export function expiryOf(properties: Properties, storedMs: number): number {
  const seconds = wholeNumber(properties.get(MqttProperty.EXPIRY_SECONDS));
  const mqttMs = seconds <= MAX_MQTT_EXPIRY_SECONDS ? storedMs + seconds * 1000 : Infinity;
  // 0 means never, as in JMS.
  const jmsMs = wholeNumber(properties.get(JmsProperty.EXPIRATION)) || Infinity;
  return Math.min(mqttMs, jmsMs, wholeNumber(properties.get(Property.EXPIRES_AT_MS)) || Infinity);
}

/** Infinity for anything else. */
function wholeNumber(text: string | undefined): number {
  const isWhole = text !== undefined && /^[0-9]{1,16}$/.test(text) && Number.isSafeInteger(Number(text));
  return isWhole ? Number(text) : Infinity;
}
