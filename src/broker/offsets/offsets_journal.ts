// SPDX-License-Identifier: Apache-2.0
/**
 * Encodes and replays the entries of `rmq/consumerOffset.N.journal`.
 *
 * An entry replaces whole `topic@group` rows; an empty row is a deletion. It names the table file that it
 * extends by length and checksum. The table's version can't serve for that: Apache advances it only every 500
 * commits, and an operator who edits the file leaves it alone. Entries for another file are ignored, since
 * they could undo a rewind.
 */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";
import { parseJsonObject, stringifyJson } from "../../protocol/java_json.ts";
import type { Digest } from "../state/json_file.ts";
import type { RowKey } from "./changed_rows.ts";
import { iterateOffsets, type OffsetTable, partsOf, SEPARATOR } from "./offset_table.ts";
import { markFields, markOfFields, markOfFile, type TableMark } from "./table_mark.ts";

/** The names in `config/<name>.json` and `rmq/<name>.N.journal`, without and with light queues. */
export const OFFSETS_NAME = "consumerOffset";
export const LIGHT_OFFSETS_NAME = "lmqConsumerOffset";

/** Entries of this length take about a millisecond to encode. */
const ENTRY_CHARACTERS = 1 << 16;

export interface StoredOffsets {
  readonly table: OffsetTable;
  dataVersion: DataVersion;
  mark: TableMark;
}

/** Fills an empty table from the content of a table file. @throws MalformedError */
export function storedOffsets(object: JsonObject, table: OffsetTable): StoredOffsets {
  table.setAll(iterateOffsets(object));
  return { table, dataVersion: DataVersion.fromJson(object.dataVersion), mark: markOfFile(object) };
}

/**
 * Encodes the current content of some rows. Only the last entry has the version, so that a torn journal never
 * claims a reset that its rows lack.
 */
export function* offsetEntries(
  base: Digest,
  { table, dataVersion, mark }: StoredOffsets,
  changed: Iterable<RowKey>,
): Iterable<string> {
  const head = JSON.stringify({ base: baseOf(base), ...markFields(mark) });
  const start = `${head.slice(0, -1)},"offsetTable":{`;
  let rows = "";
  for (const [group, topic] of changed) {
    if (rows.length >= ENTRY_CHARACTERS) {
      yield `${start}${rows}}}`;
      rows = "";
    }
    const key = JSON.stringify(topic + SEPARATOR + group);
    rows += `${rows && ","}${key}:${stringifyJson(table.queuesOf(group, topic) ?? {})}`;
  }
  yield `${start}${rows}},"dataVersion":${stringifyJson(dataVersion.toJson())}}`;
}

/**
 * Applies the entries that extend the file with digest `base`.
 * @returns their number
 */
export function replayOffsets(stored: StoredOffsets, base: Digest, entries: readonly string[]): number {
  let count = 0;
  for (const entry of entries) {
    const object = parseJsonObject(entry);
    if (object.base !== baseOf(base)) continue;
    for (const key of Object.keys(asObject(object.offsetTable))) {
      const { group, topic } = partsOf(key);
      stored.table.removeTopicOf(group, topic);
    }
    stored.table.setAll(iterateOffsets(object));
    if (object.dataVersion !== undefined) stored.dataVersion = DataVersion.fromJson(object.dataVersion);
    stored.mark = markOfFields(object);
    count++;
  }
  return count;
}

function baseOf({ bytes, checksum }: Digest): string {
  return `${bytes}:${checksum.toString(16)}`;
}
