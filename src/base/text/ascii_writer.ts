// SPDX-License-Identifier: Apache-2.0
/** Builds short ASCII text in a reused buffer, for code that runs once per message and must not make strings. */
import { Buffer } from "node:buffer";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const BILLION = 1e9;

export class AsciiWriter {
  readonly bytes: Buffer;
  length = 0;
  #isPlain = true;

  constructor(capacityBytes: number) {
    this.bytes = Buffer.allocUnsafeSlow(capacityBytes);
  }

  /** False if the text did not fit or a value was not acceptable. The bytes are then useless. */
  get isValid(): boolean {
    return this.#isPlain && this.length <= this.bytes.length;
  }

  clear(): this {
    this.length = 0;
    this.#isPlain = true;
    return this;
  }

  /** Text of the program, which is not checked. */
  literal(text: string): this {
    const { bytes } = this;
    let at = this.length;
    for (let index = 0; index < text.length; index++) bytes[at++] = text.charCodeAt(index);
    this.length = at;
    return this;
  }

  /** Accepts printable characters that need no escape in JSON. */
  name(text: string): this {
    if (!this.#hasRoom(text.length)) return this;
    const { bytes } = this;
    let at = this.length;
    for (let index = 0; index < text.length; index++) {
      const char = text.charCodeAt(index);
      if (!isPrintable(char) || char === QUOTE || char === BACKSLASH) this.#isPlain = false;
      bytes[at++] = char;
    }
    this.length = at;
    return this;
  }

  /** Accepts printable characters. */
  printable(source: Uint8Array, start: number, end: number): this {
    if (!this.#hasRoom(end - start)) return this;
    const { bytes } = this;
    let at = this.length;
    for (let from = start; from < end; from++) {
      if (!isPrintable(source[from])) this.#isPlain = false;
      bytes[at++] = source[from];
    }
    this.length = at;
    return this;
  }

  /** Accepts safe integers. */
  decimal(value: number): this {
    if (!Number.isSafeInteger(value)) this.#isPlain = false;
    else if (value < 0) this.literal("-").decimal(-value);
    else if (value < BILLION) this.#digits(value | 0, 1);
    else {
      const high = Math.floor(value / BILLION);
      this.#digits(high | 0, 1);
      this.#digits(value - high * BILLION | 0, 9);
    }
    return this;
  }

  #hasRoom(count: number): boolean {
    this.#isPlain &&= this.length + count <= this.bytes.length;
    return this.#isPlain;
  }

  /** @param count the least number of digits */
  #digits(value: number, count: number): void {
    if (count === 1) { for (let power = 10; power <= value; power *= 10) count++; }
    const { bytes, length } = this;
    for (let at = length + count - 1; at >= length; at--) {
      const rest = value / 10 | 0;
      bytes[at] = 0x30 + value - rest * 10;
      value = rest;
    }
    this.length = length + count;
  }
}

function isPrintable(char: number): boolean {
  return char >= 0x20 && char < 0x7f;
}
