// SPDX-License-Identifier: Apache-2.0
/**
 * What a clean stop leaves for the next start in `rmq/clean_stop.json`, so that it need not walk the last log
 * file to find the log's end. Apache knows nothing of this file: it may have had the directory since. So the
 * file is believed only if log, queues and checkpoint are as it says; in doubt the log is walked.
 *
 * Queues are compared by the names of their topics' directories at once, and by their files when they are opened
 * (`QueueTable.takeAsLeft`). A broker that changes queues changes the log or the checkpoint as well.
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { getLogger } from "@logtape/logtape";
import { BLANK_BYTES, MAGIC_BLANK } from "../../protocol/message/record.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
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

/** So much behind the log's end has to be zeros: whoever goes on there begins with its first byte. */
const ZERO_BYTES = 4096;
/** After more, it is no longer told how queues were at that stop: what finds damage of theirs has mostly done so by then. */
const MAX_DELETED_TOPICS = 1000;

export interface CleanStop extends QueueTotals {
  /** Where the log ends, which is where its last record ends. */
  logEnd: number;
  lastRecordOffset: number;
  physicMsgTimestampMs: number;
  logicsMsgTimestampMs: number;
  indexMsgTimestampMs: number;
  /** Absent where all queues have to be looked at. */
  queues?: LeftQueues | undefined;
}

/** What tells whether the queues are those of which `rmq/queues.json` tells. */
export interface LeftQueues {
  /** Of that file. */
  checksum: number;
  topicNamesChecksum: number;
  queueFileBytes: number;
  minPhysicalOffset: number;
  /** When the checkpoint was written; every broker that ends writes it. Some copies keep no more than seconds. */
  checkpointSecond: number;
  /** Topics that were deleted since: what that file tells of them counts no more. */
  deletedTopics?: readonly string[];
}

/** Durable on return. */
function writeCleanStop(files: Files, path: string, state: CleanStop): void {
  makeDurableDirectory(files, dirname(path));
  files.replace(path, new TextEncoder().encode(JSON.stringify(state)));
}

/** Of a store that is about to give its directory back. */
export interface CleanEnd {
  files: Files;
  directory: StoreDirectory;
  log: Pick<CommitLog, "minOffset">;
  queues: QueueTable;
  /** Off while queues may begin before the log does. */
  queuesBeginRight: boolean;
  dispatcher: Pick<Dispatcher, "dispatchedOffset" | "lastRecordOffset">;
  checkpoint: Checkpoint;
}

/** Leaves a directory in which everything is durable to the next start. @throws where it can't be marked as clean */
export function leaveCleanly(
  { files, directory, log, queues, queuesBeginRight, dispatcher, checkpoint }: CleanEnd,
): void {
  const { dispatchedOffset: logEnd, lastRecordOffset } = dispatcher;
  const { physicMsgTimestampMs, logicsMsgTimestampMs, indexMsgTimestampMs } = checkpoint.values;
  const times = { physicMsgTimestampMs, logicsMsgTimestampMs, indexMsgTimestampMs };
  const { cleanStop } = directory;
  try {
    if (lastRecordOffset >= 0) {
      const left = queuesBeginRight
        ? leaveQueues(placesOfQueues(files, directory), queues, log.minOffset)
        : undefined;
      writeCleanStop(files, cleanStop, {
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

/** Where what is left of queues is, and what may have changed them. */
export interface LeftQueuesPlaces {
  files: Files;
  queueStates: string;
  consumeQueue: string;
  checkpoint: string;
}

export function placesOfQueues(
  files: Files,
  { queueStates, consumeQueue, checkpoint }: StoreDirectory,
): LeftQueuesPlaces {
  return { files, queueStates, consumeQueue, checkpoint };
}

/** Writes down the queues, durably, for the clean stop that is written next. */
function leaveQueues(
  places: LeftQueuesPlaces,
  queues: QueueTable,
  minPhysicalOffset: number,
): LeftQueues | undefined {
  const { files, queueStates } = places;
  if (queues.hasExtensions || !queues.areAsOf(minPhysicalOffset)) return undefined;
  makeDurableDirectory(files, dirname(queueStates));
  const checksum = writeQueueStates(files, queueStates, queues.states());
  return { checksum, queueFileBytes: queues.fileBytes, minPhysicalOffset, ...marksOf(places) };
}

/** What was left of the queues; undefined where something may have changed them, or nobody knows. */
export function leftQueues(
  left: LeftQueues | undefined,
  places: LeftQueuesPlaces,
  queues: QueueTable,
  minPhysicalOffset: number,
): Map<string, QueueStates> | undefined {
  if (left === undefined || queues.hasExtensions) return undefined;
  const { topicNamesChecksum, checkpointSecond } = marksOf(places);
  const isSame = left.queueFileBytes === queues.fileBytes && left.minPhysicalOffset === minPhysicalOffset &&
    left.topicNamesChecksum === topicNamesChecksum && left.checkpointSecond === checkpointSecond;
  return isSame ? statesAtStop(left, places) : undefined;
}

/** The same, whatever has happened since: queues have not become shorter by it, unless their topics were deleted. */
export function statesAtStop(
  left: LeftQueues | undefined,
  { files, queueStates }: LeftQueuesPlaces,
): Map<string, QueueStates> | undefined {
  const states = left && readQueueStates(files, queueStates, left.checksum);
  for (const topic of left?.deletedTopics ?? []) states?.delete(topic);
  return states;
}

/**
 * To be called before a topic is deleted: if it were made again and the process died, it would seem to have lost these
 * queues, and get the messages of its former life. Durable on return, or told.
 */
export function forgetLeftQueues(files: Files, { cleanStop }: StoreDirectory, topic: string): void {
  try {
    const last = readCleanStop(files, cleanStop);
    if (last?.queues === undefined) return;
    const { deletedTopics = [] } = last.queues;
    if (deletedTopics.includes(topic)) return;
    const queues = { ...last.queues, deletedTopics: [...deletedTopics, topic] };
    const isKnown = deletedTopics.length < MAX_DELETED_TOPICS;
    writeCleanStop(files, cleanStop, { ...last, queues: isKnown ? queues : undefined });
  } catch (error) {
    logger.warn("after a crash, {topic} may have the messages again that it has now: {error}", {
      topic,
      error,
    });
  }
}

function marksOf({ files, consumeQueue, checkpoint }: LeftQueuesPlaces) {
  return {
    topicNamesChecksum: namesChecksum(files.list(consumeQueue)),
    checkpointSecond: Math.floor((files.stat(checkpoint)?.modifiedMs ?? 0) / 1000),
  };
}

/** Undefined where there is none, or none that can be read. */
export function readCleanStop(files: Files, path: string): CleanStop | undefined {
  if (files.stat(path)?.kind !== "file") return undefined;
  try {
    const state = JSON.parse(new TextDecoder().decode(files.read(path)));
    const isWhole = NAMES.every((name) => Number.isSafeInteger(state?.[name]) && state[name] >= 0);
    if (isWhole) return isLeftQueues(state.queues) ? state : { ...state, queues: undefined };
    logger.warn("{path} is not as it was written; ignored", { path });
  } catch (error) {
    logger.warn("{path} can't be read; ignored: {error}", { path, error });
  }
  return undefined;
}

const NAMES: readonly Exclude<keyof CleanStop, "queues">[] = [
  "logEnd",
  "lastRecordOffset",
  "queueCount",
  "queueEnds",
  "physicMsgTimestampMs",
  "logicsMsgTimestampMs",
  "indexMsgTimestampMs",
];

function isLeftQueues(queues: LeftQueues | undefined): boolean {
  return queues !== undefined && queues !== null &&
    LEFT_NAMES.every((name) => Number.isSafeInteger(queues[name])) &&
    (queues.deletedTopics === undefined || Array.isArray(queues.deletedTopics));
}

const LEFT_NAMES: readonly (keyof LeftQueues)[] = [
  "checksum",
  "topicNamesChecksum",
  "queueFileBytes",
  "minPhysicalOffset",
  "checkpointSecond",
];

/**
 * Whether the store is as it was left.
 * @param totals of the queues, as they are or as they are taken to be
 * @returns the store time of the last message; undefined where anything is different
 */
export function confirmCleanStop(
  state: CleanStop,
  log: SegmentFiles,
  { queueCount, queueEnds }: QueueTotals,
  checkpoint: Checkpoint,
): number | undefined {
  const isSame = state.queueCount === queueCount && state.queueEnds === queueEnds;
  return isSame ? confirmLog(state, log, checkpoint) : undefined;
}

/** The same of log and checkpoint alone. Before that is known, no queue may be held against the log's end. */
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

/** Whether nothing but what fills the end of a file is between two places, as a crash at that moment leaves it. */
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
