// SPDX-License-Identifier: Apache-2.0
/**
 * The subscriptions of all groups. Those of groups whose members differ are saved: after a restart or a failover,
 * the first member to reconnect would otherwise skip the messages of the others.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { Subscription } from "../filter/subscription.ts";
import { GroupSubscriptions, type SavedSubscriptions } from "./group_subscriptions.ts";
import type { RequestModes } from "./request_modes.ts";

const logger = getLogger(["rmq", "broker"]);

/** Each save waits for the disk. Further changes wait for the next `removeExpired`. */
const MAX_SAVES_PER_PERIOD = 8;
/** Of topics and expressions. One group must leave room for the others. */
const MAX_SAVED_LENGTH = 256 << 10;
const MAX_SAVED_GROUP_LENGTH = 32 << 10;

type Storage = Pick<RequestModes, "mixedGroups" | "setMixedGroups">;

export class SubscriptionTable {
  readonly #clock: Clock;
  readonly #isGuarded: (group: string) => boolean;
  readonly #groups = new Map<string, GroupSubscriptions>();
  #onChange: ((group: string) => void) | undefined;
  #storage: Storage | undefined;
  #isSaved = true;
  #saveCount = 0;

  constructor(clock: Clock, isGuarded: (group: string) => boolean) {
    this.#clock = clock;
    this.#isGuarded = isGuarded;
  }

  get(group: string): GroupSubscriptions | undefined {
    return this.#groups.get(group);
  }

  /** A member's filter; undefined while its group agrees. */
  readonly ownFilterOf = (group: string, connectionId: number, topic: string): Subscription | undefined => {
    const subscriptions = this.#groups.get(group);
    return subscriptions?.isMixed ? subscriptions.filterOf(connectionId, topic) : undefined;
  };

  open(group: string): GroupSubscriptions {
    const opened = this.#groups.get(group) ?? new GroupSubscriptions(group, this.#clock, () => {
      this.#isSaved = false;
      this.#save();
      this.#onChange?.(group);
    });
    this.#groups.set(group, opened);
    return opened;
  }

  /** Forgets a group that has no members, unless some are awaited. */
  close(group: string): void {
    if (this.#groups.get(group)?.sets.length === 0) this.#groups.delete(group);
  }

  /** Calls `listener` when the subscriptions of a group whose members differ have changed. */
  onChange(listener: (group: string) => void): void {
    this.#onChange = listener;
  }

  /** Restores what is saved, and saves changes until the returned function is called. Only for a master. */
  keepIn(storage: Storage): () => void {
    for (const [group, saved] of storage.mixedGroups) this.open(group).restore(saved);
    this.#storage = storage;
    return () => {
      this.#saveCount = 0;
      this.#save();
      this.#storage = undefined;
    };
  }

  /** Takes one step for each group. Call it every few seconds. */
  *removeExpired(hasMembers: (group: string) => boolean): Iterable<void> {
    for (const [group, subscriptions] of this.#groups) {
      subscriptions.removeExpired();
      if (!hasMembers(group)) this.close(group);
      yield;
    }
    this.#saveCount = 0;
    this.#save();
  }

  #save(): void {
    if (this.#isSaved || this.#storage === undefined || this.#saveCount++ >= MAX_SAVES_PER_PERIOD) return;
    const mixed = new Map<string, SavedSubscriptions>();
    let room = MAX_SAVED_LENGTH;
    for (const [group, subscriptions] of this.#groups) {
      if (!subscriptions.isMixed || !this.#isGuarded(group)) continue;
      const length = subscriptions.sets.reduce((sum, { key }) => sum + key.length, 0);
      if (length > Math.min(room, MAX_SAVED_GROUP_LENGTH)) continue;
      room -= length;
      mixed.set(group, subscriptions.save());
    }
    try {
      this.#storage.setMixedGroups(mixed);
      this.#isSaved = true;
    } catch (error) {
      logger.warn("can't save the subscriptions of groups whose members differ, will retry: {error}", {
        error,
      });
    }
  }
}
