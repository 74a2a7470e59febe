// SPDX-License-Identifier: Apache-2.0
/** Repairs the damage that has stopped recovery, before the store is open. */
import { eraseBadPages, PAGE_BYTES } from "../files/bad_pages.ts";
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

interface Opened {
  readonly repairs: { readonly log: LogRepair };
  readonly opened: { readonly recovered: { hasLostEnd?: true } };
}

/** Calls `open` again after each repair. Needs the directory's lock. @throws what `open` has thrown last */
export async function openRepairing<T extends Opened>(
  options: StartOptions,
  open: () => T,
): Promise<T> {
  for (let repairCount = 0, hasErasedEnd = false;;) {
    try {
      const parts = open();
      parts.repairs.log.repairCount = repairCount;
      if (hasErasedEnd) parts.opened.recovered.hasLostEnd = true;
      return parts;
    } catch (error) {
      if (!(error instanceof LogDamageError)) throw error;
      const outcome = options.replicas && await repair(options, error.range);
      if (outcome === undefined || (outcome === "ERASED" && hasErasedEnd)) throw error.cause ?? error;
      hasErasedEnd ||= outcome === "ERASED";
      repairCount++;
    }
  }
}

/** @returns undefined if nothing was changed @throws I/O errors */
async function repair(options: StartOptions, range: LogRange): Promise<"FETCHED" | "ERASED" | undefined> {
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
    if (log.repairCount > 0) return "FETCHED";
    // No later record can show that a member has this log's end. Replication compares the logs, and brings it back.
    const [damage] = log.damaged;
    if (damage?.endOffset !== segments.endOffset || !await isContinued(options, log, damage.startOffset)) {
      return undefined;
    }
    const bytes = range.endOffset - range.startOffset;
    return eraseBadPages(segments.file(range.startOffset), range.startOffset % fileBytes, bytes)
      ? "ERASED"
      : undefined;
  } finally {
    open.closeAll();
  }
}

/** Whether a member has the bytes of this file before `offset`, and more. */
async function isContinued(
  { replicas, commitLogFileBytes }: StartOptions,
  log: LogRepair,
  offset: number,
): Promise<boolean> {
  const bytes = Math.min(PAGE_BYTES, offset % commitLogFileBytes);
  const own = await log.local.read(offset - bytes, bytes);
  for (const { read } of await replicas?.list().catch(() => []) ?? []) {
    const theirs = await read(offset - bytes, bytes + 1).catch(() => undefined);
    if (theirs?.length === bytes + 1 && own.equals(theirs.subarray(0, bytes))) return true;
  }
  return false;
}
