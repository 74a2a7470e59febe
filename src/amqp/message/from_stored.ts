// SPDX-License-Identifier: Apache-2.0
/** Converts a stored message, from any protocol, to an AMQP message. Stored properties are never trusted. */
import { Buffer } from "node:buffer";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { messageExpiryOf } from "../../protocol/message/time_to_live.ts";
import { Property } from "../../protocol/message/properties.ts";
import { JmsProperty } from "../../protocol/message/reserved_properties.ts";
import {
  Code,
  described,
  describedList,
  encode,
  entriesOf,
  numberOf,
  Reader,
  textOf,
  type Typed,
  types,
} from "../wire/values.ts";
import { HeaderField, PropertyField } from "./sections.ts";
import { bodyOf } from "./stored_body.ts";
import {
  Annotation,
  DEFAULT_PRIORITY,
  isUserProperty,
  KINDS,
  MODELS,
  NON_PERSISTENT,
  TEXT_FIELDS,
} from "./stored_form.ts";

/** A message's headers and properties with their AMQP types. */
export interface Envelope {
  readonly isPersistent: boolean;
  readonly priority: number;
  readonly annotations: readonly Typed[];
  /** The fields of the properties section, by position. */
  readonly fields: readonly (Typed | undefined)[];
  readonly application: ReadonlyMap<string, Typed>;
  /** The footer's keys and values. */
  readonly footer: readonly Typed[];
  /** False for a message of another protocol, whose properties are all text. */
  readonly hasTypes: boolean;
}

/** Where a consumer receives from. */
export interface Place {
  readonly address: string;
  /** The index of its kind: queue, topic, temporary queue, temporary topic. */
  readonly kind: number;
}

/** The header's `ttl` has 32 bits. */
const MAX_TTL_MS = 0xffff_ffff;

type Properties = ReceivedMessage["properties"];

function integerIn(properties: Properties, name: string, max = Number.MAX_SAFE_INTEGER): number | undefined {
  const text = properties.get(name);
  return text !== undefined && /^[0-9]{1,16}$/.test(text) && Number(text) <= max ? Number(text) : undefined;
}

function expiryMsOf(message: ReceivedMessage): number {
  return messageExpiryOf(message.properties, message);
}

export function isExpired(message: ReceivedMessage, nowMs: number): boolean {
  return expiryMsOf(message) <= nowMs;
}

export function envelopeOf(message: ReceivedMessage): Envelope {
  const { properties, messageId, bornTimestampMs } = message;
  const [annotations, otherFields, otherApplication, footer = []] = restOf(properties);
  const hasTypes = properties.has(JmsProperty.BODY);
  const fields: (Typed | undefined)[] = [];
  if (!hasTypes) fields[PropertyField.MESSAGE_ID] = types.wrap_string(`ID:${messageId}`);
  for (const { field, name, isSymbol } of TEXT_FIELDS) {
    const text = properties.get(name);
    if (text !== undefined) fields[field] = isSymbol ? types.wrap_symbol(text) : types.wrap_string(text);
  }
  for (const [position, value] of otherFields) {
    const field = numberOf(position) ?? -1;
    if (field >= 0 && field <= PropertyField.REPLY_TO_GROUP_ID) fields[field] = value;
  }
  const expiryMs = expiryMsOf(message);
  if (expiryMs !== Infinity) fields[PropertyField.EXPIRY_TIME] = types.wrap_timestamp(expiryMs);
  fields[PropertyField.CREATION_TIME] = types.wrap_timestamp(bornTimestampMs);
  const application = applicationOf(properties);
  for (const [name, value] of otherApplication) application.set(textOf(name) ?? "", value);
  return {
    isPersistent: properties.get(JmsProperty.DELIVERY_MODE) !== NON_PERSISTENT,
    priority: integerIn(properties, JmsProperty.PRIORITY, 255) ??
      integerIn(properties, Property.PRIORITY, 9) ??
      DEFAULT_PRIORITY,
    annotations: annotations.flat(),
    fields,
    application,
    footer: footer.flat(),
    hasTypes,
  };
}

function restOf(properties: Properties): [Typed, Typed][][] {
  const text = properties.get(JmsProperty.REST);
  try {
    if (text === undefined) return [[], [], []];
    const reader = new Reader(Buffer.from(text, "base64"));
    const maps = [reader.read(), reader.read(), reader.read()];
    if (!reader.isAtEnd) maps.push(reader.read());
    return maps.map(entriesOf);
  } catch {
    return [[], [], []];
  }
}

function applicationOf(properties: Properties): Map<string, Typed> {
  const letters = new Map(
    properties.get(JmsProperty.TYPES)?.split(",").map((item) => [item.slice(0, -2), item.at(-1)]),
  );
  const application = new Map<string, Typed>();
  for (const [name, text] of properties) {
    if (
      !isUserProperty(name) || (name === Property.KEYS && text === properties.get(JmsProperty.MESSAGE_ID))
    ) {
      continue;
    }
    application.set(name, KINDS.get(letters.get(name) ?? "")?.parse(text) ?? types.wrap_string(text));
  }
  return application;
}

/**
 * @param message with its body decompressed
 * @param failedCount earlier deliveries that count as attempts
 */
export function encodeMessage(
  message: ReceivedMessage,
  place: Place,
  failedCount: number,
  nowMs: number,
): Buffer {
  const { properties } = message;
  const envelope = envelopeOf(message);
  const body = bodyOf(message);
  const header: Typed[] = [types.wrap_boolean(envelope.isPersistent), types.Ubyte(envelope.priority)];
  const ttlMs = Math.max(1, Math.ceil(expiryMsOf(message) - nowMs));
  if (ttlMs <= MAX_TTL_MS) header[HeaderField.TTL] = types.wrap_uint(ttlMs);
  if (failedCount > 0) header[HeaderField.DELIVERY_COUNT] = types.wrap_uint(failedCount);
  const fields = [...envelope.fields];
  fields[PropertyField.TO] ??= types.wrap_string(place.address);
  const application = [...envelope.application].flatMap(([name, value]) => [types.wrap_string(name), value]);
  const head = encode([
    describedList(Code["amqp:header:list"], header),
    described(
      Code["amqp:message-annotations:map"],
      types.Map32(annotationsOf(properties, envelope, place, body.model)),
    ),
    describedList(Code["amqp:properties:list"], fields),
    ...application.length > 0
      ? [described(Code["amqp:application-properties:map"], types.Map32(application))]
      : [],
  ], 512);
  if (envelope.footer.length === 0) return Buffer.concat([head, ...body.sections]);
  const footer = encode([described(Code["amqp:footer:map"], types.Map32(envelope.footer))]);
  return Buffer.concat([head, ...body.sections, footer]);
}

/** Qpid JMS rejects a message whose kinds are not of the type byte. */
function annotationsOf(properties: Properties, envelope: Envelope, place: Place, model = ""): Typed[] {
  const annotations = [...envelope.annotations];
  const add = (name: string, wrap: (value: number) => Typed, value = -1) => {
    if (value >= 0) annotations.push(types.wrap_symbol(name), wrap(value));
  };
  add(Annotation.TYPE, types.Byte, MODELS.indexOf(model));
  add(Annotation.DESTINATION_KIND, types.Byte, place.kind);
  add(Annotation.REPLY_KIND, types.Byte, integerIn(properties, JmsProperty.REPLY_KIND, 3));
  add(Annotation.DELIVERY_TIME, types.Long, integerIn(properties, Property.TIMER_DELIVER_MS));
  return annotations;
}
