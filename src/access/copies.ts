// SPDX-License-Identifier: Apache-2.0
/**
 * A copy is guarded like its original: a retry, a dead letter or a waiting message needs the right on its own
 * topic too. The name of a retry topic does not tell that topic: `%RETRY%a_b` belongs to the group `a_b`, and also
 * to the group `a` if that pops `b`. So the message's properties decide.
 */
import type { Action } from "../protocol/bodies/users.ts";
import { isPrivateQueueName } from "../protocol/message/private_topics.ts";
import { parseProperties, Property, PropertyText } from "../protocol/message/properties.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import { mapRecords, requireRecord } from "../protocol/message/records.ts";
import {
  DLQ_PREFIX,
  isCopyTopic,
  isDlqTopic,
  isRetryTopic,
  normalTopicOf,
  RETRY_PREFIX,
} from "../protocol/message/retry_topic.ts";
import { isWaitingTopic } from "../protocol/topic_rules.ts";
import { type Need, onGroup, onTopic, SUPER_USER } from "./access.ts";
import { isInternalTopic } from "./scheme.ts";

/** Whether a group consumes a topic. */
export type ConsumesTopic = (group: string, topic: string) => boolean;

/** For a server that does not know the consumer offsets. It asks for more rights, never for fewer. */
export const MAY_CONSUME: ConsumesTopic = () => true;

export type StoredMessage = Pick<MessageRecord, "topic" | "properties">;

/** A longer name is no topic, so splitting it further would only cost time. */
const MAX_RETRY_TOPIC_LENGTH = 255;

/** The rights on a stored message, wherever it lies. */
export function onMessage(
  { topic, properties }: StoredMessage,
  actions: Action[],
  consumes: ConsumesTopic,
): Need[] {
  if (isPrivateQueueName(topic)) return [SUPER_USER];
  const realTopic = isWaitingTopic(topic) ? parseProperties(properties).get(Property.REAL_TOPIC) : undefined;
  const own = realTopic ?? topic;
  if (isCopyTopic(own)) return onCopy({ topic: own, properties }, actions, consumes);
  return [onMessagesOf(own, actions)];
}

/** The rights to read records from a retry or dead-letter topic. @throws CorruptRecordError */
export function onRecords(
  records: readonly Uint8Array[],
  actions: Action[],
  consumes: ConsumesTopic,
): Need[] {
  return mapRecords(records, (bytes, at) => onMessage(requireRecord(bytes, at, false), actions, consumes))
    .flat();
}

/** Patterns grant `Get` on internal topics for monitoring, which must not show the messages there. */
export function onMessagesOf(topic: string, actions: Action[]): Need {
  const need = onTopic(topic, ...actions);
  return isInternalTopic(need)
    ? { ...need, actions: actions.map((one) => one === "Get" ? "Sub" : one) }
    : need;
}

/** The rights to send a message. Consumers send to retry topics, so `Sub` on the message's own topic is enough. */
export function onSending(message: StoredMessage, consumes: ConsumesTopic): Need[] {
  const { topic } = message;
  if (!isCopyTopic(topic)) {
    const mqttTopic = new PropertyText(message.properties).get(Property.INNER_MQTT_TOPIC);
    return [onTopic(topic, "Pub"), ...mqttTopic === undefined ? [] : [onMqttTopic(mqttTopic)]];
  }
  const own = [onTopic(topic, "Pub"), ...onPoppedFrom(topic, ["Pub", "Sub"], consumes)];
  return [...own, ...onCopy(message, ["Pub", "Sub"], consumes)];
}

/** The right to state a topic in INNER_MQTT_TOPIC: what an MQTT client needs to publish to it. */
export function onMqttTopic(topic: string): Need {
  return { type: "Topic", name: topic.split("/", 1)[0], actions: ["Pub"], mqtt: { topic, clientId: "" } };
}

/** The rights on every topic whose popped messages are retried in `topic`. */
export function onPoppedFrom(topic: string, actions: Action[], consumes: ConsumesTopic): Need[] {
  if (!isRetryTopic(topic)) return [];
  const name = topic.slice(RETRY_PREFIX.length, MAX_RETRY_TOPIC_LENGTH);
  return Array.from(name.matchAll(/[_+]/g), ({ index }) => [name.slice(0, index), name.slice(index + 1)])
    .filter(([group, popped]) => consumes(group, popped))
    .map(([, popped]) => onMessagesOf(popped, actions));
}

function onCopy({ topic, properties }: StoredMessage, actions: Action[], consumes: ConsumesTopic): Need[] {
  const propertyMap = parseProperties(properties);
  const popGroup = propertyMap.get(Property.ORIGIN_GROUP);
  const popped = popGroup === undefined ? topic : normalTopicOf(topic, popGroup);
  const needs = [onMessagesOf(popped, actions)];
  if (popGroup !== undefined && popped !== topic) {
    needs.push(onGroup(popGroup, ...actions));
    if (!isDlqTopic(popped)) return needs;
  }
  const named = propertyMap.get(Property.RETRY_TOPIC);
  if (named === undefined) return [...needs, ...onPoppedFrom(popped, actions, consumes)];
  const group = popped.slice((isDlqTopic(popped) ? DLQ_PREFIX : RETRY_PREFIX).length);
  return [...needs, onMessagesOf(withNamespace(normalTopicOf(named, group), group, consumes), actions)];
}

/** Java's orderly consumer names the topic of a retry without the namespace that it shares with the group. */
function withNamespace(topic: string, group: string, consumes: ConsumesTopic): string {
  const namespace = /^[^%]+%/.exec(group)?.[0] ?? "";
  return !topic.includes("%") && consumes(group, namespace + topic) ? namespace + topic : topic;
}
