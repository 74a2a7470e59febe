// SPDX-License-Identifier: Apache-2.0
/** Promises that must end before something else may happen. Their failures are handled elsewhere. */
export class PendingWork {
  readonly #pending = new Set<Promise<unknown>>();

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  track(promise: Promise<unknown>): void {
    if (this.#pending.has(promise)) return;
    this.#pending.add(promise);
    const remove = () => this.#pending.delete(promise);
    promise.then(remove, remove);
  }

  /** Resolves once the promises that are pending now have ended. */
  settled(): Promise<void> {
    const all = Promise.allSettled(this.#pending).then(() => {});
    // One promise replaces them. Otherwise a burst of detaches would take memory by the square of its size.
    this.#pending.clear();
    this.track(all);
    return all;
  }
}
