// SPDX-License-Identifier: Apache-2.0
/**
 * Decodes names that recur in every request. A hit saves a native call and an allocation, and the string
 * has its hash already. Not for secrets: the comparison takes variable time.
 */
import type { Buffer } from "node:buffer";

const MAX_BYTES = 128;
/** Names mostly differ in their length, their first byte or their last ones. */
const HASHED_BYTES = 4;
const IS_ASCII = /^[\0-\x7f]*$/;
const SLOT_MASK = 1023;
/** The last ASCII text of each hash. */
const slots: string[] = Array(SLOT_MASK + 1).fill("");

export function recurringText(
  bytes: Buffer,
  encoding: "utf8" | "latin1",
  start: number,
  end: number,
): string {
  if (end === start || end - start > MAX_BYTES) return bytes.toString(encoding, start, end);
  let slot = end - start + bytes[start] * 31;
  for (let at = Math.max(start, end - HASHED_BYTES); at < end; at++) slot = slot * 31 + bytes[at] | 0;
  slot &= SLOT_MASK;
  const known = slots[slot];
  let isSame = known.length === end - start;
  for (let at = start; isSame && at < end; at++) isSame = bytes[at] === known.charCodeAt(at - start);
  if (isSame) return known;
  const text = bytes.toString(encoding, start, end);
  if (IS_ASCII.test(text)) slots[slot] = text;
  return text;
}
