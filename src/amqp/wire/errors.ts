// SPDX-License-Identifier: Apache-2.0
import { messageOf } from "../../base/message_of.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";

/** Error conditions. Qpid JMS chooses its exception class by them. [AMQP 2.8.15 to 2.8.18, 4.5.8] */
export const Condition = {
  INTERNAL: "amqp:internal-error",
  NOT_FOUND: "amqp:not-found",
  UNAUTHORIZED: "amqp:unauthorized-access",
  DECODE: "amqp:decode-error",
  LIMIT: "amqp:resource-limit-exceeded",
  NOT_ALLOWED: "amqp:not-allowed",
  INVALID_FIELD: "amqp:invalid-field",
  NOT_IMPLEMENTED: "amqp:not-implemented",
  LOCKED: "amqp:resource-locked",
  FORCED: "amqp:connection:forced",
  FRAMING: "amqp:connection:framing-error",
  TOO_LARGE: "amqp:link:message-size-exceeded",
  UNKNOWN_TRANSACTION: "amqp:transaction:unknown-id",
} as const;

/** An error that is sent to the peer, in a rejection or when its link or connection is closed. */
export class AmqpError extends Error {
  /** @param field the name of the invalid field */
  constructor(readonly condition: string, message: string, readonly field?: string) {
    super(message);
  }
}

const CONDITION_OF_CODE = new Map<number, string>([
  [ResponseCode.TOPIC_NOT_EXIST, Condition.NOT_FOUND],
  [ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, Condition.NOT_FOUND],
  [ResponseCode.NO_PERMISSION, Condition.NOT_ALLOWED],
  [ResponseCode.MESSAGE_ILLEGAL, Condition.NOT_ALLOWED],
  [ResponseCode.SYSTEM_BUSY, Condition.LIMIT],
  [ResponseCode.SERVICE_NOT_AVAILABLE, Condition.LIMIT],
]);

export function asAmqpError(error: unknown): AmqpError {
  if (error instanceof AmqpError) return error;
  const condition = error instanceof ResponseError ? CONDITION_OF_CODE.get(error.code) : undefined;
  return new AmqpError(condition ?? Condition.INTERNAL, messageOf(error));
}

export function malformed(problem: string): AmqpError {
  return new AmqpError(Condition.DECODE, problem);
}
