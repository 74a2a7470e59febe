// SPDX-License-Identifier: Apache-2.0
/**
 * Successive headers from one sender differ in a few values, usually of the same length. Comparing a header
 * with an earlier one, outside of those values, costs a tenth of parsing it.
 */

/** The byte range of a value, relative to the start of the header. */
export interface ValueRange {
  readonly start: number;
  readonly end: number;
}

export class HeaderPattern {
  readonly #bytes: number;
  /** Eight bytes are compared at once, as a double. */
  readonly #wordPlaces: Int32Array;
  readonly #words: Float64Array;
  /** Pairs of place and byte, for what no word covers. */
  readonly #singles: Int32Array;

  /** @param values that may differ from one header to the next */
  constructor(header: Uint8Array, values: readonly ValueRange[]) {
    const view = new DataView(header.buffer, header.byteOffset, header.length);
    const isFixed = new Uint8Array(header.length + 1).fill(1, 0, header.length);
    for (const { start, end } of values) isFixed.fill(0, start, end);
    const wordPlaces: number[] = [];
    const singles: number[] = [];
    for (let start = isFixed.indexOf(1); start >= 0;) {
      const end = isFixed.indexOf(0, start);
      for (let at = start; at < end; at += 8) {
        const place = Math.min(at, end - 8);
        // Equal doubles have equal bytes, except for the two zeros; NaN equals nothing.
        if (place >= start && view.getFloat64(place, true)) wordPlaces.push(place);
        else for (let one = at; one < Math.min(at + 8, end); one++) singles.push(one, header[one]);
      }
      start = isFixed.indexOf(1, end);
    }
    this.#bytes = header.length;
    this.#wordPlaces = Int32Array.from(wordPlaces);
    this.#words = Float64Array.from(wordPlaces, (place) => view.getFloat64(place, true));
    this.#singles = Int32Array.from(singles);
  }

  /** True if `view[start..end)` equals the pattern outside the values. */
  fits(view: DataView, start: number, end: number): boolean {
    if (end - start !== this.#bytes) return false;
    const places = this.#wordPlaces;
    const words = this.#words;
    for (let index = 0; index < words.length; index++) {
      if (view.getFloat64(start + places[index], true) !== words[index]) return false;
    }
    const singles = this.#singles;
    for (let index = 0; index < singles.length; index += 2) {
      if (view.getUint8(start + singles[index]) !== singles[index + 1]) return false;
    }
    return true;
  }
}
