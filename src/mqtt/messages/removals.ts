// SPDX-License-Identifier: Apache-2.0
/** When retained messages were removed, so that an older one does not return from a master that was absent. */

/** The oldest removals are forgotten beyond this size. */
const MAX_BYTES = 16 << 20;
const ENTRY_BYTES = 100;

export class RetainedRemovals {
  /** The times of removal by topic, in the order of their arrival. */
  readonly #timesMs = new Map<string, number>();
  #bytes = 0;

  timeMsOf(topic: string): number | undefined {
    return this.#timesMs.get(topic);
  }

  add(topic: string, timeMs: number): void {
    this.delete(topic);
    this.#timesMs.set(topic, timeMs);
    this.#bytes += topic.length + ENTRY_BYTES;
    if (this.#bytes <= MAX_BYTES) return;
    for (const oldest of this.#timesMs.keys()) {
      // Many are dropped at once, because each search for the oldest passes all that were deleted before.
      if (this.#bytes <= MAX_BYTES * 0.9) return;
      this.delete(oldest);
    }
  }

  delete(topic: string): void {
    if (this.#timesMs.delete(topic)) this.#bytes -= topic.length + ENTRY_BYTES;
  }

  /** Lists the removals, and forgets those before `sinceMs`. */
  *since(sinceMs: number): Generator<[topic: string, timeMs: number]> {
    for (const entry of this.#timesMs) {
      if (entry[1] >= sinceMs) yield entry;
      else this.delete(entry[0]);
    }
  }
}
