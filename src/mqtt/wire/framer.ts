// SPDX-License-Identifier: Apache-2.0
/** Splits a byte stream into MQTT packets. */
import { Buffer } from "node:buffer";
import { ReceivedBytes } from "../../base/memory/received_bytes.ts";
import { malformed, MqttError } from "./reasons.ts";

export const PacketType = {
  CONNECT: 1,
  CONNACK: 2,
  PUBLISH: 3,
  PUBACK: 4,
  PUBREC: 5,
  PUBREL: 6,
  PUBCOMP: 7,
  SUBSCRIBE: 8,
  SUBACK: 9,
  UNSUBSCRIBE: 10,
  PINGREQ: 12,
  DISCONNECT: 14,
} as const;

/** A packet within `bytes`; valid until its framer is used again. */
export interface Frame {
  readonly bytes: Buffer;
  /** Where the fixed header starts. */
  readonly start: number;
  readonly bodyStart: number;
  readonly end: number;
}

export const NO_BYTES: Buffer = Buffer.alloc(0);

/** The limit for every packet but PUBLISH. It holds a will with its names, or a thousand filters. */
export const MAX_CONTROL_BYTES = 256 << 10;

/** @throws MqttError */
export function requireControlSize({ start, end }: Frame, name: string): void {
  if (end - start > MAX_CONTROL_BYTES) {
    throw new MqttError("packet_too_large", `a ${name} may have ${MAX_CONTROL_BYTES} bytes`);
  }
}

/** A packet that outlives its framer's next use. */
export function copyOf({ bytes, start, bodyStart, end }: Frame): Frame {
  return {
    bytes: Buffer.from(bytes.subarray(start, end)),
    start: 0,
    bodyStart: bodyStart - start,
    end: end - start,
  };
}

export const DUPLICATE = 0x08;

/** MQTT 3.1 also marks a repeated PUBREL, SUBSCRIBE or UNSUBSCRIBE. Each is handled like the first. */
export function clearDuplicateFlag({ bytes, start }: Frame): void {
  const type = bytes[start] >> 4;
  if (type === PacketType.PUBREL || type === PacketType.SUBSCRIBE || type === PacketType.UNSUBSCRIBE) {
    bytes[start] &= ~DUPLICATE;
  }
}

export class Framer implements Frame {
  bytes = NO_BYTES;
  start = 0;
  bodyStart = 0;
  end = 0;
  /** The unread bytes are [end, filled). */
  #filled = 0;
  /** No packet has been read from `bytes`, which this framer has allocated, so nothing else has a view of it. */
  #isSoleOwner = false;

  /** The memory that unread bytes occupy. */
  get heldBytes(): number {
    return this.bytes.length;
  }

  /** Whether bytes follow the last packet. */
  get hasMore(): boolean {
    return this.#filled > this.end;
  }

  push(chunk: Buffer): void {
    const unread = this.#filled - this.end;
    if (unread === 0) {
      this.#replace(chunk);
      this.end = 0;
      this.#filled = 0;
    } else {
      if (this.#filled + chunk.length > this.bytes.length) {
        // Memory grows with the bytes that have arrived, not with the length that the packet claims.
        const larger = Buffer.allocUnsafe(unread + Math.max(unread, chunk.length));
        this.bytes.copy(larger, 0, this.end, this.#filled);
        this.#replace(larger);
        this.#isSoleOwner = true;
        this.end = 0;
        this.#filled = unread;
      }
      chunk.copy(this.bytes, this.#filled);
    }
    this.#filled += chunk.length;
  }

  /** Moves to the next packet; false if it is incomplete. @throws MqttError */
  next(maxPacketBytes: number): boolean {
    const { bytes, end: start } = this;
    if (start === this.#filled) {
      this.clear();
      return false;
    }
    let length = 0;
    let at = start + 1;
    for (let shift = 0;; shift += 7) {
      if (shift > 21) throw malformed("the length of a packet has more than four bytes");
      if (at >= this.#filled) return false;
      const byte = bytes[at++];
      length |= (byte & 0x7f) << shift;
      if (byte < 0x80) break;
    }
    const totalBytes = at + length - start;
    if (totalBytes > maxPacketBytes) {
      throw new MqttError(
        "packet_too_large",
        `a packet has ${totalBytes} bytes; the limit is ${maxPacketBytes}`,
      );
    }
    if (at + length > this.#filled) return false;
    this.#isSoleOwner = false;
    this.start = start;
    this.bodyStart = at;
    this.end = at + length;
    return true;
  }

  clear(): void {
    this.#replace(NO_BYTES);
    this.end = 0;
    this.#filled = 0;
  }

  /** Left to the garbage collector, outgrown buffers would be as large as those in use. */
  #replace(bytes: Buffer): void {
    if (this.#isSoleOwner) ReceivedBytes.of(this.bytes).release();
    this.#isSoleOwner = false;
    this.bytes = bytes;
  }
}
