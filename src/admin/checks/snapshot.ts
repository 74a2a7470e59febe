// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../base/loop/in_parallel.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { allConsumeStats } from "../../requests/offsets.ts";
import { topicStats } from "../../requests/topics.ts";
import type { BrokerChoice, Cluster } from "../cluster.ts";
import {
  addLag,
  behindMs,
  consumedCountOf,
  deliveredCountOf,
  type Lag,
  lagOf,
  membershipOf,
  NO_LAG,
} from "../groups/group_facts.ts";
import { addedByGroup, lagOfStatus, mqttStatuses } from "../groups/group_status.ts";
import { byName, matcher } from "../names.ts";
import { topicFacts } from "../topics/topic_facts.ts";

export interface SnapshotChoice extends BrokerChoice {
  readonly pattern?: string;
  /** Include system topics and groups. */
  readonly all?: boolean;
}

/** The state of topics and groups at one moment. */
export interface Snapshot {
  readonly takenMs: number;
  readonly wallMs: number;
  readonly topics: ReadonlyMap<string, TopicState>;
  readonly groups: ReadonlyMap<string, GroupState>;
}

interface TopicState {
  /** Sum of the queues' max offsets. */
  readonly written: number;
  readonly messages: number;
  readonly lastMessageMs: number;
}

interface GroupState extends Lag {
  readonly members: number;
  /** Sum of the consumer offsets. */
  readonly consumed: number;
  /** Messages delivered since the brokers opened; undefined unless all report it. */
  readonly delivered?: number | undefined;
  /** The delivery rate reported by brokers, over the last minute. */
  readonly deliveredPerSecond: number;
  readonly isMqtt?: true;
}

export async function takeSnapshot(cluster: Cluster, choice: SnapshotChoice): Promise<Snapshot> {
  const isWanted = matcher(choice.pattern);
  const topics = await topicStates(cluster, choice, isWanted);
  const groups = await groupStates(cluster, choice, isWanted);
  return { takenMs: performance.now(), wallMs: Date.now(), topics, groups };
}

async function topicStates(cluster: Cluster, choice: SnapshotChoice, isWanted: (name: string) => boolean) {
  const facts = (await topicFacts(cluster, choice))
    .filter(({ topic, kind }) => isWanted(topic) && (choice.all || kind === "user"));
  const pairs = facts.flatMap(({ topic, configs }) => configs.map(([broker]) => ({ topic, broker })));
  const tables = await inParallel(pairs, async ({ topic, broker }) => {
    return [topic, await cluster.attempt(broker, () => topicStats(broker, topic))] as const;
  });
  const states = new Map<string, TopicState>();
  for (const [topic, table] of tables) {
    let { written, messages, lastMessageMs } = states.get(topic) ??
      { written: 0, messages: 0, lastMessageMs: 0 };
    for (const [, { minOffset, maxOffset, lastUpdateTimestamp }] of table?.offsetTable ?? []) {
      written += maxOffset;
      messages += maxOffset - minOffset;
      lastMessageMs = Math.max(lastMessageMs, lastUpdateTimestamp);
    }
    states.set(topic, { written, messages, lastMessageMs });
  }
  return states;
}

async function groupStates(cluster: Cluster, choice: SnapshotChoice, isWanted: (name: string) => boolean) {
  const brokers = await cluster.readers(choice);
  const sums = new Map<string, Omit<GroupState, "members">>();
  for (const [, { groups }] of await cluster.each(brokers, (one) => allConsumeStats(one, isWanted))) {
    for (const [group, byTopic] of groups) {
      if (!isWanted(group) || (!choice.all && isSystemGroup(group))) continue;
      let { consumed, delivered, deliveredPerSecond, ...lag } = sums.get(group) ??
        { ...NO_LAG, consumed: 0, delivered: 0, deliveredPerSecond: 0 };
      const more = deliveredCountOf(byTopic);
      delivered = delivered === undefined || more === undefined ? undefined : delivered + more;
      for (const { consumeTps } of byTopic) deliveredPerSecond += consumeTps;
      for (const [, position] of byTopic.flatMap(({ offsetTable }) => offsetTable)) {
        lag = addLag(lag, { ...lagOf(position), inFlight: 0 });
        consumed += consumedCountOf(position);
      }
      sums.set(group, { ...lag, consumed, delivered, deliveredPerSecond });
    }
  }
  const states = await inParallel([...sums], async ([group, sum]) => {
    const { members } = await membershipOf(cluster, brokers, group);
    return [group, { ...sum, members: members.length }] as const;
  });
  const statuses = (await cluster.each(brokers, mqttStatuses)).flatMap(([, statuses]) => statuses);
  const ofMqtt = addedByGroup(statuses).filter(({ group }) => isWanted(group)).map(
    (status) => {
      const figures = {
        ...lagOfStatus(status),
        members: status.memberCount,
        consumed: 0,
        deliveredPerSecond: 0,
      };
      return [status.group, { ...figures, isMqtt: true }] as const;
    },
  );
  return new Map<string, GroupState>([...states, ...ofMqtt]);
}

/** Rates between two snapshots. */
export interface TopRates {
  readonly inPerSecond: number;
  readonly outPerSecond: number;
  readonly lag: number;
  /** Time between the snapshots; 0 if there is only one so far. */
  readonly measuredMs: number;
  readonly topics: readonly TopicRate[];
  readonly groups: readonly GroupRate[];
}

export interface TopicRate {
  readonly topic: string;
  readonly inPerSecond: number;
  readonly messages: number;
  readonly lastMessageMs: number;
}

export interface GroupRate {
  readonly group: string;
  readonly members: number;
  readonly lag: number;
  /** Deliveries. With Apache brokers: the commit rate, or their own average if the window is too short. */
  readonly outPerSecond: number;
  /** Negative while the group catches up. */
  readonly lagPerSecond: number;
  readonly behindMs: number | null;
  /** Brokers count no deliveries for an MQTT session or share, so its `outPerSecond` is 0. */
  readonly isMqtt?: true;
}

/** Consumers commit this often, so offsets give no rate over a shorter window. */
const COMMIT_INTERVAL_MS = 5000;

/** @param groupsBefore an older baseline for groups, whose offsets advance in bursts */
export function topRates(before: Snapshot, now: Snapshot, groupsBefore: Snapshot = before): TopRates {
  const measuredMs = now.takenMs - before.takenMs;
  const groupsMs = now.takenMs - groupsBefore.takenMs;
  const rate = (change: number, ms: number) => ms > 0 ? change * 1000 / ms : 0;
  // Offsets shrink only after a deletion or reset.
  const growth = (value: number, old: number | undefined) => Math.max(0, value - (old ?? value));
  const topics = [...now.topics].map(([topic, state]): TopicRate => ({
    topic,
    inPerSecond: rate(growth(state.written, before.topics.get(topic)?.written), measuredMs),
    messages: state.messages,
    lastMessageMs: state.lastMessageMs,
  })).sort((a, b) => b.inPerSecond - a.inPerSecond || byName(a.topic, b.topic));
  const groups = [...now.groups].map(([group, state]): GroupRate => {
    const old = groupsBefore.groups.get(group);
    const committed = rate(growth(state.consumed, old?.consumed), groupsMs);
    const estimated = groupsMs > COMMIT_INTERVAL_MS ? committed : state.deliveredPerSecond;
    const { delivered } = state;
    return {
      group,
      members: state.members,
      lag: state.lag,
      outPerSecond: delivered === undefined ? estimated : rate(growth(delivered, old?.delivered), groupsMs),
      lagPerSecond: rate(state.lag - (old ?? state).lag, groupsMs),
      behindMs: behindMs(state, now.wallMs) ?? null,
      ...state.isMqtt && { isMqtt: true },
    };
  }).sort((a, b) => b.lag - a.lag || b.outPerSecond - a.outPerSecond || byName(a.group, b.group));
  return {
    inPerSecond: topics.reduce((sum, one) => sum + one.inPerSecond, 0),
    outPerSecond: groups.reduce((sum, one) => sum + one.outPerSecond, 0),
    lag: groups.reduce((sum, one) => sum + one.lag, 0),
    measuredMs: Math.round(measuredMs),
    topics,
    groups,
  };
}
