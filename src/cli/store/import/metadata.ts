// SPDX-License-Identifier: Apache-2.0
/** Topics, groups and consumer offsets, from each of Apache's three layouts. [RMQ broker.config.v1, v2] */
import { join } from "node:path";
import { messageOf } from "../../../base/message_of.ts";
import type { RocksDb } from "../../../base/rocksdb/mod.ts";
import { systemClock } from "../../../base/loop/system_clock.ts";
import { JsonFile } from "../../../broker/state/json_file.ts";
import { parseOffsets, SEPARATOR } from "../../../broker/offsets/offset_table.ts";
import { DataVersion } from "../../../protocol/bodies/data_version.ts";
import { asObject, type JsonObject } from "../../../protocol/bodies/json_fields.ts";
import { groupTableFromJson } from "../../../protocol/bodies/subscription_group.ts";
import { topicConfigTableFromJson } from "../../../protocol/bodies/topic_config.ts";
import { type Json, parseJsonObject } from "../../../protocol/java_json.ts";
import { readLong } from "../../../protocol/message/record.ts";
import { isLightQueue } from "../../../store/dispatch/light_queues.ts";
import type { Files } from "../../../store/files/files.ts";
import type { Databases } from "./databases.ts";

export type TableName = "topics" | "groups" | "offsets";

export interface ImportedTable {
  readonly name: TableName;
  /** The database. */
  readonly from: string;
  /** The table's file name in `config`. */
  readonly file: string;
  /** Other files that would hide it. */
  readonly outdated: readonly string[];
  readonly rowCount: number;
  readonly content: JsonObject;
}

const LIGHT_OFFSETS = "lmqConsumerOffset.json";
const TABLES = {
  topics: { file: "topics.json", own: "config/topics", family: "topic", id: 3 },
  groups: {
    file: "subscriptionGroup.json",
    own: "config/subscriptionGroups",
    family: "subscriptionGroup",
    id: 4,
  },
  offsets: { file: "consumerOffset.json", own: "config/consumerOffsets", family: "consumerOffset", id: 1 },
} as const;

/** One table in one database. */
interface Source {
  readonly from: string;
  readonly version: DataVersion;
  /** Whether Apache carried the JSON file's version over into this database. */
  readonly continuesFile: boolean;
  rows(): JsonObject;
  forbidden(): JsonObject;
}

/** The tables whose newest content is in a database. @throws Error if a row is malformed */
export function readMetadata(
  files: Files,
  directory: string,
  databases: Databases,
  hasLightQueues: boolean,
): ImportedTable[] {
  // A store that changed its layout keeps the earlier databases. The first of the newest counts.
  const ageOf = (layout: Layout) => layout(databases, "topics")?.version.timestampMs ?? -1;
  const layouts = [version2, single, separate].sort((a, b) => ageOf(b) - ageOf(a));
  const tables: ImportedTable[] = [];
  for (const name of ["topics", "groups", "offsets"] as const) {
    const source = layouts.values().map((layout) => layout(databases, name)).find(Boolean);
    if (source === undefined) continue;
    if (isFileNewer(files, join(directory, "config", TABLES[name].file), source)) {
      // Apache last ran without RocksDB.
      if (name === "topics") break;
      continue;
    }
    try {
      tables.push(tableOf(name, source, hasLightQueues));
    } catch (cause) {
      throw new Error(`can't read the ${name} in ${join(directory, source.from)}: ${messageOf(cause)}`, {
        cause,
      });
    }
  }
  return tables;
}

function isFileNewer(files: Files, path: string, { version, continuesFile }: Source): boolean {
  const own = new JsonFile(files, systemClock, path).load((object) =>
    DataVersion.fromJson(object.dataVersion)
  );
  if (own === undefined) return false;
  return continuesFile
    ? own.counter > version.counter
    : version.counter > 0 && own.timestampMs > version.timestampMs;
}

/** Decodes the content as a broker will, so that a bad row stops the import instead of the start. */
function tableOf(name: TableName, source: Source, hasLightQueues: boolean): ImportedTable {
  const [rows, dataVersion, { file }] = [source.rows(), source.version.toJson(), TABLES[name]];
  const table = { name, from: source.from, file, outdated: [] };
  if (name === "topics") {
    const content = { dataVersion, topicConfigTable: rows };
    return { ...table, content, rowCount: topicConfigTableFromJson(rows).size };
  }
  if (name === "groups") {
    const content = { dataVersion, forbiddenTable: source.forbidden(), subscriptionGroupTable: rows };
    return { ...table, content, rowCount: groupTableFromJson(content).groups.size };
  }
  const content = { dataVersion, offsetTable: rows };
  const offsets = parseOffsets(content);
  const counted = { ...table, rowCount: offsets.length };
  if (!hasLightQueues) return { ...counted, content, outdated: [LIGHT_OFFSETS] };
  const light = offsets.filter(({ group, queueId }) => isLightQueue(group) && queueId === 0)
    .map(({ topic, group, offset }) => [topic + SEPARATOR + group, offset]);
  const lmqOffsetTable = Object.fromEntries(light);
  return { ...counted, content: { ...content, lmqOffsetTable }, file: LIGHT_OFFSETS, outdated: [file] };
}

type Layout = (databases: Databases, name: TableName) => Source | undefined;

const separate: Layout = (databases, name) =>
  version1(databases, TABLES[name].own, name, "default", "kvDataVersion");

const single: Layout = (databases, name) =>
  version1(databases, "config/metadata", name, TABLES[name].family, `${TABLES[name].family}Version`);

/** Keys are names, values are JSON. */
function version1(
  databases: Databases,
  from: string,
  name: TableName,
  rowFamily: string,
  versionFamily: string,
): Source | undefined {
  const database = databases.get(from);
  if (database === undefined) return undefined;
  const objects = (family: string, pick = (row: JsonObject): Json => row) =>
    Object.fromEntries(
      Array.from(database.entries(family), ([key, value]) => [String(key), pick(parseJsonObject(value))]),
    );
  return {
    from,
    version: DataVersion.fromJson(objects(versionFamily).kvDataVersionKey),
    continuesFile: true,
    rows: () => objects(rowFamily, (row) => name === "offsets" ? asObject(row.offsetTable) : row),
    forbidden: () => objects("forbidden"),
  };
}

const Record = { VERSION: 1, ROW: 2 } as const;

/**
 * ```
 * key      1 │ table 2 │ record kind 1 │ …
 * version  "data_version"                                       → state version 8 │ time 8 │ counter 8
 * row      length 2 │ name                                      → format 1 │ JSON
 * offset   length 2 │ group │ 1 │ length 2 │ topic │ 1 │ queue 4 → offset 8
 * ```
 */
const version2: Layout = (databases, name) => {
  const from = "config/rdb";
  const database = databases.get(from);
  if (database === undefined) return undefined;
  const [stamp] = recordsOf(database, name, Record.VERSION);
  const [state, timeMs, counter] = [0, 8, 16].map((at) => stamp === undefined ? 0 : readLong(stamp[1], at));
  const rows = () => {
    const rows = new Map<string, JsonObject>();
    for (const [key, value] of recordsOf(database, name, Record.ROW)) {
      const nameEnd = 2 + key.readUInt16BE();
      const rowName = key.toString("utf8", 2, nameEnd);
      if (name !== "offsets") rows.set(rowName, parseJsonObject(value.subarray(1)));
      else {
        const pair = key.toString("utf8", nameEnd + 3, key.length - 5) + SEPARATOR + rowName;
        rows.set(pair, { ...rows.get(pair), [key.readInt32BE(key.length - 4)]: readLong(value, 0) });
      }
    }
    return Object.fromEntries(rows);
  };
  return {
    from,
    version: new DataVersion(state, timeMs, counter),
    continuesFile: false,
    rows,
    forbidden: () => ({}),
  };
};

function* recordsOf(
  database: RocksDb,
  name: TableName,
  kind: number,
): Generator<[key: Buffer, value: Buffer]> {
  for (const [key, value] of database.entries()) {
    if (key[0] === 1 && key.readUInt16BE(1) === TABLES[name].id && key[3] === kind) {
      yield [key.subarray(4), value];
    }
  }
}
