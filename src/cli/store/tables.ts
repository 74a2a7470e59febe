// SPDX-License-Identifier: Apache-2.0
/** Reads and validates the tables in a store's `config` folder as a broker would, without writing. */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type Digest, digestOf } from "../../broker/state/json_file.ts";
import { replayChanges, type TableFormat, type VersionedTable } from "../../broker/state/table_changes.ts";
import { readJournal } from "../../broker/state/table_journal.ts";
import { GROUPS_FORMAT } from "../../broker/groups/groups_format.ts";
import { type CommittedOffset, OffsetTable, positionsOf } from "../../broker/offsets/offset_table.ts";
import {
  LIGHT_OFFSETS_NAME,
  OFFSETS_NAME,
  replayOffsets,
  storedOffsets,
} from "../../broker/offsets/offsets_journal.ts";
import { keepsInnerBatches } from "../../broker/topics/queue_kinds.ts";
import { TOPICS_FORMAT } from "../../broker/topics/topics_file.ts";
import { deletedTopicsFromJson } from "../../protocol/bodies/deleted_topics.ts";
import { asInteger, type JsonObject, storedTable } from "../../protocol/bodies/json_fields.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { MalformedError } from "../../protocol/header.ts";
import { parseJsonObject } from "../../protocol/java_json.ts";
import { isSystemTopic } from "../../protocol/topic_name.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import { Findings } from "../../store/inspect/findings.ts";
import type { StoreReader } from "../../store/inspect/reader.ts";
import type { StoredTables } from "../../store/inspect/verify.ts";

/** Tables without a `.json` extension. */
const BARE_NAMES = ["timermetrics", "transactionMetrics"];

/** @param findings collects unreadable tables */
export function readTables(reader: StoreReader, directory: string, findings?: Findings): StoredTables {
  const config = join(directory, "config");
  const table = <T>(name: string, decode: (object: JsonObject) => T) => {
    return valueOf(readTable(reader, join(config, name), decode, findings));
  };
  const configs = readJournaled(reader, directory, TOPICS_FORMAT, findings)?.table;
  journalOf(reader, directory, GROUPS_FORMAT.name, findings);
  table("subscriptionGroup.json", GROUPS_FORMAT.fromJson);
  const known = ["topics.json", "subscriptionGroup.json", "consumerOffset.json", "delayOffset.json"];
  // With enableLmq Apache keeps the offsets under another name.
  const offsets = [OFFSETS_NAME, LIGHT_OFFSETS_NAME].map((name) =>
    readOffsets(reader, directory, name, findings)
  );
  const delayOffsets = table("delayOffset.json", delayOffsetsOf);
  for (const name of otherTables(reader, config, [...known, "lmqConsumerOffset.json"])) table(name, () => {});
  const deletedFile = ownPath(directory, OwnFiles.deletedTopics);
  const deleted = readTable(reader, deletedFile, ({ ends }) => deletedTopicsFromJson(ends), findings);
  return {
    isBuiltIn: isSystemTopic,
    topics: configs && new Set(configs.keys()),
    batchTopics: configs && batchTopicsOf(configs),
    deletedUpTo: valueOf(deleted),
    consumerOffsetFile: join(
      config,
      offsets[0] === undefined && offsets[1] ? "lmqConsumerOffset.json" : known[2],
    ),
    consumerOffsets: offsets.flatMap((list) => list ?? []),
    delayOffsetFile: join(config, "delayOffset.json"),
    delayOffsets: delayOffsets ?? new Map(),
  };
}

/** Read attempts before a table counts as broken. */
const LOOKS = 10;
const LOOK_PAUSE_MS = 50;

/** `readTables` with retries, for a store in use: Apache rewrites tables in place, so they may be partial. */
export async function readLiveTables(
  reader: StoreReader,
  directory: string,
  findings: Findings,
  pause: (ms: number) => Promise<unknown> = delay,
): Promise<StoredTables> {
  for (let look = 1; look < LOOKS; look++) {
    const seen = new Findings();
    const tables = readTables(reader, directory, seen);
    if (seen.list.length === 0) return tables;
    await pause(LOOK_PAUSE_MS);
  }
  return readTables(reader, directory, findings);
}

/** The remaining tables, including those that exist only as a backup. */
function otherTables(reader: StoreReader, config: string, known: readonly string[]): string[] {
  const names = reader.list(config).map((name) => name.replace(/\.bak$/, ""))
    .filter((name) => name.endsWith(".json") || BARE_NAMES.includes(name));
  return [...new Set(names)].filter((name) => !known.includes(name)).sort();
}

/** Topics or groups with the journal applied; undefined if either is unreadable. */
export function readJournaled<Row>(
  reader: StoreReader,
  directory: string,
  format: TableFormat<Row>,
  findings?: Findings,
): VersionedTable<Row> | undefined {
  const entries = journalOf(reader, directory, format.name, findings);
  const loaded = readTable(
    reader,
    join(directory, "config", `${format.name}.json`),
    format.fromJson,
    findings,
  );
  if (entries === undefined || loaded.kind === "broken") return undefined;
  if (entries.length === 0) return valueOf(loaded);
  return replayChanges(format, valueOf(loaded), entries, Date.now());
}

/** Consumer offsets with the journal applied; undefined if the table is missing or unreadable. */
function readOffsets(
  reader: StoreReader,
  directory: string,
  name: string,
  findings?: Findings,
): CommittedOffset[] | undefined {
  const entries = journalOf(reader, directory, name, findings) ?? [];
  const path = join(directory, "config", `${name}.json`);
  const loaded = readTable(reader, path, (object) => storedOffsets(object, new OffsetTable()), findings);
  if (loaded.kind !== "value") return undefined;
  replayOffsets(loaded.value, loaded.digest, entries);
  return [...positionsOf(loaded.value.table)];
}

/** A journal's entries; undefined if it is unreadable. */
function journalOf(
  reader: StoreReader,
  directory: string,
  name: string,
  findings?: Findings,
): string[] | undefined {
  const rmq = join(directory, "rmq");
  try {
    return readJournal(reader, rmq, name);
  } catch (error) {
    const kind = name === TOPICS_FORMAT.name ? "TOPICS_JOURNAL_UNREADABLE" : "JOURNAL_UNREADABLE";
    findings?.add(kind, { file: join(rmq, `${name}.*.journal`) }, (error as Error).message);
    return undefined;
  }
}

function batchTopicsOf(configs: ReadonlyMap<string, TopicConfig>): Set<string> {
  return new Set([...configs.values()].filter(keepsInnerBatches).map(({ topicName }) => topicName));
}

function delayOffsetsOf(object: JsonObject): Map<number, number> {
  return new Map(
    Object.entries(storedTable(object, "offsetTable")).map((
      [level, offset],
    ) => [Number(level), asInteger(offset, 0)]),
  );
}

type Outcome<T> = { kind: "value"; value: T; digest: Digest } | { kind: "missing" | "empty" } | {
  kind: "broken";
  why: string;
};

function valueOf<T>(outcome: Outcome<T>): T | undefined {
  return outcome.kind === "value" ? outcome.value : undefined;
}

/** Falls back to the backup as brokers do. */
function readTable<T>(
  reader: StoreReader,
  path: string,
  decode: (object: JsonObject) => T,
  findings?: Findings,
): Outcome<T> {
  const main = readOne(reader, path, decode);
  const backup = readOne(reader, `${path}.bak`, decode);
  const add: Findings["add"] = (kind, place, what) => findings?.add(kind, place, what);
  if (main.kind === "value") {
    if (backup.kind === "broken") add("CONFIG_BACKUP_UNREADABLE", { file: `${path}.bak` }, backup.why);
    return main;
  }
  const why = main.kind === "broken" ? main.why : `it is ${main.kind}`;
  if (backup.kind === "value") {
    const kind = main.kind === "missing" ? "CONFIG_ONLY_BACKUP" : "CONFIG_FROM_BACKUP";
    add(kind, { file: path }, why);
    return backup;
  }
  if (main.kind === "missing" && backup.kind === "missing") return main;
  const backupWhy = backup.kind === "broken" ? `of its .bak: ${backup.why}` : `its .bak is ${backup.kind}`;
  add("CONFIG_UNREADABLE", { file: path }, `${why}; ${backupWhy}`);
  return main.kind === "broken" ? main : backup;
}

function readOne<T>(reader: StoreReader, path: string, decode: (object: JsonObject) => T): Outcome<T> {
  let bytes: Uint8Array;
  try {
    bytes = reader.read(path);
  } catch (error) {
    const { code, message } = error as { code?: unknown; message: string };
    return code === "ENOENT" ? { kind: "missing" } : { kind: "broken", why: message };
  }
  if (bytes.length === 0) return { kind: "empty" };
  try {
    return { kind: "value", value: decode(parseJsonObject(bytes)), digest: digestOf(bytes) };
  } catch (error) {
    if (error instanceof MalformedError) return { kind: "broken", why: error.message };
    throw error;
  }
}
