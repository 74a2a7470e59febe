// SPDX-License-Identifier: Apache-2.0
/**
 * Prepares a message for forwarding to another broker. Properties that were already handled here, such as an
 * elapsed delay, are removed so that the target does not apply them again. [RMQ EscapeBridge]
 */
import { DEFAULT_TOPIC } from "../../../protocol/bodies/topic_config.ts";
import type { SendRequest } from "../../../protocol/headers/send.ts";
import { encodeProperties, Property } from "../../../protocol/message/properties.ts";
import { SysFlag, TRANSACTION_MASK } from "../../../protocol/message/sys_flag.ts";
import type { MessageDraft } from "../../../store/types.ts";
import { TIMER_REQUESTS } from "../../schedule/delay_levels.ts";
import { TIMER_TOPIC } from "../../schedule/timer_request.ts";
import { isRetryTopic, normalTopicOf } from "../../../protocol/message/retry_topic.ts";
import { ALREADY_ACCEPTED } from "../../send/send_check.ts";
import { HALF_TOPIC } from "../../transactions/half.ts";

/** A message on its way to another broker. */
export interface EscapedMessage {
  readonly topic: string;
  /** Undefined for any queue. */
  readonly queueId: number | undefined;
  /** Messages with the same key must reach the same broker; undefined for any broker with the topic. */
  readonly affinityKey: string | undefined;
  /** Topics to route by, in order, if no broker has `topic`. */
  readonly fallbackTopics: readonly string[];
  readonly sysFlag: number;
  readonly properties: string;
  readonly group: string | undefined;
}

/** Properties that are valid only on the broker that stored the message. */
const LOCAL_PROPERTIES: readonly string[] = [
  Property.REAL_TOPIC,
  Property.REAL_QUEUE_ID,
  Property.INNER_MULTI_QUEUE_OFFSET,
  Property.CRC32,
];
const WHEEL_PROPERTIES: readonly string[] = [
  Property.TIMER_OUT_MS,
  Property.TIMER_ENQUEUE_MS,
  Property.TIMER_DEQUEUE_MS,
];

/** @param reviveTopic the topic of pop checkpoints and acks */
export function escaping(draft: MessageDraft, reviveTopic: string): EscapedMessage {
  const properties = new Map(draft.propertyMap);
  const { topic } = draft;
  if (topic === HALF_TOPIC) return escapingHalf(draft, properties);
  if (topic === TIMER_TOPIC) return escapingTimer(draft, properties);
  for (const name of LOCAL_PROPERTIES) properties.delete(name);
  const group = properties.get(Property.PRODUCER_GROUP);
  if (topic === reviveTopic) return escapingRevive(draft, properties);
  // The target would delay the message again or treat it as a half message.
  for (const name of [Property.DELAY, Property.TRANSACTION_PREPARED, ...TIMER_REQUESTS]) {
    properties.delete(name);
  }
  return {
    topic,
    queueId: undefined,
    affinityKey: undefined,
    group,
    fallbackTopics: fallbackTopicsOf(topic, properties),
    sysFlag: draft.sysFlag & ~TRANSACTION_MASK,
    properties: encodeProperties(properties),
  };
}

/** The target runs the transaction check. */
function escapingHalf(draft: MessageDraft, properties: Map<string, string>): EscapedMessage {
  const topic = properties.get(Property.REAL_TOPIC) ?? draft.topic;
  for (const name of LOCAL_PROPERTIES) properties.delete(name);
  // This offset refers to a local queue.
  properties.delete(Property.TRANSACTION_PREPARED_QUEUE_OFFSET);
  properties.set(Property.TRANSACTION_PREPARED, "true");
  return {
    topic,
    queueId: undefined,
    affinityKey: undefined,
    fallbackTopics: [],
    group: properties.get(Property.PRODUCER_GROUP),
    sysFlag: (draft.sysFlag & ~TRANSACTION_MASK) | SysFlag.TRANSACTION_PREPARED,
    properties: encodeProperties(properties),
  };
}

/** A timed message that is due beyond the wheel's range keeps waiting on the target. */
function escapingTimer(draft: MessageDraft, properties: Map<string, string>): EscapedMessage {
  const topic = properties.get(Property.REAL_TOPIC) ?? draft.topic;
  const outMs = Number(properties.get(Property.TIMER_OUT_MS));
  for (const name of [...LOCAL_PROPERTIES, ...WHEEL_PROPERTIES, ...TIMER_REQUESTS]) properties.delete(name);
  // A delayed message that was carried as a timer would otherwise wait for its whole level again.
  properties.delete(Property.DELAY);
  // +1 ms rounds up to the same timer slot on the other broker.
  properties.set(Property.TIMER_DELIVER_MS, String(outMs + 1));
  return {
    // A recall must reach the same broker as the message it recalls.
    topic,
    queueId: undefined,
    affinityKey: topic,
    fallbackTopics: fallbackTopicsOf(topic, properties),
    group: properties.get(Property.PRODUCER_GROUP),
    sysFlag: draft.sysFlag,
    properties: encodeProperties(properties),
  };
}

/** Acks must reach the same broker and queue as their checkpoint. */
function escapingRevive(draft: MessageDraft, properties: Map<string, string>): EscapedMessage {
  const topic = poppedTopicOf(properties.get(Property.UNIQ_KEY)) ?? draft.topic;
  return {
    topic: draft.topic,
    queueId: draft.queueId,
    affinityKey: topic,
    fallbackTopics: [],
    group: undefined,
    sysFlag: draft.sysFlag,
    properties: encodeProperties(properties),
  };
}

/**
 * Keys of checkpoints and acks start with `topic@queueId@offset@group@`. A broker that has the original topic
 * can redeliver messages popped from its retry topic. [RMQ PopMessageUtil]
 */
function poppedTopicOf(uniqueKey = ""): string | undefined {
  const [topic, , , group] = uniqueKey.split("@");
  return topic && group ? normalTopicOf(topic, group) : undefined;
}

/** A broker that has the original topic creates the retry topic on the first send. */
function fallbackTopicsOf(topic: string, properties: ReadonlyMap<string, string>): string[] {
  if (!isRetryTopic(topic)) return [];
  const retried = properties.get(Property.RETRY_TOPIC);
  return retried === undefined || retried === topic ? [] : [retried];
}

/** @param group the producer group to use if the message has none */
export function sendRequestOf(
  draft: MessageDraft,
  message: EscapedMessage,
  queueId: number,
  group: string,
): SendRequest {
  return {
    producerGroup: message.group ?? group,
    topic: message.topic,
    defaultTopic: DEFAULT_TOPIC,
    defaultTopicQueueNums: 1,
    queueId,
    sysFlag: message.sysFlag,
    bornTimestamp: draft.bornTimestampMs,
    flag: draft.flag,
    properties: message.properties,
    reconsumeTimes: draft.reconsumeTimes,
    unitMode: false,
    // The dead-letter decision was made when the message was sent back.
    maxReconsumeTimes: ALREADY_ACCEPTED,
    batch: false,
  };
}
