// SPDX-License-Identifier: Apache-2.0
/**
 * A log can be spread over several directories. If one of them is not configured, the log may look complete
 * but lack its last files, and new messages would reuse their offsets and names.
 */
import { Buffer } from "node:buffer";
import type { CheckpointValues } from "../files/checkpoint_format.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { scanLog } from "../log/log_scan.ts";
import { StoreCorruptError } from "../types.ts";

/** A full file has data this close to its end, unless the next message was four times the default limit. */
const TAIL_BYTES = 16 << 20;

/** @throws StoreCorruptError if the last file is full and the checkpoint covers later messages */
export function requireLastFiles(log: SegmentFiles, checkpoint: CheckpointValues): void {
  if (checkpoint.physicMsgTimestampMs === 0 || !mayBeFull(log)) return;
  const end = scanLog(log, { startOffset: log.endOffset - log.fileBytes, checkBodyCrc: false }, () => {});
  const coversMore = checkpoint.physicMsgTimestampMs > end.storeTimestampMs ||
    checkpoint.logicsPhysicalOffset >= log.endOffset;
  if (end.endOffset < log.endOffset || !coversMore) return;
  throw new StoreCorruptError(
    log.path(log.endOffset),
    "this log file is missing, but the checkpoint covers messages in it. If the log was in several " +
      "directories, list them all in storePathCommitLog and readOnlyCommitLogStorePaths, and mount their disks. " +
      "To start without these messages, remove the file checkpoint",
  );
}

/** Spares most starts a second scan of the last file. */
function mayBeFull(log: SegmentFiles): boolean {
  const tail = Buffer.alloc(Math.min(log.fileBytes, TAIL_BYTES));
  log.read(tail, log.endOffset - tail.length);
  return !tail.equals(Buffer.alloc(tail.length));
}
