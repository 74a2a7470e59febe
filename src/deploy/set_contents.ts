// SPDX-License-Identifier: Apache-2.0
/** What clients would miss if a set were removed. */
import { drainedBrokers } from "../admin/brokers/broker_drain.ts";
import type { Broker, Cluster } from "../admin/cluster.ts";
import { lagOf } from "../admin/groups/group_facts.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import { printable } from "../base/text/printable.ts";
import { isSystemGroup, isSystemTopic } from "../protocol/topic_name.ts";
import { runtimeInfo } from "../requests/brokers.ts";
import { allConsumeStats } from "../requests/offsets.ts";
import { topicConfigs, topicStats } from "../requests/topics.ts";

/** One sentence for each thing; none if the set is drained and empty. */
export async function contentsOf(cluster: Cluster, name: string): Promise<string[]> {
  const masters = await cluster.masters();
  const master = masters.find((one) => one.name === name);
  if (master === undefined) return ["it has no master, so its messages are unknown"];
  const isDrained = (await drainedBrokers(cluster)).includes(name);
  return [
    ...isDrained ? [] : [`producers are still routed to it; run \`${rmqCommand`broker drain ${name}`}\``],
    ...await backlogs(master),
    ...waitingMessages(await runtimeInfo(master)),
    ...await topicContents(master, masters.filter((one) => one !== master)),
  ].map(printable);
}

/** Unlike a drain, this also counts the groups that are offline. */
async function backlogs(master: Broker): Promise<string[]> {
  return [...(await allConsumeStats(master)).groups].flatMap(([group, byTopic]) => {
    const positions = byTopic.flatMap(({ offsetTable }) => offsetTable.map(([, position]) => position));
    const count = positions.reduce((sum, position) => sum + lagOf(position).lag, 0);
    return count > 0 && !isSystemGroup(group) ? `the group ${group} has not consumed ${count} messages` : [];
  });
}

function waitingMessages(info: ReadonlyMap<string, string>): string[] {
  const delayed = [...info].filter(([key]) => key.startsWith("scheduleMessageOffset_"))
    .map(([, value]) => value.split(",").map(Number)).map(([offset, maxOffset]) => maxOffset - offset);
  const counts = [
    ...delayed,
    ...["timerCongestNum", "timerOffsetBehind"].map((key) => Number(info.get(key) ?? 0)),
  ];
  const scheduledCount = counts.reduce((sum, count) => sum + count, 0);
  const openCount = Number(info.get("openTransactionCount") ?? 0);
  return [
    ...scheduledCount > 0 ? [`${scheduledCount} messages wait for their time`] : [],
    ...openCount > 0 ? [`${openCount} transactions are open`] : [],
  ];
}

async function topicContents(master: Broker, others: readonly Broker[]): Promise<string[]> {
  const elsewhere = new Set(
    (await Promise.all(others.map(topicConfigs))).flatMap((table) => [...table.keys()]),
  );
  const found: string[] = [];
  for (const topic of (await topicConfigs(master)).keys()) {
    if (topic.startsWith("%DLQ%")) {
      const queues = [...(await topicStats(master, topic))?.offsetTable ?? []];
      if (queues.some(([, { minOffset, maxOffset }]) => maxOffset > minOffset)) {
        found.push(`${topic} has dead letters`);
      }
    } else if (
      !elsewhere.has(topic) && !isSystemTopic(topic) && !topic.startsWith("%RETRY%") && topic !== master.name
    ) {
      found.push(`no other set has the topic ${topic}`);
    }
  }
  return found;
}
