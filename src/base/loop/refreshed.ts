// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "./clock.ts";

export interface RefreshPolicy {
  /** A value is fetched again once it is this old. */
  readonly freshMs: number;
  /** Callers wait for the new value once the old one is this old. Until then they get the old one. */
  readonly staleMs: number;
  /** Whether callers get the old value when a fetch fails. */
  readonly fallsBack: boolean;
  readonly maxCount: number;
}

/** A policy under which no caller gets a value older than `freshMs`. */
export function strictPolicy(freshMs: number): RefreshPolicy {
  return { freshMs, staleMs: freshMs, fallsBack: false, maxCount: 10_000 };
}

/** A full table drops the oldest of so many entries that no caller waits for. */
const EVICTION_CHOICES = 64;

interface Entry<V> {
  value: V | undefined;
  fetchedMs: number;
  /** The error of the last fetch, if it has failed. */
  failure?: unknown;
  fetching: Promise<void> | undefined;
}

type Fetch<V> = () => Promise<V | undefined>;

/** Copies of remote values, such as routes. Failures and values that don't exist are not remembered. */
export class Refreshed<V> {
  readonly #clock: Clock;
  readonly #policy: RefreshPolicy;
  readonly #entries = new Map<string, Entry<V>>();

  constructor(clock: Clock, policy: RefreshPolicy) {
    this.#clock = clock;
    this.#policy = policy;
  }

  get(key: string): V | undefined {
    return this.#entries.get(key)?.value;
  }

  /**
   * @param fetch resolves to undefined if the value does not exist
   * @returns what to wait for before `get`, if anything; it rejects if there is no value to fall back on
   */
  load(key: string, fetch: Fetch<V>): Promise<void> | undefined {
    return this.#refresh(key, this.#entries.get(key) ?? this.#add(key), fetch);
  }

  /** `load`, then `get`. */
  async read(key: string, fetch: Fetch<V>): Promise<V | undefined> {
    const entry = this.#entries.get(key) ?? this.#add(key);
    const fetching = this.#refresh(key, entry, fetch);
    if (fetching !== undefined) await fetching;
    return entry.value;
  }

  /** @throws the error of the last fetch, if `get` only falls back on an older value */
  requireCurrent(key: string): void {
    const failure = this.#entries.get(key)?.failure;
    if (failure !== undefined) throw failure;
  }

  /** Makes the next `load` fetch the value. */
  markStale(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    entry.fetchedMs = Math.min(entry.fetchedMs, this.#clock.monotonicMs() - this.#policy.freshMs);
  }

  /** Like `markStale`, but callers wait for the new value. */
  expire(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.fetchedMs = -Infinity;
  }

  /** Drops the value, and the result of a fetch in flight. */
  forget(key: string): void {
    this.#entries.delete(key);
  }

  #refresh(key: string, entry: Entry<V>, fetch: Fetch<V>): Promise<void> | undefined {
    const ageMs = this.#clock.monotonicMs() - entry.fetchedMs;
    if (ageMs < this.#policy.freshMs) return undefined;
    entry.fetching ??= this.#fetch(entry, fetch).finally(() => {
      entry.fetching = undefined;
      if (entry.value === undefined && this.#entries.get(key) === entry) this.#entries.delete(key);
    });
    return ageMs >= this.#policy.staleMs ? entry.fetching : void entry.fetching.catch(() => {});
  }

  async #fetch(entry: Entry<V>, fetch: Fetch<V>): Promise<void> {
    try {
      entry.value = await fetch();
      entry.failure = undefined;
    } catch (error) {
      entry.failure = error;
      if (entry.value === undefined || !this.#policy.fallsBack) throw error;
    }
    entry.fetchedMs = entry.value === undefined ? -Infinity : this.#clock.monotonicMs();
  }

  #add(key: string): Entry<V> {
    // Clients choose the keys. The map is in insertion order, oldest first.
    if (this.#entries.size >= this.#policy.maxCount) {
      const keys = this.#entries.keys().take(EVICTION_CHOICES).toArray();
      this.#entries.delete(keys.find((key) => this.#entries.get(key)!.fetching === undefined) ?? keys[0]);
    }
    const entry = { value: undefined, fetchedMs: -Infinity, fetching: undefined };
    this.#entries.set(key, entry);
    return entry;
  }
}
