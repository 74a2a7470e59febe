// SPDX-License-Identifier: Apache-2.0
import type { SyncStateSet } from "../../../protocol/bodies/sync_state.ts";

const NONE: readonly number[] = [];

/**
 * What a master knows of its in-sync set. It waits for every member that the controller may consider electable:
 * those of the last known set, and those of every request that may have taken effect since. A timeout settles
 * nothing, nor does a read that shows the old set epoch, because the request may still arrive.
 */
export class KnownSet {
  #known: SyncStateSet;
  /** The request in flight. */
  #asked: readonly number[] = [];
  /** Members of the requests without an answer. */
  #unanswered = new Set<number>();
  #electable: readonly number[];

  constructor(elected: SyncStateSet) {
    this.#known = elected;
    this.#electable = elected.syncStateSet;
  }

  get members(): readonly number[] {
    return this.#known.syncStateSet;
  }

  get setEpoch(): number {
    return this.#known.syncStateSetEpoch;
  }

  /** Members outside the set that stay electable as long as nothing more is confirmed. */
  get eligible(): readonly number[] {
    return this.#known.eligible ?? NONE;
  }

  /** Includes the master, but not the `eligible` members. */
  get electable(): readonly number[] {
    return this.#electable;
  }

  /** Call before the request is sent; one at a time. */
  ask(wanted: readonly number[]): void {
    this.#asked = wanted;
    this.#update();
  }

  /** The controller has stated that the request in flight changed nothing. */
  onRefused(): void {
    this.#asked = [];
    this.#update();
  }

  onUnanswered(): void {
    for (const id of this.#asked) this.#unanswered.add(id);
    this.#asked = [];
  }

  /** A higher set epoch settles all requests, since they name the old one. @returns whether it is higher */
  learn(stated: SyncStateSet): boolean {
    if (stated.syncStateSetEpoch <= this.setEpoch) return false;
    this.#known = stated;
    this.#unanswered.clear();
    this.onRefused();
    return true;
  }

  #update(): void {
    this.#electable = [...new Set([...this.members, ...this.#asked, ...this.#unanswered])];
  }
}
