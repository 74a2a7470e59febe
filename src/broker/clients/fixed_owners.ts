// SPDX-License-Identifier: Apache-2.0
/**
 * Members that keep their queues although `queue_owners.ts` leaves them out, as with Java's
 * `AllocateMessageQueueByConfig`. No wider member relieves them, so their pulls must not wait for one for good.
 */
import type { Clock } from "../../base/loop/clock.ts";

/** Six of Java's periodic rebalances, any of which may fail. */
const RELEASE_WAIT_MS = 120_000;
/** A member that pulls less often may have been paused, with no chance to rebalance. */
const MAX_GAP_MS = 35_000;

export class FixedOwners<Member extends object> {
  readonly #clock: Clock;
  readonly #waits = new WeakMap<Member, { readonly sinceMs: number; readonly lastMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  has(member: Member): boolean {
    const wait = this.#waits.get(member);
    return wait !== undefined && wait.lastMs - wait.sinceMs >= RELEASE_WAIT_MS;
  }

  /** A member that should have no queues has pulled, and had to wait for a wider one. */
  noteBlocked(member: Member): void {
    const nowMs = this.#clock.monotonicMs();
    const wait = this.#waits.get(member);
    const sinceMs = wait !== undefined && nowMs - wait.lastMs <= MAX_GAP_MS ? wait.sinceMs : nowMs;
    this.#waits.set(member, { sinceMs, lastMs: nowMs });
  }
}
