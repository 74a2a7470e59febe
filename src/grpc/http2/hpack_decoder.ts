// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { hpackError, limitError } from "./errors.ts";
import { Field, Role, shared } from "./field.ts";
import { HpackTable } from "./hpack_table.ts";
import { type Convert, decodeHuffman } from "./huffman.ts";

// The first set bit says what follows. The bits below it begin an integer.
const INDEXED = 0x80;
const ADDED_LITERAL = 0x40;
const SIZE_UPDATE = 0x20;
const NEVER_INDEXED = 0x10;
const HUFFMAN = 0x80;
const MAX_INTEGER_BITS = 28;

const toName: Convert<string> = (bytes, start, end) => recurringText(bytes, "latin1", start, end);
const toLength: Convert<number> = (_bytes, start, end) => end - start;
const toValue: Convert<string> = (bytes, start, end) => bytes.toString("latin1", start, end);

/** Decodes the header blocks of one connection, which must all pass through it in order (RFC 7541). */
export class HpackDecoder {
  readonly #table = new HpackTable();
  readonly #unreadNames: readonly string[];
  #at = 0;
  #end = 0;
  #lastCount = 0;

  constructor(readonly maxHeaderBytes: number, unreadNames: readonly string[] = []) {
    this.#unreadNames = unreadNames;
  }

  /** @throws ConnectionError */
  decode(bytes: Buffer, start: number, end: number): Field[] {
    this.#at = start;
    this.#end = end;
    while (this.#at < end && (bytes[this.#at] & (INDEXED | ADDED_LITERAL | SIZE_UPDATE)) === SIZE_UPDATE) {
      this.#table.resize(this.#integer(bytes, SIZE_UPDATE - 1));
    }
    // Growing an array costs more than decoding the fields, and most requests have as many as the last.
    const fields = new Array<Field>(this.#lastCount);
    let count = 0;
    for (let byteCount = 0; this.#at < end;) {
      const field = this.#field(bytes);
      byteCount += field.byteCount;
      if (byteCount > this.maxHeaderBytes) throw limitError(`headers exceed ${this.maxHeaderBytes} bytes`);
      fields[count++] = field;
    }
    if (count !== fields.length) fields.length = count;
    this.#lastCount = count;
    return fields;
  }

  #field(bytes: Buffer): Field {
    const first = bytes[this.#at];
    if (first & INDEXED) {
      if (first === 0xff) return this.#table.at(this.#integer(bytes, INDEXED - 1));
      // Most fields of most requests are this one byte.
      this.#at++;
      return this.#table.at(first - INDEXED);
    }
    if (first & ADDED_LITERAL) {
      const field = shared(this.#literal(bytes, ADDED_LITERAL - 1));
      this.#table.add(field);
      return field;
    }
    if (first & SIZE_UPDATE) throw hpackError("a table size update follows a header");
    return this.#literal(bytes, NEVER_INDEXED - 1);
  }

  #literal(bytes: Buffer, indexMask: number): Field {
    const index = this.#integer(bytes, indexMask);
    const known = index === 0 ? undefined : this.#table.at(index);
    const name = known?.name ?? this.#string(bytes, toName);
    if (this.#unreadNames.includes(name)) {
      return new Field(name, "", Role.ORDINARY, this.#string(bytes, toLength));
    }
    return new Field(name, this.#string(bytes, toValue), known?.role);
  }

  #string<T>(bytes: Buffer, convert: Convert<T>): T {
    const isHuffman = bytes[this.#at] & HUFFMAN;
    const start = this.#advance(this.#integer(bytes, HUFFMAN - 1));
    return isHuffman ? decodeHuffman(bytes, start, this.#at, convert) : convert(bytes, start, this.#at);
  }

  #integer(bytes: Buffer, mask: number): number {
    let value = bytes[this.#advance(1)] & mask;
    if (value < mask) return value;
    for (let shift = 0; shift < MAX_INTEGER_BITS; shift += 7) {
      const byte = bytes[this.#advance(1)];
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw hpackError("an integer in a header block is too large");
  }

  /** Returns the position before the step. */
  #advance(byteCount: number): number {
    const start = this.#at;
    this.#at += byteCount;
    if (this.#at > this.#end) throw hpackError("a header block is truncated");
    return start;
  }
}
