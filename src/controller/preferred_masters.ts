// SPDX-License-Identifier: Apache-2.0
/**
 * Returns a set's master to its member with the lowest `brokerElectionPriority`, so that masters stay spread over
 * machines. Such an election is as safe as an operator's: the member is in the in-sync set.
 */
import type { Clock } from "../base/loop/clock.ts";
import { Fitness } from "../protocol/headers/controller.ts";
import { nextEpoch, ORDERED } from "./elections.ts";
import type { SetRecord } from "./record.ts";
import { type KnownView, sightingOf, type View } from "./view.ts";

export class PreferredMasters {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #epochs = new Map<string, number>();
  /** By set: since when its preferred member could take over without interruption. */
  readonly #waiting = new Map<string, { id: number; sinceMs: number }>();

  /** @param delayMs 0: masters never return */
  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  /** Whether an election is going to be due. */
  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** The election that is due, if any. Call it for every set in every round. */
  review(view: View): SetRecord | undefined {
    const { brokerName, record } = view;
    if (this.#delayMs === 0 || record === undefined) return undefined;
    // Clients with an old route retry on another set, whose master must then stay until they have polled.
    if (this.#epochs.get(brokerName) !== record.epoch) this.#waiting.clear();
    this.#epochs.set(brokerName, record.epoch);

    const known = { ...view, record };
    const id = betterMaster(known);
    if (id === undefined) {
      this.#waiting.delete(brokerName);
      return undefined;
    }
    const nowMs = this.#clock.monotonicMs();
    if (this.#waiting.get(brokerName)?.id !== id) this.#waiting.set(brokerName, { id, sinceMs: nowMs });
    if (nowMs - this.#waiting.get(brokerName)!.sinceMs < this.#delayMs) return undefined;
    this.#waiting.clear();
    return nextEpoch(known, id, "the preferred member is in sync again");
  }
}

function betterMaster(view: KnownView): number | undefined {
  const { phase, master, inSync, election } = view.record;
  // An operator who moved the master away is about to stop that member.
  if (phase !== "running" || election?.reason === ORDERED) return undefined;
  const healthy = inSync.flatMap((id) => {
    const { own, losses = [] } = sightingOf(view, id) ?? {};
    return own?.isFresh && losses.length === 0 ? [{ id, ...own }] : [];
  });
  const current = healthy.find(({ id }) => id === master);
  const [best] = healthy.filter(({ fitness }) => fitness === Fitness.FIT).sort((a, b) =>
    a.priority - b.priority
  );
  return current !== undefined && best !== undefined && best.priority < current.priority
    ? best.id
    : undefined;
}
