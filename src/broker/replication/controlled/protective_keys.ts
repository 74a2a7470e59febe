// SPDX-License-Identifier: Apache-2.0
/**
 * Set-wide keys that keep somebody out. The set's value can make a member stricter, but never more open than its
 * own configuration: an operator who edits the file to close a member must find it closed.
 */
import { ITEM_SEPARATOR, splitList } from "../../../base/text/split_list.ts";

interface Protection {
  /** The value that allows nothing. */
  readonly strictest: string;
  /** A value that allows only what both allow. */
  stricterOf(own: string, shared: string): string;
}

const PROTECTIONS: ReadonlyMap<string, Protection> = new Map([
  ["accessDryRun", flagProtection("false")],
  ["validateSystemTopicWhenUpdateTopic", flagProtection("true")],
  ["mqttWebSocketOrigins", { strictest: "", stricterOf: commonOrigins }],
]);

/** The value that a member takes when its set has `shared`. */
export function valueInSet(key: string, own: string, shared: string): string {
  return PROTECTIONS.get(key)?.stricterOf(own, shared) ?? shared;
}

/** Whether the value may allow more than another member does. */
export function mayOpen(key: string, value: string): boolean {
  const protection = PROTECTIONS.get(key);
  return protection !== undefined && value.trim().toLowerCase() !== protection.strictest;
}

function flagProtection(strictest: string): Protection {
  return { strictest, stricterOf: (own, shared) => shared.trim().toLowerCase() === strictest ? shared : own };
}

function commonOrigins(own: string, shared: string): string {
  const [ours, theirs] = [own, shared].map((text) => splitList(text, ITEM_SEPARATOR));
  if (theirs.includes("*")) return own;
  if (ours.includes("*")) return shared;
  const common = ours.filter((origin) => theirs.includes(origin));
  return common.length === ours.length ? own : common.join(";");
}
