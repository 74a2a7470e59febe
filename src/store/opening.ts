// SPDX-License-Identifier: Apache-2.0
/** Opens and recovers a store's log, queues and index. */
import { messageOf } from "../base/message_of.ts";
import { Checkpoint } from "./checkpoint/checkpoint.ts";
import { queuePaths, readCleanStop, savedQueues, statesAtStop } from "./checkpoint/clean_stop.ts";
import { DurableMarkFile, readDurableMarks } from "./checkpoint/durable_mark.ts";
import type { StoreDirectory } from "./checkpoint/store_directory.ts";
import { DeletedFiles } from "./files/deleted_files.ts";
import { isMediumError } from "./files/files.ts";
import { allLogDirectories, spreadOf } from "./files/log_directories.ts";
import { OpenFiles } from "./files/open_files.ts";
import { SegmentFiles } from "./files/segment_files.ts";
import { MessageIndex } from "./index/message_index.ts";
import type { AnyQueue } from "./queues/any_queue.ts";
import { QueueTable, type QueueTableOptions } from "./queues/queue_table.ts";
import { RebuildNote } from "./queues/rebuild_note.ts";
import { LogDamageError } from "./read/damage_guard.ts";
import { recover, type RecoveryResult } from "./recovery/recovery.ts";
import type { StoreOptions } from "./store_options.ts";

export interface StoreOpening {
  options: StoreOptions;
  directory: StoreDirectory;
  isBatched: QueueTableOptions["isBatched"];
  /** Collects queues with unwritten or unsynced entries, including queues opened later. */
  dirtyQueues: Set<AnyQueue>;
  /** Flushes the log. Not called before the store is open. */
  flushLog: () => Promise<void>;
  /** Resolves when no log sync is blocking other writes. */
  logSyncOver: () => Promise<void>;
}

/** Must be closed with the store. */
export interface OpenedFiles {
  open: OpenFiles;
  segments: SegmentFiles;
  queues: QueueTable;
  deletedFiles: DeletedFiles;
  index: MessageIndex | undefined;
  checkpoint: Checkpoint;
  markFile: DurableMarkFile;
  rebuildNote: RebuildNote;
  recovered: RecoveryResult;
}

/** @throws StoreCorruptError, or an error meant for the operator; nothing is left open then */
export function openFiles(opening: StoreOpening): OpenedFiles {
  const { options, directory, dirtyQueues } = opening;
  const rebuildNote = new RebuildNote(options.files, directory.path);
  const open = new OpenFiles(options.files, options.maxOpenFiles);
  const checkpoint = Checkpoint.open(options.files, directory.checkpoint, options.clock);
  const markFile = new DurableMarkFile(options.files, directory.durableMark);
  const deletedFiles = new DeletedFiles(options.files, directory.deletedFiles);
  let index: MessageIndex | undefined;
  try {
    const segments = openLog(opening, open);
    const queues = openQueues(opening, open, deletedFiles);
    if (options.messageIndex) index = openIndex(opening, checkpoint);
    segments.onReadError = (cause, startOffset, bytes) => {
      if (!isMediumError(cause)) return;
      const [range, file] = [
        { startOffset, endOffset: startOffset + bytes },
        segments.path(segments.startOf(startOffset)),
      ];
      throw new LogDamageError(range, file, messageOf(cause), { cause });
    };
    const recovered = recoverAll(opening, { segments, queues, index, checkpoint, markFile, rebuildNote });
    segments.onReadError = undefined;
    checkpoint.fitLog(recovered.endOffset);
    directory.clearDoubt();
    index?.cutAt(recovered.endOffset);
    for (const queue of queues.opened()) if (queue.entries.isUnsynced) dirtyQueues.add(queue);
    return { open, segments, queues, deletedFiles, index, checkpoint, markFile, rebuildNote, recovered };
  } catch (error) {
    index?.closeFiles();
    markFile.close();
    checkpoint.close();
    open.closeAll();
    throw error;
  }
}

function openLog({ options, directory }: StoreOpening, open: OpenFiles): SegmentFiles {
  return SegmentFiles.load({
    directory: options.commitLogDirectory,
    fileBytes: options.commitLogFileBytes,
    files: options.files,
    open,
    unsyncedDirectories: directory.wasStoppedCleanly ? [] : allLogDirectories(options),
    spread: spreadOf(options),
    keepsUnsyncedOpen: true,
  });
}

function openQueues(
  { options, directory, isBatched }: StoreOpening,
  open: OpenFiles,
  deleted: DeletedFiles,
): QueueTable {
  return new QueueTable({
    batches: {
      directory: directory.batchConsumeQueue,
      fileBytes: options.batchConsumeQueueFileBytes,
    },
    isBatched,
    deleted,
    isRepaired: options.replicas !== undefined,
    isClean: directory.wasStoppedCleanly,
    directory: directory.consumeQueue,
    fileBytes: options.consumeQueueFileBytes,
    files: options.files,
    open,
    extensions: {
      directory: directory.consumeQueueExtension,
      fileBytes: options.consumeQueueExtensionFileBytes,
      areWritten: options.consumeQueueExtension,
    },
  });
}

function openIndex(
  { options, directory, flushLog, logSyncOver }: StoreOpening,
  checkpoint: Checkpoint,
): MessageIndex {
  return MessageIndex.open({
    directory: directory.index,
    files: options.files,
    clock: options.clock,
    slotCount: options.indexHashSlotCount,
    entryCount: options.indexEntryCount,
    isClean: directory.wasStoppedCleanly,
    durableTimestampMs: checkpoint.values.indexMsgTimestampMs,
    mayWrite: logSyncOver,
    onDurable: async (endTimestampMs) => {
      // An index that is ahead of the log after a crash would skip new messages at the same offsets.
      await flushLog();
      checkpoint.update({ indexMsgTimestampMs: endTimestampMs });
      await checkpoint.flush();
    },
  });
}

function recoverAll(
  { options, directory, dirtyQueues }: StoreOpening,
  { segments, queues, index, checkpoint, markFile, rebuildNote }: Omit<
    OpenedFiles,
    "open" | "deletedFiles" | "recovered"
  >,
): RecoveryResult {
  const { files, clock } = options;
  const isClean = directory.wasStoppedCleanly;
  const lastStop = readCleanStop(files, directory.cleanStop);
  const cleanStop = isClean ? lastStop : undefined;
  const places = queuePaths(files, directory);
  return recover({
    log: segments,
    queues,
    index,
    isClean,
    checkpoint,
    cleanStop,
    savedQueues: (queues, minOffset) => savedQueues(cleanStop?.queues, places, queues, minOffset),
    statesAtStop: () => statesAtStop(lastStop?.queues, places),
    rebuildNote,
    onOpened: (queue) => {
      if (queue.entries.isUnsynced) dirtyQueues.add(queue);
    },
    durableMarks: isClean ? [] : readDurableMarks(files, directory.durableMark),
    forgetMarks: () => markFile.forget(),
    monotonicMs: () => clock.monotonicMs(),
    nowMs: clock.nowMs(),
    onBehind: () => {
      checkpoint.doubtQueues();
      directory.isBuildingQueues = true;
    },
    checkBodyCrc: options.checkCrcOnRecover,
    requireRecordCrc: options.requireRecordCrc,
    delayLevelsMs: options.delayLevelsMs,
    multiDispatch: options.multiDispatch,
    doubtfulFrom: directory.doubtfulFrom,
    onDoubt: (fromOffset) => directory.markDoubtful(fromOffset),
  });
}
