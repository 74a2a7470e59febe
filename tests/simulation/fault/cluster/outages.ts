// SPDX-License-Identifier: Apache-2.0
/** Knows when servers are in trouble, and gives the model the few excuses that need it. None allows a loss. */
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { dueMsOf, waits } from "./model/message.ts";
import { sleep } from "./runtime/process.ts";
import type { World } from "./world.ts";

/** By then every client has read the routes again. */
export const ROUTE_REFRESH_MS = 35_000;
/** The slowest sync that began during a fault has ended, and a restarted server serves. */
export const AFTERMATH_MS = 8000;
/** The packets that a fault has held back have arrived. */
const RETRANSMISSION_MS = 1000;
/** How far the progress of delays that a master has saved, or its slaves have copied, can lag. */
const PROGRESS_LAG_MS = 5000;

export class Outages {
  #openCount = 0;
  /** The start and the end of the last series of overlapping outages. */
  #startMs = 0;
  #endMs = -Infinity;
  readonly #setsWithMaster = new Set<string>();

  constructor(readonly world: World) {}

  /** @returns a function that ends the outage */
  begin(): () => void {
    const { model, scheduler } = this.world;
    if (this.isOverFor(AFTERMATH_MS)) this.#startMs = scheduler.elapsedMs;
    this.#openCount++;
    const attempts = model.beginExcuse({
      allows: "early dead letter",
      decision: "lost response",
      covers: () => true,
    });
    const keys = model.beginExcuse({
      allows: "overtaking",
      decision: "failover timeout",
      covers: ({ place }, later) =>
        this.world.servers.sets.length > 1 && place !== undefined && place.broker !== later!.place?.broker,
    });
    return () => {
      this.#openCount--;
      this.#endMs = scheduler.elapsedMs;
      attempts.end(AFTERMATH_MS);
      keys.end(ROUTE_REFRESH_MS);
    };
  }

  /** An outage that is over at once. */
  strike(): void {
    const end = this.begin();
    end();
  }

  /** Tells of a fault of a server or the network, and ends it after a random time. */
  lasts(fault: string, random: SeededRandom, repair: () => void): void {
    const end = this.begin();
    this.world.lasts(fault, random, () => {
      repair();
      end();
    });
  }

  isOverFor(ms: number): boolean {
    return this.#openCount === 0 && this.world.scheduler.elapsedMs >= this.#endMs + ms;
  }

  /** Waits until a request that has failed can't take effect any more. */
  async untilOver(): Promise<void> {
    while (!this.isOverFor(RETRANSMISSION_MS)) await sleep(RETRANSMISSION_MS);
  }

  /** A master stores again the waiting messages that its predecessor stored last. */
  onNewMaster(set: string): void {
    if (!this.#setsWithMaster.has(set)) return void this.#setsWithMaster.add(set);
    const { model, scheduler: { elapsedMs, wallMs } } = this.world;
    const sinceMs = (this.isOverFor(AFTERMATH_MS) ? elapsedMs : this.#startMs) - PROGRESS_LAG_MS;
    model.excuse({
      allows: "duplicate",
      decision: "new master",
      isOnce: true,
      covers: (message) =>
        waits(message) && dueMsOf(message) <= wallMs + model.slackMs &&
        (message.firstServedElapsedMs ?? Infinity) >= sinceMs,
    });
  }
}
