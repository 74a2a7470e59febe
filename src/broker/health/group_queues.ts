// SPDX-License-Identifier: Apache-2.0
import { parseLiteQueue } from "../../protocol/lite.ts";
import { normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { PositionSources } from "../diagnostics/positions.ts";

export interface GroupTopic {
  readonly group: string;
  readonly topic: string;
}

export function watchedGroups(sources: PositionSources): IteratorObject<string> {
  return sources.groups.table.groups.keys().filter((group) => isWatched(sources, group));
}

/** True for users' groups, but not for those that broadcast: their clients keep the offsets. */
export function isWatched({ clients }: PositionSources, group: string): boolean {
  return !isSystemGroup(group) && !clients.consumerGroup(group)?.isBroadcast;
}

export function keyOf({ group, topic }: GroupTopic): string {
  return `${topic}@${group}`;
}

/** A retry topic of POP counts for its normal topic. There may be millions of lite topics: they count for their parent. */
export function reportedTopic({ group, topic }: GroupTopic): string {
  return parseLiteQueue(topic)?.parent ?? normalTopicOf(topic, group);
}
