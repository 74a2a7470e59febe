// SPDX-License-Identifier: Apache-2.0
/** Decides whether a member may be elected. One that may not sends no heartbeats, so no controller considers it. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import type { Seat } from "./seat.ts";

const logger = getLogger(["rmq", "member"]);

/** After a power failure, the other members may take this long to boot. */
const WAIT_MS = 30_000;

export class Candidacy {
  readonly #clock: Clock;
  #aloneSinceMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Why the member must not be elected now; undefined if it may.
   * @param inSync undefined if the controller has no usable record
   * @throws ResponseError if a write fails
   */
  obstacle(seat: Seat, id: number, inSync: readonly number[] | undefined): string | undefined {
    const { store, note, epochs, following } = seat;
    const hasOthers = inSync?.some((member) => member !== id) ?? true;
    if (store.refusal?.reason === "SYNC_FAILED" && hasOthers) return store.refusal.message;
    if (!note.mayLackEnd) return undefined;
    if (epochs.entries.length === 0) {
      // Outside the set it is a new member.
      if (hasOthers && (inSync?.includes(id) ?? true)) {
        return "this broker has lost its log, and waits for another member";
      }
    } else if (hasOthers) {
      const nowMs = this.#clock.monotonicMs();
      this.#aloneSinceMs = following?.isFollowing ? nowMs : this.#aloneSinceMs ?? nowMs;
      if (nowMs - this.#aloneSinceMs < WAIT_MS) {
        return `this machine has crashed and may have lost messages, so it waits ${
          WAIT_MS / 1000
        } s for another member`;
      }
      logger.error(
        "no other member is back: this one can be elected, without the messages that it had not flushed",
      );
    }
    note.clearDoubt();
    return undefined;
  }
}
