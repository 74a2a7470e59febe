// SPDX-License-Identifier: Apache-2.0
/**
 * Changes attributes of topics and groups. Requests use `+name` to set and `-name` to remove; tables store plain
 * names. [RMQ AttributeUtil]
 */
import { type Attribute, TOPIC_ATTRIBUTES } from "../../protocol/attributes.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { refused } from "../../protocol/response_error.ts";

/**
 * Applies a request's changes; other attributes stay.
 * @param current undefined for a new topic or group
 * @throws ResponseError SYSTEM_ERROR for an invalid change
 */
export function alterAttributes(
  rules: ReadonlyMap<string, Attribute>,
  current: ReadonlyMap<string, string> | undefined,
  changes: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  if (changes.size === 0) return current ?? new Map();
  const altered = new Map(current);
  const named = new Set<string>();
  for (const [signed, value] of changes) {
    const sign = signed[0];
    const name = signed.slice(1);
    if (sign !== "+" && sign !== "-") throw refused(`wrong format key: ${signed.slice(0, 128)}`);
    if (named.has(name)) throw refused(`duplication key: ${name.slice(0, 128)}`);
    named.add(name);
    const rule = rules.get(name);
    if (rule === undefined) throw refused(`unsupported key: ${name.slice(0, 128)}`);
    if (current !== undefined && !rule.changeable && current.get(name) !== value) {
      throw refused(`attempt to update an unchangeable attribute. key: ${name}`);
    }
    if (sign === "+") {
      const problem = rule.problem(value);
      if (problem !== undefined) throw refused(`${name}=${value.slice(0, 128)} ${problem}`);
      altered.set(name, value);
    } else if (current === undefined) {
      throw refused(`only add attribute is supported while creating topic. key: ${name}`);
    } else if (!altered.delete(name)) throw refused(`attempt to delete a nonexistent key: ${name}`);
  }
  return altered;
}

/** @param topic with `changes` applied @throws ResponseError if they set an attribute that is not for this topic */
export function requireFitAttributes(topic: TopicConfig, changes: ReadonlyMap<string, string>): void {
  for (const [name, attribute] of TOPIC_ATTRIBUTES) {
    const value = changes.get(`+${name}`);
    const unfit = value === undefined ? undefined : attribute.unfitTopics?.(topic, value);
    if (unfit !== undefined) throw refused(`${name} is not for ${unfit}: ${topic.topicName}`);
  }
}
