// SPDX-License-Identifier: Apache-2.0
import { turnCount } from "./turn.ts";

/** Caches a value for one phase of a turn: reading a clock costs as much as storing a small message. */
export class TurnValue<T> {
  readonly #read: () => T;
  #turnCount: number | undefined;
  #value: T | undefined;

  constructor(read: () => T) {
    this.#read = read;
  }

  get value(): T {
    const count = turnCount();
    if (count === undefined || count !== this.#turnCount) {
      this.#turnCount = count;
      this.#value = this.#read();
    }
    return this.#value as T;
  }

  /** Drops the cached value. */
  forget(): void {
    this.#turnCount = undefined;
  }
}
