// SPDX-License-Identifier: Apache-2.0
/**
 * A proxy is one member of a group, with every filter that its clients have. Brokers then skip no message that one
 * of them wants (`broker/clients/group_subscriptions.ts`).
 */
import type { Clock } from "../base/loop/clock.ts";
import { MAX_SUBSCRIPTIONS_PER_GROUP } from "../broker/clients/heartbeat.ts";
import { filterText } from "../broker/filter/subscription.ts";
import type { ConsumerData } from "../protocol/bodies/heartbeat.ts";
import type { SubscriptionData } from "../protocol/bodies/subscription_data.ts";
import { MAX_FILTERS, RECONNECT_MS } from "../protocol/deploy_guard.ts";

/** Of a group's expressions. Further members add none, so that the heartbeat fits into a frame. */
const MAX_MERGED_LENGTH = 256 << 10;

export class MergedSubscriptions {
  readonly #clock: Clock;
  /** By group and client id: the latest consumers that have lost their connection. */
  readonly #awaited = new Map<string, Map<string, { consumer: ConsumerData; untilMs: number }>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  onConnected(clientId: string, { groupName }: ConsumerData): void {
    this.#awaited.get(groupName)?.delete(clientId);
  }

  onDisconnected(clientId: string, consumer: ConsumerData): void {
    const others = [...this.#awaited.get(consumer.groupName) ?? []].slice(1 - MAX_FILTERS);
    const untilMs = this.#clock.monotonicMs() + RECONNECT_MS;
    this.#awaited.set(consumer.groupName, new Map(others).set(clientId, { consumer, untilMs }));
  }

  awaits(group: string): boolean {
    return Boolean(this.#awaited.get(group)?.size);
  }

  /** One consumer for each group of the connected ones. */
  merge(connected: readonly ConsumerData[]): ConsumerData[] {
    const byGroup = Map.groupBy(connected, ({ groupName }) => groupName);
    for (const [group, awaited] of this.#awaited) {
      const live = [...awaited.values()].filter(({ untilMs }) => untilMs > this.#clock.monotonicMs());
      if (live.length === 0) this.#awaited.delete(group);
      byGroup.get(group)?.push(...live.map(({ consumer }) => consumer));
    }
    return [...byGroup.values()].map((all) => ({
      ...all[0],
      subscriptionDataSet: distinctSubscriptions(all),
    }));
  }
}

function distinctSubscriptions(consumers: readonly ConsumerData[]): SubscriptionData[] {
  const byKey = new Map<string, SubscriptionData>();
  let length = 0;
  for (const { subscriptionDataSet } of consumers) {
    if (length > MAX_MERGED_LENGTH) break;
    for (const data of subscriptionDataSet) {
      const key = `${data.topic} ${filterText(data)}`;
      if (byKey.has(key)) continue;
      length += data.subString.length;
      byKey.set(key, data);
    }
  }
  return [...byKey.values()].slice(0, MAX_SUBSCRIPTIONS_PER_GROUP);
}
