// SPDX-License-Identifier: Apache-2.0
/** Finds the lists that contain a 32-bit hash. It is built many times faster than a `Map`, without an object per hash. */
import type { Buffer } from "node:buffer";

export class HashIndex {
  readonly distinctCount: number;
  /** Entries count from 1; 0 ends a chain. */
  readonly #hashes: Int32Array;
  readonly #lists: Int32Array;
  readonly #next: Int32Array;
  readonly #heads: Int32Array;
  readonly #shift: number;
  /** The multiplier is random, so that clients can't choose ids that share a chain. */
  readonly #multiplier = Math.random() * 2 ** 32 | 1;

  /** @param lists each holds big-endian hashes */
  constructor(lists: readonly Buffer[]) {
    const size = lists.reduce((sum, { length }) => sum + (length >> 2), 1);
    this.#shift = Math.clz32(size);
    this.#heads = new Int32Array(2 ** (32 - this.#shift));
    this.#hashes = new Int32Array(size);
    this.#lists = new Int32Array(size);
    this.#next = new Int32Array(size);
    let [entry, distinctCount] = [1, 0];
    lists.forEach((list, number) => {
      distinctCount += this.#add(new DataView(list.buffer, list.byteOffset, list.length & ~3), entry);
      const end = entry + (list.length >> 2);
      this.#lists.fill(number, entry, end);
      entry = end;
    });
    this.distinctCount = distinctCount;
  }

  /** @returns how many of the hashes are new */
  #add(list: DataView, entry: number): number {
    let newCount = 0;
    for (let at = 0; at < list.byteLength; at += 4, entry++) {
      const hash = list.getInt32(at);
      this.#hashes[entry] = hash;
      const slot = this.#slotOf(hash);
      this.#next[entry] = this.#heads[slot];
      if (this.#find(hash, this.#next[entry]) === 0) newCount++;
      this.#heads[slot] = entry;
    }
    return newCount;
  }

  has(hash: number): boolean {
    return this.#find(hash, this.#heads[this.#slotOf(hash)]) !== 0;
  }

  /** The numbers of the lists, the last one first. */
  listsWith(hash: number): number[] {
    const numbers: number[] = [];
    let entry = this.#find(hash, this.#heads[this.#slotOf(hash)]);
    while (entry !== 0) {
      if (numbers.at(-1) !== this.#lists[entry]) numbers.push(this.#lists[entry]);
      entry = this.#find(hash, this.#next[entry]);
    }
    return numbers;
  }

  #slotOf(hash: number): number {
    return Math.imul(hash, this.#multiplier) >>> this.#shift;
  }

  #find(hash: number, entry: number): number {
    while (entry !== 0 && this.#hashes[entry] !== hash) entry = this.#next[entry];
    return entry;
  }
}
