// SPDX-License-Identifier: Apache-2.0
/** Tells the store which topics are compacted (`cleanup.policy=COMPACTION`). */
import { getLogger } from "@logtape/logtape";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { CompactedTopics } from "../../store/compaction/compacted_topics.ts";
import type { Topics } from "./topics.ts";

const logger = getLogger(["rmq", "broker"]);

/** [RMQ CleanupPolicyUtils] */
export function isCompacted({ attributes }: Pick<TopicConfig, "attributes">): boolean {
  return attributes.size > 0 && attributes.get("cleanup.policy") === "COMPACTION";
}

/** @throws StoreCorruptError if the files of a compacted topic are damaged */
export function followCompaction(
  compacted: Pick<CompactedTopics, "add" | "remove" | "topics">,
  topics: Pick<Topics, "table" | "onChange">,
): void {
  for (const config of topics.table.values()) if (isCompacted(config)) compacted.add(config.topicName);
  const attempt = (topic: string, change: () => void) => {
    try {
      change();
    } catch (error) {
      logger.error("the compaction files of {topic} can't be opened or removed: {error}", { topic, error });
    }
  };
  topics.onChange((changed) => {
    for (const topic of compacted.topics()) {
      const config = topics.table.get(topic);
      if (config === undefined || !isCompacted(config)) attempt(topic, () => compacted.remove(topic));
    }
    for (const { topicName } of changed.filter(isCompacted)) {
      attempt(topicName, () => compacted.add(topicName));
    }
  });
}
