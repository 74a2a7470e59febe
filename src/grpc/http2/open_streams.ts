// SPDX-License-Identifier: Apache-2.0
import { ChurnMap } from "../../base/collections/churn_map.ts";

const RING_SIZE = 32;

/**
 * Streams by their id. Ids ascend and most streams end soon, so a ring holds the newest ones and only those that
 * outlive a round of it need a map.
 */
export class OpenStreams<S extends { readonly id: number }> {
  size = 0;
  readonly #ring: (S | undefined)[] = Array(RING_SIZE).fill(undefined);
  #older: ChurnMap<number, S> | undefined;

  get(id: number): S | undefined {
    const stream = this.#ring[slotOf(id)];
    return stream?.id === id ? stream : this.#older?.get(id);
  }

  add(stream: S): void {
    const slot = slotOf(stream.id);
    const displaced = this.#ring[slot];
    if (displaced !== undefined) {
      this.#older ??= new ChurnMap();
      this.#older.set(displaced.id, displaced);
    }
    this.#ring[slot] = stream;
    this.size++;
  }

  delete(stream: S): void {
    const slot = slotOf(stream.id);
    if (this.#ring[slot] === stream) this.#ring[slot] = undefined;
    else if (!this.#older?.delete(stream.id)) return;
    this.size--;
  }

  /** Oldest first. Skips streams that are deleted meanwhile. */
  *values(): Iterable<S> {
    const streams = [...this.#older?.values() ?? [], ...this.#ring.filter((stream) => stream !== undefined)];
    for (const stream of streams.sort((a, b) => a.id - b.id)) {
      if (this.get(stream.id) === stream) yield stream;
    }
  }
}

/** A client's ids are odd. */
function slotOf(id: number): number {
  return id >> 1 & RING_SIZE - 1;
}
