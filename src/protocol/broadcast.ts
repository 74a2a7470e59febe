// SPDX-License-Identifier: Apache-2.0
/** Groups in which every member pops every message. Only rmq has them. */
import { parseDuration } from "../base/text/time_text.ts";
import type { GroupConfig } from "./bodies/subscription_group.ts";
import { isRetryTopic, normalTopicOf } from "./message/retry_topic.ts";

/** A group attribute, and its values. The first is the default. */
export const DELIVERY = "delivery";
export const DELIVERIES = ["shared", "broadcast"] as const;

/** A group attribute: how long the progress of a member that has left is kept. */
export const MEMBER_TIMEOUT = "member.timeout";
export const MEMBER_TIMEOUT_RANGE = "a duration from 10s to 7d, such as 5m";

const MIN_TIMEOUT_MS = 10_000;
const MAX_TIMEOUT_MS = 7 * 24 * 3_600_000;

/** Starts the name under which a member's progress is stored. No group's name has the `~` that follows. */
const MEMBER_PREFIX = "%MEMBER%";

export function broadcasts(config: Pick<GroupConfig, "attributes"> | undefined): boolean {
  return config?.attributes.get(DELIVERY) === "broadcast";
}

/** Whether each member of a broadcasting group reads a topic by itself: any but a retry topic that pops don't fill. */
export function isReadByEach(topic: string, group: string): boolean {
  return !isRetryTopic(topic) || normalTopicOf(topic, group) !== topic;
}

export function deliveryOf(config: Pick<GroupConfig, "attributes">): typeof DELIVERIES[number] {
  return broadcasts(config) ? "broadcast" : "shared";
}

/** Undefined if the text is not in `MEMBER_TIMEOUT_RANGE`. */
export function memberTimeoutMs(text = "5m"): number | undefined {
  const ms = parseDuration(text);
  return ms !== undefined && ms >= MIN_TIMEOUT_MS && ms <= MAX_TIMEOUT_MS ? ms : undefined;
}

/** What stands for the group in a member's offsets and cursors. This is a stored format; `@` separates its keys. */
export function memberNameOf(group: string, clientId: string): string {
  const escaped = clientId.replace(/[%@~]/g, (sign) => `%${sign.charCodeAt(0).toString(16)}`);
  return `${MEMBER_PREFIX}${group}~${escaped}`;
}

export function isMemberName(name: string): boolean {
  return name.startsWith(MEMBER_PREFIX) && name.includes("~");
}

/** @param name of a member or a group */
export function groupOfName(name: string): string {
  return isMemberName(name) ? name.slice(MEMBER_PREFIX.length, name.lastIndexOf("~")) : name;
}

/** Undefined for the name of a group. */
export function clientIdOfName(name: string): string | undefined {
  if (!isMemberName(name)) return undefined;
  return name.slice(name.lastIndexOf("~") + 1)
    .replace(/%(25|40|7e)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
}
