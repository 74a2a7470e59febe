// SPDX-License-Identifier: Apache-2.0
/**
 * Scans a JSON header in place without creating strings. At 100,000 requests a second strings are the main
 * cost, since each is an off-heap allocation.
 *
 * Accepts a subset of what `readJsonHeader` does: the members that stock clients write, ASCII without
 * whitespace, and string field values. Everything else, including invalid JSON, is left to `readJsonHeader`.
 * By default, only fields with one-letter names, as in V2 headers, and those of `LongField` are recorded.
 */
import { Buffer } from "node:buffer";
import { hexDigit, isText, naturalIn, startsAt } from "../base/text/ascii.ts";

/** Byte classes inside a string: 0 literal, 1 closing quote, 2 escape, 3 unsupported. */
const IN_STRING = new Uint8Array(256).map((_, byte) =>
  byte === 0x22 ? 1 : byte === 0x5c ? 2 : byte < 0x20 || byte >= 0x80 ? 3 : 0
);

const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN = 0x7b;
const CLOSE = 0x7d;
const LETTER_A = 0x61;
const LETTER_U = 0x75;
const ESCAPES = Buffer.from('"\\\\/bfnrt');

const CODE = Buffer.from('"code":');
const FIELDS = Buffer.from('"extFields":');
const FLAG = Buffer.from('"flag":');
const LANGUAGE = Buffer.from('"language":"');
const OPAQUE = Buffer.from('"opaque":');
const SERIALIZER = Buffer.from('"serializeTypeCurrentRPC":"');
const VERSION = Buffer.from('"version":');

/** The fields that clients' hooks add, numbered after the letters. */
export const LongField = {
  ACCESS_KEY: 26,
  REQUEST_TYPE: 27,
  SECURITY_TOKEN: 28,
  SIGNATURE: 29,
  NAMESPACE: 30,
} as const;
const LONG_NAMES = ["AccessKey", "ReqT", "SecurityToken", "Signature", "ns"].map((name) => Buffer.from(name));
/** One for each bit of an integer. */
const FIELD_COUNT = 32;

/** The number under which the field with the name `bytes[start..end)` is recorded, or -1. */
type FieldAt = (bytes: Buffer, start: number, end: number) => number;

export class JsonHeaderScan {
  code = 0;
  flag = 0;
  opaque = 0;
  /** Where the digits of `opaque` end; 0 if it is absent. */
  opaqueEnd = 0;
  version = 0;
  /** Whether the header has a field that is not recorded. */
  hasOtherFields = false;
  /** The buffer that holds the current header. */
  bytes: Buffer = Buffer.alloc(0);
  readonly #starts = new Int32Array(FIELD_COUNT);
  readonly #ends = new Int32Array(FIELD_COUNT);
  #present = 0;
  #hasFields = false;
  #at = 0;
  #number = 0;
  readonly #fieldAt: FieldAt;

  constructor(fieldAt: FieldAt = sendFieldAt) {
    this.#fieldAt = fieldAt;
  }

  /** Scans `bytes[start..end)`. Returns false for an unsupported header, leaving the state undefined. */
  read(bytes: Buffer, start: number, end: number): boolean {
    this.bytes = bytes;
    this.code = 0;
    this.flag = 0;
    this.opaque = 0;
    this.opaqueEnd = 0;
    this.version = 0;
    this.#present = 0;
    this.#hasFields = false;
    this.hasOtherFields = false;
    this.#at = start;
    if (end - start < 2 || bytes[end - 1] !== CLOSE || bytes[start] !== OPEN) return false;
    // Every loop below stops at the last byte, which is never part of a value.
    const last = end - 1;
    do {
      this.#at++;
      if (!this.#member(bytes, last)) return false;
    } while (bytes[this.#at] === COMMA);
    return this.#at === last;
  }

  /** True if the field is present. Letter 0 is `"a"`. */
  has(letter: number): boolean {
    return (this.#present >>> letter & 1) !== 0;
  }

  /** Start of a field's value, after the quote. The field must be present. */
  start(letter: number): number {
    return this.#starts[letter];
  }

  /** End of a field's value, before the quote. */
  end(letter: number): number {
    return this.#ends[letter];
  }

  /** A field as a non-negative integer of up to 15 digits; -1 if absent or invalid. */
  natural(letter: number): number {
    return this.has(letter) ? naturalIn(this.bytes, this.#starts[letter], this.#ends[letter]) : -1;
  }

  /** Whether a field is the text `expected`. */
  is(letter: number, expected: Uint8Array): boolean {
    return this.has(letter) && isText(this.bytes, this.#starts[letter], this.#ends[letter], expected);
  }

  #member(bytes: Buffer, last: number): boolean {
    // The first letter identifies the member.
    switch (bytes[this.#at + 1]) {
      case 0x63:
        if (!this.#natural(bytes, CODE, last)) return false;
        this.code = this.#number;
        return true;
      case 0x65:
        return this.#fields(bytes, last);
      case 0x66:
        if (!this.#natural(bytes, FLAG, last)) return false;
        this.flag = this.#number;
        return true;
      case 0x6c:
        return this.#text(bytes, LANGUAGE, last);
      case 0x6f:
        if (!this.#natural(bytes, OPAQUE, last)) return false;
        this.opaque = this.#number;
        this.opaqueEnd = this.#at;
        return true;
      case 0x73:
        return this.#text(bytes, SERIALIZER, last);
      case 0x76:
        if (!this.#natural(bytes, VERSION, last)) return false;
        this.version = this.#number;
        return true;
      default:
        return false;
    }
  }

  /** Reads `name` followed by a non-negative int32. */
  #natural(bytes: Buffer, name: Uint8Array, last: number): boolean {
    let at = this.#at;
    if (!startsAt(bytes, at, name)) return false;
    at += name.length;
    const start = at;
    let value = 0;
    for (; at < last; at++) {
      const digit = bytes[at] - 0x30;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
    }
    if (at === start || at - start > 10 || value > 0x7fffffff) return false;
    if (at - start > 1 && bytes[start] === 0x30) return false;
    this.#number = value;
    this.#at = at;
    return true;
  }

  /** Skips `name`, which includes the opening quote, and a string without escapes. */
  #text(bytes: Buffer, name: Uint8Array, last: number): boolean {
    let at = this.#at;
    if (!startsAt(bytes, at, name)) return false;
    at += name.length;
    while (at < last && IN_STRING[bytes[at]] === 0) at++;
    if (bytes[at] !== QUOTE) return false;
    this.#at = at + 1;
    return true;
  }

  #fields(bytes: Buffer, last: number): boolean {
    let at = this.#at;
    // Leave a duplicate member, where the last wins, to the full parser.
    if (this.#hasFields || !startsAt(bytes, at, FIELDS)) return false;
    this.#hasFields = true;
    at += FIELDS.length;
    if (bytes[at++] !== OPEN) return false;
    for (;; at++) {
      if (bytes[at] !== QUOTE) return false;
      const name = at + 1;
      for (at = name; at < last && IN_STRING[bytes[at]] === 0;) at++;
      if (bytes[at] !== QUOTE || bytes[at + 1] !== COLON || bytes[at + 2] !== QUOTE) return false;
      const nameEnd = at;
      at += 3;
      const start = at;
      for (; at < last; at++) {
        const meaning = IN_STRING[bytes[at]];
        if (meaning === 0) continue;
        if (meaning !== 2) break;
        const length = escapeLength(bytes, at + 1);
        if (length === 0) return false;
        at += length;
      }
      if (at >= last || bytes[at] !== QUOTE) return false;
      const field = this.#fieldAt(bytes, name, nameEnd);
      if (field < 0 && nameEnd - name === 1) return false;
      if (field < 0) this.hasOtherFields = true;
      else if (this.has(field)) return false;
      else {
        this.#starts[field] = start;
        this.#ends[field] = at;
        this.#present |= 1 << field;
      }
      if (bytes[++at] !== COMMA) break;
    }
    this.#at = at + 1;
    return bytes[at] === CLOSE && at < last;
  }
}

/** A letter's index, one of `LongField`, or -1. */
function sendFieldAt(bytes: Buffer, start: number, end: number): number {
  const letter = bytes[start] - LETTER_A;
  if (end - start === 1 && letter >= 0 && letter < LongField.ACCESS_KEY) return letter;
  for (let index = 0; index < LONG_NAMES.length; index++) {
    if (isText(bytes, start, end, LONG_NAMES[index])) return LongField.ACCESS_KEY + index;
  }
  return -1;
}

/** Length of an escape after its backslash; 0 if invalid. */
function escapeLength(bytes: Buffer, at: number): number {
  if (bytes[at] !== LETTER_U) return ESCAPES.includes(bytes[at]) ? 1 : 0;
  for (let i = 1; i <= 4; i++) if (hexDigit(bytes[at + i]) < 0) return 0;
  return 5;
}
