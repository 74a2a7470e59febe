// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { brokenInvariant } from "../../base/invariant.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { CommitLog } from "../log/commit_log.ts";

const logger = getLogger(["rmq", "store"]);

const HOUR_MS = 3_600_000;
/** Rounds that ignore the hour after an operator asks for cleaning. */
const MANUAL_ROUNDS = 20;

export interface CleanOptions {
  deleteAtHours: readonly number[];
  fileReservedHours: number;
  deleteBatchMaxFiles: number;
  cleanForcibly: boolean;
}

/** How full the disk is, judged by the operator's limits. */
export interface DiskState {
  /** Delete expired files at any hour. */
  cleanNow: boolean;
  /** Delete files even if they have not expired. */
  cleanForcibly: boolean;
}

/**
 * Deletes old log files, oldest first, but never the last one. [RMQ
 * DefaultMessageStore.CleanCommitLogService]
 */
export class Cleaner {
  /** When the last file that was deleted early would have expired; 0 if none. */
  lacksUntilMs = 0;
  #log: CommitLog;
  #clock: Clock;
  #options: CleanOptions;
  #manualRounds = 0;

  constructor(log: CommitLog, clock: Clock, options: CleanOptions) {
    this.#log = log;
    this.#clock = clock;
    this.#options = options;
  }

  /** Makes the next rounds delete expired files regardless of the hour. */
  deleteAtNextRounds(): void {
    this.#manualRounds = MANUAL_ROUNDS;
  }

  /** Whether files may be deleted in this round. */
  isDue(disk: DiskState): boolean {
    if (this.#manualRounds > 0) {
      this.#manualRounds--;
      return true;
    }
    const hour = new Date(this.#clock.nowMs()).getHours();
    return disk.cleanNow || disk.cleanForcibly || this.#options.deleteAtHours.includes(hour) ||
      // A file deleted externally causes read errors, and holds disk space while it is open.
      this.#log.lacksOldestFile;
  }

  /**
   * Whether the disk is so full that messages would be lost before they expire. Tiered storage does not prevent
   * that: light queues and MQTT read only the disk.
   */
  wouldLoseMessages(disk: DiskState): boolean {
    const oldest = disk.cleanForcibly && this.#options.cleanForcibly ? this.#log.oldestFile() : undefined;
    return oldest !== undefined && this.#expiryOf(oldest) > this.#clock.nowMs();
  }

  /**
   * Deletes the oldest file if it has expired or space is short. @returns whether it was deleted
   * @param durableOffset files that end after this offset stay, because queue recovery needs them
   * @param release awaited just before the deletion, which it may refuse; `isEarly` if the file has not expired
   */
  async deleteOne(
    disk: DiskState,
    durableOffset: number,
    release?: (isEarly: boolean) => Promise<boolean>,
  ): Promise<boolean> {
    const oldest = this.#log.oldestFile();
    if (oldest === undefined || oldest.endOffset > durableOffset) return false;
    const expiresMs = this.#expiryOf(oldest);
    const hasExpired = expiresMs <= this.#clock.nowMs();
    const isForced = disk.cleanForcibly && this.#options.cleanForcibly;
    if (!hasExpired && !isForced) return false;
    if (await release?.(!hasExpired) === false) return false;
    if (this.#log.minOffset !== oldest.startOffset) {
      brokenInvariant(
        `the log file at ${this.#log.minOffset} would be deleted before it is checked and copied`,
      );
    }
    if (hasExpired) {
      logger.info("deleting the CommitLog file that starts at {startOffset}", oldest);
    } else {
      this.lacksUntilMs = expiresMs;
      logger.warn(
        "deleting the CommitLog file that starts at {startOffset} before it expires: a disk of the store is fuller " +
          "than diskSpaceCleanForciblyRatio",
        oldest,
      );
    }
    await this.#log.deleteOldestFile();
    return true;
  }

  #expiryOf({ modifiedMs }: { modifiedMs: number }): number {
    return modifiedMs + this.#options.fileReservedHours * HOUR_MS;
  }
}
