// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";

/** Repeats a step in the background, with pauses. */
export class Routine {
  readonly #stopping = new AbortController();
  readonly #ended: Promise<void>;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(pauseMs: number, step: () => Promise<unknown>) {
    this.#ended = this.#run(pauseMs, step);
  }

  /** Runs `work` while no step is under way. */
  between<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#turn.then(work);
    this.#turn = result.catch(() => {});
    return result;
  }

  stop(): Promise<void> {
    this.#stopping.abort();
    return this.#ended;
  }

  async #run(pauseMs: number, step: () => Promise<unknown>): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      await this.between(step);
      await setTimeout(pauseMs, undefined, { signal }).catch(() => {});
    }
  }
}
