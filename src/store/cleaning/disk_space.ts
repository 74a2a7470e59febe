// SPDX-License-Identifier: Apache-2.0
import type { Files } from "../files/files.ts";

/** Disk usage thresholds. */
export interface DiskLimits {
  storeDirectory: string;
  commitLogDirectory: string;
  /** Above this, expired files are deleted at any hour. */
  diskMaxUsedPercent: number;
  /** Above this, files are deleted before they expire. */
  diskCleanForciblyPercent: number;
  /** Above this, appends are rejected. */
  diskWarningPercent: number;
}

export interface DiskCheck {
  cleanNow: boolean;
  cleanForcibly: boolean;
  isFull: boolean;
  /** For the operator. */
  message: string;
}

/**
 * Usage of the log and queue disks, excluding blocks that the system reserves. [RMQ
 * UtilAll.getDiskPartitionSpaceUsedPercent, CleanCommitLogService]
 */
export class DiskSpace {
  #files: Files;
  #limits: DiskLimits;

  constructor(files: Files, limits: DiskLimits) {
    this.#files = files;
    this.#limits = limits;
  }

  use(): { commitLogPercent: number; consumeQueuePercent: number } {
    return {
      commitLogPercent: this.#percent(this.#limits.commitLogDirectory),
      consumeQueuePercent: this.#percent(this.#limits.storeDirectory),
    };
  }

  check(): DiskCheck {
    const { commitLogPercent, consumeQueuePercent } = this.use();
    const percent = Math.max(commitLogPercent, consumeQueuePercent);
    const { diskMaxUsedPercent, diskCleanForciblyPercent, diskWarningPercent } = this.#limits;
    const { commitLogDirectory, storeDirectory } = this.#limits;
    const directory = commitLogPercent === percent ? commitLogDirectory : storeDirectory;
    return {
      cleanNow: percent > diskMaxUsedPercent,
      cleanForcibly: percent > diskCleanForciblyPercent,
      isFull: percent > diskWarningPercent,
      message:
        `the disk of ${directory} is ${percent} % full; above ${diskWarningPercent} % (diskSpaceWarningLevelRatio) ` +
        "nothing is stored. Free disk space or lower fileReservedTime; sends resume automatically",
    };
  }

  /** Rounded up; 0 if the file system reports no usage. */
  #percent(directory: string): number {
    try {
      const { totalBytes, usableBytes, freeBytes } = this.#files.space(directory);
      const usedBytes = totalBytes - freeBytes;
      const reachableBytes = usedBytes + usableBytes;
      return reachableBytes > 0 ? Math.ceil(usedBytes * 100 / reachableBytes) : 0;
    } catch {
      return 0;
    }
  }
}
