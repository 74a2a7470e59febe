// SPDX-License-Identifier: Apache-2.0
/** The store of one stopped DLedger member, opened for reading only. */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { findLockHolder } from "../../../../base/runtime/file_lock.ts";
import { readLong } from "../../../../protocol/message/record.ts";
import { dledgerDirectoriesOf, importablePaths } from "../../../../store/checkpoint/store_contents.ts";
import type { Files } from "../../../../store/files/files.ts";
import { readLayout, readLog, type Segment, type StoreLayout } from "../../../../store/inspect/layout.ts";
import type { StoreReader } from "../../../../store/inspect/reader.ts";
import type { StoredTables } from "../../../../store/inspect/verify.ts";
import { readTables } from "../../tables.ts";

/** Where the two parts of the log are, if not in the store. */
export interface LogPlaces {
  readonly ordinary: readonly string[] | undefined;
  readonly entries: readonly string[] | undefined;
}

/** The `config` folder of a store. */
export interface MemberTables {
  readonly directory: string;
  readonly tables: StoredTables;
  /** Timed messages that were due before this time are delivered. */
  readonly timersDoneMs: number;
  readonly hasCrashed: boolean;
}

export interface DledgerMember extends MemberTables {
  /** The member's `dLegerSelfId`. */
  readonly id: string;
  readonly layout: StoreLayout;
  readonly fileBytes: number;
  /** What the broker wrote before it turned to DLedger. */
  readonly ordinaryFiles: readonly Segment[];
  readonly entryFiles: readonly Segment[];
  /** From the checkpoint, so later entries may have been acknowledged too. -1 if there is none. */
  readonly committedIndex: number;
}

/** @throws Error if the store is in use, incomplete, or has parts that can't be converted */
export async function openMember(
  files: Files,
  reader: StoreReader,
  directory: string,
  places: LogPlaces,
): Promise<DledgerMember> {
  const names = dledgerDirectoriesOf(files, directory);
  if (names.length !== 1) {
    throw new Error(
      names.length === 0
        ? `${directory} is not the store of a DLedger member: it has no directory dledger-ID.`
        : `${directory} has the logs of several members: ${names.join(", ")}. Move the unused ones away.`,
    );
  }
  const tables = await openTables(files, reader, directory);
  const own = join(directory, names[0]);
  const layout = readLayout(reader, directory, places.ordinary ?? join(directory, "commitlog"));
  const log = readLog(reader, places.entries ?? [join(own, "data")]);
  const entryFiles = log.files.filter(({ sizeBytes }) => sizeBytes > 0);
  const committedIndex = committedIndexOf(reader, own);
  if (entryFiles.length === 0 && committedIndex >= 0) {
    throw new Error(
      `there is no log in ${log.directory}. If storePathDLedgerCommitLog is set, pass it with --dledger-log.`,
    );
  }
  const ordinaryFiles = layout.log.files.filter(({ start }) => start < (entryFiles[0]?.start ?? Infinity));
  const fileBytes = log.fileBytes || layout.log.fileBytes;
  requireUnbroken([...ordinaryFiles, ...entryFiles], fileBytes);
  const id = names[0].slice("dledger-".length);
  return { ...tables, id, layout, fileBytes, ordinaryFiles, entryFiles, committedIndex };
}

/** @throws Error if the store is in use, or has parts that can't be converted */
export async function openTables(
  files: Files,
  reader: StoreReader,
  directory: string,
): Promise<MemberTables> {
  if (files.stat(join(directory, "config")) === undefined) {
    throw new Error(`${directory} has no config folder.`);
  }
  await requireStopped(directory);
  requireConvertible(files, directory);
  const hasCrashed = files.stat(join(directory, "abort")) !== undefined;
  const timers = Buffer.alloc(8);
  const timersPath = join(directory, "config", "timercheck");
  if (files.stat(timersPath) !== undefined) reader.readAt(timersPath, timers, 0);
  return { directory, hasCrashed, timersDoneMs: readLong(timers, 0), tables: readTables(reader, directory) };
}

export async function requireStopped(directory: string): Promise<void> {
  const holder = await findLockHolder(join(directory, "lock"));
  if (holder !== undefined) {
    throw new Error(`${directory} is in use by ${holder.description}. Stop it first.`);
  }
}

/** Rejects files that refer to offsets of the log, which the conversion changes. */
function requireConvertible(files: Files, directory: string): void {
  const [database] = importablePaths(files, directory);
  if (database !== undefined) {
    throw new Error(
      `${join(directory, database)} is RocksDB, which can't be imported together with DLedger.`,
    );
  }
  const compacted = join(directory, "compaction", "compactionLog");
  if (files.list(compacted).length > 0) {
    throw new Error(
      `${compacted} has compacted messages, which can't be imported together with DLedger. ` +
        "Move it away to import only those that the log still has.",
    );
  }
}

function requireUnbroken(files: readonly Segment[], fileBytes: number): void {
  for (const [index, { path, start, sizeBytes }] of files.entries()) {
    if (sizeBytes !== fileBytes) throw new Error(`${path} has ${sizeBytes} bytes, the others ${fileBytes}.`);
    if (index > 0 && start !== files[index - 1].start + fileBytes) {
      throw new Error(`the log lacks a file between ${files[index - 1].path} and ${path}.`);
    }
  }
}

function committedIndexOf(reader: StoreReader, directory: string): number {
  for (const path of [join(directory, "checkpoint"), join(directory, "checkpoint.bak")]) {
    const text = reader.stat(path) === undefined ? "" : new TextDecoder().decode(reader.read(path));
    const [, index] = /^committedIndex=(-?\d+)/m.exec(text) ?? [];
    if (index !== undefined) return Number(index);
  }
  return -1;
}
