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
import type { BeginDeletion, EndDeletion } from "../types.ts";
import { Cleaner, type CleanOptions } from "./cleaner.ts";
import type { DiskCheck, DiskSpace } from "./disk_space.ts";
import { describeHold, type LogHolders } from "./holders.ts";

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
  holders: Pick<LogHolders, "release" | "hold" | "leavingOffset">;
  /** Pause after each file, since deletion loads the disk. */
  deletePauseMs: number;
  beginDeletion: BeginDeletion;
}

/** Awaits long work that changes no queue and no log file, so that other tasks of the store can run meanwhile. */
export type Aside = <T>(work: Promise<T>) => Promise<T>;

export class LogExpiry {
  readonly #options: LogExpiryOptions;
  readonly cleaner: Cleaner;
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
    const { disk, refusal, holders: { hold } } = this.#options;
    const state = disk.check();
    const { isFull, refusedKinds, message } = state;
    if (isFull && refusal.now === undefined) logger.error("{message}", { message });
    // A hold's reason may be the refusal of its copies, so only senders get to see it.
    refusal.lackRoomFor(refusedKinds, message, hold && describeHold(hold));
    return state;
  }

  /** Called periodically. @throws I/O errors */
  round = async (aside: Aside = (work) => work): Promise<void> => {
    const { clock, deletePauseMs, derived, refusal, limits } = this.#options;
    const { log, beginDeletion, holders } = this.#options;
    let state = this.checkDisk();
    if (this.isPaused) return;
    // Inodes or a quota can be used up while the disk has bytes left.
    const hasNoRoom = derived.needsRoom || refusal.now?.reason === "DISK_FULL";
    const lastHold = holders.hold;
    const cleanNow = state.cleanNow || hasNoRoom || lastHold !== undefined;
    if (!this.cleaner.isDue({ ...state, cleanNow })) return;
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
    const runAside = async <T>(work: () => Promise<T>) => {
      // The tier may be waiting to delete, and would then never take the file.
      await endDeletion();
      return await aside(work());
    };
    const release = async (isEarly: boolean) => {
      const isFree = log.lacksOldestFile ||
        await holders.release(log.minOffset + log.fileBytes, isEarly, runAside);
      if (!isFree || this.isPaused) return false;
      deletion ??= { end: await beginDeletion(), logStart: log.minOffset, isEarly };
      deletion.isEarly ||= isEarly;
      return holders.leavingOffset > log.minOffset || log.lacksOldestFile;
    };
    this.#isDeleting = true;
    try {
      while (
        deleted < limits.deleteBatchMaxFiles &&
        await this.cleaner.deleteOne(state, this.#deletableOffset(state), release)
      ) {
        deleted++;
        await sleep(clock, deletePauseMs);
        // Stop deleting unexpired files as soon as there is enough space.
        state = this.checkDisk();
      }
      // The held file is not due any more.
      if (holders.hold === lastHold) holders.hold = undefined;
    } finally {
      this.#isDeleting = false;
      await endDeletion();
    }
  };

  /**
   * Log files are deleted only once their queue entries are durable; otherwise a queue could restart at 0
   * after a crash. The exceptions are a file that is already gone, and a disk too full to write queues.
   */
  #deletableOffset(disk: DiskCheck): number {
    const { log, dispatcher } = this.#options;
    const { needsRoom, isStuck, durableOffset } = this.#options.derived;
    return needsRoom || (disk.cleanForcibly && isStuck) || log.lacksOldestFile
      ? Math.min(log.flushedOffset, dispatcher.dispatchedOffset)
      : durableOffset;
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
