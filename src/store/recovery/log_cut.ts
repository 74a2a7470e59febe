// SPDX-License-Identifier: Apache-2.0
/**
 * Removes the end of the log as the last step of closing a store. The store stays marked as crashed, so the
 * next start brings queues and index in line. A crash at any point leaves a prefix of the log, and no record is
 * removed before its copy is durable.
 */
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Checkpoint } from "../checkpoint/checkpoint.ts";
import type { DurableMarkFile } from "../checkpoint/durable_mark.ts";
import type { StoreDirectory } from "../checkpoint/store_directory.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { scanPastDamage } from "../log/log_scan.ts";
import { recordBefore } from "../log/record_before.ts";

const logger = getLogger(["rmq", "store"]);

export interface LogCut {
  /** A record boundary, which becomes the end of the log. */
  readonly offset: number;
  /** The epoch in which the first removed record was written. */
  readonly epoch: number;
}

interface ClosingStore {
  files: Files;
  directory: Pick<StoreDirectory, "path" | "cleanStop">;
  segments: SegmentFiles;
  checkpoint: Checkpoint;
  markFile: DurableMarkFile;
  dispatchedOffset: number;
  endOffset: number;
}

/** Each file here holds the records of one cut, back to back, as they were in the log. */
export function cutDirectory(storeDirectory: string): string {
  return ownPath(storeDirectory, OwnFiles.cut);
}

/** Everything must be flushed. @throws I/O errors */
export async function cutLog(store: ClosingStore, cut: LogCut): Promise<void> {
  const { segments, dispatchedOffset } = store;
  const { path, count } = keepRecords(store, cut);
  if (dispatchedOffset > cut.offset) await forgetProgress(store, cut.offset);
  segments.cut(cut.offset);
  segments.syncFrom(cut.offset);
  if (count === 0) return;
  logger.warn("cut the log at offset {offset}; the {count} removed messages are in {path}", {
    offset: cut.offset,
    count,
    path,
  });
}

function keepRecords({ files, directory, segments, endOffset }: ClosingStore, { offset, epoch }: LogCut) {
  const folder = cutDirectory(directory.path);
  makeDurableDirectory(files, folder);
  const name = join(folder, `${epoch}-${offset}`);
  let path = name;
  for (let number = 2; files.stat(path) !== undefined; number++) path = `${name}.${number}`;
  const draft = join(dirname(folder), "cut.tmp");
  files.remove(draft);
  const file = files.create(draft, 0);
  let count = 0;
  let position = 0;
  try {
    scanPastDamage(segments, { startOffset: offset, endOffset, checkBodyCrc: false }, (frame, bytes) => {
      const end = frame.propertiesAt + frame.propertiesBytes;
      file.writeAt(bytes.subarray(end - frame.totalBytes, end), position);
      position += frame.totalBytes;
      count++;
    });
    file.syncNow();
    if (count > 0) files.replaceBy(path, draft);
  } finally {
    file.close();
    files.remove(draft);
  }
  return { path, count };
}

/** Recovery would take the missing end for damage while any note claims that it was durable. */
async function forgetProgress(store: ClosingStore, offset: number): Promise<void> {
  const { files, directory, segments, checkpoint, markFile } = store;
  markFile.forget();
  files.remove(directory.cleanStop);
  files.syncDirectory(dirname(directory.cleanStop));
  const keptMs = recordBefore(segments, offset)?.storeTimestampMs ?? 0;
  const { physicMsgTimestampMs, logicsMsgTimestampMs } = checkpoint.values;
  checkpoint.update({
    physicMsgTimestampMs: Math.min(physicMsgTimestampMs, keptMs),
    logicsMsgTimestampMs: Math.min(logicsMsgTimestampMs, keptMs),
    confirmPhysicalOffset: offset,
    logicsPhysicalOffset: 0,
  });
  await checkpoint.flush();
}
