// SPDX-License-Identifier: Apache-2.0

/**
 * A `Map` that usually has one entry, for code that holds thousands of maps. The built-in `Map` keeps a table of
 * some hundred bytes. Keys and values must not be undefined, and no entry may be added during an iteration.
 */
export class SmallMap<K, V> {
  #key: K | undefined;
  #value: V | undefined;
  /** Holds all entries from the second one on, until it is empty. */
  #map: Map<K, V> | undefined;

  get size(): number {
    return this.#map?.size ?? Number(this.#key !== undefined);
  }

  has(key: K): boolean {
    return this.get(key) !== undefined;
  }

  get(key: K): V | undefined {
    return key === this.#key ? this.#value : this.#map?.get(key);
  }

  set(key: K, value: V): void {
    if (this.#map === undefined && (this.#key ?? key) === key) {
      this.#key = key;
      this.#value = value;
      return;
    }
    this.#map ??= new Map<K, V>().set(this.#key!, this.#value!);
    this.#map.set(key, value);
    this.#key = undefined;
    this.#value = undefined;
  }

  delete(key: K): void {
    if (key === this.#key) {
      this.#key = undefined;
      this.#value = undefined;
    } else if (this.#map?.delete(key) && this.#map.size === 0) this.#map = undefined;
  }

  values(): Iterable<V> {
    return this.#map?.values() ?? (this.#value === undefined ? [] : [this.#value]);
  }
}
