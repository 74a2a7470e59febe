// SPDX-License-Identifier: Apache-2.0
/**
 * Bounds how many filters of one session match a message, because the backlog lists the message for each. A
 * pattern is a filter without its names: `a/+/x` and `b/+/y` have the same, and no topic matches both.
 */
import { splitShare } from "../messages/topics.ts";
import { MqttError } from "../wire/reasons.ts";

export const MAX_PATTERNS = 64;

export class WildcardPatterns {
  /** The number of subscriptions, by pattern. */
  readonly #counts = new Map<string, number>();

  constructor(subscriptions: Iterable<{ readonly text: string }>) {
    for (const { text } of subscriptions) this.add(text);
  }

  /** @throws MqttError */
  requireRoom(text: string): void {
    const pattern = patternOf(text);
    if (pattern === undefined || this.#counts.size < MAX_PATTERNS || this.#counts.has(pattern)) return;
    throw new MqttError(
      "quota_exceeded",
      `the filters of a session may place their wildcards in ${MAX_PATTERNS} different ways`,
    );
  }

  add(text: string): void {
    const pattern = patternOf(text);
    if (pattern !== undefined) this.#counts.set(pattern, (this.#counts.get(pattern) ?? 0) + 1);
  }

  remove(text: string): void {
    const pattern = patternOf(text);
    if (pattern === undefined) return;
    const count = this.#counts.get(pattern)! - 1;
    if (count === 0) this.#counts.delete(pattern);
    else this.#counts.set(pattern, count);
  }
}

/** Undefined for a filter without a wildcard. */
export function patternOf(text: string): string | undefined {
  const { filter } = splitShare(text);
  return /[+#]/.test(filter) ? filter.replace(/[^/+#]+/g, "") : undefined;
}
