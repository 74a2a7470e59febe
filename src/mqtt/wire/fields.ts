// SPDX-License-Identifier: Apache-2.0
/** The data types of MQTT. */
import { Buffer, isUtf8 } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { malformed } from "./reasons.ts";

const DISALLOWED = /[\p{Cc}\p{Noncharacter_Code_Point}]/u;
/** This pattern is several times faster than a search by Unicode properties. */
const UNUSUAL = /[^ -~]/;

/**
 * Whether text has a control character or a non-character. Clients may disconnect when they receive one, and a
 * kept session would get the message again and again. [MQTT 5, 5.4.9]
 */
export function hasDisallowedCharacter(text: string): boolean {
  return UNUSUAL.test(text) && DISALLOWED.test(text);
}

/** Every method throws MqttError if the packet ends early. */
export class FieldReader {
  constructor(readonly bytes: Buffer, public at: number, readonly end: number) {}

  /** @returns where the skipped bytes start */
  skip(count: number): number {
    if (this.at + count > this.end) throw malformed("a packet ends within a field");
    this.at += count;
    return this.at - count;
  }

  byte(): number {
    return this.bytes[this.skip(1)];
  }

  short(): number {
    const at = this.skip(2);
    return this.bytes[at] << 8 | this.bytes[at + 1];
  }

  int(): number {
    return this.bytes.readUInt32BE(this.skip(4));
  }

  varint(): number {
    let value = 0;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.byte();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw malformed("a variable-length integer has more than four bytes");
  }

  /** Returns a view of the packet's bytes. */
  binary(): Buffer {
    return this.bytes.subarray(this.skip(this.short()), this.at);
  }

  text(): string {
    const start = this.skip(this.short());
    const text = recurringText(this.bytes, "utf8", start, this.at);
    if (text.includes("\0") || (text.includes("\ufffd") && !isUtf8(this.bytes.subarray(start, this.at)))) {
      throw malformed("a string is not UTF-8, or contains U+0000");
    }
    return text;
  }
}

export function varintBytes(value: number): number {
  return value < 1 << 7 ? 1 : value < 1 << 14 ? 2 : value < 1 << 21 ? 3 : 4;
}

/** @returns the end of the integer */
export function writeVarint(target: Buffer, at: number, value: number): number {
  for (; value >= 0x80; value >>>= 7) target[at++] = value & 0x7f | 0x80;
  target[at] = value;
  return at + 1;
}

/** A string or binary data with its length. */
export function withLength(value: string | Buffer): Buffer {
  const bytes = typeof value === "string" ? Buffer.from(value) : value;
  return Buffer.concat([Buffer.of(bytes.length >> 8, bytes.length & 0xff), bytes]);
}
