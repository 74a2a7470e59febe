// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../base/clock.ts";

/** A value is fetched again in the background once it is this old. */
const FRESH_MS = 3000;
/** Callers wait for the new value once the old one has gone unused this long. */
const STALE_MS = 30_000;
const MAX_ENTRIES = 100_000;

interface Entry<V> {
  value: V | undefined;
  fetchedMs: number;
  fetching: Promise<void> | undefined;
}

/** Copies of remote values. A failed fetch keeps the last value: brokers work while name servers are down. */
export class Refreshed<V> {
  readonly #clock: Clock;
  readonly #entries = new Map<string, Entry<V>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get(key: string): V | undefined {
    return this.#entries.get(key)?.value;
  }

  /**
   * @param fetch resolves to undefined if the value does not exist
   * @returns what to wait for before `get`, if anything; it rejects if there is no value to fall back on
   */
  load(key: string, fetch: () => Promise<V | undefined>): Promise<void> | undefined {
    const entry = this.#entries.get(key) ?? this.#add(key);
    const ageMs = this.#clock.monotonicMs() - entry.fetchedMs;
    if (entry.value !== undefined && ageMs < FRESH_MS) return undefined;
    entry.fetching ??= this.#fetch(entry, fetch).finally(() => entry.fetching = undefined);
    return entry.value === undefined || ageMs >= STALE_MS ? entry.fetching : undefined;
  }

  /** Makes the next `load` fetch the value in the background. */
  doubt(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) {
      entry.fetchedMs = Math.min(entry.fetchedMs, this.#clock.monotonicMs() - FRESH_MS);
    }
  }

  async #fetch(entry: Entry<V>, fetch: () => Promise<V | undefined>): Promise<void> {
    try {
      entry.value = await fetch();
    } catch (error) {
      if (entry.value === undefined) throw error;
    }
    entry.fetchedMs = this.#clock.monotonicMs();
  }

  #add(key: string): Entry<V> {
    // Clients choose the keys. The map is in insertion order, oldest first.
    if (this.#entries.size >= MAX_ENTRIES) this.#entries.delete(this.#entries.keys().next().value!);
    const entry = { value: undefined, fetchedMs: -Infinity, fetching: undefined };
    this.#entries.set(key, entry);
    return entry;
  }
}
