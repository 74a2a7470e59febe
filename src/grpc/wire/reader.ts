// SPDX-License-Identifier: Apache-2.0
/** Reads protobuf for the calls made once per message, where the generated codec would be most of the cost. */
import type { Buffer } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { malformed } from "../grpc_error.ts";

export const WireType = { VARINT: 0, FIXED64: 1, BYTES: 2, FIXED32: 5 } as const;

const MAX_VARINT_BYTES = 10;

/** A cursor over the fields of one message. All methods throw a GrpcError on malformed input. */
export class Reader {
  /** The number of the current field. */
  field = 0;
  readonly #bytes: Buffer;
  readonly #end: number;
  #at: number;
  #type = 0;
  /** The value of a varint field, or the start of a length-delimited one. */
  #value = 0;

  constructor(bytes: Buffer, start = 0, end = bytes.length) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  /** Moves to the next field, whether or not the current one was read. False at the end. */
  next(): boolean {
    if (this.#at === this.#end) return false;
    const tag = this.#varint();
    this.field = tag >>> 3;
    this.#type = tag & 7;
    if (this.#type === WireType.VARINT) {
      this.#value = this.#varint();
      return true;
    }
    const length = this.#length();
    if (length < 0 || length > this.#end - this.#at) throw malformed(`field ${this.field} is truncated`);
    this.#value = this.#at;
    this.#at += length;
    return true;
  }

  /** A signed integer or an enum; rounded beyond 2^53. */
  int(): number {
    return this.#valueOf(WireType.VARINT);
  }

  /** Where the current string, bytes or message starts in the input. */
  get start(): number {
    return this.#valueOf(WireType.BYTES);
  }

  /** Where the current field ends. */
  get end(): number {
    return this.#at;
  }

  string(): string {
    return this.#bytes.toString("utf8", this.#valueOf(WireType.BYTES), this.#at);
  }

  /** Like `string`, for a value that most requests repeat. */
  name(): string {
    return recurringText(this.#bytes, "utf8", this.#valueOf(WireType.BYTES), this.#at);
  }

  /** A view of the input. */
  bytes(): Buffer {
    return this.#bytes.subarray(this.#valueOf(WireType.BYTES), this.#at);
  }

  message(): Reader {
    return new Reader(this.#bytes, this.#valueOf(WireType.BYTES), this.#at);
  }

  /** One string field of the current field's message. */
  stringAt(field: number, kind: "string" | "name" = "string"): string {
    let text = "";
    for (const inner = this.message(); inner.next();) {
      if (inner.field === field) {
        text = kind === "name" ? inner.name() : inner.string();
      }
    }
    return text;
  }

  /** A Timestamp or a Duration. */
  milliseconds(): number {
    let ms = 0;
    for (const time = this.message(); time.next();) {
      if (time.field === 1) ms += time.int() * 1000;
      else if (time.field === 2) ms += Math.trunc(time.int() / 1e6);
    }
    return ms;
  }

  #valueOf(type: number): number {
    if (this.#type !== type) throw malformed(`field ${this.field} has the wrong wire type`);
    return this.#value;
  }

  #length(): number {
    if (this.#type === WireType.BYTES) return this.#varint();
    if (this.#type === WireType.FIXED64) return 8;
    if (this.#type === WireType.FIXED32) return 4;
    throw malformed(`field ${this.field} has an unknown wire type`);
  }

  #varint(): number {
    // Tags and most lengths are one byte.
    const first = this.#at < this.#end ? this.#bytes[this.#at] : 0x80;
    if (first >= 0x80) return this.#longVarint();
    this.#at++;
    return first;
  }

  #longVarint(): number {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < MAX_VARINT_BYTES * 7 && this.#at < this.#end; shift += 7) {
      const byte = this.#bytes[this.#at++];
      const bits = byte & 0x7f;
      if (shift <= 28) low |= bits << shift;
      if (shift >= 28) high |= shift === 28 ? bits >> 4 : bits << (shift - 32);
      if (byte < 0x80) return high === 0 ? low >>> 0 : high * 2 ** 32 + (low >>> 0);
    }
    throw malformed("a number is truncated or too long");
  }
}
