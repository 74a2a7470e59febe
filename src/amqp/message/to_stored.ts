// SPDX-License-Identifier: Apache-2.0
/** Converts an AMQP message to the body and properties of a RocketMQ message. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { JMS_EMPTY_BODY } from "../../protocol/message/bridged_fields.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { JmsProperty } from "../../protocol/message/reserved_properties.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import { encode, isTrue, numberOf, textOf, type Typed, types } from "../wire/values.ts";
import { HeaderField, PropertyField, type Sections } from "./sections.ts";
import {
  Annotation,
  DEFAULT_PRIORITY,
  isStorable,
  isUserProperty,
  KINDS,
  MODELS,
  NON_PERSISTENT,
  TEXT_FIELDS,
} from "./stored_form.ts";

/** A record holds 32,767 bytes of properties; the broker adds some when it delays or redelivers a message. */
export const MAX_PROPERTY_BYTES = 30_000;
const LETTER_OF_TYPE = new Map(
  [...KINDS].flatMap(([letter, { names }]) => names.map((name) => [name, letter])),
);
const TEXT_FIELD_AT = new Map(TEXT_FIELDS.map((one) => [one.field, one]));

export interface Draft {
  readonly body: Uint8Array;
  readonly properties: string;
  readonly bornTimestampMs: number;
}

export interface SendContext {
  readonly nowMs: number;
  readonly maxMessageBytes: number;
  readonly timerMaxDelayMs: number;
  /** The name of the destination, which consumers get as `to` unless the message has another. */
  readonly destination: string;
  readonly username: string | undefined;
  /** Properties that the destination and the connection add. They override the sender's. */
  readonly added: readonly (readonly [string, string])[];
  /** Whether the topic has a queue for each priority. */
  readonly usesPriority: boolean;
}

export function originOf(clientId: string): string {
  return createHash("sha256").update(clientId).digest("base64url").slice(0, 16);
}

/** @throws AmqpError if the message exceeds a limit */
export function toStored(sections: Sections, sending: SendContext): Draft {
  const stored = new Map<string, string>();
  const rest = [
    storeAnnotations(stored, sections, sending),
    storeProperties(stored, sections, sending),
    storeApplicationProperties(stored, sections),
  ];
  if (sections.footer.length > 0) rest.push(sections.footer.flat());
  if (rest.some((items) => items.length > 0)) {
    stored.set(JmsProperty.REST, encode(rest.map((items) => types.Map32(items))).toString("base64"));
  }
  storeHeader(stored, sections, sending);
  const id = stored.get(JmsProperty.MESSAGE_ID);
  if (id !== undefined && !stored.has(Property.KEYS)) stored.set(Property.KEYS, id);
  for (const [name, value] of sending.added) stored.set(name, value);
  const body = storeBody(stored, sections);
  const properties = encodeProperties(stored);
  requireAtMost(body.length, sending.maxMessageBytes, "body", " (maxMessageSize)");
  requireAtMost(Buffer.byteLength(properties), MAX_PROPERTY_BYTES, "headers and properties", "");
  const createdMs = numberOf(sections.properties[PropertyField.CREATION_TIME]);
  return { body, properties, bornTimestampMs: Number.isSafeInteger(createdMs) ? createdMs! : sending.nowMs };
}

function requireAtMost(byteCount: number, maxBytes: number, part: string, key: string): void {
  if (byteCount <= maxBytes) return;
  const problem = `the message has ${byteCount} bytes of ${part}; the limit is ${maxBytes}${key}`;
  throw new AmqpError(Condition.TOO_LARGE, problem);
}

function storeBody(stored: Map<string, string>, { plain, body }: Sections): Uint8Array {
  if (plain !== undefined && plain.bytes.length > 0) {
    stored.set(JmsProperty.BODY, plain.isText ? "text" : "bytes");
    return plain.bytes;
  }
  stored.set(JmsProperty.BODY, body.length > 0 ? "amqp" : "empty");
  return body.length > 0 ? body : JMS_EMPTY_BODY;
}

function storeHeader(stored: Map<string, string>, { header }: Sections, sending: SendContext): void {
  if (!isTrue(header[HeaderField.DURABLE])) stored.set(JmsProperty.DELIVERY_MODE, NON_PERSISTENT);
  const priority = numberOf(header[HeaderField.PRIORITY]) ?? DEFAULT_PRIORITY;
  if (priority !== DEFAULT_PRIORITY) stored.set(JmsProperty.PRIORITY, String(priority));
  if (sending.usesPriority) stored.set(Property.PRIORITY, String(priority));
  const ttlMs = numberOf(header[HeaderField.TTL]);
  if (ttlMs && !stored.has(JmsProperty.EXPIRATION)) {
    stored.set(JmsProperty.EXPIRATION, String(sending.nowMs + ttlMs));
  }
}

/** @returns the keys and values that have no plain form */
function storeAnnotations(
  stored: Map<string, string>,
  { annotations }: Sections,
  sending: SendContext,
): Typed[] {
  return annotations.flatMap(([key, value]) => {
    const name = textOf(key);
    const number = numberOf(value) ?? NaN;
    if (name === Annotation.TYPE && number in MODELS) stored.set(JmsProperty.MODEL, MODELS[number]);
    else if (name === Annotation.REPLY_KIND) stored.set(JmsProperty.REPLY_KIND, String(number));
    else if (name === Annotation.DELIVERY_TIME) storeDeliveryTime(stored, number, sending);
    else if (name === Annotation.DELIVERY_DELAY) storeDeliveryTime(stored, sending.nowMs + number, sending);
    else if (name !== Annotation.DESTINATION_KIND) return [key, value];
    return [];
  });
}

function storeDeliveryTime(stored: Map<string, string>, timeMs: number, sending: SendContext): void {
  const { nowMs, timerMaxDelayMs } = sending;
  if (!(timeMs - nowMs <= timerMaxDelayMs)) {
    const problem = `the delivery delay must be at most ${timerMaxDelayMs} ms (timerMaxDelaySec)`;
    throw new AmqpError(Condition.NOT_ALLOWED, problem);
  }
  if (timeMs > nowMs) stored.set(Property.TIMER_DELIVER_MS, String(Math.ceil(timeMs)));
}

/** @returns the positions and values of the fields that have no plain form */
function storeProperties(
  stored: Map<string, string>,
  { properties }: Sections,
  sending: SendContext,
): Typed[] {
  return properties.flatMap((value, field) => {
    if (value.value === null || field === PropertyField.CREATION_TIME) return [];
    if (field === PropertyField.TO && textOf(value) === sending.destination) return [];
    // Consumers take the user id as verified.
    if (field === PropertyField.USER_ID && String(value.value) !== sending.username) return [];
    const plain = TEXT_FIELD_AT.get(field);
    const text = textOf(value);
    if (plain !== undefined && isStorable(text)) stored.set(plain.name, text);
    else if (field !== PropertyField.EXPIRY_TIME) return [types.wrap_uint(field), value];
    else if (numberOf(value)) stored.set(JmsProperty.EXPIRATION, String(value.value));
    return [];
  });
}

/** @returns the keys and values that have no plain form */
function storeApplicationProperties(stored: Map<string, string>, { application }: Sections): Typed[] {
  const letters: string[] = [];
  const rest = application.flatMap(([key, value]) => {
    const name = textOf(key);
    const letter = LETTER_OF_TYPE.get(value.type.name);
    const text = letter
      ? KINDS.get(letter)!.format(value.value)
      : types.is_string(value)
      ? textOf(value)
      : undefined;
    const isPlain = isStorable(name) && isStorable(text) && isUserProperty(name) && !value.descriptor &&
      !(letter && name.includes(","));
    if (!isPlain) return [key, value];
    stored.set(name, text);
    if (letter) letters.push(`${name}:${letter}`);
    return [];
  });
  if (letters.length > 0) stored.set(JmsProperty.TYPES, letters.join(","));
  return rest;
}
