// SPDX-License-Identifier: Apache-2.0
/** Opens what a store has on the disk, and recovers it: log, queues and index then go on where they end. */
import { Checkpoint } from "./checkpoint/checkpoint.ts";
import { leftQueues, placesOfQueues, readCleanStop, statesAtStop } from "./checkpoint/clean_stop.ts";
import { DurableMarkFile, readDurableMarks } from "./checkpoint/durable_mark.ts";
import type { StoreDirectory } from "./checkpoint/store_directory.ts";
import { DeletedFiles } from "./files/deleted_files.ts";
import { OpenFiles } from "./files/open_files.ts";
import { SegmentFiles } from "./files/segment_files.ts";
import { MessageIndex } from "./index/message_index.ts";
import type { AnyQueue } from "./queues/any_queue.ts";
import { QueueTable, type QueueTableOptions } from "./queues/queue_table.ts";
import { RebuildNote } from "./queues/rebuild_note.ts";
import { recover, type Recovered } from "./recovery/recovery.ts";
import type { StoreOptions } from "./store_options.ts";

export interface Opening {
  options: StoreOptions;
  directory: StoreDirectory;
  isBatched: QueueTableOptions["isBatched"];
  /** Gets the queues that have entries in memory, or files that are not durable; also those that are opened later. */
  dirtyQueues: Set<AnyQueue>;
  /** Resolves when all that is written of the log is durable. Not asked before the store is open. */
  flushLog: () => Promise<void>;
  /** Resolves when no sync of the log is in the way of other writes. */
  logSyncOver: () => Promise<void>;
}

/** To be closed when the store is. */
export interface OpenedFiles {
  open: OpenFiles;
  segments: SegmentFiles;
  queues: QueueTable;
  /** Of the queues of deleted topics. */
  deletedFiles: DeletedFiles;
  index: MessageIndex | undefined;
  checkpoint: Checkpoint;
  placeFile: DurableMarkFile;
  /** Of the queues that are being built again. */
  rebuildNote: RebuildNote;
  recovered: Recovered;
}

/** @throws StoreCorruptError, or an error with a sentence for the operator; nothing is left open then */
export function openFiles(opening: Opening): OpenedFiles {
  const { options, directory, dirtyQueues } = opening;
  const rebuildNote = new RebuildNote(options.files, directory.path);
  const open = new OpenFiles(options.files, options.maxOpenFiles);
  const checkpoint = Checkpoint.open(options.files, directory.checkpoint, options.clock);
  const placeFile = new DurableMarkFile(options.files, directory.settledPlace);
  const deletedFiles = new DeletedFiles(options.files, directory.deletedFiles);
  let index: MessageIndex | undefined;
  try {
    const segments = openLog(opening, open);
    const queues = openQueues(opening, open, deletedFiles);
    if (options.messageIndex) index = openIndex(opening, checkpoint);
    const recovered = recoverAll(opening, { segments, queues, index, checkpoint, placeFile, rebuildNote });
    directory.clearDoubt();
    index?.cutAt(recovered.endOffset);
    for (const queue of queues.opened()) if (queue.entries.isUnsynced) dirtyQueues.add(queue);
    return { open, segments, queues, deletedFiles, index, checkpoint, placeFile, rebuildNote, recovered };
  } catch (error) {
    index?.closeFiles();
    placeFile.close();
    checkpoint.close();
    open.closeAll();
    throw error;
  }
}

function openLog({ options, directory }: Opening, open: OpenFiles): SegmentFiles {
  return SegmentFiles.load({
    directory: options.commitLogDirectory,
    fileBytes: options.commitLogFileBytes,
    files: options.files,
    open,
    unsyncedDirectories: directory.wasStoppedCleanly ? [] : [options.commitLogDirectory],
    keepsUnsyncedOpen: true,
  });
}

function openQueues(
  { options, directory, isBatched }: Opening,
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
  { options, directory, flushLog, logSyncOver }: Opening,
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
      // An index that knows more than the log would pass over what is stored in its place.
      await flushLog();
      checkpoint.update({ indexMsgTimestampMs: endTimestampMs });
      await checkpoint.flush();
    },
  });
}

function recoverAll(
  { options, directory, dirtyQueues }: Opening,
  { segments, queues, index, checkpoint, placeFile, rebuildNote }: Omit<
    OpenedFiles,
    "open" | "deletedFiles" | "recovered"
  >,
): Recovered {
  const { files, clock } = options;
  const isClean = directory.wasStoppedCleanly;
  const lastStop = readCleanStop(files, directory.cleanStop);
  const cleanStop = isClean ? lastStop : undefined;
  const places = placesOfQueues(files, directory);
  return recover({
    log: segments,
    queues,
    index,
    isClean,
    checkpoint,
    cleanStop,
    leftQueues: (queues, minOffset) => leftQueues(cleanStop?.queues, places, queues, minOffset),
    statesAtStop: () => statesAtStop(lastStop?.queues, places),
    rebuildNote,
    onOpened: (queue) => {
      if (queue.entries.isUnsynced) dirtyQueues.add(queue);
    },
    settledPlaces: isClean ? [] : readDurableMarks(files, directory.settledPlace),
    forgetPlaces: () => placeFile.forget(),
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
