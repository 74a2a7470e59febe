// SPDX-License-Identifier: Apache-2.0
/**
 * A producer's messages usually have the same property names and value lengths. Comparing a string to a known
 * layout word by word is much faster than scanning its items.
 */
import type { Buffer } from "node:buffer";

const NAME_END = 1;
const ITEM_END = 2;

export class PropertyPattern {
  readonly #bytes: number;
  readonly #words: Int32Array;
  /** Bits are 0 where values may differ. */
  readonly #masks: Int32Array;

  /**
   * @param properties at least four bytes of well-formed items
   * @param fixedStart the start of the one value that must match exactly
   */
  constructor(properties: Uint8Array, fixedStart: number) {
    this.#bytes = properties.length;
    this.#words = wordsOf(properties);
    const masks = new Uint8Array(properties.length).fill(0xff);
    for (let at = 0; at < properties.length;) {
      const valueStart = properties.indexOf(NAME_END, at) + 1;
      const itemEnd = properties.indexOf(ITEM_END, valueStart);
      const valueEnd = itemEnd === -1 ? properties.length : itemEnd;
      if (valueStart !== fixedStart) masks.fill(0, valueStart, valueEnd);
      at = valueEnd + 1;
    }
    this.#masks = wordsOf(masks);
  }

  /** Whether `source[start..end)` differs only in its values, which must be ASCII and equally long. */
  fits(source: Buffer, start: number, end: number): boolean {
    if (end - start !== this.#bytes) return false;
    const words = this.#words;
    const masks = this.#masks;
    const last = words.length - 1;
    for (let index = 0, at = start; index < last; index++, at += 4) {
      if (!isLike(source.readInt32LE(at), words[index], masks[index])) return false;
    }
    return isLike(source.readInt32LE(end - 4), words[last], masks[last]);
  }
}

/** Whether a word is the same where the mask is set, and ordinary text elsewhere. */
function isLike(word: number, expected: number, mask: number): boolean {
  return ((word ^ expected) & mask) === 0 && isOrdinary(word & ~mask | 0x20202020 & mask);
}

/** Whether all four bytes are ASCII and above the separator codes. */
export function isOrdinary(bytes: number): boolean {
  return ((bytes | (bytes - 0x03030303)) & 0x80808080) === 0;
}

/** Packs bytes into little-endian 32-bit words for masked comparison. The last two words may overlap. */
function wordsOf(bytes: Uint8Array): Int32Array {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const words = new Int32Array(Math.ceil(bytes.length / 4));
  for (let index = 0; index < words.length; index++) {
    words[index] = view.getInt32(Math.min(index * 4, bytes.length - 4), true);
  }
  return words;
}
