// SPDX-License-Identifier: Apache-2.0
/**
 * Which members of a group take queues. The owner of a queue skips what its own filter rejects, so a member gets
 * none while another subscribes to the same and more. Clients ask any broker, so the result follows from the
 * members alone, never from the messages.
 */
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { GroupSubscriptions } from "./group_subscriptions.ts";
import type { SubscriptionSet } from "./subscription_set.ts";

/**
 * Clients share all topics by one list. So that the first member with an added topic does not get every queue of
 * the group, that topic's other queues wait this long for half of the members to have it.
 */
const MINORITY_WAIT_MS = 300_000;

/** Valid until the members or their subscriptions change. Equal calls return the same array. */
export class QueueOwners<Member extends { readonly connection: Connection }> {
  readonly #subscriptions: GroupSubscriptions;
  readonly #widest: readonly Member[];
  readonly #waitsForMore: boolean;
  readonly #byTopic = new Map<string, readonly Member[]>();

  constructor(readonly members: readonly Member[], subscriptions: GroupSubscriptions) {
    this.#subscriptions = subscriptions;
    const sets = subscriptions.connectedSets;
    const widerThan = (set: SubscriptionSet) => sets.filter((other) => other.isWiderThan(set));
    this.#widest = this.#without(sets.filter((set) => widerThan(set).length > 0));
    this.#waitsForMore = this.#widest.length * 2 < members.length &&
      sets.every((set) =>
        widerThan(set).every((wider) => set.topics.every((topic) => set.coversIn(topic, wider)))
      );
  }

  /** For clients that share the queues themselves. @param nowMs by the monotonic clock */
  ofAllTopics(nowMs: number): readonly Member[] {
    const isEarly = nowMs - this.#subscriptions.mixedSinceMs! < MINORITY_WAIT_MS;
    return this.#waitsForMore && isEarly ? this.members : this.#widest;
  }

  /** For clients that ask the broker for their share of a topic. */
  ofTopic(topic: string): readonly Member[] {
    if (isRetryTopic(topic) || !this.#subscriptions.latest.has(topic)) return this.#widest;
    const sets = this.#subscriptions.connectedSets;
    const isNarrower = (set: SubscriptionSet) =>
      sets.some((other) => other.coversIn(topic, set) && !set.coversIn(topic, other));
    const owners = this.#byTopic.get(topic) ?? this.#without(sets.filter(isNarrower));
    this.#byTopic.set(topic, owners);
    return owners;
  }

  #without(sets: readonly (SubscriptionSet | undefined)[]): Member[] {
    return this.members.filter(({ connection }) => !sets.includes(this.#subscriptions.of(connection.id)));
  }
}
