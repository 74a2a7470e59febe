// SPDX-License-Identifier: Apache-2.0
/** Applies selectors to stored messages, with the values that a JMS consumer would see. */
import type { Buffer } from "node:buffer";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { JmsProperty } from "../../protocol/message/reserved_properties.ts";
import { type Envelope, envelopeOf } from "../message/from_stored.ts";
import { PropertyField } from "../message/sections.ts";
import { NON_PERSISTENT } from "../message/stored_form.ts";
import type { Typed } from "../wire/values.ts";
import { type Operand, UntypedValue } from "./operators.ts";
import { parseSelector } from "./parser.ts";

/** @param failedCount earlier deliveries that count as attempts */
export type Filter = (message: ReceivedMessage, failedCount: number) => boolean;

const HEADER_FIELDS = new Map<string, number>([
  ["JMSMessageID", PropertyField.MESSAGE_ID],
  ["JMSCorrelationID", PropertyField.CORRELATION_ID],
  ["JMSType", PropertyField.SUBJECT],
  ["JMSTimestamp", PropertyField.CREATION_TIME],
  ["JMSExpiration", PropertyField.EXPIRY_TIME],
  ["JMSXGroupID", PropertyField.GROUP_ID],
  ["JMSXGroupSeq", PropertyField.GROUP_SEQUENCE],
]);

/**
 * Undefined if every message passes.
 * @param ownOrigin set for `noLocal`
 * @throws AmqpError if the selector is invalid
 */
export function filterOf(selector: string, ownOrigin?: string): Filter | undefined {
  if (selector === "" && ownOrigin === undefined) return undefined;
  const matches = selector === "" ? undefined : parseSelector(selector);
  return (message, failedCount) => {
    if (ownOrigin !== undefined && message.properties.get(JmsProperty.ORIGIN) === ownOrigin) return false;
    if (matches === undefined) return true;
    return matches((name) => valueOf(message, failedCount, name));
  };
}

/** A message is decoded once for all selectors. */
const envelopes = new WeakMap<ReceivedMessage, Envelope>();

/** A header or property, as a selector sees it. */
export function valueOf(message: ReceivedMessage, failedCount: number, name: string): Operand {
  let envelope = envelopes.get(message);
  if (envelope === undefined) {
    envelope = envelopeOf(message);
    envelopes.set(message, envelope);
  }
  if (name === "JMSDeliveryMode") return envelope.isPersistent ? "PERSISTENT" : NON_PERSISTENT;
  if (name === "JMSPriority") return BigInt(envelope.priority);
  if (name === "JMSXDeliveryCount") return BigInt(failedCount + 1);
  const field = HEADER_FIELDS.get(name);
  if (field !== undefined) return operandOf(envelope.fields[field]);
  const operand = operandOf(envelope.application.get(name));
  return typeof operand === "string" && !envelope.hasTypes ? new UntypedValue(operand) : operand;
}

function operandOf(typed: Typed | undefined): Operand {
  if (typed === undefined) return null;
  const { value, type: { name } } = typed;
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (name === "Boolean") return value !== 0;
  if (typeof value === "number") return name === "Float" || name === "Double" ? value : BigInt(value);
  if (name === "Ulong") return (value as Buffer).readBigUInt64BE();
  return name === "Long" ? (value as Buffer).readBigInt64BE() : null;
}
