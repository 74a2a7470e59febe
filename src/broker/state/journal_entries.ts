// SPDX-License-Identifier: Apache-2.0
/** The bytes of a `StateJournal`: variable-length integers, and texts that start with their length. */
import { Buffer } from "node:buffer";
import { MalformedError } from "../../protocol/header.ts";

const INITIAL_BYTES = 16 << 10;
/** Seven bits a byte hold every safe integer in this many. */
const MAX_INTEGER_BYTES = 8;
const MORE = 0x80;
const MAX_INT32 = 0x7fffffff;

export class EntryWriter {
  #bytes = Buffer.allocUnsafe(INITIAL_BYTES);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** @param value a safe integer that is not negative */
  integer(value: number): this {
    this.#reserve(MAX_INTEGER_BYTES);
    let rest = value;
    for (; rest > MAX_INT32; rest = Math.floor(rest / MORE)) this.#bytes[this.#length++] = MORE | rest % MORE;
    // Integer arithmetic is several times faster.
    for (rest |= 0; rest >= MORE; rest >>= 7) this.#bytes[this.#length++] = MORE | rest & MORE - 1;
    this.#bytes[this.#length++] = rest;
    return this;
  }

  /** Like `integer`, `count` times. @param value below 128 */
  repeat(value: number, count: number): this {
    this.#reserve(count);
    this.#bytes.fill(value, this.#length, this.#length + count);
    this.#length += count;
    return this;
  }

  text(value: string): this {
    const byteCount = Buffer.byteLength(value);
    this.integer(byteCount).#reserve(byteCount);
    this.#length += this.#bytes.write(value, this.#length);
    return this;
  }

  /** Empties the writer. @returns its bytes, which are valid until the next write */
  take(): Buffer {
    const taken = this.#bytes.subarray(0, this.#length);
    if (this.#bytes.length > INITIAL_BYTES) this.#bytes = Buffer.allocUnsafe(INITIAL_BYTES);
    this.#length = 0;
    return taken;
  }

  #reserve(byteCount: number): void {
    if (this.#length + byteCount <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafe(2 * (this.#length + byteCount));
    this.#bytes.copy(larger, 0, 0, this.#length);
    this.#bytes = larger;
  }
}

/** Reads what `EntryWriter` wrote. Every method may throw MalformedError. */
export class EntryReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#bytes.length;
  }

  integer(): number {
    let value = 0;
    for (let factor = 1; !this.isAtEnd && factor <= Number.MAX_SAFE_INTEGER; factor *= MORE) {
      const byte = this.#bytes[this.#at++];
      value += (byte % MORE) * factor;
      if (byte < MORE) return value;
    }
    throw new MalformedError("a number is incomplete");
  }

  text(): string {
    const byteCount = this.integer();
    const start = this.#at;
    this.#at += byteCount;
    if (this.#at > this.#bytes.length) throw new MalformedError("a text is incomplete");
    return this.#bytes.toString("utf8", start, this.#at);
  }

  /** The bytes that have not been read. */
  rest(): Buffer {
    return this.#bytes.subarray(this.#at);
  }
}
