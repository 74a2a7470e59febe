// SPDX-License-Identifier: Apache-2.0

const NOTHING: readonly never[] = [];

/**
 * A `Set` of a few items, for code that holds thousands of sets. An empty one takes almost no memory, while
 * the built-in `Set` keeps a table of some hundred bytes. An iterator sees a snapshot.
 */
export class SmallSet<T> {
  /** Copied on write. */
  #items: readonly T[] = NOTHING;

  constructor(items: readonly T[] = NOTHING) {
    for (const item of items) this.add(item);
  }

  get size(): number {
    return this.#items.length;
  }

  has(item: T): boolean {
    return this.#items.includes(item);
  }

  add(item: T): void {
    if (!this.has(item)) this.#items = [...this.#items, item];
  }

  /** @returns whether the item was in the set */
  delete(item: T): boolean {
    if (!this.has(item)) return false;
    this.#items = this.size === 1 ? NOTHING : this.#items.filter((other) => other !== item);
    return true;
  }

  clear(): void {
    this.#items = NOTHING;
  }

  [Symbol.iterator](): ArrayIterator<T> {
    return this.#items[Symbol.iterator]();
  }
}
