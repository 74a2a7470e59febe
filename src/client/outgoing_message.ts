// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import process from "node:process";
import { nearestName } from "../base/text/near_name.ts";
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
  /** No consumer gets the message later than this after the send. Apache brokers ignore it. */
  ttlMs?: number | undefined;
  /** Messages of one message group go to one queue, in the order of the calls. Orderly consumers keep that order. */
  messageGroup?: string | undefined;
  /** Sends to this queue on the first broker, by name, that has it. Default: round-robin. */
  queueId?: number | undefined;
  /** Sends only to this broker. Default: any broker that has the topic. */
  brokerName?: string | undefined;
}

/** A status other than SEND_OK means that the message is stored but its durability is not confirmed. */
export interface SendResult {
  status: "SEND_OK" | "FLUSH_DISK_TIMEOUT" | "FLUSH_SLAVE_TIMEOUT" | "SLAVE_NOT_AVAILABLE";
  /** The unique key; for a batch, the keys of its messages, separated by commas. */
  messageId: string;
  /** Encodes the broker address and commit log offset. */
  offsetMessageId: string;
  brokerName: string;
  queueId: number;
  queueOffset: number;
  /** Lets `recall` cancel a message sent with `delayMs` or `deliverAtMs`. */
  recallHandle?: string | undefined;
}

/** W3C Trace Context and Baggage, under the names that OpenTelemetry's instrumentation of the Java clients uses. */
export const TRACE_PROPERTIES: readonly string[] = ["traceparent", "tracestate", "baggage"];

const NUMBERS = ["delayMs", "deliverAtMs", "ttlMs", "queueId"] as const;
const FIELDS: readonly string[] = [
  "topic",
  "body",
  "tags",
  "keys",
  "properties",
  "messageGroup",
  "brokerName",
  "delayLevel",
  ...NUMBERS,
];
/** The names that other clients have for our fields. */
const OTHER_NAMES: ReadonlyMap<string, string> = new Map([
  ["delay", "delayMs"],
  ["deliveryTimestamp", "deliverAtMs"],
  ["expiration", "ttlMs"],
  ["headers", "properties"],
  ["ttl", "ttlMs"],
]);
const MAX_SEEN_NAMES = 100;
/** The fields that need no further warning. */
const seenNames = new Set<string>();

/** Programs send received messages and their own objects, so an unknown field only warns. @throws TypeError */
function checkMessage(message: OutgoingMessage): void {
  if (typeof message.topic !== "string") throw new TypeError("the message's topic must be a string");
  for (const name of NUMBERS) {
    const value = message[name] ?? 0;
    // A numeric string fits, as in options.
    if (typeof value === "object" || !Number.isFinite(Number(value))) {
      throw new TypeError(`the message's ${name} must be a number`);
    }
  }
  // The broker would keep such a message for ever, as it does one with a property of that name and another meaning.
  if (isGiven(message.ttlMs) && message.ttlMs <= 0) {
    throw new TypeError("the message's ttlMs must be above 0");
  }
  // A Map's entries would be dropped. The Map of a received message holds the broker's own properties too.
  if (message.properties instanceof Map) {
    warnOnce("properties", "a message's properties are ignored: they must be an object, not a Map");
  }
  for (const name in message) {
    if (FIELDS.includes(name) || seenNames.has(name)) continue;
    const meant = OTHER_NAMES.get(name) ?? nearestName(name, FIELDS);
    const problem = `a message has the unknown field ${name}`;
    if (meant !== undefined) warnOnce(name, `${problem}; did you mean ${meant}?`);
    else if (!("messageId" in message)) warnOnce(name, `${problem}, which is ignored`);
  }
}

function warnOnce(name: string, warning: string): void {
  if (seenNames.has(name) || seenNames.size >= MAX_SEEN_NAMES) return;
  seenNames.add(name);
  process.emitWarning(warning);
}

/**
 * The wire properties of a message, including a new unique key.
 * @throws TypeError
 */
export function propertiesOf(message: OutgoingMessage): Map<string, string> {
  checkMessage(message);
  const properties = new Map(Object.entries(message.properties ?? {}));
  properties.set(Property.UNIQ_KEY, newUniqueKey());
  properties.set(Property.WAIT, "true");
  if (message.tags) properties.set(Property.TAGS, message.tags);
  if (isGiven(message.keys)) properties.set(Property.KEYS, [message.keys].flat().join(" "));
  if (isGiven(message.messageGroup)) properties.set(Property.SHARDING_KEY, message.messageGroup);
  if (message.delayLevel) properties.set(Property.DELAY, String(message.delayLevel));
  if (isGiven(message.delayMs)) properties.set(Property.TIMER_DELAY_MS, wholeMs(message.delayMs));
  if (isGiven(message.deliverAtMs)) properties.set(Property.TIMER_DELIVER_MS, wholeMs(message.deliverAtMs));
  if (isGiven(message.ttlMs)) properties.set(Property.TTL_MS, wholeMs(message.ttlMs));
  return properties;
}

/** Callers without types pass null for an absent field. */
export function isGiven<T>(value: T | null | undefined): value is T {
  return value !== undefined && value !== null;
}

/** Brokers take whole numbers only, and a delay with jitter has a fraction. */
function wholeMs(ms: number): string {
  return String(Math.ceil(ms));
}

/** @throws Error for any other type from an untyped caller, which would leave a frame half written */
export function bytesOf(body: Uint8Array | string): Uint8Array {
  if (typeof body === "string") return Buffer.from(body);
  if (!(body instanceof Uint8Array)) throw new Error("the message body must be a string or a Uint8Array");
  return body;
}

/** A fixed prefix is enough: the rest of the key makes it unique. */
const LOCAL_IP = Uint8Array.of(127, 0, 0, 1);

export function newUniqueKey(): string {
  return createUniqueKey(LOCAL_IP, Date.now());
}
