// SPDX-License-Identifier: Apache-2.0
/** What consumer groups have left to do, summed over their brokers. `group_holdup.ts` says why. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { ConsumeStats } from "../../protocol/bodies/consume_stats.ts";
import {
  type BrokerGroupStatus,
  type GroupStatusList,
  groupStatusRequest,
  type HeadMessage,
  type MemberStatus,
  suspicionOf,
} from "../../protocol/bodies/group_status.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { dlqTopicOf, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ACCEPTS_PARTIAL } from "../../protocol/visibility.ts";
import { tryJson } from "../../requests/ask.ts";
import type { Broker, BrokerChoice, Cluster } from "../cluster.ts";
import { type Lag, lagOf, noSuchGroup } from "./group_facts.ts";
import { groupConfigs, onlineGroup } from "../../requests/groups.ts";
import { jmsHolders } from "./jms_holders.ts";
import { byName } from "../names.ts";
import { allConsumeStats, consumeStats } from "../../requests/offsets.ts";
import { countsOf } from "../topics/topic_counts.ts";
import { topicStats } from "../../requests/topics.ts";

export interface GroupStatus extends Omit<BrokerGroupStatus, "head"> {
  readonly head?: HeadMessage & { readonly broker: string } | undefined;
  /**
   * False if a broker is Apache's or an older rmq, which tells only offsets. It names no head, and omits retries
   * that wait for their time. Its `dead` includes resent letters.
   */
  readonly isExact: boolean;
}

type Choice = BrokerChoice & { readonly topic?: string | undefined };

/** @throws Error if no selected broker has the group */
export async function groupStatus(
  cluster: Cluster,
  group: string,
  choice: Choice = {},
): Promise<GroupStatus> {
  const [status] = await statusesOn(cluster, await cluster.readers(choice), group, choice.topic);
  if (status !== undefined) return status;
  throw await noSuchGroup(cluster, group, choice);
}

/**
 * One group, or all that have consumers, offsets or dead letters, system groups included. Sorted by name. rmq
 * brokers cost one request each.
 */
export async function statusesOn(
  cluster: Cluster,
  brokers: readonly Broker[],
  group?: string,
  topic?: string,
): Promise<GroupStatus[]> {
  const answers = await cluster.each(brokers, async (broker) => {
    return await exactStatuses(broker, group, topic) ?? await estimatedStatuses(broker, group, topic);
  });
  const statuses = addedByGroup(answers.flatMap(([, statuses]) => statuses));
  if (group === undefined) return statuses;
  return await inParallel(statuses, (status) => withJmsHolder(answers.map(([broker]) => broker), status));
}

async function withJmsHolder(brokers: readonly Broker[], status: GroupStatus): Promise<GroupStatus> {
  const { group, head } = status;
  if (head?.state !== "unacknowledged") return status;
  const [client] = await jmsHolders(brokers, group, [head]);
  return client === undefined ? status : { ...status, head: { ...head, client } };
}

/** A broker's shares and stuck sessions of MQTT, which are among all groups of `statusesOn`. They have no offsets. */
export async function mqttStatuses(broker: Broker): Promise<GroupStatus[]> {
  return (await askStatuses(broker, { protocol: "mqtt" }) ?? []).filter(({ mode }) => mode === "mqtt");
}

/** Sums up what several brokers say. Sorted by name. */
export function addedByGroup(statuses: readonly GroupStatus[]): GroupStatus[] {
  const byGroup = Map.groupBy(statuses, (status) => status.group);
  return [...byGroup.values()].map((parts) => parts.reduce(added)).sort((a, b) => byName(a.group, b.group));
}

/** Undefined if the broker is Apache's or an older rmq. */
export function exactStatuses(
  broker: Broker,
  consumerGroup?: string,
  topic?: string,
): Promise<GroupStatus[] | undefined> {
  return askStatuses(broker, { consumerGroup, topic });
}

async function askStatuses(
  broker: Broker,
  { consumerGroup, topic, protocol }: Partial<HeaderOf<typeof groupStatusRequest>>,
): Promise<GroupStatus[] | undefined> {
  const fields = { ...groupStatusRequest.encode({ consumerGroup, topic, protocol }), ...ACCEPTS_PARTIAL };
  const list = await tryJson<GroupStatusList>(broker, RequestCode.GET_GROUP_STATUS, fields);
  return list?.groups.map(({ head, ...status }) => {
    return { ...status, head: head && { ...head, broker: broker.name }, isExact: true };
  });
}

/** The groups that are known to pop, of all or of one. A broker that fails, or is Apache's, adds none. */
export async function poppingGroups(brokers: readonly Broker[], group?: string): Promise<Set<string>> {
  const lists = await inParallel(brokers, (broker) => exactStatuses(broker, group).catch(() => undefined));
  return new Set(
    lists.flatMap((list) => list ?? []).filter(({ mode }) => mode === "pop").map((one) => one.group),
  );
}

async function estimatedStatuses(broker: Broker, group?: string, topic?: string): Promise<GroupStatus[]> {
  const configs = await groupConfigs(broker);
  if (group !== undefined && !configs.has(group)) return [];
  const stats = group === undefined
    ? [...(await allConsumeStats(broker)).groups]
    : [[group, [await consumeStats(broker, group, topic)]] as const];
  const used = stats.filter(([name, byTopic]) => configs.has(name) && byTopic.length > 0);
  return await inParallel(used, ([name, byTopic]) => estimatedStatus(broker, configs.get(name)!, byTopic));
}

async function estimatedStatus(
  broker: Broker,
  { groupName: group, consumeEnable, consumeMessageOrderly }: GroupConfig,
  byTopic: readonly ConsumeStats[],
): Promise<GroupStatus> {
  const online = await onlineGroup(broker, group);
  const letters = await topicStats(broker, dlqTopicOf(group));
  const isBroadcast = online?.messageModel === "BROADCASTING";
  const counts = { ready: 0, unacknowledged: 0, retrying: 0, dead: letters ? countsOf(letters).messages : 0 };
  for (const [{ topic }, position] of isBroadcast ? [] : byTopic.flatMap(({ offsetTable }) => offsetTable)) {
    const { lag, inFlight } = lagOf(position);
    const held = online === undefined ? 0 : Math.min(lag, inFlight);
    counts.unacknowledged += held;
    counts[isRetryTopic(topic) ? "retrying" : "ready"] += lag - held;
  }
  return {
    group,
    ...counts,
    mode: isBroadcast ? "broadcast" : undefined,
    isOrdered: consumeMessageOrderly,
    isPaused: !consumeEnable,
    isAtLimit: false,
    memberCount: online?.connections.length ?? 0,
    isExact: false,
  };
}

export function added(a: GroupStatus, b: GroupStatus): GroupStatus {
  const nowMs = Date.now();
  const oldestMs = Math.min(a.oldestUnacknowledgedMs ?? Infinity, b.oldestUnacknowledgedMs ?? Infinity);
  const [head] = [a.head, b.head].filter((one) => one !== undefined)
    .sort((one, other) =>
      suspicionOf(other, nowMs) - suspicionOf(one, nowMs) || one.storedMs - other.storedMs
    );
  return {
    group: a.group,
    ready: a.ready + b.ready,
    unacknowledged: a.unacknowledged + b.unacknowledged,
    retrying: a.retrying + b.retrying,
    dead: a.dead + b.dead,
    mode: a.mode ?? b.mode,
    isBroadcast: a.isBroadcast || b.isBroadcast,
    members: (a.members ?? b.members) && addedMembers([...a.members ?? [], ...b.members ?? []]),
    isOrdered: a.isOrdered || b.isOrdered,
    isPaused: a.isPaused || b.isPaused,
    isAtLimit: a.isAtLimit || b.isAtLimit,
    stranded: a.stranded && b.stranded
      ? { ...a.stranded, count: a.stranded.count + b.stranded.count }
      : a.stranded ?? b.stranded,
    quota: a.quota ?? b.quota,
    // A consumer connects to all brokers of its topics.
    memberCount: Math.max(a.memberCount, b.memberCount),
    oldestUnacknowledgedMs: oldestMs === Infinity ? undefined : oldestMs,
    head,
    isExact: a.isExact && b.isExact,
  };
}

/** A member has left only if no broker sees it. */
function addedMembers(parts: readonly MemberStatus[]): MemberStatus[] {
  return [...Map.groupBy(parts, ({ clientId }) => clientId).values()].map((same) =>
    same.reduce((a, b) => ({
      clientId: a.clientId,
      ready: a.ready + b.ready,
      unacknowledged: a.unacknowledged + b.unacknowledged,
      retrying: a.retrying + b.retrying,
      keptUntilMs: a.keptUntilMs && b.keptUntilMs && Math.min(a.keptUntilMs, b.keptUntilMs),
    }))
  );
}

/** The members of a broadcasting group: those that are there first, and of these the slowest. */
export function sortedMembers({ members = [] }: GroupStatus): MemberStatus[] {
  const hasLeft = ({ keptUntilMs }: MemberStatus) => Number(keptUntilMs !== undefined);
  return members.toSorted((a, b) =>
    hasLeft(a) - hasLeft(b) || unfinishedCount(b) - unfinishedCount(a) || byName(a.clientId, b.clientId)
  );
}

/** How the group gets its messages; undefined if its brokers can't tell. */
export function modeText({ mode, isBroadcast, isOrdered }: GroupStatus): string | undefined {
  const traits = [isBroadcast && mode === "pop" && "broadcast", isOrdered && "FIFO"];
  return mode && [mode, ...traits.filter(Boolean)].join(", ");
}

/** The backlog of a group that has no offsets. */
export function lagOfStatus(status: GroupStatus): Lag {
  const { unacknowledged: inFlight, oldestUnacknowledgedMs: oldestMs = 0 } = status;
  return { lag: unfinishedCount(status), inFlight, lastConsumedMs: 0, oldestMs };
}

/** The messages that the group has yet to finish. */
export function unfinishedCount({ ready, unacknowledged, retrying }: GroupStatus | MemberStatus): number {
  return ready + unacknowledged + retrying;
}
