// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/clean_stop.json` records a clean shutdown, so the next start need not scan for the end of the log.
 * Apache ignores this file and may have used the store since, so the file is trusted only if log, queues and
 * checkpoint match it.
 *
 * Topic directory names are compared at startup, and queue files when they are opened
 * (`QueueTable.loadLazily`). A broker that changes queues also changes the log or the checkpoint.
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { getLogger } from "@logtape/logtape";
import { BLANK_BYTES, MAGIC_BLANK } from "../../protocol/message/record.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { type ContentOf, OwnFiles, readNote, writeNote } from "../files/own_files.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { CommitLog } from "../log/commit_log.ts";
import { recordAt } from "../log/log_scan.ts";
import {
  namesChecksum,
  type QueueStates,
  type QueueTotals,
  readQueueStates,
  writeQueueStates,
} from "../queues/queue_states.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { Checkpoint } from "./checkpoint.ts";
import type { StoreDirectory } from "./store_directory.ts";

const logger = getLogger(["rmq", "store"]);

/** Bytes after the end of the log that must be zero: any later append would have started there. */
const ZERO_BYTES = 4096;
/** Past this many deletions the saved queue states are dropped; damage has usually been found by then. */
const MAX_DELETED_TOPICS = 1000;

export type CleanStop = ContentOf<typeof OwnFiles.cleanStop>;
export type QueuesFingerprint = NonNullable<CleanStop["queues"]>;

export interface CleanEnd {
  files: Files;
  directory: StoreDirectory;
  log: Pick<CommitLog, "minOffset">;
  queues: QueueTable;
  /** False while queues may still point before the start of the log. */
  queuesAreTrimmed: boolean;
  dispatcher: Pick<Dispatcher, "dispatchedOffset" | "lastRecordOffset">;
  checkpoint: Checkpoint;
}

/** Records a clean shutdown; all data must be durable. @throws if the directory cannot be marked clean */
export function recordCleanStop(
  { files, directory, log, queues, queuesAreTrimmed, dispatcher, checkpoint }: CleanEnd,
): void {
  const { dispatchedOffset: logEnd, lastRecordOffset } = dispatcher;
  const { physicMsgTimestampMs, logicsMsgTimestampMs, indexMsgTimestampMs } = checkpoint.values;
  const times = { physicMsgTimestampMs, logicsMsgTimestampMs, indexMsgTimestampMs };
  const { cleanStop } = directory;
  try {
    if (lastRecordOffset >= 0) {
      const left = queuesAreTrimmed
        ? saveQueues(queuePaths(files, directory), queues, log.minOffset)
        : undefined;
      writeNote(files, cleanStop, {
        logEnd,
        lastRecordOffset,
        ...queues.totals(),
        ...times,
        queues: left,
      });
    }
  } catch (error) {
    logger.warn("{cleanStop} can't be written, so the next start takes longer: {error}", {
      cleanStop,
      error,
    });
  }
  directory.markClean();
}

export interface QueuePaths {
  files: Files;
  queueStates: string;
  consumeQueue: string;
  checkpoint: string;
}

export function queuePaths(
  files: Files,
  { queueStates, consumeQueue, checkpoint }: StoreDirectory,
): QueuePaths {
  return { files, queueStates, consumeQueue, checkpoint };
}

/** Saves the queue states durably, before the clean stop that refers to them. */
function saveQueues(
  places: QueuePaths,
  queues: QueueTable,
  minPhysicalOffset: number,
): QueuesFingerprint | undefined {
  const { files, queueStates } = places;
  if (queues.hasExtensions || !queues.areAsOf(minPhysicalOffset)) return undefined;
  makeDurableDirectory(files, dirname(queueStates));
  const checksum = writeQueueStates(files, queueStates, queues.states());
  return { checksum, queueFileBytes: queues.fileBytes, minPhysicalOffset, ...marksOf(places) };
}

/** The saved queue states; undefined if there are none or the queues may have changed. */
export function savedQueues(
  left: QueuesFingerprint | undefined,
  places: QueuePaths,
  queues: QueueTable,
  minPhysicalOffset: number,
): Map<string, QueueStates> | undefined {
  if (left === undefined || queues.hasExtensions) return undefined;
  const { topicNamesChecksum, checkpointSecond } = marksOf(places);
  const isSame = left.queueFileBytes === queues.fileBytes && left.minPhysicalOffset === minPhysicalOffset &&
    left.topicNamesChecksum === topicNamesChecksum && left.checkpointSecond === checkpointSecond;
  return isSame ? statesAtStop(left, places) : undefined;
}

/**
 * The saved queue states, even if outdated. They are lower bounds: only deleting a topic shortens a queue.
 */
export function statesAtStop(
  left: QueuesFingerprint | undefined,
  { files, queueStates }: QueuePaths,
): Map<string, QueueStates> | undefined {
  const states = left && readQueueStates(files, queueStates, left.checksum);
  for (const topic of left?.deletedTopics ?? []) states?.delete(topic);
  return states;
}

/**
 * Call before deleting a topic. Otherwise, if it is recreated and the broker crashes, recovery would take its
 * queues for lost and restore the old messages. Durable on return; a failure is logged.
 */
export function forgetSavedQueues(files: Files, { cleanStop }: StoreDirectory, topic: string): void {
  try {
    const last = readCleanStop(files, cleanStop);
    if (last?.queues === undefined) return;
    const { deletedTopics = [] } = last.queues;
    if (deletedTopics.includes(topic)) return;
    const queues = { ...last.queues, deletedTopics: [...deletedTopics, topic] };
    const isKnown = deletedTopics.length < MAX_DELETED_TOPICS;
    writeNote(files, cleanStop, { ...last, queues: isKnown ? queues : undefined });
  } catch (error) {
    logger.warn("after a crash, the deleted messages of {topic} may reappear: {error}", {
      topic,
      error,
    });
  }
}

function marksOf({ files, consumeQueue, checkpoint }: QueuePaths) {
  return {
    topicNamesChecksum: namesChecksum(files.list(consumeQueue)),
    checkpointSecond: Math.floor((files.stat(checkpoint)?.modifiedMs ?? 0) / 1000),
  };
}

/** Undefined if the file is missing or unreadable. */
export function readCleanStop(files: Files, path: string): CleanStop | undefined {
  return readNote(files, path, OwnFiles.cleanStop);
}

/** Returns the store time of the last message, or undefined if the store changed since the shutdown. */
export function confirmCleanStop(
  state: CleanStop,
  log: SegmentFiles,
  { queueCount, queueEnds }: QueueTotals,
  checkpoint: Checkpoint,
): number | undefined {
  const isSame = state.queueCount === queueCount && state.queueEnds === queueEnds;
  return isSame ? confirmLog(state, log, checkpoint) : undefined;
}

/** Like `confirmCleanStop`, for log and checkpoint only. Must pass before queues are cut to `logEnd`. */
export function confirmLog(state: CleanStop, log: SegmentFiles, { values }: Checkpoint): number | undefined {
  const isSame = state.physicMsgTimestampMs === values.physicMsgTimestampMs &&
    state.logicsMsgTimestampMs === values.logicsMsgTimestampMs &&
    state.indexMsgTimestampMs === values.indexMsgTimestampMs;
  const { logEnd, lastRecordOffset } = state;
  const isInLastFile = logEnd <= log.endOffset && logEnd > log.endOffset - log.fileBytes;
  if (!isSame || !isInLastFile || !areZeros(log, logEnd)) return undefined;
  const last = recordAt(log, lastRecordOffset);
  if (last === undefined) return undefined;
  const lastEnd = last.physicalOffset + last.totalBytes;
  return lastEnd === logEnd || isFilled(log, lastEnd, logEnd) ? last.storeTimestampMs : undefined;
}

/** Whether the range holds only an end-of-file filler, as after a crash during a file roll. */
function isFilled(log: SegmentFiles, from: number, to: number): boolean {
  const bytes = Buffer.alloc(BLANK_BYTES);
  return from + log.bytesToFileEnd(from) === to && log.read(bytes, from) === bytes.length &&
    bytes.readInt32BE(0) === to - from && bytes.readInt32BE(4) === MAGIC_BLANK;
}

function areZeros(log: SegmentFiles, offset: number): boolean {
  if (offset === log.endOffset) return true;
  const bytes = Buffer.alloc(Math.min(ZERO_BYTES, log.bytesToFileEnd(offset)));
  return log.read(bytes, offset) === bytes.length && bytes.every((byte) => byte === 0);
}
