// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps a queue readable while it has unconsumed messages, although its topic is to have fewer read queues. The
 * topic's `readQueueNums` is the count in effect, so routes, slaves and every protocol need no rule of their own.
 */
import { getLogger } from "@logtape/logtape";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { BrokerContext } from "../context.ts";
import type { Topics } from "../topics/topics.ts";
import type { ConsumerOffsets } from "./consumer_offsets.ts";

const logger = getLogger(["rmq", "broker"]);

const CHECK_INTERVAL_MS = 5000;

interface ReadQueueParts {
  readonly store: Pick<MessageStore, "minOffset" | "nextOffset">;
  readonly topics: Topics;
  readonly offsets: Pick<ConsumerOffsets, "groupsOf" | "query">;
}

export function keepQueuesReadable(
  { clock, isSlave, onStop }: Pick<BrokerContext, "clock" | "isSlave" | "onStop">,
  parts: ReadQueueParts,
): void {
  if (isSlave) return;
  const { topics } = parts;
  topics.beforeUpdate = (config, current) => {
    // A tool that changes another setting sends the counts in effect back.
    const isEcho = config.readQueueNums === current.readQueueNums &&
      config.writeQueueNums === current.writeQueueNums;
    return withReadQueues(parts, config, wantedCountOf(isEcho ? current : config), current);
  };
  const timer = clock.every(CHECK_INTERVAL_MS, () => {
    const uneven = topics.table.values().filter((config) => wantedCountOf(config) < queueCountOf(config));
    try {
      topics.define(
        Array.from(uneven, (config) => withReadQueues(parts, config, wantedCountOf(config), config)),
      );
    } catch (error) {
      logger.error("can't adjust the read queues of topics, will retry: {error}", { error });
    }
  });
  onStop(() => timer.cancel());
}

function wantedCountOf({ wantedReadQueueNums, readQueueNums }: TopicConfig): number {
  return wantedReadQueueNums ?? readQueueNums;
}

function queueCountOf({ readQueueNums, writeQueueNums }: TopicConfig): number {
  return Math.max(readQueueNums, writeQueueNums);
}

function withReadQueues(
  parts: ReadQueueParts,
  { wantedReadQueueNums: _, ...config }: TopicConfig,
  wantedCount: number,
  current: TopicConfig,
): TopicConfig {
  // Without any read queue, a topic is closed to consumers on purpose.
  if (wantedCount === 0) return config;
  // The queues of a static topic belong to its mapping.
  if (parts.topics.mappings.get(config.topicName) !== undefined) return config;
  let count = Math.max(wantedCount, queueCountOf(current));
  while (count > wantedCount && !isNeeded(parts, config, count - 1)) count--;
  return { ...config, readQueueNums: count, ...count > wantedCount && { wantedReadQueueNums: wantedCount } };
}

function isNeeded({ store, offsets }: ReadQueueParts, config: TopicConfig, queueId: number): boolean {
  const { topicName: topic, writeQueueNums } = config;
  const endOffset = store.nextOffset(topic, queueId);
  if (store.minOffset(topic, queueId) >= endOffset) return false;
  // A queue that still takes messages would otherwise come and go, and make its consumers rebalance each time.
  if (queueId < writeQueueNums) return true;
  const groups = offsets.groupsOf(topic);
  return groups.length === 0 || groups.some((group) => offsets.query(group, topic, queueId) < endOffset);
}
