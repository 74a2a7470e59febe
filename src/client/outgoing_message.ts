// SPDX-License-Identifier: Apache-2.0
import { createUniqueKey } from "../protocol/message/message_id.ts";
import { Property } from "../protocol/message/properties.ts";

export interface OutgoingMessage {
  topic: string;
  body: Uint8Array | string;
  tags?: string | undefined;
  /** Keys to find the message by, with `AdminApi.queryByKey`. */
  keys?: string | readonly string[] | undefined;
  properties?: Record<string, string>;
  /** One of the broker's delay levels; 1 is the shortest. */
  delayLevel?: number;
  /** An arbitrary delay. Requires a 5.x broker; accurate to a second. */
  delayMs?: number;
  /** Delivery time, in ms since 1970. */
  deliverAtMs?: number;
  /** Sends to this queue on the first broker, by name, that has it. Default: round-robin. */
  queueId?: number | undefined;
  /** Sends only to this broker. Default: any broker that has the topic. */
  brokerName?: string | undefined;
}

/** The wire properties of a message, including a new unique key. */
export function propertiesOf(message: OutgoingMessage): Map<string, string> {
  const properties = new Map(Object.entries(message.properties ?? {}));
  properties.set(Property.UNIQ_KEY, newUniqueKey());
  properties.set(Property.WAIT, "true");
  if (message.tags) properties.set(Property.TAGS, message.tags);
  if (message.keys !== undefined) properties.set(Property.KEYS, [message.keys].flat().join(" "));
  if (message.delayLevel) properties.set(Property.DELAY, String(message.delayLevel));
  if (message.delayMs !== undefined) properties.set(Property.TIMER_DELAY_MS, String(message.delayMs));
  if (message.deliverAtMs !== undefined) {
    properties.set(Property.TIMER_DELIVER_MS, String(message.deliverAtMs));
  }
  return properties;
}

/** @throws Error for any other type from an untyped caller, which would leave a frame half written */
export function bytesOf(body: Uint8Array | string): Uint8Array {
  if (typeof body === "string") return new TextEncoder().encode(body);
  if (!(body instanceof Uint8Array)) throw new Error("the message body must be a string or a Uint8Array");
  return body;
}

/** A fixed prefix is enough: the rest of the key makes it unique. */
const LOCAL_IP = Uint8Array.of(127, 0, 0, 1);

export function newUniqueKey(): string {
  return createUniqueKey(LOCAL_IP, Date.now());
}
