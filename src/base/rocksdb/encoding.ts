// SPDX-License-Identifier: Apache-2.0
/** What all of RocksDB's files share: varints, checksums and the kinds of changes. */

/** A write to one key. Among several, the highest sequence number counts. */
export interface Change {
  readonly key: Buffer;
  readonly sequence: bigint;
  /** Undefined for a deletion. */
  readonly value: Buffer | undefined;
}

/** Deletes the keys from `start` up to, but excluding, `end` that were written before it. */
export interface RangeDeletion {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly sequence: bigint;
}

export const ValueType = { DELETE: 0, PUT: 1, SINGLE_DELETE: 7, RANGE_DELETE: 15 } as const;
export const DEFAULT_FAMILY = 0;

/** False for a deletion. @throws Error for other types, such as merges */
export function isPut(type: number): boolean {
  if (type === ValueType.PUT) return true;
  if (type === ValueType.DELETE || type === ValueType.SINGLE_DELETE) return false;
  throw new Error(`entries of type ${type} are not supported`);
}

/** Reads forward. Every method throws an Error at the end of the bytes. */
export class Cursor {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  take(byteCount: number): Buffer {
    if (!(byteCount <= this.#bytes.length - this.#at)) throw new Error("an entry is cut short");
    const start = this.#at;
    this.#at += byteCount;
    return this.#bytes.subarray(start, this.#at);
  }

  varint(): number {
    for (let value = 0, weight = 1;; weight *= 0x80) {
      if (this.isAtEnd) throw new Error("an entry is cut short");
      const byte = this.#bytes[this.#at++];
      value += (byte & 0x7f) * weight;
      if (byte < 0x80) return value;
    }
  }

  rest(): Buffer {
    return this.take(this.#bytes.length - this.#at);
  }

  /** Bytes preceded by their count. */
  slice(): Buffer {
    return this.take(this.varint());
  }
}

const CASTAGNOLI = 0x82f63b78;
const MASK_DELTA = 0xa282ead8;
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = crc >>> 1 ^ (crc & 1 ? CASTAGNOLI : 0);
  return crc;
});

/** CRC-32C, rotated and offset as RocksDB stores it. */
export function checksumOf(bytes: Uint8Array): number {
  const crc = ~bytes.reduce((crc, byte) => CRC_TABLE[(crc ^ byte) & 0xff] ^ crc >>> 8, -1);
  return (crc >>> 15 | crc << 17) + MASK_DELTA >>> 0;
}
