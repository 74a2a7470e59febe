// SPDX-License-Identifier: Apache-2.0
import { createUniqueKey } from "../protocol/message/message_id.ts";
import { Property } from "../protocol/message/properties.ts";

/** A message to be sent. */
export interface OutgoingMessage {
  topic: string;
  body: Uint8Array | string;
  tags?: string | undefined;
  /** Found by each of them (`queryByKey`). */
  keys?: string | readonly string[] | undefined;
  properties?: Record<string, string>;
  /** 1 is the shortest delay that the broker has. */
  delayLevel?: number;
  /** Any other delay; brokers of 5.x are exact to a second. */
  delayMs?: number;
  /** The moment of delivery, ms since 1970. */
  deliverAtMs?: number;
  /** Of the first broker, by name, that has such a queue; left out: all queues in turn. */
  queueId?: number | undefined;
}

/** Its properties as brokers and consumers read them, with a unique key. */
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

/** @throws Error where a program without type checks gives something else: half of a request would be sent */
export function bytesOf(body: Uint8Array | string): Uint8Array {
  if (typeof body === "string") return new TextEncoder().encode(body);
  if (!(body instanceof Uint8Array)) throw new Error("the body of a message is neither text nor bytes");
  return body;
}

/** Part of unique keys; the rest of a key is what makes it unique. */
const LOCAL_IP = Uint8Array.of(127, 0, 0, 1);

export function newUniqueKey(): string {
  return createUniqueKey(LOCAL_IP, Date.now());
}
