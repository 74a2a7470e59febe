// SPDX-License-Identifier: Apache-2.0
/** What clients may do with a topic. Every protocol asks here, with the topic's configuration or its route. */
import { isReadable, isWritable, Perm } from "./bodies/topic_config.ts";
import { SYSTEM_TOPIC_PREFIX, SYSTEM_TOPICS, SystemTopic } from "./topic_name.ts";

/** A topic's queues on one broker. */
export interface TopicQueues {
  readonly perm: number;
  readonly readQueueNums: number;
  readonly writeQueueNums: number;
}

const ALL = Perm.READ | Perm.WRITE;

/** 0 if the topic takes no messages. @param brokerPermission omitted for a route, whose `perm` includes it */
export function writableQueueCount({ perm, writeQueueNums }: TopicQueues, brokerPermission = ALL): number {
  return isWritable(perm & brokerPermission) ? writeQueueNums : 0;
}

/** 0 if the topic delivers no messages. @param brokerPermission omitted for a route, whose `perm` includes it */
export function readableQueueCount({ perm, readQueueNums }: TopicQueues, brokerPermission = ALL): number {
  return isReadable(perm & brokerPermission) ? readQueueNums : 0;
}

/** Whether the topic belongs to the brokers on every cluster. `Topics` adds those named after broker and cluster. */
export function isInternalTopic(topic: string): boolean {
  return SYSTEM_TOPICS.has(topic) || topic.startsWith(SYSTEM_TOPIC_PREFIX);
}

/** False for system, retry and dead-letter topics. */
export function isUserTopic(topic: string): boolean {
  return !topic.startsWith("%") && !isInternalTopic(topic);
}

/** Messages wait in these topics until they are stored again under `REAL_TOPIC`. */
export const WAITING_TOPICS: readonly string[] = [
  SystemTopic.SCHEDULE,
  SystemTopic.WHEEL_TIMER,
  SystemTopic.TRANS_HALF,
  SystemTopic.ROCKSDB_TRANS_HALF,
  SystemTopic.TRANS_CHECK_MAX_TIME,
];

/** The waiting topics that hold delayed or timed messages, as opposed to transactions. */
export function isDelayTopic(topic: string): boolean {
  return topic === SystemTopic.SCHEDULE || topic === SystemTopic.WHEEL_TIMER;
}

export function isWaitingTopic(topic: string): boolean {
  return WAITING_TOPICS.includes(topic);
}
