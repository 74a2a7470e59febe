// SPDX-License-Identifier: Apache-2.0
/** Repairs the damage that has stopped recovery, before the store is open. */
import { spreadOf } from "../files/log_directories.ts";
import { OpenFiles } from "../files/open_files.ts";
import { SegmentFiles } from "../files/segment_files.ts";
import { LogDamageError, type LogRange } from "../read/damage_guard.ts";
import { LogRepair, type LogRepairOptions } from "./log_repair.ts";

const OPEN_FILES = 2;

type StartOptions = Parameters<typeof spreadOf>[0] & Pick<LogRepairOptions, "clock" | "replicas"> & {
  readonly commitLogFileBytes: number;
  readonly appendRecordCrc: boolean;
};

/** Calls `open` again after each repair. Needs the directory's lock. @throws what `open` has thrown last */
export async function openRepairing<T extends { repairs: { log: LogRepair } }>(
  options: StartOptions,
  open: () => T,
): Promise<T> {
  for (let repairCount = 0;;) {
    try {
      const opened = open();
      opened.repairs.log.repairCount = repairCount;
      return opened;
    } catch (error) {
      if (!(error instanceof LogDamageError)) throw error;
      const count = options.replicas === undefined ? 0 : await repair(options, error.range);
      if (count === 0) throw error.cause ?? error;
      repairCount += count;
    }
  }
}

/** @returns how many ranges were repaired @throws I/O errors */
async function repair(options: StartOptions, range: LogRange): Promise<number> {
  const { files, clock, replicas, commitLogDirectory: directory, commitLogFileBytes: fileBytes } = options;
  const open = new OpenFiles(files, OPEN_FILES);
  try {
    const segments = SegmentFiles.load({ directory, fileBytes, files, open, spread: spreadOf(options) });
    const log = new LogRepair({
      segments,
      clock,
      replicas,
      fileBytes,
      checksRecordCrc: options.appendRecordCrc,
      end: { dispatchedOffset: segments.endOffset, lastRecordOffset: -1, dispatchedTimestampMs: 0 },
      writtenOffset: () => segments.endOffset,
      sync: (offset) => segments.file(offset).syncNow(),
    });
    await log.check(range);
    return log.repairCount;
  } finally {
    open.closeAll();
  }
}
