// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../base/loop/clock.ts";

export const GUESS_WINDOW_MS = 10_000;
export const MAX_GUESSES = 100;
/** Beyond this many entries, new addresses share one count per user. */
const MAX_ENTRIES = 10_000;

/** Counts wrong signatures per existing user and source address. */
export class GuessLimit {
  readonly #clock: Clock;
  readonly #counts = new Map<string, number>();
  #windowEndMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isReached(username: string, host: string): boolean {
    if (this.#counts.size === 0) return false;
    if (this.#clock.monotonicMs() >= this.#windowEndMs) this.#counts.clear();
    return (this.#counts.get(this.#keyOf(username, host)) ?? 0) >= MAX_GUESSES;
  }

  add(username: string, host: string): void {
    if (this.#counts.size === 0) this.#windowEndMs = this.#clock.monotonicMs() + GUESS_WINDOW_MS;
    const key = this.#keyOf(username, host);
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
  }

  #keyOf(username: string, host: string): string {
    const key = `${host} ${username}`;
    return this.#counts.size < MAX_ENTRIES || this.#counts.has(key) ? key : `* ${username}`;
  }
}
