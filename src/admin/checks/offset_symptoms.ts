// SPDX-License-Identifier: Apache-2.0
/** What one look at offsets and connections shows of the groups of a broker that can't report its health. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { type GroupSymptom, LATE_MESSAGES } from "../../protocol/bodies/broker_health.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { Broker } from "../cluster.ts";
import { addLag, behindMs, lagOf, NO_LAG } from "../groups/group_facts.ts";
import { onlineGroup } from "../../requests/groups.ts";
import { allConsumeStats } from "../../requests/offsets.ts";

const LATE_MS = 300_000;
/** Each takes a request, so only those with the most lag are checked. */
const MAX_GROUPS = 500;

export async function symptomsFromOffsets(
  broker: Broker,
  configs: ReadonlyMap<string, GroupConfig>,
): Promise<GroupSymptom[]> {
  const backlogs = Array.from((await allConsumeStats(broker)).groups, ([group, byTopic]) => {
    const positions = byTopic.flatMap(({ offsetTable }) => offsetTable);
    const backlog = positions.map(([, position]) => lagOf(position)).reduce(addLag, NO_LAG);
    const topic = positions.find(([, position]) => lagOf(position).lag > 0)?.[0].topic ?? "";
    return { group, topic, count: backlog.lag, ageMs: behindMs(backlog, Date.now()) ?? 0 };
  }).filter(({ group, count }) => count > 0 && !isSystemGroup(group)).sort((a, b) => b.count - a.count);
  const symptoms = await inParallel(
    backlogs.slice(0, MAX_GROUPS),
    async (backlog): Promise<GroupSymptom[]> => {
      if (configs.get(backlog.group)?.consumeEnable === false) return [{ ...backlog, kind: "paused" }];
      const online = await onlineGroup(broker, backlog.group);
      if (online === undefined) return [{ ...backlog, kind: "unattended" }];
      const isLate = online.messageModel !== "BROADCASTING" && backlog.count >= LATE_MESSAGES &&
        backlog.ageMs >= LATE_MS;
      return isLate ? [{ ...backlog, kind: "late" }] : [];
    },
  );
  return symptoms.flat();
}
