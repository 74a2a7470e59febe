// SPDX-License-Identifier: Apache-2.0
/** Remarks for the result of a change that names one broker, and that the catalog makes on every set. */
import { isDeepStrictEqual } from "node:util";
import type { BrokerChoice, Cluster } from "../../admin/cluster.ts";
import type { GroupChange } from "../../admin/groups/group_changes.ts";
import type { TopicChange } from "../../admin/topics/topic_changes.ts";
import { isSharedGroup } from "../../protocol/shared_groups.ts";
import { followsCatalog } from "../../admin/catalog/home.ts";

export async function groupReachRemark(cluster: Cluster, choice: BrokerChoice, change: GroupChange) {
  if (choice.broker === undefined || !isSharedGroup(change.group)) return "";
  if (await cluster.catalogSet() === undefined) return "";
  const follows = await followsCatalog(change.brokers[0].broker).catch(() => false);
  return follows ? " The catalog passes that on to every set." : "";
}

/** A topic's queues and permission stay each set's own. */
export function topicReachRemark(choice: BrokerChoice, change: TopicChange): string {
  const [{ before, after }] = change.brokers;
  const isShared = before?.catalogId !== undefined && !isDeepStrictEqual(before.attributes, after.attributes);
  return choice.broker !== undefined && isShared ? " The catalog passes its attributes on to every set." : "";
}
