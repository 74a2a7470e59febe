// SPDX-License-Identifier: Apache-2.0
/**
 * Another number of write queues moves keys to other queues. A broker keeps their order only for groups that pop,
 * when a topic that no other set has gains queues (`broker/pop/growth_fence.ts`).
 */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { compareVersions } from "../../base/version.ts";
import { hasOrderedMessages } from "../../protocol/bodies/topic_config.ts";
import { shownRuntimeInfo } from "../../requests/brokers.ts";
import { groupConfigOf } from "../../requests/groups.ts";
import { consumeStats } from "../../requests/offsets.ts";
import { groupsOfTopic } from "../../requests/topics.ts";
import { type Broker, brokersOf, type Cluster } from "../cluster.ts";
import { lagOf } from "../groups/group_facts.ts";
import { exactStatuses, poppingGroups } from "../groups/group_status.ts";
import { byName } from "../names.ts";
import type { TopicChange } from "./topic_changes.ts";
import { oneTopic } from "./topic_facts.ts";

/** The groups whose backlog later messages may overtake after the change. */
export async function reorderedBy(cluster: Cluster, { topic, brokers }: TopicChange): Promise<string[]> {
  const resized = brokers.filter(({ before, after }) =>
    hasOrderedMessages(after) && after.writeQueueNums !== before?.writeQueueNums
  );
  if (resized.length === 0) return [];
  const asking = cluster.asking();
  // A new topic has no holders.
  const holders = await oneTopic(asking, topic, {}).then(({ configs }) => brokersOf(configs), () => []);
  const isFenced = holders.length === 1 &&
    resized.every(({ before, after }) =>
      before !== undefined && after.writeQueueNums > before.writeQueueNums
    ) && await hasGrowthFence(holders[0]);
  const answers = await asking.each(
    holders,
    async (broker) =>
      await inParallel(await groupsOfTopic(broker, topic), async (group) => {
        const { offsetTable } = await consumeStats(broker, group, topic);
        if ([...offsetTable].every(([, position]) => lagOf(position).lag === 0)) return [];
        if (isFenced && (await poppingGroups([broker], group)).has(group)) return [];
        return await ignoresOrder(broker, group, topic).catch(() => false) ? [] : [group];
      }),
  );
  return [...new Set(answers.flatMap(([, groups]) => groups.flat()))].sort(byName);
}

/**
 * Whether the group is seen to pop without order. That is not known of one that is offline or paused, nor of one that
 * pulls, whose client can keep the order without locks.
 */
async function ignoresOrder(broker: Broker, group: string, topic: string): Promise<boolean> {
  const [status] = await exactStatuses(broker, group, topic) ?? [];
  if (status?.mode !== "pop" || status.isOrdered || status.isPaused) return false;
  const isConsuming = status.memberCount > 0 || status.unacknowledged > 0;
  return isConsuming && !(await groupConfigOf(broker, group))?.consumeMessageOrderly;
}

async function hasGrowthFence(broker: Broker): Promise<boolean> {
  const { info } = await shownRuntimeInfo(broker);
  return compareVersions(info.get("rmqVersion") ?? "0.0.0", "0.4.0") >= 0;
}
