// SPDX-License-Identifier: Apache-2.0
/**
 * How a copy relates to its original. A *copy* is a retry, a dead letter or a resent dead letter of one group. The
 * group's offset has passed the original, so an unfinished copy is all that is left of the message for that group.
 */
import { groupOfName } from "../broadcast.ts";
import { liteAddresseeOf, parentOrSelf } from "../lite.ts";
import { isWaitingTopic } from "../topic_rules.ts";
import { parseProperties, Property } from "./properties.ts";
import type { MessageRecord } from "./record.ts";
import { ORIGIN_STORE_TIME } from "./reserved_properties.ts";
import {
  DLQ_PREFIX,
  isCopyTopic,
  isDlqTopic,
  isRetryTopic,
  letterOriginOf,
  normalTopicOf,
  popRetryTopicV1,
  popRetryTopicV2,
  RETRY_PREFIX,
  retryTopicOf,
} from "./retry_topic.ts";

type Properties = ReadonlyMap<string, string>;

export interface Origin {
  /** The topic that the producer has sent the message to. For a copy that does not name it, the copy's own topic. */
  readonly origin: string;
  /** The group whose copy the record is; undefined for an original. */
  readonly group: string | undefined;
}

/** @param storedTopic may be one in which the record waits for its delivery time */
export function originOfRecord(storedTopic: string, properties: Properties): Origin {
  const topic = destinationOf(storedTopic, properties);
  const addressee = liteAddresseeOf(topic, properties);
  if (addressee !== undefined) return { origin: parentOrSelf(topic), group: addressee };
  if (!isCopyTopic(topic)) return { origin: topic, group: undefined };
  const popGroup = properties.get(Property.ORIGIN_GROUP);
  if (popGroup !== undefined && normalTopicOf(topic, popGroup) !== topic) {
    return { origin: normalTopicOf(topic, popGroup), group: popGroup };
  }
  const group = topic.slice((isDlqTopic(topic) ? DLQ_PREFIX : RETRY_PREFIX).length);
  return { origin: letterOriginOf(properties, group) ?? topic, group };
}

function destinationOf(storedTopic: string, properties: Properties): string {
  return isWaitingTopic(storedTopic) ? properties.get(Property.REAL_TOPIC) ?? storedTopic : storedTopic;
}

/**
 * Whether a deletion after the record was stored has ended it: that of its topic, or for a retry also that of its
 * original's. A dead letter outlives its original's topic, and a delayed original is delivered as at Apache.
 * @param deletionEnds the end of the log at each topic's last deletion
 */
export function wasDeleted(record: MessageRecord, deletionEnds: ReadonlyMap<string, number>): boolean {
  if (deletionEnds.size === 0) return false;
  const isDeletedSince = (topic: string) => (deletionEnds.get(topic) ?? 0) > record.physicalOffset;
  const properties = parseProperties(record.properties);
  const topic = destinationOf(record.topic, properties);
  if (!isRetryTopic(topic)) return isDeletedSince(record.topic);
  return isDeletedSince(topic) || isDeletedSince(originOfRecord(topic, properties).origin);
}

/**
 * When a retry ends because its original has left its topic's retention; Infinity for any other record. A retention
 * may change while the retry waits, so this time is not stored.
 */
export function retentionEndOf(
  storedTopic: string,
  properties: Properties,
  rules: { msOf(topic: string): number | undefined },
): number {
  const storedMs = Number(properties.get(ORIGIN_STORE_TIME));
  if (!(storedMs > 0)) return Infinity;
  const { origin, group } = originOfRecord(storedTopic, properties);
  return group === undefined ? Infinity : storedMs + (rules.msOf(origin) ?? Infinity);
}

/** The topics that may hold a group's copies of a topic's messages if the group pops. */
export function popRetryTopicsOf(topic: string, group: string): string[] {
  return [popRetryTopicV1(topic, group), popRetryTopicV2(topic, group)];
}

/** The topics that may hold a group's retries and resent letters of a topic, however the group consumes. */
export function retryTopicsOf(topic: string, group: string): string[] {
  return [retryTopicOf(group), ...popRetryTopicsOf(topic, group)];
}

export function isRetryTopicOf(topic: string, group: string): boolean {
  return topic === retryTopicOf(group) || normalTopicOf(topic, group) !== topic;
}

/**
 * Whether a retry topic of one group also holds another's copies: `%RETRY%a_b` belongs to the group `a_b`, and to
 * the group `a` if that pops `b`.
 */
export function isSharedRetryTopic(
  topic: string,
  group: string,
  known: { hasGroup(name: string): boolean; groupsOf(topic: string): Iterable<string> },
): boolean {
  const readers = Array.from(known.groupsOf(topic), groupOfName);
  const namesake = topic.slice(RETRY_PREFIX.length);
  if (known.hasGroup(namesake)) readers.push(namesake);
  return readers.some((other) => other !== group && isRetryTopicOf(topic, other));
}

/** Whether a record in a retry topic is a resent dead letter that has not failed since. */
export function isResentLetter(reconsumeTimes: number, properties: Properties): boolean {
  return reconsumeTimes === 0 && properties.has(Property.ORIGIN_MESSAGE_ID);
}
