// SPDX-License-Identifier: Apache-2.0
/** Where all random input starts. It is fixed, so that a commit passes always or never; `RMQ_SEED` tries other input. */
export const SEED = Number(process.env.RMQ_SEED ?? 1);
if (!Number.isInteger(SEED)) throw new Error(`RMQ_SEED=${process.env.RMQ_SEED} is not a whole number`);

/** Reproducible random numbers (mulberry32). */
export class SeededRandom {
  #state: number;

  constructor(readonly seed: number) {
    this.#state = seed | 0;
  }

  /** At least 0, below 1. */
  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000;
  }

  /** A whole number from `least` to `most`, both included. */
  between(least: number, most: number): number {
    return least + Math.floor(this.next() * (most - least + 1));
  }
}
