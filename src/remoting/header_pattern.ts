// SPDX-License-Identifier: Apache-2.0
/**
 * Successive headers from one sender differ in a few values, usually of the same length. Comparing a header
 * word by word with an earlier one, with those values masked, costs a tenth of parsing it.
 */
import { wordsOf } from "../protocol/message/words.ts";

/** The byte range of a value, relative to the start of the header. */
export interface ValueRange {
  readonly start: number;
  readonly end: number;
}

export class HeaderPattern {
  readonly #bytes: number;
  readonly #words: Int32Array;
  /** 0 for the bits that may differ. */
  readonly #masks: Int32Array;

  /**
   * @param header of at least four bytes
   * @param values that may differ from one header to the next
   */
  constructor(header: Uint8Array, values: readonly ValueRange[]) {
    this.#bytes = header.length;
    this.#words = wordsOf(header);
    const masks = new Uint8Array(header.length).fill(0xff);
    for (const { start, end } of values) masks.fill(0, start, end);
    this.#masks = wordsOf(masks);
  }

  /** True if `view[start..end)` equals the pattern outside the masked values. */
  fits(view: DataView, start: number, end: number): boolean {
    if (end - start !== this.#bytes) return false;
    const words = this.#words;
    const masks = this.#masks;
    const last = words.length - 1;
    for (let index = 0, at = start; index < last; index++, at += 4) {
      if (((view.getInt32(at, true) ^ words[index]) & masks[index]) !== 0) return false;
    }
    return ((view.getInt32(end - 4, true) ^ words[last]) & masks[last]) === 0;
  }
}
