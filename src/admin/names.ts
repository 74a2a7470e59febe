// SPDX-License-Identifier: Apache-2.0
import type { MessageQueue } from "../protocol/bodies/message_queue.ts";

/** Natural sort order: `q2` before `q10`. */
export function byName(a: string, b: string): number {
  return collator.compare(a, b) || (a < b ? -1 : a > b ? 1 : 0);
}

const collator = new Intl.Collator("en", { numeric: true });

/** Sorts entries by topic, broker and queue ID. */
export function byQueue(
  [a]: readonly [MessageQueue, unknown],
  [b]: readonly [MessageQueue, unknown],
): number {
  return byName(a.topic, b.topic) || byName(a.brokerName, b.brokerName) || a.queueId - b.queueId;
}

const WILDCARD = /[*?]/;

/** Matches a pattern with `*` and `?`, or else a substring. Ignores case. */
export function matcher(pattern: string | undefined): (name: string) => boolean {
  if (pattern === undefined) return () => true;
  if (!WILDCARD.test(pattern)) return (name) => name.toLowerCase().includes(pattern.toLowerCase());
  const folded = pattern.toLowerCase().replace(/\*+/g, "*");
  return (name) => fits(folded, name.toLowerCase());
}

/** Goes back only to the latest `*`. A regular expression takes exponentially longer with each one. */
function fits(pattern: string, name: string): boolean {
  let [inPattern, inName, afterStar, starEnd] = [0, 0, 0, 0];
  while (inName < name.length) {
    const char = pattern[inPattern++];
    if (char === "*") [afterStar, starEnd] = [inPattern, inName];
    else if (char === "?" || char === name[inName]) inName++;
    else if (afterStar > 0) [inPattern, inName] = [afterStar, ++starEnd];
    else return false;
  }
  return ["", "*"].includes(pattern.slice(inPattern));
}

/** The first of a broker's rates over 10, 60 and 600 seconds; 0 if not measured yet. */
export function latestRate(triple: string | undefined): number {
  const rate = Number((triple ?? "").trim().split(" ")[0]);
  return Number.isFinite(rate) ? rate : 0;
}
