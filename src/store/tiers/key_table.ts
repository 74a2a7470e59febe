// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { startsAt } from "../../base/text/ascii.ts";
import type { Slices } from "../../base/loop/slices.ts";
import { BUCKET_COUNT, KEY_BYTES, keyHash } from "./format.ts";

const NAME_END = 1;
const VALUE_END = 2;
const SPACE = 0x20;
const KEYS = Buffer.from("KEYS\x01");
const UNIQUE_KEY = Buffer.from("UNIQ_KEY\x01");
const PAGE_NUMBERS = 1024;

/** Collects the keys of a segment's messages, each with the number of its block. */
export class KeyTable {
  /** For each bucket: pages of hash and block number, and how many numbers it holds. */
  readonly #pages = Array.from({ length: BUCKET_COUNT }, () => [] as Uint32Array[]);
  readonly #lengths = new Uint32Array(BUCKET_COUNT);

  get maxBytes(): number {
    return this.#lengths.reduce((sum, length) => sum + length, 0) / 2 * KEY_BYTES;
  }

  /** Adds the keys and the unique key in the encoded properties `bytes[from..end)`. */
  addAll(bytes: Uint8Array, from: number, end: number, topicHash: number, block: number): void {
    for (let at = from; at < end; at++) {
      const hasKeys = startsAt(bytes, at, KEYS);
      if (!hasKeys && !startsAt(bytes, at, UNIQUE_KEY)) {
        while (at < end && bytes[at] !== VALUE_END) at++;
        continue;
      }
      while (bytes[at] !== NAME_END) at++;
      do {
        const start = ++at;
        while (at < end && bytes[at] !== VALUE_END && !(hasKeys && bytes[at] === SPACE)) at++;
        if (at > start) this.#add(keyHash(bytes, start, at, topicHash), block);
      } while (at < end && bytes[at] !== VALUE_END);
    }
  }

  #add(hash: number, block: number): void {
    const pages = this.#pages[hash >>> 24];
    const at = this.#lengths[hash >>> 24] % PAGE_NUMBERS;
    if (at === 0) pages.push(new Uint32Array(PAGE_NUMBERS));
    const page = pages[pages.length - 1];
    page[at] = hash;
    page[at + 1] = block;
    this.#lengths[hash >>> 24] += 2;
  }

  /**
   * Writes the entries from `at` on. @returns where each bucket begins, and where the last one ends
   * @param rows the row of each block; -1 leaves the block's keys out
   */
  async write(target: Buffer, at: number, rows: Int32Array, slices: Slices): Promise<number[]> {
    const starts = [at];
    for (const [bucket, pages] of this.#pages.entries()) {
      for (let index = 0; index < this.#lengths[bucket]; index += 2) {
        const page = pages[Math.floor(index / PAGE_NUMBERS)];
        const row = rows[page[index % PAGE_NUMBERS + 1]];
        if (row >= 0) at = target.writeUInt32BE(row, target.writeUInt32BE(page[index % PAGE_NUMBERS], at));
      }
      pages.length = 0;
      starts.push(at);
      if (slices.isOver) await slices.pause();
    }
    return starts;
  }
}
