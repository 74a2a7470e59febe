// SPDX-License-Identifier: Apache-2.0
/** Delivery states: outcomes, and the transactions that they belong to. [AMQP 3.4, 4.5] */
import type { Buffer } from "node:buffer";
import type { AmqpError } from "./errors.ts";
import { encodeError } from "./frames.ts";
import { Code, codeOf, describedList, isTrue, itemsOf, textOf, type Typed, types } from "./values.ts";

/**
 * What a consumer decided: "released" does not count as a delivery, "failed" does, and "rejected" asks never
 * to get the message again.
 */
export type Outcome = "accepted" | "released" | "failed" | "rejected";

export interface DeliveryState {
  readonly outcome?: Outcome | undefined;
  /** The message must not come to the same link again. */
  readonly isUndeliverableHere?: boolean;
  /** The error that came with a rejection. */
  readonly rejection?: string;
  /** The transaction's id in hexadecimal. */
  readonly transactionId?: string;
}

/** The limit for a transaction id. [AMQP 4.5.4] */
const MAX_ID_BYTES = 32;

export const ACCEPTED = describedList(Code["amqp:accepted:list"], []);

export function rejected(error: AmqpError): Typed {
  return describedList(Code["amqp:rejected:list"], [encodeError(error)]);
}

export function declared(transactionId: Buffer): Typed {
  return describedList(Code["amqp:declared:list"], [types.wrap_binary(transactionId)]);
}

export function inTransaction(transactionId: Buffer, outcome: Typed): Typed {
  return describedList(Code["amqp:transactional-state:list"], [types.wrap_binary(transactionId), outcome]);
}

export function transactionIdOf(id: Typed | undefined): string {
  return id?.value instanceof Uint8Array ? (id.value as Buffer).toString("hex", 0, MAX_ID_BYTES) : "";
}

export function decodeState(state: Typed | undefined): DeliveryState {
  const [first, second] = itemsOf(state);
  switch (codeOf(state?.descriptor)) {
    case Code["amqp:accepted:list"]:
      return { outcome: "accepted" };
    case Code["amqp:rejected:list"]:
      // The fields of an error are its condition and its description.
      return {
        outcome: "rejected",
        rejection: itemsOf(first).flatMap((field) => textOf(field) ?? []).join(": "),
      };
    case Code["amqp:released:list"]:
      return { outcome: "released" };
    case Code["amqp:modified:list"]:
      // The fields are delivery-failed and undeliverable-here.
      return { outcome: isTrue(first) ? "failed" : "released", isUndeliverableHere: isTrue(second) };
    case Code["amqp:transactional-state:list"]:
      return { ...decodeState(second), transactionId: transactionIdOf(first) };
    default:
      return {};
  }
}
