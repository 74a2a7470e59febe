// SPDX-License-Identifier: Apache-2.0
/**
 * Bounds on JSON from a peer, checked before it is parsed. Parsed, a value takes up to a hundred times the memory
 * of its text, so the size of a frame alone is no bound.
 */
import { MalformedError } from "./header.ts";

/** A heartbeat of 4,096 groups with two subscriptions each has 110,000 values. */
export const MAX_CLIENT_BODY_VALUES = 250_000;
/** A frame full of topic configurations has about a million. */
export const MAX_TABLE_VALUES = 1_500_000;
/** Whatever a shorter text holds, parsing it is cheap. */
export const UNCHECKED_BYTES = 4096;
const MAX_DEPTH = 64;

/** For JSON that is not the whole body of a request. @returns `json` @throws MalformedError */
export function requireBoundedJson<Bytes extends Uint8Array | null>(json: Bytes, maxValues: number): Bytes {
  const excess = json === null ? undefined : jsonExcess(json, 0, json.length, maxValues);
  if (excess !== undefined) throw new MalformedError(`the JSON has ${excess}`);
  return json;
}

const [QUOTE, APOSTROPHE, BACKSLASH, COMMA, OPEN_BRACE, CLOSE_BRACE, OPEN_BRACKET, CLOSE_BRACKET] = Array
  .from(
    `"'\\,{}[]`,
    (char) => char.charCodeAt(0),
  );

/**
 * Counts commas and opening brackets outside strings, of both kinds that fastjson accepts.
 * @returns the bound that the JSON in `bytes[start..end)` exceeds
 */
export function jsonExcess(
  bytes: Uint8Array,
  start: number,
  end: number,
  maxValues: number,
): string | undefined {
  if (end - start <= UNCHECKED_BYTES) return undefined;
  let valueCount = 0;
  let depth = 0;
  for (let at = start; at < end; at++) {
    const byte = bytes[at];
    if (byte === QUOTE || byte === APOSTROPHE) {
      at++;
      while (at < end && bytes[at] !== byte) at += bytes[at] === BACKSLASH ? 2 : 1;
    } else if (byte === CLOSE_BRACE || byte === CLOSE_BRACKET) {
      depth--;
    } else if (byte === COMMA || byte === OPEN_BRACE || byte === OPEN_BRACKET) {
      if (byte !== COMMA && ++depth > MAX_DEPTH) return `more than ${MAX_DEPTH} levels of nesting`;
      if (++valueCount > maxValues) return `more than ${maxValues} values`;
    }
  }
  return undefined;
}
