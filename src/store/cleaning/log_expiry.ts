// SPDX-License-Identifier: Apache-2.0
/** Takes old files of the log away, and what queues and index have of their messages; refuses messages on a full disk. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { eachSliced } from "../../base/each_sliced.ts";
import type { DerivedFlusher } from "../checkpoint/derived_flusher.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { Refusal } from "../log/refusal.ts";
import type { QueueTable } from "../queues/queue_table.ts";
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
  /** After each file, which takes the disk some time. */
  deletePauseMs: number;
}

export class LogExpiry {
  readonly #options: LogExpiryOptions;
  readonly cleaner: Cleaner;
  #queuesBeginRight = true;

  constructor(options: LogExpiryOptions) {
    this.#options = options;
    this.cleaner = new Cleaner(options.log, options.clock, options.limits);
  }

  /** Off while queues may begin before the log does. */
  get queuesBeginRight(): boolean {
    return this.#queuesBeginRight;
  }

  /** One round; to be done again and again. @throws what the disk says */
  round = async (): Promise<void> => {
    const { disk, clock, deletePauseMs, derived, refusal, limits } = this.#options;
    let state = disk.check();
    this.#refuseIfFull(state);
    // Inodes or a quota can be used up while the disk has bytes left.
    const hasNoRoom = derived.needsRoom || refusal.now?.reason === "DISK_FULL";
    if (!this.cleaner.isDue({ ...state, cleanNow: state.cleanNow || hasNoRoom })) return;
    let deleted = 0;
    try {
      while (
        deleted < limits.deleteBatchMaxFiles &&
        await this.cleaner.deleteOne(state, this.#deletableOffset(state))
      ) {
        deleted++;
        await new Promise<void>((resolve) => clock.after(deletePauseMs, resolve));
        // what has not expired goes only while it has to
        state = disk.check();
      }
    } finally {
      // also where the next file can't be deleted
      if (deleted > 0) await this.#dropExpiredEntries();
    }
  };

  #refuseIfFull({ isFull, message }: DiskCheck): void {
    const { refusal } = this.#options;
    if (!isFull) return refusal.accept("DISK_FULL");
    if (refusal.now === undefined) logger.error("{message}", { message });
    refusal.refuse("DISK_FULL", message, false);
  }

  /**
   * Log files go only when the queues can do without them: a queue whose entries are lost would begin again at 0
   * where the log can't tell how far it was. But on a disk so full that queues can't be written, they are what
   * makes room. (On one that fails otherwise they would be gone for nothing.)
   */
  #deletableOffset(disk: DiskCheck): number {
    const { log, dispatcher } = this.#options;
    const { needsRoom, isStuck, durableOffset } = this.#options.derived;
    return needsRoom || (disk.cleanForcibly && isStuck)
      ? Math.min(log.flushedOffset, dispatcher.dispatchedOffset)
      : durableOffset;
  }

  /**
   * Queues and index follow the log's new start, which a power cut must not take back any more. One that the disk does
   * not give keeps no other from it. @throws what the disk said first
   */
  async #dropExpiredEntries(): Promise<void> {
    const { clock, log, queues, index } = this.#options;
    const failures: unknown[] = [];
    this.#queuesBeginRight = false;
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
    this.#queuesBeginRight = true;
  }
}
