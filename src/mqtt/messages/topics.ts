// SPDX-License-Identifier: Apache-2.0
/** Validates MQTT topics and filters, and maps them to RocketMQ's topics and tags. */
import { Buffer } from "node:buffer";
import { isLightName, topicNameProblem } from "../../protocol/topic_name.ts";
import { hasDisallowedCharacter } from "../wire/fields.ts";
import { MqttError } from "../wire/reasons.ts";

export const MAX_TOPIC_BYTES = 4096;
export const MAX_LEVELS = 128;
const SHARE_PREFIX = "$share/";
/** U+0001 and U+0002 separate the properties of a stored message. U+FFFD may stand for invalid UTF-8. */
// deno-lint-ignore no-control-regex
const NOT_IN_NAMES = /[\0-\x02\ufffd]/;
const WILDCARD = /[#+]/;
/** Printable ASCII without wildcards. */
const PLAIN_TAG = /^[ -"$-*,-~]+$/;

/** Whether text can be the value of a stored property. */
export function isStorable(text: string): boolean {
  return text !== "" && !NOT_IN_NAMES.test(text);
}

function problemOf(name: string): string | undefined {
  if (name === "" || hasDisallowedCharacter(name) || name.includes("\ufffd")) {
    return "is empty, or contains a control character, a non-character or U+FFFD";
  }
  if (name.length < MAX_LEVELS) return undefined;
  if (Buffer.byteLength(name) > MAX_TOPIC_BYTES) return `is longer than ${MAX_TOPIC_BYTES} bytes`;
  return name.split("/").length > MAX_LEVELS ? `has more than ${MAX_LEVELS} levels` : undefined;
}

export function topicProblem(topic: string): string | undefined {
  return problemOf(topic) ?? (WILDCARD.test(topic) ? "contains a wildcard" : undefined);
}

/** @throws MqttError */
export function requireTopic(topic: string): void {
  const problem = topicProblem(topic);
  if (problem !== undefined) throw new MqttError("topic_name_invalid", `the topic ${problem}`);
}

/** Splits `$share/GROUP/FILTER`; any other filter has no group. */
export function splitShare(text: string): { group: string | undefined; filter: string } {
  if (!text.startsWith(SHARE_PREFIX)) return { group: undefined, filter: text };
  const group = firstLevel(text.slice(SHARE_PREFIX.length));
  return { group, filter: text.slice(SHARE_PREFIX.length + group.length + 1) };
}

/** @throws MqttError */
export function requireFilter(text: string): void {
  const { group, filter } = splitShare(text);
  const isMisplaced = (level: string, index: number, levels: string[]) =>
    WILDCARD.test(level) && level !== "+" && !(level === "#" && index === levels.length - 1);
  const problem = problemOf(filter) ??
    (filter.split("/").some(isMisplaced) ? "has a misplaced wildcard" : undefined) ??
    (group !== undefined && topicProblem(group) !== undefined ? "has an invalid share name" : undefined);
  if (problem !== undefined) throw new MqttError("topic_filter_invalid", `the filter ${problem}`);
}

export function firstLevel(name: string): string {
  const slash = name.indexOf("/");
  return slash < 0 ? name : name.slice(0, slash);
}

function startsWithWildcard(filter: string): boolean {
  return filter[0] === "#" || filter[0] === "+";
}

/** `TopicTree` does the same for many filters at once. */
export function matchesFilter(filter: string, topic: string): boolean {
  if (topic[0] === "$" && startsWithWildcard(filter)) return false;
  const levels = topic.split("/");
  const wanted = filter.split("/");
  const hasRest = wanted.at(-1) === "#";
  if (hasRest) wanted.pop();
  const hasLength = hasRest ? levels.length >= wanted.length : levels.length === wanted.length;
  return hasLength && wanted.every((level, index) => level === "+" || level === levels[index]);
}

/**
 * The MQTT topics that light queues stand for in rocketmq-mqtt: `%LMQ%t%r7%` is `t/r7`. Names with wildcards are
 * left out, and so are names under another first level, to which the producer may have no right.
 * @param names the property INNER_MULTI_DISPATCH
 */
export function topicsOfLightQueues(storedTopic: string, names: string): string[] {
  return names.split(",")
    .filter(isLightName)
    .map((name) => name.replace(/^%LMQ%|%$/g, "").replaceAll("%", "/"))
    .filter((topic) => firstLevel(topic) === storedTopic && topicProblem(topic) === undefined);
}

/**
 * The first level of an MQTT topic is the RocketMQ topic, and the rest is the tag. The default topic takes the
 * first levels that can't be topics. The mapping does not depend on which topics exist, so a producer reaches
 * only the subscribers of the topic that it may send to. A message that `TopicPlacement` puts into the default topic
 * states its MQTT topic in a property, which needs the right to that topic.
 */
export class TopicMapping {
  /** Checking a name costs more than the rest of the mapping, and most messages repeat the last one. */
  #lastValidName: string | undefined;

  constructor(readonly defaultTopic: string, readonly isSystemTopic: (topic: string) => boolean) {}

  /** Whether a RocketMQ topic is the first level of its messages. */
  isFirstLevel(topic: string): boolean {
    if (topic === this.defaultTopic || topic[0] === "%" || this.isSystemTopic(topic)) return false;
    if (topic !== this.#lastValidName && topicNameProblem(topic) !== undefined) return false;
    this.#lastValidName = topic;
    return true;
  }

  /** The RocketMQ topic whose rules apply to an MQTT topic, or to a filter that does not start with a wildcard. */
  namedTopicOf(name: string): string {
    const first = firstLevel(name);
    return this.isFirstLevel(first) ? first : this.defaultTopic;
  }

  /** Undefined for a filter that starts with a wildcard. */
  namedTopicOfFilter(filter: string): string | undefined {
    return startsWithWildcard(filter) ? undefined : this.namedTopicOf(filter);
  }

  /** The tag of a message; empty for none. */
  tagOf(topic: string, storedTopic: string): string {
    return storedTopic === this.defaultTopic ? topic : topic.slice(storedTopic.length + 1);
  }

  /** The MQTT topic of a stored message. A tag that can't be part of a topic is left out. */
  topicOf(storedTopic: string, tag: string | undefined): string {
    if (tag === undefined) return storedTopic;
    const isWhole = storedTopic === this.defaultTopic && !this.isFirstLevel(firstLevel(tag));
    const topic = isWhole ? tag : `${storedTopic}/${tag}`;
    // A test of the joined text would have to copy it first.
    const isPlain = storedTopic.length + tag.length < MAX_LEVELS - 1 && PLAIN_TAG.test(tag);
    return isPlain || topicProblem(topic) === undefined ? topic : storedTopic;
  }
}
