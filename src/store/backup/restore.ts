// SPDX-License-Identifier: Apache-2.0
/**
 * Writes the files of a backup into a new store. Queues, index and timers are left to the broker's first
 * start, which rebuilds them with its own configuration, as after a crash.
 */
import { Buffer } from "node:buffer";
import { chmodSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { eachAtOnce } from "../../base/objects/object_store.ts";
import { writeLong } from "../../protocol/message/record.ts";
import { RESTORE_MARK, RETAINED_DIRECTORY } from "../checkpoint/store_contents.ts";
import { CHECKPOINT_AT, CHECKPOINT_FILE_BYTES } from "../files/checkpoint_format.ts";
import { diskFiles as files } from "../files/disk_files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import { removeSegmentFiles, segmentPath } from "../files/segment_files.ts";
import { queueRoot, readLayout } from "../inspect/layout.ts";
import { recordAt } from "../inspect/log_facts.ts";
import { walkLog } from "../inspect/log_walk.ts";
import { BatchQueueWriter, QueueWriter } from "../inspect/queue_writer.ts";
import { diskReader } from "../inspect/reader.ts";
import { linkOf } from "../log/log_link.ts";
import { HEAD_BYTES } from "../log/record_head.ts";
import type { Content, Manifest, SavedFile } from "./manifest.ts";
import { CHUNK_BYTES, hashOf, type Repository, TRANSFERS } from "./repository.ts";
import { isLocalFile } from "./state_files.ts";

/** Names that do not keep a directory from counting as empty. */
const HARMLESS = ["lost+found", "lock", `${RESTORE_MARK}.tmp`];
/** A broker would read it at once, and it may name the original's directories, addresses and object storage. */
const BROKER_CONFIG = "config/broker.properties";

export interface RestoreOptions {
  readonly directory: string;
  readonly logDirectories: readonly string[];
  readonly repository: Repository;
  /** May throw to cancel the restore. */
  readonly onProgress: (doneBytes: number, totalBytes: number) => void;
}

export interface RestoredLog {
  readonly logEnd: number;
  /** Store time of the last message; 0 if there is none. */
  readonly lastMs: number;
}

/** @throws unless the directories are empty, or hold an interrupted restore into the same directories */
export function requireRoom({ directory, logDirectories }: RestoreOptions): void {
  const mark = join(directory, RESTORE_MARK);
  const earlier = files.stat(mark) && Buffer.from(files.read(mark)).toString().split("\n").slice(1);
  const own = earlier ? [directory, ...earlier] : [];
  for (const path of [directory, ...logDirectories].filter((path) => !own.includes(path))) {
    const isInTheWay = (name: string) =>
      !HARMLESS.includes(name) && !logDirectories.includes(join(path, name));
    if (files.list(path).some(isInTheWay)) {
      throw new Error(`${path} is not empty; restore into a new directory`);
    }
  }
}

/**
 * Marks the store as incomplete, so that no broker opens it. Keeps the log files of an interrupted restore
 * with the same `purpose`, and nothing else of it.
 */
export function beginRestore({ directory, logDirectories }: RestoreOptions, purpose: string): void {
  const path = join(directory, RESTORE_MARK);
  const mark = Buffer.from([purpose, ...logDirectories].join("\n"));
  if (files.stat(path) !== undefined) {
    if (!mark.equals(files.read(path))) { for (const log of logDirectories) removeSegmentFiles(files, log); }
    for (
      const name of ["config", "rmq", "compaction", RETAINED_DIRECTORY, queueRoot(false), queueRoot(true)]
    ) {
      rmSync(join(directory, name), { recursive: true, force: true });
    }
  }
  files.replace(path, mark);
  for (const log of logDirectories) makeDurableDirectory(files, log);
}

/** @param untilMs leaves out the first message stored after this time, and all that follow */
export async function restoreLog(
  options: RestoreOptions,
  backup: Manifest,
  untilMs = Infinity,
): Promise<RestoredLog> {
  const { logDirectories, onProgress } = options;
  const fileBytes = backup.logFileBytes;
  const later = backup.log.findIndex(({ firstMs }) => firstMs > untilMs);
  const wanted = later < 0 ? backup.log : backup.log.slice(0, later);
  const totalBytes = wanted.reduce((sum, { bytes }) => sum + bytes, 0);
  const pathOf = (start: number) =>
    segmentPath(logDirectories[start / fileBytes % logDirectories.length], start);
  let doneBytes = 0;
  for (const file of wanted) {
    await writeContent(
      options,
      pathOf(file.start),
      file,
      fileBytes,
      (bytes) => {
        doneBytes += bytes;
        onProgress(doneBytes, totalBytes);
      },
    );
  }
  const last = wanted.at(-1);
  if (last === undefined || untilMs === Infinity) return backup;
  return await cutAfter(pathOf(last.start), last.start, fileBytes, untilMs);
}

async function cutAfter(
  path: string,
  start: number,
  fileBytes: number,
  untilMs: number,
): Promise<RestoredLog> {
  const reader = diskReader();
  const log = { directory: dirname(path), fileBytes, files: [{ path, start, sizeBytes: fileBytes }] };
  const end = { logEnd: start, lastMs: 0 };
  await walkLog({ reader, log, checkBodyCrc: false }, {
    record({ physicalOffset, totalBytes, storeTimestampMs }) {
      if (storeTimestampMs > untilMs) return false;
      end.logEnd = physicalOffset + totalBytes;
      end.lastMs = storeTimestampMs;
      return true;
    },
  }).finally(() => reader.close());
  const file = files.open(path);
  try {
    file.truncate(end.logEnd - start);
    file.truncate(fileBytes);
    await file.sync();
  } finally {
    file.close();
  }
  return end;
}

/** Whether the restored log continues that of an earlier backup; true if that part has expired. */
export function hasLastRecordOf(
  { directory, logDirectories }: RestoreOptions,
  { lastRecord }: Manifest,
): boolean {
  const reader = diskReader();
  const { log } = readLayout(reader, directory, logDirectories);
  if (lastRecord === undefined || lastRecord.offset < log.files[0].start) return true;
  const found = recordAt(reader, log, lastRecord.offset);
  reader.close();
  return found !== undefined && linkOf(found.bytes) === lastRecord.link;
}

export async function restoreFiles(
  options: RestoreOptions,
  saved: readonly SavedFile[],
  into: string,
): Promise<void> {
  // Backups of older versions hold some local files.
  for (const file of saved.filter(({ path }) => !isLocalFile(path))) {
    const path = join(into, file.path === BROKER_CONFIG ? `${BROKER_CONFIG}.restored` : file.path);
    await writeContent(options, path, file, file.bytes, () => options.onProgress(0, 0), file.mode);
  }
}

/** Verifies each chunk, and fetches only those that the file lacks. Durable once resolved. */
async function writeContent(
  { repository }: RestoreOptions,
  path: string,
  content: Content,
  sizeBytes: number,
  onChunk: (bytes: number) => void,
  mode?: number,
): Promise<void> {
  const hashes = await repository.chunksOf(content);
  const misfit = () => new Error(`the content of ${path} does not have the length that the backup states`);
  if (hashes.length !== Math.max(1, Math.ceil(content.bytes / CHUNK_BYTES))) throw misfit();
  makeDurableDirectory(files, dirname(path));
  const isResumed = files.stat(path) !== undefined;
  const file = isResumed ? files.open(path) : files.create(path, sizeBytes);
  try {
    if (mode !== undefined) chmodSync(path, (mode & 0o777) | 0o600);
    file.truncate(sizeBytes);
    await eachAtOnce(hashes, TRANSFERS, async (hash, index) => {
      const position = index * CHUNK_BYTES;
      const present = Buffer.alloc(Math.min(CHUNK_BYTES, content.bytes - position));
      if (isResumed) file.readAt(present, position);
      const chunk = isResumed && hashOf(present) === hash ? present : await repository.chunk(hash);
      if (chunk.length !== present.length) throw misfit();
      // Zeros stay holes.
      if (!chunk.equals(present)) file.writeAt(chunk, position);
      onChunk(chunk.length);
    });
    await file.sync();
  } finally {
    file.close();
  }
  files.syncDirectory(dirname(path));
}

/** Gives idle queues their next offset, and lets a broker open the store. */
export async function finishRestore(
  { directory }: RestoreOptions,
  backup: Manifest,
  log: RestoredLog,
): Promise<void> {
  for (
    const { topic, queueId, nextOffset, isBatched, fileBytes, resumesAt = Infinity } of backup.idleQueues
  ) {
    if (resumesAt < log.logEnd) continue;
    const path = join(directory, queueRoot(isBatched), topic, String(queueId));
    const writer = new (isBatched ? BatchQueueWriter : QueueWriter)(files, path, fileBytes);
    // An entry for an expired message, as `MessageStore.startQueueAt` writes.
    const entry = { physicalOffset: 0, size: HEAD_BYTES, tagsCode: 0, storeTimestampMs: 0, messageCount: 1 };
    if (writer instanceof BatchQueueWriter) writer.put({ ...entry, baseOffset: nextOffset - 1 });
    else writer.put(nextOffset - 1, entry.physicalOffset, entry.size, entry.tagsCode);
    await writer.finish();
  }
  // The log is durable and the queues are not, so recovery rebuilds them and does not end the log at old damage.
  const checkpoint = Buffer.alloc(CHECKPOINT_FILE_BYTES);
  writeLong(checkpoint, log.lastMs, CHECKPOINT_AT.physicMsgTimestampMs);
  files.replace(join(directory, "checkpoint"), checkpoint);
  makeDurableDirectory(files, join(directory, "rmq"));
  // Later than the backup's history, even if this machine's clock is behind.
  const restoredMs = Math.max(Date.now(), backup.timeMs + 1);
  files.replace(ownPath(directory, OwnFiles.restored), Buffer.from(String(restoredMs)));
  files.replace(ownPath(directory, OwnFiles.justRestored), new Uint8Array());
  files.replace(join(directory, "abort"), new Uint8Array());
  files.remove(join(directory, RESTORE_MARK));
  files.syncDirectory(directory);
}
