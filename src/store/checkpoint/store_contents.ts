// SPDX-License-Identifier: Apache-2.0
/**
 * Detects Apache features in a store that rmq does not support. The store is rejected if messages or metadata
 * would silently go missing; data that is merely unused causes a warning.
 */
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { rmqCommand } from "../../base/text/command_line.ts";
import type { Files } from "../files/files.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import { StoreCorruptError } from "../types.ts";

const logger = getLogger(["rmq", "store"]);

/** Exists until `rmq store restore` has written the whole store. */
export const RESTORE_MARK = "rmq-restoring";

/** Exists until `rmq store import` has converted a DLedger store into this one. */
export const CONVERSION_MARK = "rmq-converting";

/** The local tier: without tiered storage, the messages of topics whose retention is longer than the log's. */
export const RETAINED_DIRECTORY = "retained";

/** A name may contain one `*`, which matches no empty file. Empty directories do not count. */
type Content = readonly (readonly [path: string, what: string])[];

const ROCKSDB_STORE = "timed messages, transactions or an index in RocksDB " +
  "(timerRocksDBEnable, transRocksDBEnable, indexRocksDBEnable)";

/** The first release ignored these, so a store that rmq already serves may have them and must still open. */
const REFUSED_FROM_APACHE: Content = [
  ["consumequeue_rocksdb", "queues in RocksDB (useSeparateStorePathForRocksdbCQ)"],
  ["config/metadata", "topics, groups and consumer offsets in RocksDB (useSingleRocksDBForAllConfigs)"],
  // Apache creates this database even if nothing uses it.
  ["rocksdbstore/*.sst", ROCKSDB_STORE],
  ["rocksdbstore/*.log", ROCKSDB_STORE],
];

const IN_ROCKSDB: Content = [
  ["consumequeue/CURRENT", "queues in RocksDB (storeType=defaultRocksDB)"],
  ["kvStore", "POP state in RocksDB (popConsumerKVServiceInit)"],
  ["config/topics", "topics in RocksDB (configManagerVersion=v2 or storeType=defaultRocksDB)"],
  ["config/subscriptionGroups", "subscription groups in RocksDB"],
  ["config/consumerOffsets", "consumer offsets in RocksDB"],
  ["config/rdb", "metadata in RocksDB (configManagerVersion=v2)"],
];

/** Has content only while `rmq store import` is unfinished. */
export const IMPORT_DIRECTORY = "rmq-import";
/** An import changes `rmq/`, but not which broker served the store last. This file lists its databases. */
export const IMPORT_MARK = join(IMPORT_DIRECTORY, "databases");

const LEFT_ALONE: Content = [
  ...REFUSED_FROM_APACHE.map(([path, what]) => [path, `left by Apache and ignored: ${what}`] as const),
  ["config/tieredStoreMetadata.json", "messages that only the tiered store has are not found"],
];

/** @throws StoreCorruptError for the first unsupported feature; changes nothing */
export function rejectUnsupported(files: Files, directory: string): void {
  if (files.stat(join(directory, RESTORE_MARK)) !== undefined) {
    throw new StoreCorruptError(
      directory,
      "a restore into this directory has not finished; run rmq store restore again",
    );
  }
  rejectDLedger(files, directory);
  const command = rmqCommand`store import ${directory}`;
  if (isThere(files, join(directory, IMPORT_DIRECTORY))) {
    throw new StoreCorruptError(
      join(directory, IMPORT_DIRECTORY),
      `an import was interrupted; run ${command} again`,
    );
  }
  for (const { found, what } of databasesOf(files, directory)) {
    throw new StoreCorruptError(
      found,
      `the store holds ${what}. Convert it with ${command}; nothing was changed`,
    );
  }
}

type Listing = Pick<Files, "list" | "stat">;

/** The names of the logs that DLedger members keep in a store. */
export function dledgerDirectoriesOf(files: Listing, directory: string): string[] {
  return files.list(directory).filter((name) =>
    name.startsWith("dledger-") && isThere(files, join(directory, name))
  );
}

/** @throws StoreCorruptError for a DLedger store, and for one that is being converted from it */
export function rejectDLedger(files: Listing, directory: string): void {
  if (files.stat(join(directory, CONVERSION_MARK)) !== undefined) {
    throw new StoreCorruptError(
      directory,
      "an import into this directory has not finished; repeat that rmq store import",
    );
  }
  const [name] = dledgerDirectoriesOf(files, directory);
  if (name === undefined) return;
  throw new StoreCorruptError(
    join(directory, name),
    "the store holds a log in DLedger's format (enableDLegerCommitLog). Convert it with " +
      `${rmqCommand`store import ${directory} -c FILE --to NEW_STORE`}; nothing was changed`,
  );
}

/** The directories of the RocksDB databases that keep a broker from starting, relative to the store. */
export function importablePaths(files: Files, directory: string): string[] {
  const mark = join(directory, IMPORT_MARK);
  const marked = files.stat(mark) === undefined ? [] : new TextDecoder().decode(files.read(mark)).split("\n");
  const paths = Array.from(
    databasesOf(files, directory),
    ({ path }) => path.replace(/\/(CURRENT|\*.*)$/, ""),
  );
  return [...new Set([...marked, ...paths])];
}

function* databasesOf(files: Files, directory: string) {
  const known = wasLastServedByRmq(files, directory) ? IN_ROCKSDB : [...REFUSED_FROM_APACHE, ...IN_ROCKSDB];
  for (const [path, what] of known) {
    const found = find(files, directory, path);
    if (found !== undefined) yield { path, what, found };
  }
}

/** Exists once log files may have been deleted because tiered storage has them. */
export function tiersNotePath(directory: string): string {
  return ownPath(directory, OwnFiles.tiered);
}

/** For a broker without tiered storage, which would move consumers past the messages there. */
export function rejectTiered(files: Files, directory: string): void {
  if (files.stat(tiersNotePath(directory)) === undefined) return;
  throw new StoreCorruptError(
    tiersNotePath(directory),
    "older messages of this store are in tiered storage. Set tieredStoreUrl, or remove this file to give them up",
  );
}

export function warnOfUnusedData(files: Files, directory: string): void {
  for (const [path, what] of LEFT_ALONE) {
    const found = find(files, directory, path);
    if (found !== undefined) logger.warn("{path}: {what}", { path: found, what });
  }
}

/** Apache rewrites `lock` at every start; rmq does not. */
function wasLastServedByRmq(files: Files, directory: string): boolean {
  const modifiedMs = (path: string) => files.stat(join(directory, path))?.modifiedMs;
  return (modifiedMs("rmq") ?? 0) > (modifiedMs("lock") ?? Infinity);
}

function find(files: Files, directory: string, path: string): string | undefined {
  if (!path.includes("*")) return isThere(files, join(directory, path)) ? join(directory, path) : undefined;
  const parent = join(directory, path, "..");
  const [start, end] = path.slice(path.lastIndexOf("/") + 1).split("*");
  return files.list(parent)
    .filter((name) => name.startsWith(start) && name.endsWith(end))
    .map((name) => join(parent, name))
    .find((match) => isThere(files, match) && !isEmptyFile(files, match));
}

function isEmptyFile(files: Files, path: string): boolean {
  const stat = files.stat(path);
  return stat?.kind === "file" && stat.sizeBytes === 0;
}

function isThere(files: Listing, path: string): boolean {
  const kind = files.stat(path)?.kind;
  return kind === "file" || (kind === "directory" && files.list(path).length > 0);
}
