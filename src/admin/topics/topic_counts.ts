// SPDX-License-Identifier: Apache-2.0
/** What a topic holds, and which groups consume it. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { ACCEPTS_PARTIAL } from "../../protocol/visibility.ts";
import { tryJson } from "../../requests/ask.ts";
import { type Broker, brokersOf, Cluster } from "../cluster.ts";
import { groupsBoundTo } from "../../requests/groups.ts";
import { byName } from "../names.ts";
import type { TopicFacts } from "./topic_facts.ts";
import { groupsOfTopic, topicStats } from "../../requests/topics.ts";
import type { TopicStatsTable } from "../../protocol/bodies/topic_stats.ts";
import {
  type TopicExtras,
  type TopicExtrasList,
  topicExtrasRequest,
} from "../../protocol/bodies/whereabouts.ts";
import { RequestCode } from "../../protocol/request_code.ts";

export interface TopicCounts {
  readonly messages: number;
  /** The rate that brokers report; Apache 4.9 reports none. */
  readonly inPerSecond: number;
  /** 0 if there are no messages. */
  readonly lastMessageMs: number;
}

export async function countTopics(
  cluster: Cluster,
  topics: readonly TopicFacts[],
): Promise<Map<string, TopicCounts>> {
  const pairs = topics.flatMap(({ topic, configs }) => configs.map(([broker]) => ({ topic, broker })));
  const tables = await inParallel(pairs, async ({ topic, broker }) => {
    return [topic, await cluster.attempt(broker, () => topicStats(broker, topic))] as const;
  });
  const counts = new Map<string, TopicCounts>();
  for (const [topic, table] of tables) {
    if (table === undefined) continue;
    counts.set(topic, added(counts.get(topic), countsOf(table)));
  }
  return counts;
}

export function countsOf({ offsetTable, topicPutTps }: TopicStatsTable): TopicCounts {
  let messages = 0;
  let lastMessageMs = 0;
  for (const [, { minOffset, maxOffset, lastUpdateTimestamp }] of offsetTable) {
    messages += maxOffset - minOffset;
    lastMessageMs = Math.max(lastMessageMs, lastUpdateTimestamp);
  }
  return { messages, inPerSecond: topicPutTps, lastMessageMs };
}

function added(known: TopicCounts | undefined, more: TopicCounts): TopicCounts {
  if (known === undefined) return more;
  return {
    messages: known.messages + more.messages,
    inPerSecond: known.inPerSecond + more.inPerSecond,
    lastMessageMs: Math.max(known.lastMessageMs, more.lastMessageMs),
  };
}

export interface ClusterExtras {
  /** False if no broker tells them, as Apache's don't. */
  readonly isKnown: boolean;
  of(topic: string): TopicExtras;
}

/** The scheduled, undecided, abandoned and settled messages of one topic, or of all. One request for each broker. */
export async function topicExtras(
  cluster: Cluster,
  brokers: readonly Broker[],
  topic?: string,
): Promise<ClusterExtras> {
  const fields = { ...topicExtrasRequest.encode({ topic }), ...ACCEPTS_PARTIAL };
  const lists = await inParallel(brokers, (broker) => {
    return cluster.attempt(
      broker,
      () => tryJson<TopicExtrasList>(broker, RequestCode.GET_TOPIC_EXTRAS, fields),
    );
  });
  const byTopic = Map.groupBy(lists.flatMap((list) => list?.topics ?? []), (extras) => extras.topic);
  return {
    isKnown: lists.some((list) => list !== undefined),
    of(topic) {
      const sum = (kind: keyof TopicExtras) =>
        byTopic.get(topic)?.reduce((total, one) => total + (one[kind] ?? 0), 0) ?? 0;
      return {
        scheduled: sum("scheduled"),
        undecided: sum("undecided"),
        abandoned: sum("abandoned"),
        settled: sum("settled"),
      };
    },
  };
}

/** For JSON: null if no broker tells. */
export function waitingCounts(extras: ClusterExtras, topic: string) {
  const { scheduled, undecided, abandoned } = extras.of(topic);
  return extras.isKnown
    ? { scheduled, undecided, abandoned }
    : { scheduled: null, undecided: null, abandoned: null };
}

/** The offset range of each queue, and the totals. */
export async function topicQueues(cluster: Cluster, { topic, configs }: TopicFacts) {
  const answers = await cluster.each(brokersOf(configs), (broker) => topicStats(broker, topic));
  let totals: TopicCounts = { messages: 0, inPerSecond: 0, lastMessageMs: 0 };
  const queues = [];
  for (const [broker, table] of answers) {
    if (table === undefined) continue;
    totals = added(totals, countsOf(table));
    for (const [{ queueId }, { minOffset, maxOffset, lastUpdateTimestamp }] of table.offsetTable) {
      queues.push({
        broker: broker.name,
        queueId,
        minOffset,
        maxOffset,
        lastMessageMs: lastUpdateTimestamp,
      });
    }
  }
  queues.sort((a, b) => byName(a.broker, b.broker) || a.queueId - b.queueId);
  return { ...totals, queues };
}

/** Current and past subscribers, sorted by name. */
export async function topicGroups(
  cluster: Cluster,
  { topic, messageType, configs }: TopicFacts,
): Promise<string[]> {
  const answers = await cluster.each(brokersOf(configs), async (broker) => [
    ...await groupsOfTopic(broker, topic),
    ...messageType === "LITE" ? await groupsBoundTo(broker, topic) : [],
  ]);
  return [...new Set(answers.flatMap(([, names]) => names))].sort(byName);
}
