// SPDX-License-Identifier: Apache-2.0
import { tagsCodeOf } from "../../protocol/message/java_string.ts";
import { Property } from "../../protocol/message/properties.ts";

/** Where delayed messages wait, one queue per level. */
export const SCHEDULE_TOPIC = "SCHEDULE_TOPIC_XXXX";

/**
 * The tags code of a queue entry: the hash of the tags, or the delivery time of a delayed message. [RMQ
 * CommitLog.checkMessageAndReturnSize]
 * @param delayLevelsMs delay of level n at n-1; a level beyond the last counts as the last
 */
export function queueTagsCode(
  topic: string,
  properties: ReadonlyMap<string, string>,
  storeTimestampMs: number,
  delayLevelsMs: readonly number[],
): number {
  if (topic === SCHEDULE_TOPIC) {
    const level = Number(properties.get(Property.DELAY) ?? 0);
    if (level > 0) {
      const delayMs = delayLevelsMs[Math.min(level, delayLevelsMs.length) - 1] ?? 1000;
      return storeTimestampMs + delayMs;
    }
  }
  return tagsCodeOf(properties.get(Property.TAGS));
}
