// SPDX-License-Identifier: Apache-2.0
/** Deletes old log files with their queue and index entries, and rejects appends while the disk is full. */
import { getLogger } from "@logtape/logtape";
import { type Clock, sleep } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { DerivedFlusher } from "../checkpoint/derived_flusher.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { Refusal } from "../log/refusal.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { BeginDeletion, EndDeletion, LogFileWatcher } from "../types.ts";
import { Cleaner, type CleanOptions } from "./cleaner.ts";
import type { DiskCheck, DiskSpace } from "./disk_space.ts";

const logger = getLogger(["rmq", "store"]);

export interface LogExpiryOptions {
  clock: Clock;
  log: CommitLog;
  queues: QueueTable;
  index: MessageIndex | undefined;
  dispatcher: Pick<Dispatcher, "dispatchedOffset">;
  derived: Pick<DerivedFlusher, "needsRoom" | "isStuck" | "durableOffset">;
  disk: Pick<DiskSpace, "check">;
  refusal: Refusal;
  limits: CleanOptions;
  /** A log offset whose file stays even on a full disk: compacted topics or delays have yet to copy it. */
  keepFrom?: () => number;
  /** A log offset whose file stays unless the disk is short of room. */
  waitingFrom?: () => number;
  /** Pause after each file, since deletion loads the disk. */
  deletePauseMs: number;
  /** With tiered storage: files that end after this offset are not uploaded yet. */
  uploadedOffset?: () => number | undefined;
  /** Whether some topics must outlast their log files, in the local tier. */
  keepsOldFiles: () => boolean;
  /** Saves those topics. If it rejects, the file stays even on a full disk. */
  keepOldestFile: () => Promise<void>;
  beginDeletion: BeginDeletion;
}

/** Awaits long work that changes no queue and no log file, so that other tasks of the store can run meanwhile. */
export type Aside = <T>(work: Promise<T>) => Promise<T>;

export class LogExpiry {
  readonly #options: LogExpiryOptions;
  readonly cleaner: Cleaner;
  watcher: LogFileWatcher = async () => () => {};
  /** No file is deleted meanwhile, but a full disk still rejects appends. */
  isPaused = false;
  #queuesAreTrimmed = true;
  #isDeleting = false;

  constructor(options: LogExpiryOptions) {
    this.#options = options;
    this.cleaner = new Cleaner(options.log, options.clock, options.limits);
  }

  /** False while queues may still point before the start of the log. */
  get queuesAreTrimmed(): boolean {
    return this.#queuesAreTrimmed;
  }

  /** Like `!queuesAreTrimmed`, from the moment before a file is deleted. */
  get isExpiring(): boolean {
    return this.#isDeleting || !this.#queuesAreTrimmed;
  }

  /** Rejects appends while the disk is full. */
  checkDisk(): DiskCheck {
    const { disk, refusal } = this.#options;
    const state = disk.check();
    const { isFull, refusedKinds, message } = state;
    if (isFull && refusal.now === undefined) logger.error("{message}", { message });
    refusal.lackRoomFor(refusedKinds, message);
    return state;
  }

  /** Called periodically. @throws I/O errors */
  round = async (aside: Aside = (work) => work): Promise<void> => {
    const { clock, deletePauseMs, derived, refusal, limits } = this.#options;
    const { log, beginDeletion, keepsOldFiles, keepOldestFile } = this.#options;
    let state = this.checkDisk();
    if (this.isPaused) return;
    // Inodes or a quota can be used up while the disk has bytes left.
    const hasNoRoom = derived.needsRoom || refusal.now?.reason === "DISK_FULL";
    if (!this.cleaner.isDue({ ...state, cleanNow: state.cleanNow || hasNoRoom })) return;
    let deleted = 0;
    let deletion: { readonly end: EndDeletion; readonly logStart: number; isEarly: boolean } | undefined;
    const endDeletion = async () => {
      if (deletion === undefined) return;
      const { end, logStart, isEarly } = deletion;
      deletion = undefined;
      try {
        if (log.minOffset > logStart) await this.#dropExpiredEntries();
      } finally {
        await end(isEarly);
      }
    };
    let tellWatcher = () => {};
    const announce = async (isEarly: boolean) => {
      if (!log.lacksOldestFile && keepsOldFiles()) {
        // The tier may be waiting to delete, and would then never take the file.
        await endDeletion();
        await aside(keepOldestFile());
      }
      deletion ??= { end: await beginDeletion(), logStart: log.minOffset, isEarly };
      deletion.isEarly ||= isEarly;
      const onDeleted = await aside(this.watcher(log.minOffset + log.fileBytes, state.isFull || hasNoRoom));
      tellWatcher = () => onDeleted(isEarly);
    };
    this.#isDeleting = true;
    try {
      while (
        deleted < limits.deleteBatchMaxFiles &&
        await this.cleaner.deleteOne(
          state,
          Math.min(this.#deletableOffset(state), this.#keptOffset(state, hasNoRoom)),
          this.#options.uploadedOffset?.(),
          announce,
        )
      ) {
        deleted++;
        tellWatcher();
        this.#reportIfNotUploaded();
        await sleep(clock, deletePauseMs);
        // Stop deleting unexpired files as soon as there is enough space.
        state = this.checkDisk();
      }
    } finally {
      this.#isDeleting = false;
      await endDeletion();
    }
  };

  #keptOffset({ cleanForcibly, isFull }: DiskCheck, hasNoRoom: boolean): number {
    const { log, keepFrom, waitingFrom } = this.#options;
    const mustDelete = cleanForcibly || isFull || hasNoRoom || log.lacksOldestFile;
    return Math.min(keepFrom?.() ?? Infinity, mustDelete ? Infinity : waitingFrom?.() ?? Infinity);
  }

  #reportIfNotUploaded(): void {
    const { log: { minOffset }, uploadedOffset } = this.#options;
    if (minOffset <= (uploadedOffset?.() ?? Infinity)) return;
    logger.error("the log file that ends at {minOffset} is deleted, and may be missing from tiered storage", {
      minOffset,
    });
  }

  /**
   * Log files are deleted only once their queue entries are durable; otherwise a queue could restart at 0
   * after a crash. The exceptions are a file that is already gone, and a disk too full to write queues.
   * They also wait for their upload, unless the operator prefers losing messages to a full disk.
   */
  #deletableOffset(disk: DiskCheck): number {
    const { log, dispatcher, limits, uploadedOffset } = this.#options;
    const { needsRoom, isStuck, durableOffset } = this.#options.derived;
    const offset = needsRoom || (disk.cleanForcibly && isStuck) || log.lacksOldestFile
      ? Math.min(log.flushedOffset, dispatcher.dispatchedOffset)
      : durableOffset;
    const uploaded = uploadedOffset?.();
    const isForced = uploaded === undefined || (disk.cleanForcibly && limits.cleanForcibly) ||
      log.lacksOldestFile;
    return isForced ? offset : Math.min(offset, uploaded);
  }

  /**
   * Makes the new start of the log durable, then trims queues and index to it.
   * @throws the first I/O error, after trying every queue
   */
  async #dropExpiredEntries(): Promise<void> {
    const { clock, log, queues, index } = this.#options;
    const failures: unknown[] = [];
    this.#queuesAreTrimmed = false;
    await log.syncDeletions().catch((error) => failures.push(error));
    const { minOffset } = log;
    await eachSliced(clock, queues.all(), (queue) => {
      try {
        queue.correctMinOffset(minOffset);
        queue.deleteExpiredFiles();
      } catch (error) {
        failures.push(error);
      }
    });
    await index?.deleteBefore(minOffset).catch((error) => failures.push(error));
    if (failures.length > 0) throw failures[0];
    this.#queuesAreTrimmed = true;
  }
}
