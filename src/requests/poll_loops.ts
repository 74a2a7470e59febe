// SPDX-License-Identifier: Apache-2.0
/** Keeps one long poll going for each source, as sources come and go. */
import type { Clock } from "../base/loop/clock.ts";

/** A broker answers every poll at once while it stops, or if its clock is ahead. */
const MIN_EMPTY_POLL_MS = 100;

export interface PollLoopsOptions<Source> {
  readonly clock: Pick<Clock, "monotonicMs">;
  pause(ms: number, signal: AbortSignal): Promise<void>;
  /** While this is false, the source is not polled. Call `resume` when it may have changed. */
  hasRoom?(source: Source): boolean;
  /** Resolves to false if the broker had no message. */
  poll(source: Source): Promise<boolean>;
  /** @returns the pause before the next poll, in ms */
  onFailure(source: Source, error: unknown, failureCount: number): number;
}

interface Loop {
  polling: Promise<void> | undefined;
  failureCount: number;
}

export class PollLoops<Source> {
  readonly #options: PollLoopsOptions<Source>;
  readonly #ending = new AbortController();
  readonly #loops = new Map<Source, Loop>();

  constructor(options: PollLoopsOptions<Source>) {
    this.#options = options;
  }

  /** Polls these sources from now on. */
  cover(sources: Iterable<Source>): void {
    const wanted = new Set(sources);
    for (const source of this.#loops.keys()) if (!wanted.has(source)) this.#loops.delete(source);
    for (const source of wanted) this.add(source);
    queueMicrotask(() => this.resume());
  }

  /** Polls this source from the next `resume` on. */
  add(source: Source): void {
    if (!this.#loops.has(source)) this.#loops.set(source, { polling: undefined, failureCount: 0 });
  }

  resume(): void {
    if (this.#ending.signal.aborted) return;
    for (const [source, loop] of this.#loops) {
      if (loop.polling !== undefined || this.#options.hasRoom?.(source) === false) continue;
      loop.polling = this.#pollOnce(source, loop).then(() => {
        loop.polling = undefined;
        this.resume();
      });
    }
  }

  /** Starts no more polls. Resolves once those in flight have ended, as they do when their connections close. */
  async end(): Promise<void> {
    this.#ending.abort();
    await Promise.all(Array.from(this.#loops.values(), ({ polling }) => polling));
  }

  async #pollOnce(source: Source, loop: Loop): Promise<void> {
    const { clock, pause, poll, onFailure } = this.#options;
    const { signal } = this.#ending;
    const startMs = clock.monotonicMs();
    let pauseMs = 0;
    try {
      if (!await poll(source)) pauseMs = startMs + MIN_EMPTY_POLL_MS - clock.monotonicMs();
      loop.failureCount = 0;
    } catch (error) {
      if (!signal.aborted) pauseMs = onFailure(source, error, ++loop.failureCount);
    }
    if (pauseMs > 0) await pause(pauseMs, signal);
  }
}
