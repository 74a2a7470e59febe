// SPDX-License-Identifier: Apache-2.0
/**
 * Names of retry and dead-letter topics. Messages that a group failed to consume go to `%RETRY%group`, and
 * after the last retry to `%DLQ%group`. Popped messages not acknowledged in time go to a single-queue topic,
 * `%RETRY%group_topic` (V1) or `%RETRY%group+topic` (V2). [RMQ MixAll, KeyBuilder]
 */
import { Property } from "./properties.ts";

export const RETRY_PREFIX = "%RETRY%";
export const DLQ_PREFIX = "%DLQ%";

const SEPARATOR_V1 = "_";
const SEPARATOR_V2 = "+";

export function isRetryTopic(topic: string): boolean {
  return topic.startsWith(RETRY_PREFIX);
}

export function isDlqTopic(topic: string): boolean {
  return topic.startsWith(DLQ_PREFIX);
}

/** Whether a topic holds copies of other topics' messages. */
export function isCopyTopic(topic: string): boolean {
  return isRetryTopic(topic) || isDlqTopic(topic);
}

export function retryTopicOf(group: string): string {
  return RETRY_PREFIX + group;
}

/** The property that says why a message is a dead letter. The name is ActiveMQ's, which JMS users know. */
export const DEAD_LETTER_CAUSE = "dlqDeliveryFailureCause";

export function dlqTopicOf(group: string): string {
  return DLQ_PREFIX + group;
}

export function popRetryTopicV1(topic: string, group: string): string {
  return RETRY_PREFIX + group + SEPARATOR_V1 + topic;
}

export function popRetryTopicV2(topic: string, group: string): string {
  return RETRY_PREFIX + group + SEPARATOR_V2 + topic;
}

/** Each group and topic whose pop retry topic would have this name. Both may contain the separator. */
export function popRetryOrigins(retryTopic: string): { group: string; topic: string }[] {
  const name = retryTopic.slice(RETRY_PREFIX.length);
  const separator = name.includes(SEPARATOR_V2) ? SEPARATOR_V2 : SEPARATOR_V1;
  const origins = [];
  for (let at = name.indexOf(separator); at >= 0; at = name.indexOf(separator, at + 1)) {
    origins.push({ group: name.slice(0, at), topic: name.slice(at + 1) });
  }
  return origins;
}

/** The original topic of a group's pop retry topic. Other topics are returned unchanged. */
export function normalTopicOf(topic: string, group: string): string {
  for (const separator of [SEPARATOR_V2, SEPARATOR_V1]) {
    const prefix = RETRY_PREFIX + group + separator;
    if (topic.startsWith(prefix)) return topic.slice(prefix.length);
  }
  return topic;
}

/** The topic that a group's dead letter was first sent to; undefined if it does not say. */
export function letterOriginOf(properties: ReadonlyMap<string, string>, group: string): string | undefined {
  const source = properties.get(Property.RETRY_TOPIC);
  return source ? normalTopicOf(source, group) : undefined;
}
