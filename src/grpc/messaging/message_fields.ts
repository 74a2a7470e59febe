// SPDX-License-Identifier: Apache-2.0
/** Field numbers of `Message`, `SystemProperties` and `SendResultEntry`, and the range of their times. */
import type { Clock } from "../../base/loop/clock.ts";

export const MessageField = { TOPIC: 1, USER_PROPERTIES: 2, SYSTEM_PROPERTIES: 3, BODY: 4 } as const;

export const SystemField = {
  TAG: 1,
  KEYS: 2,
  MESSAGE_ID: 3,
  BODY_DIGEST: 4,
  BODY_ENCODING: 5,
  MESSAGE_TYPE: 6,
  BORN_TIMESTAMP: 7,
  BORN_HOST: 8,
  STORE_TIMESTAMP: 9,
  STORE_HOST: 10,
  DELIVERY_TIMESTAMP: 11,
  RECEIPT_HANDLE: 12,
  QUEUE_ID: 13,
  QUEUE_OFFSET: 14,
  DELIVERY_ATTEMPT: 16,
  MESSAGE_GROUP: 17,
  TRACE_CONTEXT: 18,
  RECOVERY_DURATION: 19,
  DEAD_LETTER_QUEUE: 20,
  LITE_TOPIC: 21,
  PRIORITY: 22,
} as const;

/** The field of a `SendMessageResponse` that has an entry for each message. */
export const SEND_ENTRIES = 2;
export const SendEntryField = {
  STATUS: 1,
  MESSAGE_ID: 2,
  TRANSACTION_ID: 3,
  OFFSET: 4,
  RECALL_HANDLE: 5,
} as const;

/** The last time that a `Timestamp` can hold: the end of the year 9999. Clients throw beyond it. */
export const MAX_TIMESTAMP_MS = 253_402_300_799_999;

/** A transaction born in 1970 would be given up at its first check. */
export function bornTimeOf(sentMs: number, clock: Pick<Clock, "nowMs">): number {
  return sentMs > 0 && sentMs <= MAX_TIMESTAMP_MS ? sentMs : clock.nowMs();
}
