// SPDX-License-Identifier: Apache-2.0
/**
 * Decides whether a member may be master. One that may not sends no heartbeats, so no controller considers it.
 * A controller can still have elected it just before a power cut, which makes it the whole in-sync set.
 * It then compares its log with those of all other members, and hands over to one that has more.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { SetState } from "../../../protocol/bodies/sync_state.ts";
import { compareEnds, type LogEnd, logEndOf } from "../log_shipping/controlled/epochs.ts";
import type { MemberRole } from "./member_role.ts";

const logger = getLogger(["rmq", "member"]);

/** After a power failure, the other members may take this long to boot. */
const WAIT_MS = 30_000;
const CRASHED = "this machine has crashed and may have lost messages";
const WAITING = `${CRASHED}, so it waits ${WAIT_MS / 1000} s for the other members`;

export interface OtherMembers {
  /** By member id; undefined for one that does not answer. */
  logEnds(): Promise<ReadonlyMap<number, LogEnd | undefined>>;
  /** Has a member outside the in-sync set elected, unless the set has left this epoch. */
  handOver(id: number, epoch: number): Promise<unknown>;
}

export class Candidacy {
  readonly #clock: Clock;
  readonly #others: OtherMembers;
  #aloneSinceMs: number | undefined;
  /** When another member last showed a longer log. */
  #behindMs = -Infinity;
  #doubt = WAITING;

  constructor(clock: Clock, others: OtherMembers) {
    this.#clock = clock;
    this.#others = others;
  }

  /** Why the member must not be master now; undefined if it may. */
  obstacle(
    { store, note }: MemberRole,
    id: number,
    inSync: readonly number[] | undefined,
  ): string | undefined {
    if (store.refusal?.reason === "SYNC_FAILED" && hasOthers(id, inSync)) return store.refusal.message;
    return note.mayLackEnd ? this.#doubt : undefined;
  }

  /**
   * Ends the doubt about a log that may have lost its end, if no other member can have more.
   * @param state undefined if the controller has no usable record
   * @throws ResponseError if a write fails
   */
  async review(role: MemberRole, id: number, state: SetState | undefined): Promise<void> {
    if (!role.note.mayLackEnd) return;
    const doubt = await this.#findDoubt(role, id, state);
    if (doubt === undefined) role.note.clearDoubt();
    else this.#doubt = doubt;
  }

  async #findDoubt(role: MemberRole, id: number, state: SetState | undefined): Promise<string | undefined> {
    const { store, epochs, following } = role;
    const inSync = state?.syncStateSet;
    if (epochs.entries.length === 0) {
      // Outside the set it is a new member.
      if (inSync?.includes(id) === false) return undefined;
      if (hasOthers(id, inSync)) return "this broker has lost its log, and waits for another member";
    }
    const nowMs = this.#clock.monotonicMs();
    this.#aloneSinceMs = following?.isFollowing ? nowMs : this.#aloneSinceMs ?? nowMs;
    const hasWaited = nowMs - this.#aloneSinceMs >= WAIT_MS;
    // While another member is master, logs may grow, and that master decides who is in sync.
    const isVacant = (state?.master?.id ?? id) === id;
    if (state !== undefined && (isVacant || hasWaited)) {
      const ends = [...await this.#others.logEnds()];
      const own = logEndOf({ epochs: epochs.entries, endOffset: store.writtenOffset });
      const [ahead] = ends.flatMap(([other, end]) =>
        end !== undefined && end.epoch >= 0 && compareEnds(end, own) > 0 &&
          (isVacant || inSync!.includes(other))
          ? [{ other, end }]
          : []
      ).sort((a, b) => compareEnds(b.end, a.end));
      const isComplete = ends.every(([, end]) => end !== undefined);
      if (ahead === undefined && isComplete) return undefined;
      if (ahead !== undefined) this.#behindMs = nowMs;
      if (ahead !== undefined && (isComplete || hasWaited)) {
        return await this.#yieldTo(ahead.other, id, state);
      }
    }
    if (!hasWaited || nowMs - this.#behindMs < WAIT_MS) return WAITING;
    logger.error(
      "not all members are back: this one can be elected, without the messages that it had not flushed",
    );
    return undefined;
  }

  async #yieldTo(other: number, id: number, { syncStateSet, masterEpoch }: SetState): Promise<string> {
    const doubt = `${CRASHED}, and member ${other} has more`;
    if (syncStateSet.includes(other) || !syncStateSet.includes(id)) return doubt;
    return await this.#others.handOver(other, masterEpoch).then(
      () => doubt,
      (error) => `${doubt}, but the controller does not elect it (${messageOf(error)})`,
    );
  }
}

function hasOthers(id: number, inSync: readonly number[] | undefined): boolean {
  return inSync?.some((member) => member !== id) ?? true;
}
