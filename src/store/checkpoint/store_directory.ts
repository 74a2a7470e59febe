// SPDX-License-Identifier: Apache-2.0
/**
 * The directory of one broker's store: where things are, whether it may be used, and how it was left.
 *
 * `lock` is locked while a process has the store, `abort` exists while one runs and is left behind by one that
 * did not stop properly. (`abort.bak` means nothing: Apache always leaves it.) [RMQ StorePathConfigHelper]
 * `abort` holds the process id, and after a sync that failed, from where on the log may not be on the disk.
 *
 * An Apache broker that is started on the directory by mistake takes `abort` away before it finds the lock. So
 * `rmq/in_use` says the same for us, and `abort` is put back. One that has had the lock since we were killed has written
 * into its file: then `abort` alone tells how the store was left.
 */
import { statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { pid } from "node:process";
import { getLogger } from "@logtape/logtape";
import { type FileLock, FileLockedError, lockFile } from "../../base/runtime/file_lock.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { finishExchange } from "../index/index_exchange.ts";
import { refuseWhatIsNotBuilt, warnOfWhatIsLeftAlone } from "./store_contents.ts";

const logger = getLogger(["rmq", "store"]);

export interface StoreDirectoryOptions {
  files: Files;
  storeDirectory: string;
  commitLogDirectory: string;
}

export class StoreDirectory {
  readonly path: string;
  /** Whether the last process that had the store stopped properly. */
  readonly wasStoppedCleanly: boolean;
  /**
   * Whether the last process of ours did, too, if another broker has had the store since: that knows nothing of what only we
   * keep, nor of messages that a power cut has taken from the log's end.
   */
  readonly wasLeftCleanly: boolean;
  /** Whether queues are being built that had been taken for whole, so that the store is not as it was left. */
  isBuildingQueues = false;
  /**
   * From here on the log may be in the page cache only, where it looks as if it were durable: a process could
   * not sync it.
   */
  #doubtfulFrom: number | undefined;
  #files: Files;
  #lock: FileLock | undefined;
  /** That of the store in whose directory the log is, if that is another one. */
  #logLock: FileLock | undefined;

  /**
   * Takes the directory for this process, and marks it as in use.
   * @throws an error with a sentence when another process has it, or when it holds what can't be served
   */
  static async take(options: StoreDirectoryOptions): Promise<StoreDirectory> {
    const { files, storeDirectory } = options;
    const logLock = files.isOnDisk ? await lockLogOfOther(options) : undefined;
    let lock: FileLock | undefined;
    try {
      makeDurableDirectory(files, storeDirectory);
      const lockPath = join(storeDirectory, "lock");
      const lastLockedMs = files.stat(lockPath)?.modifiedMs;
      lock = files.isOnDisk ? await lockFile(lockPath) : undefined;
      refuseWhatIsNotBuilt(files, storeDirectory);
      warnOfWhatIsLeftAlone(files, storeDirectory);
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
    makeDurableDirectory(this.#files, options.commitLogDirectory);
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

  /** There once a topic keeps inner batches. */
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

  /** Ours, outside of the directories where Apache minds files that it does not know. */
  get cleanStop(): string {
    return join(this.path, "rmq", "clean_stop.json");
  }

  /** Ours: where each queue began and ended then. */
  get queueStates(): string {
    return join(this.path, "rmq", "queues.json");
  }

  /** Ours: exists as long as `abort` should. */
  get inUse(): string {
    return join(this.path, "rmq", "in_use");
  }

  /** Ours: files of deleted topics, until they are removed. */
  get deletedFiles(): string {
    return join(this.path, "rmq", "deleted");
  }

  /** Ours: up to where everything was durable. */
  get settledPlace(): string {
    return join(this.path, "rmq", "settled");
  }

  get abort(): string {
    return join(this.path, "abort");
  }

  get doubtfulFrom(): number | undefined {
    return this.#doubtfulFrom;
  }

  /**
   * Notes that the log from `offset` on could not be synced. The note need not be durable: it has to outlive
   * the process, as the page cache does, not the machine. It takes no space that the file does not have.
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
      logger.warn("{path} can't be written; the next start may do more than it must: {error}", {
        path: this.abort,
        error,
      });
    }
  }

  /** Puts `abort` back if somebody has taken it away. @throws what the disk says */
  keepMarked(): void {
    if (this.#lock === undefined && this.#files.isOnDisk) return;
    if (this.#files.stat(this.abort) !== undefined) return;
    logger.warn(
      "{path} was removed by something else, as another broker does that is started on this store; put back. " +
        "See that none is: it would write over this one's messages",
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

  /** Makes durable all that was written of queues. @returns false where the system has no call for that */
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

  /** Lets other processes have the directory. */
  release(): void {
    this.#lock?.release();
    this.#lock = undefined;
    this.#logLock?.release();
    this.#logLock = undefined;
  }
}

/**
 * A copied configuration may still name the log of the broker that it was copied from. Two that write into one log
 * write over each other's messages, and the lock of the own directory does not tell. So the other store's is taken, too:
 * whichever of them is started first.
 * @returns undefined where the log is in no other store's directory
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
    // Of another user, or on a file system without locks: nobody knows.
    if (!(error instanceof FileLockedError)) return undefined;
    throw new Error(
      `${commitLogDirectory} (storePathCommitLog) is the log of another store: ${error.message}. Give this broker a log ` +
        "of its own",
      { cause: error },
    );
  }
}

/** Also where one is reached by a link or a second mount. */
function isSameDirectory(one: string, other: string): boolean {
  if (one === other) return true;
  const [first, second] = [one, other].map((path) => statSync(path, { throwIfNoEntry: false }));
  return first !== undefined && first.ino === second?.ino && first.dev === second?.dev;
}

function mark(doubtfulFrom: number | undefined): Uint8Array {
  // The line's end: behind it may stand what is left of a longer number.
  const doubt = doubtfulFrom === undefined ? "" : ` not synced from ${doubtfulFrom}\n`;
  return new TextEncoder().encode(pid + doubt);
}
