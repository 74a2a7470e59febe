// SPDX-License-Identifier: Apache-2.0
/** Copies a dead letter to where only its group gets it. It keeps its id, and gets all its attempts again. */
import type { SettleRequest } from "../../protocol/bodies/decisions.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import { isJmsGroup } from "../../protocol/jms_groups.ts";
import { boundTopicOf, liteQueueOf } from "../../protocol/lite.ts";
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { ORIGIN_STORE_TIME } from "../../protocol/message/reserved_properties.ts";
import { DEAD_LETTER_CAUSE, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { appendCopy, storeForPops, storeForPulls } from "../copies/store_copy.ts";
import type { Diagnostics } from "./diagnostics.ts";

/** Properties that describe the earlier attempts. */
const DROPPED_PROPERTIES = [
  DEAD_LETTER_CAUSE,
  Property.FIRST_POP_TIME,
  Property.ORIGIN_GROUP,
  // Apache and 0.2.0 leave it on a letter, whose copy would then expire with its topic's retention.
  ORIGIN_STORE_TIME,
  Property.POP_CK,
  Property.TRANSACTION_PREPARED,
  "RECONSUME_TIME",
  "MAX_RECONSUME_TIMES",
];

/** With the first two, the copy would enter its light queue twice. */
const LITE_DROPPED_PROPERTIES = [
  Property.INNER_MULTI_DISPATCH,
  Property.INNER_MULTI_QUEUE_OFFSET,
  Property.RETRY_TOPIC,
];

const TO_TOPIC = "resend it to its topic instead (--to-topic)";

/** The resends of one request. */
export class Resender {
  readonly #diagnostics: Diagnostics;
  readonly #request: SettleRequest;
  readonly #mayPublish: () => boolean;
  /** The messages that a broadcasting group has got a copy of. */
  readonly #copied = new Set<string>();

  /** @param mayPublish whether the user may send to the letters' topic */
  constructor(diagnostics: Diagnostics, request: SettleRequest, mayPublish: () => boolean) {
    this.#diagnostics = diagnostics;
    this.#request = request;
    this.#mayPublish = mayPublish;
  }

  /** @returns the topic of the copy @throws Error if the group would not get it, or the store refuses it */
  resend(letter: MessageRecord): string {
    const { consumerGroup: group, topic, dryRun } = this.#request;
    const propertyMap = parseProperties(letter.properties);
    for (const name of DROPPED_PROPERTIES) propertyMap.delete(name);
    const copy = { ...letter, reconsumeTimes: 0, properties: encodeProperties(propertyMap) };
    if (boundTopicOf(this.#diagnostics.groups.get(group))) return this.#toLiteTopic(copy, propertyMap);
    if (modeOf(this.#diagnostics, group, topic) === "pop") return this.#toPopRetries(copy, propertyMap);
    if (!dryRun) storeForPulls(this.#diagnostics, group, topic || undefined, copy);
    return retryTopicOf(group);
  }

  #toPopRetries(letter: MessageRecord, propertyMap: Map<string, string>): string {
    const { consumerGroup: group, topic, dryRun } = this.#request;
    const { groups, pop: { retries } } = this.#diagnostics;
    // Each member that fails stores a letter of the message, and all members get each copy.
    const ids = [Property.UNIQ_KEY, Property.ORIGIN_MESSAGE_ID].map((name) => propertyMap.get(name));
    const key = JSON.stringify([...ids, letter.bodyCrc]);
    if (!dryRun && !this.#copied.has(key)) {
      storeForPops(this.#diagnostics, group, topic, letter);
      if (broadcasts(groups.get(group))) this.#copied.add(key);
    }
    return retries.retryTopicOf(topic, group);
  }

  /** Lite consumers read no retry topic; see `liteAddresseeOf`. */
  #toLiteTopic(letter: MessageRecord, propertyMap: Map<string, string>): string {
    const { consumerGroup: group, topic, dryRun } = this.#request;
    const { store, groups, lite } = this.#diagnostics;
    const liteTopic = propertyMap.get(Property.LITE_TOPIC);
    if (liteTopic === undefined || boundTopicOf(groups.get(group)) !== topic) {
      throw new Error(`it is from none of the lite topics that ${group} consumes; ${TO_TOPIC}`);
    }
    // Any client that pulls the light queue sees the copy, and a consumer can make up a dead letter.
    if (!this.#mayPublish()) throw new Error(`a resend to a lite topic needs the right Pub on ${topic}`);
    // A dry run stands for a whole batch, which one expired lite topic must not hold up.
    if (dryRun) return topic;
    const queue = liteQueueOf(topic, liteTopic);
    // Only a send creates a lite topic, because it checks the name and the quotas.
    if (store.maxOffset(queue, 0) <= lite.children.firstOffset(topic, queue)) {
      throw new Error(`its lite topic has expired; ${TO_TOPIC}`);
    }
    for (const name of LITE_DROPPED_PROPERTIES) propertyMap.delete(name);
    appendCopy(this.#diagnostics, letter, queue, propertyMap.set(Property.ORIGIN_GROUP, group), topic);
    return topic;
  }
}

/**
 * Whether the group reads `%RETRY%group`, or pops the retries of `topic`. Its consumers need not be connected.
 * @throws Error if it does neither
 */
function modeOf(
  { groups, topics, clients, offsets, pop }: Diagnostics,
  group: string,
  topic: string,
): "pull" | "pop" {
  const retryTopic = retryTopicOf(group);
  const online = clients.consumerGroup(group);
  if (online?.isBroadcast) throw new Error(`${group} broadcasts, and reads no retry topic; ${TO_TOPIC}`);
  if (broadcasts(groups.get(group))) {
    if (topics.has(topic)) return "pop";
    throw new Error(`${group} broadcasts, and this broker does not have the letter's topic; ${TO_TOPIC}`);
  }
  if (online?.subscription(retryTopic) !== undefined) return "pull";
  const hasPulled = offsets.pulled(group, topic, 0) >= 0;
  const hasPopped = !Iterator.from(pop.cursors.ofGroup(topic, group)).next().done ||
    (pop.cursors.startMsOf(topic, group) !== undefined && !hasPulled);
  if (topics.has(topic) && (hasPopped || (isJmsGroup(group) && groups.has(group)))) return "pop";
  const hasReadRetries = offsets.queuesOf(group, retryTopic) !== undefined ||
    offsets.pulled(group, retryTopic, 0) >= 0;
  if (online === undefined && hasReadRetries) return "pull";
  // The cursors of a group that has popped nothing for long are dropped.
  if (topics.has(topic) && offsets.queuesOf(group, topic) !== undefined && !hasPulled) return "pop";
  throw new Error(
    online === undefined
      ? `${group} has no retry topic that a consumer has read; start one, or ${TO_TOPIC}`
      : `the consumers of ${group} read no retry topic for ${topic || "it"}; ${TO_TOPIC}`,
  );
}
