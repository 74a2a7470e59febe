// SPDX-License-Identifier: Apache-2.0
/** How far consumer groups have read. */
import { type BrokerChoice, brokersOf, Cluster } from "../cluster.ts";
import { addLag, type Lag, lagOf, NO_LAG, oneGroup } from "./group_facts.ts";
import { byName, byQueue } from "../names.ts";
import { allConsumeStats, consumeStats } from "../../requests/offsets.ts";
import type { GroupQueueOffsets } from "../../protocol/bodies/consume_stats.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";

/** A group's lag summed over its topics. */
export interface GroupLag extends Lag {
  readonly group: string;
  readonly outPerSecond: number;
}

/** The lag of every group that has consumer offsets, largest first. */
export async function lagOfAll(cluster: Cluster, choice: BrokerChoice) {
  const brokers = await cluster.readers(choice);
  const lags = new Map<string, GroupLag>();
  for (const [, list] of await cluster.each(brokers, allConsumeStats)) {
    for (const [group, byTopic] of list.groups) {
      const known = lags.get(group) ?? { group, outPerSecond: 0, ...NO_LAG };
      let lag: Lag = known;
      let outPerSecond = known.outPerSecond;
      for (const stats of byTopic) {
        outPerSecond += stats.consumeTps;
        for (const [, offsets] of stats.offsetTable) lag = addLag(lag, { ...lagOf(offsets), inFlight: 0 });
      }
      lags.set(group, { ...lag, group, outPerSecond });
    }
  }
  const sorted = [...lags.values()].sort((a, b) => b.lag - a.lag || byName(a.group, b.group));
  return { brokers, lags: sorted };
}

export type QueueProgress = readonly [MessageQueue, GroupQueueOffsets];

/** A group's offsets by queue, and its lag by topic and in total. */
export async function groupProgress(
  cluster: Cluster,
  group: string,
  choice: BrokerChoice & { topic?: string | undefined },
) {
  const { configs } = await oneGroup(cluster, group, choice);
  const answers = await cluster.each(
    brokersOf(configs),
    (broker) => consumeStats(broker, group, choice.topic),
  );
  const outPerSecond = answers.reduce((sum, [, { consumeTps }]) => sum + consumeTps, 0);
  const queues: QueueProgress[] = answers.flatMap(([, { offsetTable }]) => [...offsetTable])
    .sort(byQueue);
  const topics = new Map<string, Lag>();
  for (const [{ topic }, offsets] of queues) {
    topics.set(topic, addLag(topics.get(topic) ?? NO_LAG, lagOf(offsets)));
  }
  const total = [...topics.values()].reduce(addLag, NO_LAG);
  return { queues, topics, total, outPerSecond };
}
