// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../base/loop/in_parallel.ts";
import { nearestName } from "../../base/text/near_name.ts";
import { printable } from "../../base/text/printable.ts";
import { mqttGroupOf } from "../../protocol/mqtt_groups.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { groupConfigOf, groupConfigs, onlineGroup } from "../../requests/groups.ts";
import type { ClientConnection, IdleReason, OnlineGroup } from "../../protocol/bodies/client_connections.ts";
import type { ConsumeStats, GroupQueueOffsets } from "../../protocol/bodies/consume_stats.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { Broker, BrokerChoice, Cluster } from "../cluster.ts";
import { mqttNamesLike } from "../mqtt.ts";
import { byName } from "../names.ts";
import { doesNotExist } from "../checks/sentences.ts";

/** A consumer group across the brokers of a cluster. */
export interface GroupFacts {
  readonly group: string;
  readonly isSystem: boolean;
  readonly configs: readonly (readonly [Broker, GroupConfig])[];
}

/** All groups on the selected brokers, sorted by name. */
export async function groupFacts(cluster: Cluster, choice: BrokerChoice): Promise<GroupFacts[]> {
  const answers = await cluster.each(await cluster.readers(choice), groupConfigs);
  const names = new Set(answers.flatMap(([, configs]) => [...configs.keys()]));
  return [...names].sort(byName).map((group) => ({
    group,
    isSystem: isSystemGroup(group),
    configs: answers.flatMap(([broker, known]) => {
      const config = known.get(group);
      return config === undefined ? [] : [[broker, config] as const];
    }),
  }));
}

/** @throws Error if no selected broker has the group */
export async function oneGroup(cluster: Cluster, group: string, choice: BrokerChoice): Promise<GroupFacts> {
  const answers = await cluster.each(await cluster.readers(choice), (broker) => groupConfigOf(broker, group));
  const configs = answers.flatMap(([broker, config]) =>
    config === undefined ? [] : [[broker, config] as const]
  );
  if (configs.length > 0) return { group, isSystem: isSystemGroup(group), configs };
  throw await noSuchGroup(cluster, group, choice);
}

/** Suggests a group that exists, or an MQTT session or share, which is in no table of groups. */
export async function noSuchGroup(
  cluster: Cluster,
  group: string,
  choice: BrokerChoice,
): Promise<Error> {
  const known = await groupFacts(cluster.asking(), choice).catch(() => []);
  const name = group.replace(/^mqtt_/i, "");
  const brokers = name === group ? [] : await cluster.asking().readers(choice).catch(() => []);
  // The prefix is left out of the comparison, because it would make all short names alike.
  const near = nearestName(name, await mqttNamesLike(brokers, name));
  if (near !== undefined && mqttGroupOf(near) !== group) {
    return new Error(`group ${group} does not exist; did you mean ${printable(mqttGroupOf(near))}?`);
  }
  const none = `${doesNotExist("group", group, known.map((one) => one.group))} See \`rmq group list\`.`;
  return new Error(cluster.nothing(none, `the group ${group} exists`));
}

/** A consumer and the brokers it is connected to. */
export interface GroupMemberFacts extends ClientConnection {
  readonly brokers: readonly string[];
}

/** A group's consumers on all brokers. */
export interface Membership {
  readonly members: readonly GroupMemberFacts[];
  /** From the first broker with a connected consumer; undefined if there is none. */
  readonly online: OnlineGroup | undefined;
}

export async function membershipOf(
  cluster: Cluster,
  brokers: readonly Broker[],
  group: string,
): Promise<Membership> {
  const answers = await inParallel(brokers, async (broker) => {
    return [broker, await cluster.attempt(broker, () => onlineGroup(broker, group))] as const;
  });
  const members = new Map<string, GroupMemberFacts>();
  for (const [broker, online] of answers) {
    let standbyCount = 0;
    for (const connection of online?.connections ?? []) {
      // A process that stands by for another with its id gets a row of its own.
      const key = `${connection.idle === "sharedId" ? ++standbyCount : 0} ${connection.clientId}`;
      const earlier = members.get(key);
      const known = earlier?.brokers.filter((name) => name !== broker.name) ?? [];
      // A member with fixed queues may work at one broker only.
      const worksElsewhere = connection.idle !== undefined && known.length > 0 && earlier?.idle === undefined;
      members.set(key, { ...worksElsewhere ? earlier! : connection, brokers: [...known, broker.name] });
    }
  }
  return {
    members: [...members.values()].sort((a, b) => byName(a.clientId, b.clientId)),
    online: answers.map(([, online]) => online).find((online) => online !== undefined),
  };
}

export const IDLE_TEXTS: Record<IdleReason, readonly [english: string, chinese: string]> = {
  narrower: ["another member subscribes to more", "另一个成员的订阅范围更大"],
  sharedId: ["another process has this client id", "另一个进程使用了相同的客户端 ID"],
};

/** How consumers get their messages. */
export function consumeTypeText(consumeType: string | undefined): string {
  switch (consumeType) {
    case "CONSUME_PASSIVELY":
      return "push";
    case "CONSUME_ACTIVELY":
      return "pull";
    case "CONSUME_POP":
      return "pop";
    default:
      return consumeType?.toLowerCase() || "-";
  }
}

/** A group's backlog. */
export interface Lag {
  /** Messages from the consumer offset on. */
  readonly lag: number;
  /** The part of `lag` that consumers have already pulled; 0 if not reported. */
  readonly inFlight: number;
  /** Store time of the last consumed message; 0 if unknown. */
  readonly lastConsumedMs: number;
  /** Store time of the oldest unfinished message. Apache brokers don't tell. */
  readonly oldestMs?: number;
}

export const NO_LAG: Lag = { lag: 0, inFlight: 0, lastConsumedMs: 0 };

export function lagOf(position: GroupQueueOffsets): Lag {
  const { brokerOffset, consumerOffset, pullOffset, lastTimestamp, nextTimestamp, leasedCount } = position;
  return {
    lag: Math.max(0, brokerOffset - consumedCountOf(position)),
    inFlight: leasedCount ?? Math.max(0, pullOffset - consumerOffset),
    lastConsumedMs: lastTimestamp,
    ...nextTimestamp !== undefined && { oldestMs: nextTimestamp },
  };
}

/** Unlike the consumer offset, this also grows behind a popped message that is not acknowledged. */
export function consumedCountOf({ consumerOffset, pullOffset, pendingCount }: GroupQueueOffsets): number {
  return pendingCount === undefined ? consumerOffset : pullOffset - pendingCount;
}

/** Sums two lags, keeping the older time, which shows how far behind the group is. */
export function addLag(a: Lag, b: Lag): Lag {
  const lag = a.lag + b.lag;
  // If there is a backlog, queues that have caught up say nothing about its age.
  const times = [a, b].filter((one) => lag === 0 || one.lag > 0 && one.lastConsumedMs > 0)
    .map((one) => one.lastConsumedMs);
  const pick = lag === 0 ? Math.max : Math.min;
  return {
    lag,
    inFlight: a.inFlight + b.inFlight,
    lastConsumedMs: times.length === 0 ? 0 : pick(...times),
    ...(a.oldestMs ?? b.oldestMs) !== undefined && { oldestMs: Math.min(waitsSinceMs(a), waitsSinceMs(b)) },
  };
}

/** The age of the oldest unfinished message, or an upper bound; undefined if unknown or there is no lag. */
export function behindMs(lag: Lag, nowMs: number): number | undefined {
  const sinceMs = waitsSinceMs(lag);
  return sinceMs === Infinity ? undefined : Math.max(0, nowMs - sinceMs);
}

/** Infinity if unknown or there is no lag. */
function waitsSinceMs({ lag, lastConsumedMs, oldestMs = lastConsumedMs }: Lag): number {
  return lag > 0 && oldestMs > 0 ? oldestMs : Infinity;
}

/** What a group has been given, which its offsets overstate if it filters; undefined for Apache brokers. */
export function deliveredCountOf(byTopic: readonly ConsumeStats[]): number | undefined {
  if (byTopic.some(({ deliveredCount }) => deliveredCount === undefined)) return undefined;
  return byTopic.reduce((sum, { deliveredCount = 0 }) => sum + deliveredCount, 0);
}
