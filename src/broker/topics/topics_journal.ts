// SPDX-License-Identifier: Apache-2.0
/** Encodes and replays entries of the topic journal. */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { type JsonObject, storedTable } from "../../protocol/bodies/json_fields.ts";
import {
  type TopicConfig,
  topicConfigFromJson,
  topicConfigTableFromJson,
  topicConfigToJson,
} from "../../protocol/bodies/topic_config.ts";
import { parseJsonObject, stringifyJson } from "../../protocol/java_json.ts";

/** The name in `rmq/topics.N.journal`. */
export const TOPICS_JOURNAL = "topics";

export interface TopicTable {
  readonly table: ReadonlyMap<string, TopicConfig>;
  readonly dataVersion: DataVersion;
}

export interface TopicChange {
  /** The version before the change. */
  readonly from: DataVersion;
  readonly changed: readonly TopicConfig[];
  readonly gone: readonly string[];
}

/** A table after journal replay. */
export interface JournaledTable {
  readonly topics: TopicTable;
  /** Set if the table was changed externally: the topics that were merged into it. */
  readonly added?: readonly string[];
}

/** The content of `topics.json`. @throws MalformedError */
export function topicTableFromJson(object: JsonObject): TopicTable {
  return {
    table: topicConfigTableFromJson(storedTable(object, "topicConfigTable")),
    dataVersion: DataVersion.fromJson(object.dataVersion),
  };
}

/** @param to the version after the change */
export function encodeTopicChange({ from, changed, gone }: TopicChange, to: DataVersion): string {
  return stringifyJson({
    from: from.toJson(),
    to: to.toJson(),
    changed: changed.map(topicConfigToJson),
    gone,
  });
}

/**
 * Replays the journal. If the table's version shows an external change, only adds the missing topics.
 * @param loaded the content of `topics.json`, if any
 * @param entries oldest first; not empty
 */
export function applyTopicsJournal(
  loaded: TopicTable | undefined,
  entries: readonly string[],
  nowMs: number,
): JournaledTable {
  const changes = entries.map(decodeChange);
  const version = loaded?.dataVersion;
  const next = changes.findIndex(({ from, to }) => to.equals(version) || from.equals(version));
  if (loaded !== undefined && next < 0) return merged(loaded, changes, nowMs);
  const table = new Map(loaded?.table);
  for (const { changed, gone } of changes.slice(Math.max(0, next))) {
    for (const topic of gone) table.delete(topic);
    for (const config of changed) table.set(config.topicName, config);
  }
  return { topics: { table, dataVersion: changes.at(-1)!.to } };
}

function merged(loaded: TopicTable, changes: readonly DecodedChange[], nowMs: number): JournaledTable {
  const missing = new Map<string, TopicConfig>();
  for (const { changed, gone } of changes) {
    for (const topic of gone) missing.delete(topic);
    for (const config of changed) {
      if (!loaded.table.has(config.topicName)) missing.set(config.topicName, config);
    }
  }
  const added = [...missing.keys()];
  if (added.length === 0) return { topics: loaded, added };
  const dataVersion = loaded.dataVersion.next(nowMs);
  return { topics: { table: new Map([...loaded.table, ...missing]), dataVersion }, added };
}

interface DecodedChange extends TopicChange {
  readonly to: DataVersion;
}

/** Needs no validation: the entry has passed its checksum. */
function decodeChange(entry: string): DecodedChange {
  const object = parseJsonObject(entry);
  return {
    from: DataVersion.fromJson(object.from),
    to: DataVersion.fromJson(object.to),
    changed: (object.changed as JsonObject[]).map((config) => topicConfigFromJson(config)),
    gone: object.gone as string[],
  };
}
