// SPDX-License-Identifier: Apache-2.0

/** Fewer deletions than this never trigger a copy. */
const MIN_DELETIONS = 8;

/**
 * A long-lived `Map` of short-lived entries. When the runtime rehashes a `Map`, the old table points to the
 * new one. Once one table reaches the old generation, it keeps all later tables and their entries alive until
 * a full garbage collection. This class breaks the chain: it copies the map after `size` deletions.
 */
export class ChurnMap<K, V> {
  #map = new Map<K, V>();
  /** Deletions since the last copy. */
  #deletionCount = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: K): V | undefined {
    return this.#map.get(key);
  }

  has(key: K): boolean {
    return this.#map.has(key);
  }

  /** Must not be called during iteration. */
  set(key: K, value: V): void {
    if (this.#deletionCount >= MIN_DELETIONS && this.#deletionCount >= this.#map.size) {
      this.#map = new Map(this.#map);
      this.#deletionCount = 0;
    }
    this.#map.set(key, value);
  }

  delete(key: K): boolean {
    const wasThere = this.#map.delete(key);
    if (wasThere) this.#deletionCount++;
    return wasThere;
  }

  clear(): void {
    this.#map = new Map();
    this.#deletionCount = 0;
  }

  /** The keys in insertion order. */
  keys(): MapIterator<K> {
    return this.#map.keys();
  }

  values(): MapIterator<V> {
    return this.#map.values();
  }

  [Symbol.iterator](): MapIterator<[K, V]> {
    return this.#map[Symbol.iterator]();
  }
}
