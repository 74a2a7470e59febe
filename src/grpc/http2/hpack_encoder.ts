// SPDX-License-Identifier: Apache-2.0
/** Encodes headers without the dynamic table, so that one block serves every connection. */
import { Buffer } from "node:buffer";
import { STATIC_FIELDS } from "./hpack_table.ts";

export type HeaderBlock = Uint8Array;

const INDEXED = 0x80;
const NAME_INDEX_MASK = 0x0f;
const LENGTH_MASK = 0x7f;
const NOT_PRINTABLE = /[^\x20-\x7e]/;

/** Names must be in lower case, pseudo-headers first. @throws TypeError unless all is printable ASCII */
export function encodeHeaders(headers: Readonly<Record<string, string>>): HeaderBlock {
  return Buffer.concat(Object.entries(headers).flatMap(([name, value]) => encodeField(name, value)));
}

function encodeField(name: string, value: string): Uint8Array[] {
  if (NOT_PRINTABLE.test(name + value)) {
    throw new TypeError(`header ${JSON.stringify(name)} is not printable ASCII`);
  }
  const index = STATIC_FIELDS.findIndex((field) => field.name === name && field.value === value) + 1;
  if (index > 0) return [Uint8Array.of(INDEXED | index)];
  const nameIndex = STATIC_FIELDS.findIndex((field) => field.name === name) + 1;
  return [integer(nameIndex, NAME_INDEX_MASK), ...nameIndex > 0 ? [] : string(name), ...string(value)];
}

function string(text: string): Uint8Array[] {
  return [integer(text.length, LENGTH_MASK), Buffer.from(text, "latin1")];
}

function integer(value: number, mask: number): Uint8Array {
  if (value < mask) return Uint8Array.of(value);
  const bytes = [mask];
  for (value -= mask; value >= 0x80; value >>= 7) bytes.push(value & 0x7f | 0x80);
  return Uint8Array.of(...bytes, value);
}
