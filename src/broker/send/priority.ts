// SPDX-License-Identifier: Apache-2.0
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { Property } from "../../protocol/message/properties.ts";

/** These properties override a priority. [RMQ TopicMessageType.parseFromMessageProperty] */
const OTHER_KINDS: readonly string[] = [
  Property.DELAY,
  Property.TIMER_DELIVER_MS,
  Property.TIMER_DELAY_SEC,
  Property.TIMER_DELAY_MS,
  Property.SHARDING_KEY,
];

/** A message's priority, which selects its queue; undefined if it has none. [RMQ 5.4 SendMessageProcessor] */
export function priorityOf(properties: ReadonlyMap<string, string>): number | undefined {
  const priority = numberOf(properties.get(Property.PRIORITY));
  return priority === undefined || isOtherKind(properties) ? undefined : priority;
}

/** Whether a message has a priority that its kind does not allow. The broker removes such a priority. */
export function hasInapplicablePriority(properties: ReadonlyMap<string, string>): boolean {
  return numberOf(properties.get(Property.PRIORITY)) !== undefined && isOtherKind(properties);
}

/**
 * Whether this pop reads the queues in order of priority. The group attribute `priority.factor` is the
 * percentage of pops that do; the rest keep low priorities from starving. [RMQ 5.4 PopMessageProcessor]
 */
export function popsByPriority(
  topic: Pick<TopicConfig, "attributes">,
  group: Pick<GroupConfig, "attributes"> | undefined,
): boolean {
  if (topic.attributes.get("message.type") !== "PRIORITY") return false;
  return Math.random() * 100 < Number(group?.attributes.get("priority.factor") ?? 100);
}

function isOtherKind(properties: ReadonlyMap<string, string>): boolean {
  return properties.get(Property.TRANSACTION_PREPARED)?.toLowerCase() === "true" ||
    OTHER_KINDS.some((name) => properties.has(name));
}

function numberOf(text: string | undefined): number | undefined {
  if (text === undefined || !/^\+?[0-9]{1,10}$/.test(text)) return undefined;
  const priority = Number(text);
  return priority > 0x7fffffff ? undefined : priority;
}
