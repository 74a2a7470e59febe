// SPDX-License-Identifier: Apache-2.0
/** The fast path's form of `withSentExpiry`. The expiry is the last property, and is written in place. */
import { Buffer } from "node:buffer";
import { encodeProperties, Property } from "../../../protocol/message/properties.ts";
import type { EncodedMessage } from "../../../store/types.ts";

/** Times from 2001 to 2286 have this many digits. */
const DIGITS = 13;
const [FIRST_MS, END_MS] = [10 ** (DIGITS - 1), 10 ** DIGITS];
/** The time is split into two small integers, whose division is fast. */
const LOW_DIGITS = 6;
const LOW_END = 10 ** LOW_DIGITS;
const ZERO = 0x30;

/** The property that `writeExpiry` fills in. */
export const BLANK_EXPIRY: Uint8Array = Buffer.from(
  encodeProperties([[Property.EXPIRES_AT_MS, "0".repeat(DIGITS)]]),
);

/** @param message its properties end with `BLANK_EXPIRY` @returns false if the time does not fit */
export function writeExpiry({ properties, propertiesEnd }: EncodedMessage, expiresMs: number): boolean {
  if (!Number.isInteger(expiresMs) || expiresMs < FIRST_MS || expiresMs >= END_MS) return false;
  const valueEnd = propertiesEnd - 1;
  const high = Math.floor(expiresMs / LOW_END);
  writeDigits(properties, valueEnd - DIGITS, valueEnd - LOW_DIGITS, high);
  writeDigits(properties, valueEnd - LOW_DIGITS, valueEnd, expiresMs - high * LOW_END);
  return true;
}

function writeDigits(target: Uint8Array, start: number, end: number, value: number): void {
  for (let at = end - 1, rest = value | 0; at >= start; at--, rest = rest / 10 | 0) {
    target[at] = ZERO + rest % 10;
  }
}
