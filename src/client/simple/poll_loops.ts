// SPDX-License-Identifier: Apache-2.0
/** Keeps one long poll going for each source, as sources come and go. */
import type { Report } from "../events.ts";
import { backOff, pause } from "../reconnect_backoff.ts";
import type { Source } from "./source.ts";

/** The poll time also bounds how long a frozen master goes unnoticed. */
export const POLL_MS = 8000;
/** A broker whose clock is ahead answers every poll at once. */
const MIN_EMPTY_POLL_MS = 200;
/** The first failure is usually a restart or an election, which is no news. */
const QUIET_FAILURES = 3;

export class PollLoops {
  readonly #poll: (source: Source) => Promise<boolean>;
  readonly #report: Report;
  readonly #ending = new AbortController();
  readonly #loops = new Map<Source, Promise<void>>();

  /** @param poll resolves to false if the broker had no message */
  constructor(poll: (source: Source) => Promise<boolean>, report: Report) {
    this.#poll = poll;
    this.#report = report;
  }

  /** Polls these sources from now on. */
  cover(sources: Iterable<Source>): void {
    const wanted = new Set(sources);
    for (const source of this.#loops.keys()) if (!wanted.has(source)) this.#loops.delete(source);
    for (const source of wanted) {
      if (!this.#loops.has(source)) this.#loops.set(source, Promise.resolve().then(() => this.#loop(source)));
    }
  }

  /** Starts no more polls. Resolves once those in flight have ended, as they do when their connections close. */
  async end(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#loops.values());
  }

  async #loop(source: Source): Promise<void> {
    const { signal } = this.#ending;
    const own = this.#loops.get(source);
    let failures = 0;
    while (!signal.aborted && this.#loops.get(source) === own) {
      const startMs = performance.now();
      try {
        const isEmpty = !await this.#poll(source);
        failures = 0;
        if (isEmpty) await pause(Math.max(0, startMs + MIN_EMPTY_POLL_MS - performance.now()), signal);
      } catch (error) {
        if (signal.aborted) return;
        if (++failures === QUIET_FAILURES) {
          this.#report(`cannot receive from ${source.name}; retrying`, error);
        }
        await backOff(failures, signal);
      }
    }
  }
}
