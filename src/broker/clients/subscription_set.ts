// SPDX-License-Identifier: Apache-2.0
import type { SubscriptionData } from "../../protocol/bodies/subscription_data.ts";
import { MAX_FILTERS } from "../../protocol/deploy_guard.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { covers } from "../filter/coverage.ts";
import { filterText, Subscription } from "../filter/subscription.ts";

/** All subscriptions of a member. Members that agree share one set. A proxy can have several filters for a topic. */
export class SubscriptionSet {
  readonly byTopic: ReadonlyMap<string, readonly Subscription[]>;
  /** Without retry topics, which clients add themselves. */
  readonly topics: readonly string[];
  /** The same for equal sets. */
  readonly key: string;
  /** The subscriptions of `topics`, for people. */
  readonly text: string;
  readonly #covered = new WeakMap<SubscriptionSet, boolean>();

  constructor(wanted: readonly SubscriptionData[]) {
    this.byTopic = new Map(
      [...Map.groupBy(wanted, ({ topic }) => topic)]
        .map(([topic, all]) => [topic, all.slice(0, MAX_FILTERS).map((data) => new Subscription(data))]),
    );
    this.topics = [...this.byTopic.keys()].filter((topic) => !isRetryTopic(topic));
    this.key = SubscriptionSet.keyOf(wanted);
    this.text = SubscriptionSet.keyOf(wanted.filter(({ topic }) => !isRetryTopic(topic)));
  }

  static keyOf(wanted: readonly SubscriptionData[]): string {
    return wanted.map((data) => `${data.topic}:${filterText(data)}`).sort().join(", ");
  }

  of(topic: string): readonly Subscription[] {
    return this.byTopic.get(topic) ?? [];
  }

  selects(topic: string, properties: ReadonlyMap<string, string>): boolean {
    return this.of(topic).some((subscription) => subscription.selects(properties));
  }

  /** Whether this set selects all of a topic that the other does. */
  coversIn(topic: string, other: SubscriptionSet): boolean {
    return other.of(topic).every((narrow) => this.of(topic).some((wide) => covers(wide, narrow)));
  }

  /** Whether this set selects all that the other does, and more. A member without topics chooses its own queues. */
  isWiderThan(other: SubscriptionSet): boolean {
    return other.topics.length > 0 && this.#covers(other) && !other.#covers(this);
  }

  #covers(other: SubscriptionSet): boolean {
    const isCovered = this.#covered.get(other) ?? other.topics.every((topic) => this.coversIn(topic, other));
    this.#covered.set(other, isCovered);
    return isCovered;
  }
}
