// SPDX-License-Identifier: Apache-2.0
/**
 * A store's directory: its paths, its lock, and how it was last shut down.
 *
 * `abort` exists while a broker runs and remains after a crash. (Apache always leaves `abort.bak`, which
 * means nothing.) It holds the process id and, after a failed sync, the first log offset that may not be on
 * disk.
 *
 * An Apache broker started here by mistake removes `abort` before it checks `lock`. So `rmq/in_use`
 * duplicates the marker, and `abort` is restored. If `lock` is newer than `rmq/in_use`, another broker has
 * run since, and only `abort` counts. [RMQ StorePathConfigHelper]
 */
import { statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { pid } from "node:process";
import { getLogger } from "@logtape/logtape";
import { type FileLock, FileLockedError, lockFile } from "../../base/runtime/file_lock.ts";
import type { Files } from "../files/files.ts";
import { type LogPlaces, openLogDirectories } from "../files/log_directories.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import { finishExchange } from "../index/index_exchange.ts";
import { setAsideIfPlanned } from "./set_aside.ts";
import { rejectUnsupported, warnOfUnusedData } from "./store_contents.ts";

const logger = getLogger(["rmq", "store"]);

export interface StoreDirectoryOptions extends LogPlaces {
  files: Files;
  storeDirectory: string;
  /** Set by `rmq store import`, which holds the lock itself. */
  isImporting?: boolean;
}

export class StoreDirectory {
  readonly path: string;
  /** Whether the last broker, rmq or Apache, shut down cleanly. */
  readonly wasStoppedCleanly: boolean;
  /**
   * Whether the last rmq broker also shut down cleanly. An Apache broker that ran in between repairs neither
   * rmq's own files nor their references to messages lost in a power failure.
   */
  readonly wasLeftCleanly: boolean;
  /** Whether recovery has started to rebuild queues that were considered complete. */
  isBuildingQueues = false;
  /** After a failed sync: the log offset from which data may be only in the page cache, yet look durable. */
  #doubtfulFrom: number | undefined;
  #files: Files;
  #lock: FileLock | undefined;
  /** Lock of another store whose directory contains this store's log. */
  #logLock: FileLock | undefined;

  /** Locks the directory and marks it as in use. @throws if it is locked or holds unsupported data */
  static async take(options: StoreDirectoryOptions): Promise<StoreDirectory> {
    const { files, storeDirectory } = options;
    const logLock = files.isOnDisk ? await lockLogOfOther(options) : undefined;
    let lock: FileLock | undefined;
    try {
      makeDurableDirectory(files, storeDirectory);
      const lockPath = join(storeDirectory, "lock");
      const lastLockedMs = files.stat(lockPath)?.modifiedMs;
      lock = files.isOnDisk && !options.isImporting ? await lockFile(lockPath) : undefined;
      if (!options.isImporting) rejectUnsupported(files, storeDirectory);
      warnOfUnusedData(files, storeDirectory);
      await setAsideIfPlanned(options);
      return new StoreDirectory(options, { lock, logLock }, lastLockedMs);
    } catch (error) {
      lock?.release();
      logLock?.release();
      throw error;
    }
  }

  private constructor(
    options: StoreDirectoryOptions,
    { lock, logLock }: { lock: FileLock | undefined; logLock: FileLock | undefined },
    lastLockedMs: number | undefined,
  ) {
    this.path = options.storeDirectory;
    this.#files = options.files;
    this.#lock = lock;
    this.#logLock = logLock;
    const ourMark = this.#files.stat(this.inUse);
    const isOurs = ourMark !== undefined &&
      !(lastLockedMs !== undefined && lastLockedMs > ourMark.modifiedMs);
    this.wasStoppedCleanly = this.#files.stat(this.abort) === undefined && !isOurs;
    this.wasLeftCleanly = this.wasStoppedCleanly && ourMark === undefined;
    if (!this.wasStoppedCleanly) this.#doubtfulFrom = this.#readDoubt();
    openLogDirectories(options);
    makeDurableDirectory(this.#files, this.consumeQueue);
    finishExchange(options);
    makeDurableDirectory(this.#files, this.index);
    this.#files.replace(this.abort, mark(this.#doubtfulFrom));
    makeDurableDirectory(this.#files, dirname(this.inUse));
    this.#files.replace(this.inUse, mark(undefined));
  }

  get consumeQueue(): string {
    return join(this.path, "consumequeue");
  }

  /** Exists once a topic keeps inner batches. */
  get batchConsumeQueue(): string {
    return join(this.path, "batchconsumequeue");
  }

  get consumeQueueExtension(): string {
    return join(this.path, "consumequeue_ext");
  }

  get index(): string {
    return join(this.path, "index");
  }

  get checkpoint(): string {
    return join(this.path, "checkpoint");
  }

  /** rmq's own files are in `rmq/`, because Apache rejects unknown files in its directories. */
  get cleanStop(): string {
    return ownPath(this.path, OwnFiles.cleanStop);
  }

  /** The bounds of each queue at the last clean shutdown. */
  get queueStates(): string {
    return ownPath(this.path, OwnFiles.queueStates);
  }

  get inUse(): string {
    return ownPath(this.path, OwnFiles.inUse);
  }

  /** Files of deleted topics, awaiting removal. */
  get deletedFiles(): string {
    return ownPath(this.path, OwnFiles.deleted);
  }

  get durableMark(): string {
    return ownPath(this.path, OwnFiles.durableMark);
  }

  get abort(): string {
    return join(this.path, "abort");
  }

  get doubtfulFrom(): number | undefined {
    return this.#doubtfulFrom;
  }

  /**
   * Records that the log could not be synced from `offset` on. Like the page cache, the note must outlive
   * only the process, so it is not synced. It needs no new disk space.
   */
  markDoubtful(offset: number): void {
    if (this.#doubtfulFrom !== undefined && this.#doubtfulFrom <= offset) return;
    this.keepMarked();
    const file = this.#files.open(this.abort);
    try {
      file.writeAt(mark(offset), 0);
    } finally {
      file.close();
    }
    this.#doubtfulFrom = offset;
  }

  /** The whole log is durable again. */
  clearDoubt(): void {
    if (this.#doubtfulFrom === undefined) return;
    this.#doubtfulFrom = undefined;
    try {
      this.#files.replace(this.abort, mark(undefined));
    } catch (error) {
      logger.warn("{path} can't be written; the next start may take longer: {error}", {
        path: this.abort,
        error,
      });
    }
  }

  /** Restores `abort` if another process removed it. @throws I/O errors */
  keepMarked(): void {
    if (this.#lock === undefined && this.#files.isOnDisk) return;
    if (this.#files.stat(this.abort) !== undefined) return;
    logger.warn(
      "{path} was removed by another process and has been restored. " +
        "Make sure that no other broker uses this store: it would overwrite messages",
      { path: this.abort },
    );
    this.#files.replace(this.abort, mark(this.#doubtfulFrom));
  }

  #readDoubt(): number | undefined {
    if (this.#files.stat(this.abort) === undefined) return undefined;
    const text = new TextDecoder().decode(this.#files.read(this.abort));
    const match = /^[0-9]+ not synced from ([0-9]+)\n/.exec(text);
    return match === null ? undefined : Number(match[1]);
  }

  /** Syncs all queue files at once. @returns false if the platform has no such call */
  async syncQueueFileSystems(): Promise<boolean> {
    for (const directory of [this.consumeQueue, this.batchConsumeQueue, this.consumeQueueExtension]) {
      if (this.#files.stat(directory) === undefined) continue;
      if (!await this.#files.syncFileSystem(directory)) return false;
    }
    return true;
  }

  /** Everything is written and durable: the next start need not check. */
  markClean(): void {
    this.#files.remove(this.inUse);
    this.#files.syncDirectory(dirname(this.inUse));
    this.#files.remove(this.abort);
    this.#files.syncDirectory(this.path);
  }

  release(): void {
    this.#lock?.release();
    this.#lock = undefined;
    this.#logLock?.release();
    this.#logLock = undefined;
  }
}

/**
 * Locks the store that contains the log, if that is another store. A copied configuration may still name the
 * original broker's log, and two writers would overwrite each other's messages.
 */
async function lockLogOfOther(
  { files, storeDirectory, commitLogDirectory }: StoreDirectoryOptions,
): Promise<FileLock | undefined> {
  const other = dirname(commitLogDirectory);
  const path = join(other, "lock");
  if (basename(commitLogDirectory) !== "commitlog" || files.stat(path)?.kind !== "file") return undefined;
  if (isSameDirectory(other, storeDirectory)) return undefined;
  try {
    return await lockFile(path);
  } catch (error) {
    // Another user's file, or a file system without locks: there is no way to check.
    if (!(error instanceof FileLockedError)) return undefined;
    throw new Error(
      `${commitLogDirectory} (storePathCommitLog) is the log of another store: ${error.message}. Give this broker a log ` +
        "of its own",
      { cause: error },
    );
  }
}

/** Sees through links and bind mounts. */
function isSameDirectory(one: string, other: string): boolean {
  if (one === other) return true;
  const [first, second] = [one, other].map((path) => statSync(path, { throwIfNoEntry: false }));
  return first !== undefined && first.ino === second?.ino && first.dev === second?.dev;
}

function mark(doubtfulFrom: number | undefined): Uint8Array {
  // The newline separates the number from the remains of a longer one.
  const doubt = doubtfulFrom === undefined ? "" : ` not synced from ${doubtfulFrom}\n`;
  return new TextEncoder().encode(pid + doubt);
}
