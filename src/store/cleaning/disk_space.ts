// SPDX-License-Identifier: Apache-2.0
import { type Files, usedPercent } from "../files/files.ts";
import { allLogDirectories, type LogPlaces, writableLogDirectories } from "../files/log_directories.ts";
import type { AppendKind } from "../types.ts";

/** The state of consumers leaves this much of a disk, or 1 % of a small one, to queues and tables. */
const LAST_RESERVE_BYTES = 16 << 20;
/** Carried copies leave this much, or 2 % of a small disk. */
const CARRY_RESERVE_BYTES = 64 << 20;

/** Disk usage thresholds. */
export interface DiskLimits extends LogPlaces {
  storeDirectory: string;
  /** Above this, expired files are deleted at any hour. */
  diskMaxUsedPercent: number;
  /** Above this, files are deleted before they expire. */
  diskCleanForciblyPercent: number;
  /** Above this, new messages are rejected. */
  diskWarningPercent: number;
}

export interface DiskCheck {
  cleanNow: boolean;
  cleanForcibly: boolean;
  isFull: boolean;
  refusedKinds: AppendKind[];
  /** The text for the operator. */
  message: string;
}

/**
 * Usage of the log and queue disks, excluding blocks that the system reserves. [RMQ
 * UtilAll.getDiskPartitionSpaceUsedPercent, CleanCommitLogService]
 */
export class DiskSpace {
  #files: Files;
  #limits: DiskLimits;
  #derivedBytes: () => number;
  #keepsAny: () => boolean;

  /**
   * @param derivedBytes estimates the queue and index entries that go with the log's files
   * @param keepsAny whether any topic is kept until consumed
   */
  constructor(files: Files, limits: DiskLimits, derivedBytes = () => 0, keepsAny = () => false) {
    this.#keepsAny = keepsAny;
    this.#derivedBytes = derivedBytes;
    this.#files = files;
    this.#limits = limits;
  }

  /** `logPercents` is set for a log in several directories. */
  use(): { commitLogPercent: number; consumeQueuePercent: number; logPercents?: Map<string, number> } {
    const percents = () =>
      allLogDirectories(this.#limits).map((one) => [one, usedPercent(this.#files, one) ?? 0] as const);
    return {
      ...this.#limits.logSpread && { logPercents: new Map(percents()) },
      commitLogPercent: this.#roomiestLog().percent,
      consumeQueuePercent: usedPercent(this.#files, this.#limits.storeDirectory) ?? 0,
    };
  }

  check(): DiskCheck {
    const { commitLogPercent, consumeQueuePercent } = this.use();
    const percent = Math.max(commitLogPercent, consumeQueuePercent);
    const { diskMaxUsedPercent, diskCleanForciblyPercent, diskWarningPercent } = this.#limits;
    const directory = commitLogPercent === percent
      ? this.#roomiestLog().directory
      : this.#limits.storeDirectory;
    const refusedKinds: AppendKind[] = [];
    if (percent > diskWarningPercent) refusedKinds.push("message");
    if (percent > (diskWarningPercent + 100) / 2) refusedKinds.push("copy");
    const usableBytes = percent > 98 ? this.#usableBytes(directory) : Infinity;
    if (usableBytes < CARRY_RESERVE_BYTES) refusedKinds.push("carry");
    if (percent > 99 && usableBytes < LAST_RESERVE_BYTES) refusedKinds.push("state");
    const remedy = this.#keepsAny() ? "consume or purge backlogs" : "lower fileReservedTime";
    return {
      refusedKinds,
      cleanNow: percent > diskMaxUsedPercent,
      cleanForcibly: commitLogPercent > diskCleanForciblyPercent ||
        (consumeQueuePercent > diskCleanForciblyPercent && this.#canRelieveQueueDisk()),
      isFull: percent > diskWarningPercent,
      message:
        `the disk of ${directory} is ${percent} % full; above ${diskWarningPercent} % (diskSpaceWarningLevelRatio) ` +
        `nothing is stored. Free disk space or ${remedy}; sends resume automatically`,
    };
  }

  /** Whether deleting the log could bring the separate disk of the queues below its limit. */
  #canRelieveQueueDisk(): boolean {
    const { storeDirectory, diskCleanForciblyPercent } = this.#limits;
    const space = (directory: string) => {
      const { totalBytes, freeBytes, usableBytes } = this.#files.space(directory);
      const freedBytes = this.#derivedBytes();
      return { totalBytes, freeBytes: freeBytes + freedBytes, usableBytes: usableBytes + freedBytes };
    };
    return (usedPercent({ space }, storeDirectory) ?? 100) <= diskCleanForciblyPercent;
  }

  #usableBytes(directory: string): number {
    try {
      return this.#files.space(directory).usableBytes;
    } catch {
      return 0;
    }
  }

  /** New files go to the least full of the log's disks, so that disk counts. */
  #roomiestLog(): { directory: string; percent: number } {
    const known = writableLogDirectories(this.#limits).flatMap((directory) => {
      const percent = usedPercent(this.#files, directory);
      return percent === undefined ? [] : [{ directory, percent }];
    });
    return known.sort((a, b) => a.percent - b.percent)[0] ??
      { directory: this.#limits.commitLogDirectory, percent: 0 };
  }
}
