// SPDX-License-Identifier: Apache-2.0
/** "Keep until consumed": which topics can have it, and who counts as their reader. Only rmq has it. */
import { PROBE_TOPIC } from "./topic_name.ts";
import { isInternalTopic } from "./topic_rules.ts";

/** A topic attribute, `true` or `false`, which overrides the broker's `keepUntilConsumed`. */
export const KEEP_UNTIL_CONSUMED = "keep.until.consumed";

/** Readers that are no consumer groups have offsets under such a name, so slaves know them too. */
const READER_PREFIX = "CID_RMQ_SYS_READER_";
/** Stands for all MQTT sessions. */
export const MQTT_READER = `${READER_PREFIX}MQTT`;
const MIRROR_PREFIX = `${READER_PREFIX}MIRROR_`;

/** Only tools, and clients that are connected, read these topics. */
const TRANSIENT_TOPICS: readonly string[] = [
  PROBE_TOPIC,
  "rmq-bench",
  "JMS_TEMPORARY",
  "DefaultHeartBeatSyncerTopic",
];

export function isTransientTopic(topic: string): boolean {
  return TRANSIENT_TOPICS.includes(topic);
}

export function mirrorReaderOf(target: string): string {
  return MIRROR_PREFIX + target.replace(/[^\w-]/g, "_").slice(0, 64);
}

export function mirrorTargetOf(reader: string): string {
  return reader.slice(MIRROR_PREFIX.length);
}

export function isMirrorReader(name: string): boolean {
  return name.startsWith(MIRROR_PREFIX);
}

export function isServiceReader(name: string): boolean {
  return name.startsWith(READER_PREFIX);
}

/** The kind of topics that can't be kept until they are consumed, if this is one of them. */
export function unkeptKindOf(
  topic: string,
  attributes: ReadonlyMap<string, string> | undefined,
): string | undefined {
  if (attributes?.get("cleanup.policy") === "COMPACTION") return "compacted topics, which keep each key";
  if (attributes?.get("message.type") === "LITE") {
    return "parents of lite topics, which are read from the log";
  }
  return isInternalTopic(topic) || isTransientTopic(topic) ? "the broker's own topics" : undefined;
}
