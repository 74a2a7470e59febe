// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../src/base/loop/clock.ts";
import { ABSENT, type Engine, type Entry } from "../../src/controller/engine.ts";

/** What happens to one call. By default it takes effect and is answered at once. */
export interface Outcome {
  /** Until the call takes effect; Infinity loses it. */
  readonly requestMs?: number;
  /** From then until its answer; Infinity loses the answer. */
  readonly answerMs?: number;
}

/** A call without an answer by then rejects, but can still take effect. */
export const ENGINE_TIMEOUT_MS = 2500;

/** etcd as a linearizable map in memory. Each client reaches it over a link that can be slow or lossy. */
export class MemoryEngine {
  readonly #clock: Clock;
  readonly #leases = new Map<string, { ttlMs: number; timer: Timer }>();
  #entries = new Map<string, Entry & { lease?: string | undefined }>();
  #counter = 0;
  /** Called after every successful swap. */
  onSwap: (key: string, value: string) => void = () => {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A client for one controller. `outcome` is asked for every call. */
  connect(outcome: (operation: keyof Engine) => Outcome = () => ({})): Engine {
    const call = <T>(operation: keyof Engine, effect: () => T) => this.#call(outcome(operation), effect);
    return {
      read: (keys) =>
        call(
          "read",
          () =>
            [...this.#entries.values()].filter(({ key }) =>
              keys.some((wanted) => wanted.endsWith("/") ? key.startsWith(wanted) : key === wanted)
            ),
        ),
      swap: (key, revision, value) =>
        call("swap", () => {
          if ((this.#entries.get(key)?.revision ?? ABSENT) !== revision) return false;
          this.set(key, value);
          this.onSwap(key, value);
          return true;
        }),
      grant: (ttlSeconds) => call("grant", () => this.#prolong(String(++this.#counter), ttlSeconds * 1000)),
      renew: (id) =>
        call("renew", () => {
          const lease = this.#leases.get(id);
          if (lease !== undefined) this.#prolong(id, lease.ttlMs);
          return lease !== undefined;
        }),
      put: (key, value, lease) =>
        call("put", () => {
          if (!this.#leases.has(lease)) throw new Error("requested lease not found");
          this.set(key, value, lease);
        }),
      revoke: (lease) => call("revoke", () => this.#end(lease)),
    };
  }

  get(key: string): string | undefined {
    return this.#entries.get(key)?.value;
  }

  set(key: string, value: string, lease?: string): void {
    this.#entries.set(key, { key, value, revision: String(++this.#counter), lease });
  }

  /** Ends all leases early. */
  endLeases(): void {
    for (const lease of [...this.#leases.keys()]) this.#end(lease);
  }

  /** Restarts the time of all leases, as a new leader of etcd does. */
  prolongLeases(): void {
    for (const [id, { ttlMs }] of [...this.#leases]) this.#prolong(id, ttlMs);
  }

  /** Returns a function that restores the present records. */
  backUp(): () => void {
    const entries = [...this.#entries].filter(([, { lease }]) => lease === undefined);
    return () => {
      this.endLeases();
      this.#entries = new Map(entries);
    };
  }

  #prolong(id: string, ttlMs: number): string {
    this.#leases.get(id)?.timer.cancel();
    this.#leases.set(id, { ttlMs, timer: this.#clock.after(ttlMs, () => this.#end(id)) });
    return id;
  }

  #end(id: string): void {
    this.#leases.get(id)?.timer.cancel();
    this.#leases.delete(id);
    for (const { key, lease } of [...this.#entries.values()]) if (lease === id) this.#entries.delete(key);
  }

  #call<T>({ requestMs = 0, answerMs = 0 }: Outcome, effect: () => T): Promise<T> {
    const later = (ms: number, step: () => void) => {
      if (ms === 0) step();
      else if (ms < Infinity) this.#clock.after(ms, step);
    };
    return new Promise((resolve, reject) => {
      if (requestMs + answerMs >= ENGINE_TIMEOUT_MS) {
        later(ENGINE_TIMEOUT_MS, () => reject(new Error("the engine does not answer")));
      }
      later(requestMs, () => {
        try {
          const result = effect();
          later(answerMs, () => resolve(result));
        } catch (error) {
          later(answerMs, () => reject(error));
        }
      });
    });
  }
}
