// SPDX-License-Identifier: Apache-2.0
/**
 * Finds the end of the log at startup, and brings queues and index in line with it.
 *
 * After a clean shutdown, at most the last log file is scanned. After a crash, the scan starts at the durable
 * mark or, without a valid mark, at the last file that starts with a checkpointed message. Queues are
 * truncated to that offset and replayed from there. The log is zeroed after its end. [RMQ
 * CommitLog.recoverNormally, recoverAbnormally]
 *
 * As in Apache, the log ends at the first invalid record, with one exception: if flushed messages follow it,
 * the disk is damaged and truncating would lose acknowledged messages. The store then refuses to open.
 *
 * Queue offsets and store times never end the log, since clocks are set back and topics are recreated. A
 * record with an invalid queue offset is logged and left out of its queue.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import type { Checkpoint } from "../checkpoint/checkpoint.ts";
import { type CleanStop, confirmCleanStop, confirmLog } from "../checkpoint/clean_stop.ts";
import { type DurableMark, durableRecordOf, matchingMark } from "../checkpoint/durable_mark.ts";
import { enqueue, restartsQueue } from "../dispatch/enqueue.ts";
import { isLightQueue } from "../dispatch/light_queues.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import {
  isIndexed,
  isInQueues,
  propertyTextOf,
  queuedRecord,
  targetsOf,
  topicOf,
} from "../dispatch/record_targets.ts";
import { CHECKPOINT_MARGIN_MS } from "../files/checkpoint_format.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { KeyIndex } from "../index/message_index.ts";
import { nextValidRecord, recordAt, type ScanEnd, scanLog, scanPastDamage } from "../log/log_scan.ts";
import { HEAD_BYTES, plausibleLength } from "../log/record_head.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { EntryCheck } from "../queues/queue_entry.ts";
import { type QueueState, type QueueStates, type QueueTotals, totalsOf } from "../queues/queue_states.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { RebuildNote } from "../queues/rebuild_note.ts";
import { LogDamageError } from "../read/damage_guard.ts";
import { StoreCorruptError } from "../types.ts";
import { incompleteQueues, interruptedQueues, wronglyNumberedQueues } from "./incomplete_queues.ts";
import { requireLastFiles } from "./missing_files.ts";
import { queuesEndingElsewhere, rebuildQueues, walkProgress } from "./queue_rebuild.ts";
import { QueueTotalsCheck } from "./queue_totals_check.ts";

const logger = getLogger(["rmq", "store"]);

/** Store times further in the future are ignored. */
const MAX_AHEAD_MS = 24 * 3_600_000;

export interface RecoveryOptions {
  log: SegmentFiles;
  queues: QueueTable;
  index: (KeyIndex & { readonly lastUpdatePhysicalOffset: number }) | undefined;
  /** Whether the last shutdown was clean. */
  isClean: boolean;
  nowMs: number;
  checkBodyCrc: boolean;
  /** Whether a record without a whole-record checksum is invalid. */
  requireRecordCrc: boolean;
  delayLevelsMs: readonly number[];
  /** Whether light queues are enabled. */
  multiDispatch: boolean;
  cleanStop: CleanStop | undefined;
  /** The saved queue states, if the queues appear unchanged. */
  savedQueues: (queues: QueueTable, minPhysicalOffset: number) => Map<string, QueueStates> | undefined;
  /** The saved queue states, even if outdated. */
  statesAtStop: () => Map<string, QueueStates> | undefined;
  rebuildNote: RebuildNote;
  /** Called with a queue that is opened later. */
  onOpened: (queue: AnyQueue) => void;
  durableMarks: readonly DurableMark[];
  /** Called when queues legitimately differ from the marks. */
  forgetMarks: () => void;
  checkpoint: Checkpoint;
  /** The clock for logging progress. */
  monotonicMs: () => number;
  /** Called before rebuilding queues that the checkpoint claims are durable. */
  onBehind: () => void;
  /** The offset from which a failed sync may have left the log only in the page cache. */
  doubtfulFrom: number | undefined;
  /** Called when the log from an offset on could not be synced. */
  onDoubt: (fromOffset: number) => void;
}

export interface RecoveryResult {
  /** End of the log. */
  endOffset: number;
  /** The last plausible store time; 0 if none. */
  storeTimestampMs: number;
  /** Where the last message begins; -1 if none. */
  lastRecordOffset: number;
  /** Damage has cost the log flushed messages at its end. */
  hasLostEnd?: true;
}

/** @throws StoreCorruptError where going on would lose something that an operator can still save */
export function recover(options: RecoveryOptions): RecoveryResult {
  const { log, queues, isClean, checkBodyCrc, requireRecordCrc } = options;
  const asLeft = tryFastStart(options);
  if (asLeft !== undefined) return asLeft;
  queues.load();
  if (log.isEmpty) return recoverEmpty(options);
  if (log.isSpread || !isOwnCheckpoint(options)) requireLastFiles(log, options.checkpoint.values);
  const durableMs = checkpointMs(options) - CHECKPOINT_MARGIN_MS;
  const isInLog = (queue: AnyQueue) => entryCheck(log, queue);
  const knownEnd = isClean ? recoverQueues(queues, log.endOffset, true, isInLog) : 0;
  const incomplete = new Set<AnyQueue>(interruptedQueues(queues, options.rebuildNote));
  for (const topic of queues.misplacedTopics) {
    for (const queue of queues.openedOf(topic)) incomplete.add(queue);
  }
  const known = isClean && incomplete.size === 0 ? knownStop(options) : undefined;
  if (known !== undefined) return known;
  // Another broker may have deleted topics.
  if (isClean) options.forgetMarks();
  const { startOffset, before, wholeEnd, settled }: WalkStart = isClean
    ? { startOffset: cleanStart(log, knownEnd) }
    : crashStart(options, durableMs, isInLog);
  const trustedEnd = isClean ? log.endOffset : startOffset;
  for (const queue of damagedQueues(options, trustedEnd, wholeEnd !== undefined)) incomplete.add(queue);
  // Reset the checkpoint until the rebuilt queues are durable, or a crash would skip them.
  const areNew = isClean && knownEnd === 0;
  const isBehind = areNew || (wholeEnd === undefined && startOffset < lastDurableFile(log, durableMs));
  if (isBehind) options.onBehind();
  const redoFrom = isClean ? Math.max(startOffset, knownEnd) : startOffset;
  let storeTimestampMs = before?.storeTimestampMs ?? 0;
  // If queues are suspect, older files are scanned only to rebuild them. Damage there does not end the log,
  // and is skipped as in `rebuildQueues`.
  const { physicMsgTimestampMs, logicsMsgTimestampMs } = options.checkpoint.values;
  const areInDoubt = logicsMsgTimestampMs === 0;
  const logDurableMs = areInDoubt ? physicMsgTimestampMs - CHECKPOINT_MARGIN_MS : durableMs;
  const logFrom = areInDoubt ? Math.max(startOffset, lastDurableFile(log, logDurableMs)) : startOffset;
  const mayBeTornAfterMs = isClean ? undefined : logDurableMs;
  const onProgress = walkProgress(log, startOffset, options.monotonicMs);
  const lacking = new Set<AnyQueue>();
  const onRecord = (frame: RecordFrame, bytes: Buffer) => {
    settled?.onWalked(frame.physicalOffset);
    if (frame.storeTimestampMs <= options.nowMs + MAX_AHEAD_MS) storeTimestampMs = frame.storeTimestampMs;
    if (frame.physicalOffset >= redoFrom) {
      redispatch(options, frame, bytes, { incomplete, lacking }, wholeEnd ?? redoFrom);
    }
  };
  const older = { startOffset, endOffset: logFrom, checkBodyCrc, onProgress };
  scanPastDamage(log, older, onRecord, (from, to) => {
    logger.error("damage in the log: {from} to {to}", { from, to });
  });
  const scan = { startOffset: logFrom, before, checkBodyCrc, requireRecordCrc, mayBeTornAfterMs, onProgress };
  const end = scanLog(log, scan, onRecord);
  for (const queue of lacking) incomplete.add(queue);
  const lacksFlushed = refuseDamage(options, end);
  report(log, end, isClean, startOffset);
  const hasLostEnd = reportLoss(options, end) || lacksFlushed;
  makeDurable(options, startOffset, end);
  const areWhole = settled?.areWhole() ?? true;
  if (!areWhole) {
    for (const queue of queuesEndingElsewhere(options, end.endOffset, settled!.areFewer)) {
      incomplete.add(queue);
    }
  }
  if (incomplete.size > 0) options.rebuildNote.begin(incomplete);
  // Erase marks that no longer match: entries lost with the log would look like damage at every start. Erase
  // untrusted marks too: the next mark may name the same message while deleted topics' queues are back. This
  // cannot happen earlier, because the marks must reveal damage until the log is truncated.
  const isMarkKnown = wholeEnd !== undefined || settled !== undefined;
  if (incomplete.size > 0 || !areWhole || !isMarkKnown) options.forgetMarks();
  if (incomplete.size > 0) {
    rebuildQueues(options, incomplete, end.endOffset);
    options.rebuildNote.end(incomplete);
  }
  for (const queue of queues.all()) {
    if (queue.lastPhysicalEnd > end.endOffset) queue.recover(end.endOffset, false, isInLog(queue));
    queue.correctMinOffset(log.minOffset);
  }
  return {
    endOffset: end.endOffset,
    storeTimestampMs,
    lastRecordOffset: end.lastRecordOffset,
    ...hasLostEnd && { hasLostEnd },
  };
}

/** Whether rmq wrote the checkpoint. Files missing from its only log directory are lost, not elsewhere. */
function isOwnCheckpoint({ cleanStop, durableMarks, checkpoint }: RecoveryOptions): boolean {
  const { physicMsgTimestampMs } = checkpoint.values;
  return [cleanStop, ...durableMarks].some((own) => own?.physicMsgTimestampMs === physicMsgTimestampMs);
}

/** Recovered queues that are damaged before `trustedEnd`. */
function damagedQueues(options: RecoveryOptions, trustedEnd: number, areWhole: boolean): AnyQueue[] {
  const { log, queues, cleanStop, checkpoint, statesAtStop } = options;
  const damaged = wronglyNumberedQueues(queues.opened(), log);
  if (areWhole) return damaged;
  damaged.push(
    ...incompleteQueues(queues, statesAtStop() ?? new Map(), { minOffset: log.minOffset, trustedEnd }),
  );
  // If only the queues changed, suspect all batch queues, which have no saved states.
  if (cleanStop !== undefined && confirmLog(cleanStop, log, checkpoint) !== undefined) {
    damaged.push(...[...queues.opened()].filter((queue) => queue.isBatched));
  }
  return damaged;
}

/** Fast start: if the store appears unchanged since a clean shutdown, queues are opened lazily. */
function tryFastStart(options: RecoveryOptions): RecoveryResult | undefined {
  const { log, queues, checkpoint, cleanStop, savedQueues, onOpened, rebuildNote } = options;
  if (cleanStop === undefined || log.isEmpty || !rebuildNote.isEmpty) return undefined;
  const states = savedQueues(queues, log.minOffset);
  if (states === undefined || confirmLog(cleanStop, log, checkpoint) === undefined) return undefined;
  if (!queues.loadBatches(states)) return undefined;
  for (const queue of queues.opened()) queue.recover(cleanStop.logEnd, true, entryCheck(log, queue));
  const totals = sumOf(totalsOf(states), queues.totals());
  const storeTimestampMs = confirmCleanStop(cleanStop, log, totals, checkpoint);
  if (storeTimestampMs === undefined) return undefined;
  const { logEnd, lastRecordOffset } = cleanStop;
  const { minPhysicalOffset } = cleanStop.queues!;
  for (const queue of queues.opened()) queue.correctMinOffset(log.minOffset);
  queues.loadLazily({
    states,
    minPhysicalOffset,
    onOpened: (queue) => {
      if (log.minOffset !== minPhysicalOffset) queue.correctMinOffset(log.minOffset);
      onOpened(queue);
    },
    onDifferent: (queues) => rebuildNote.begin(queues),
    repair: (different) => repair(options, different, logEnd),
  });
  return { endOffset: logEnd, storeTimestampMs, lastRecordOffset };
}

function sumOf(one: QueueTotals, other: QueueTotals): QueueTotals {
  return { queueCount: one.queueCount + other.queueCount, queueEnds: one.queueEnds + other.queueEnds };
}

/** Rebuilds queues that differ from their saved state. The store may be live, but these queues are unused. */
function repair(
  options: RecoveryOptions,
  different: readonly { queue: AnyQueue; left: QueueState }[],
  logEnd: number,
): void {
  const { log } = options;
  const incomplete = new Set<AnyQueue>();
  for (const { queue, left } of different) {
    queue.recover(logEnd, true, entryCheck(log, queue));
    const { maxOffset, lastPhysicalEnd } = queue;
    if (maxOffset !== left.maxOffset || lastPhysicalEnd !== left.lastPhysicalEnd) incomplete.add(queue);
  }
  options.forgetMarks();
  if (incomplete.size > 0) rebuildQueues(options, incomplete, logEnd);
  options.rebuildNote.end(different.map(({ queue }) => queue));
  for (const { queue, left } of different) {
    queue.correctMinOffset(log.minOffset);
    // Consumers still hold offsets, even if all the messages have expired.
    const gap = left.maxOffset - queue.nextOffset;
    if (gap > 0 && (queue.isBlank || gap <= queue.maxGap)) queue.nextOffset = left.maxOffset;
  }
}

/** Skips the scan if the opened queues and the log match the clean shutdown. */
function knownStop({ log, queues, checkpoint, cleanStop }: RecoveryOptions): RecoveryResult | undefined {
  if (cleanStop === undefined) return undefined;
  const storeTimestampMs = confirmCleanStop(cleanStop, log, queues.totals(), checkpoint);
  if (storeTimestampMs === undefined) {
    logger.info("another program has used this store; scanning its last log file");
    return undefined;
  }
  for (const queue of queues.all()) queue.correctMinOffset(log.minOffset);
  const { logEnd, lastRecordOffset } = cleanStop;
  return { endOffset: logEnd, storeTimestampMs, lastRecordOffset };
}

/** The store time of a message up to which log and queues had been made durable. */
function checkpointMs({ checkpoint }: RecoveryOptions): number {
  const { physicMsgTimestampMs, logicsMsgTimestampMs } = checkpoint.values;
  return Math.min(physicMsgTimestampMs, logicsMsgTimestampMs);
}

/** Truncates the log at its end and syncs it. */
function makeDurable(options: RecoveryOptions, startOffset: number, end: ScanEnd): void {
  const { log, isClean, doubtfulFrom = Infinity, onDoubt } = options;
  const from = isClean ? end.endOffset : Math.min(startOffset, Math.max(doubtfulFrom, log.minOffset));
  try {
    if (end.reason !== "END") log.cut(end.endOffset);
    if (!isClean) log.rewrite(Math.max(doubtfulFrom, log.minOffset), end.endOffset);
    // A killed process may have left unsynced data, which counts as flushed from now on.
    log.syncFrom(from);
  } catch (error) {
    onDoubt(from);
    throw error;
  }
}

/**
 * Replays one record into queues and index. Skips `incomplete` queues, which will be rebuilt anyway, and adds
 * queues with gaps to `lacking`. @param queuesFrom the log offset up to which queues are complete
 */
function redispatch(
  options: RecoveryOptions,
  frame: RecordFrame,
  bytes: Buffer,
  { incomplete, lacking }: { incomplete: ReadonlySet<AnyQueue>; lacking: Set<AnyQueue> },
  queuesFrom: number,
): void {
  const topic = topicOf(frame, bytes);
  const properties = parseProperties(propertyTextOf(frame, bytes));
  const { physicalOffset, storeTimestampMs, sysFlag } = frame;
  if (physicalOffset >= queuesFrom && isInQueues(frame)) {
    const tagsCode = queueTagsCode(topic, properties, storeTimestampMs, options.delayLevelsMs);
    for (const target of targetsOf(topic, frame, properties, options.multiDispatch)) {
      const { queueId } = target;
      const queue = options.queues.ofRecord(target.topic, { queueId, physicalOffset, sysFlag });
      if (queue === undefined || incomplete.has(queue)) continue;
      // The topic was recreated, so earlier gaps do not matter.
      if (target.queueOffset === 0) lacking.delete(queue);
      if (lacking.has(queue)) continue;
      // The queue lost all its files, perhaps in an interrupted rebuild, or its topic was deleted.
      const isCutOff = queue.isBlank && target.queueOffset > 0 && queuesFrom > options.log.minOffset;
      if (isCutOff && options.queues.hasTopic(target.topic)) {
        lacking.add(queue);
        continue;
      }
      const messageCount = queue.isBatched ? innerMessageCount(properties) : 1;
      if (restartsQueue(queue, { ...target, physicalOffset })) options.forgetMarks();
      enqueue(queue, queuedRecord(frame, target, tagsCode, messageCount), lacking);
    }
  }
  if (isIndexed(frame)) {
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    options.index?.put(topic, uniqueKey, properties.get(Property.KEYS), physicalOffset, storeTimestampMs);
  }
}

/** A missing log is normal in a new store or before the first flush. Otherwise queues must be empty. */
function recoverEmpty(options: RecoveryOptions): RecoveryResult {
  const { log, queues, isClean } = options;
  const wasNeverFlushed = !isClean && options.checkpoint.values.physicMsgTimestampMs === 0;
  for (const queue of queues.all()) {
    if (wasNeverFlushed) {
      queue.clear();
      continue;
    }
    queue.recover(Number.MAX_SAFE_INTEGER, true, () => undefined);
    if (queue.maxOffset > queue.minOffset) {
      throw new StoreCorruptError(
        log.directory,
        `there is no CommitLog, but ConsumeQueues hold messages (topic ${queue.topic}). If the log is ` +
          "elsewhere, set storePathCommitLog; if it is lost, remove the consumequeue and index directories",
      );
    }
  }
  return { endOffset: 0, storeTimestampMs: 0, lastRecordOffset: -1 };
}

/** Finds the end of each queue. @returns the end of the last message that any of them knows */
function recoverQueues(
  queues: QueueTable,
  trustedEnd: number,
  isClean: boolean,
  isInLog: (queue: AnyQueue) => EntryCheck,
): number {
  let knownEnd = 0;
  for (const queue of queues.all()) {
    queue.recover(trustedEnd, isClean, isInLog(queue));
    knownEnd = Math.max(knownEnd, queue.lastPhysicalEnd);
  }
  return knownEnd;
}

function entryCheck(log: SegmentFiles, queue: AnyQueue): EntryCheck {
  const head = Buffer.alloc(HEAD_BYTES);
  return ({ physicalOffset, size }) => {
    if (physicalOffset < log.minOffset) return undefined;
    const bytes = head.subarray(0, log.read(head, physicalOffset));
    if (plausibleLength(bytes, physicalOffset) !== size) return false;
    return isLightQueue(queue.topic) || bytes.readInt32BE(12) === queue.queueId;
  };
}

/**
 * @returns whether flushed messages are missing at the apparent end of the log
 * @throws LogDamageError if flushed messages follow it
 */
function refuseDamage(options: RecoveryOptions, end: ScanEnd): boolean {
  const { log } = options;
  // Use only the log's time; the queues' time may have been reset for a rebuild.
  const durableMs = options.checkpoint.values.physicMsgTimestampMs;
  const settled = durableRecordOf(options.durableMarks, options.checkpoint);
  if (end.storeTimestampMs >= durableMs && settled < end.endOffset) return false;
  const file = log.path(log.startOf(end.endOffset));
  const next = nextValidRecord(log, end.endOffset);
  // Leftovers of an earlier truncation are older than the last valid record.
  const isDurable = next !== undefined && next.storeTimestampMs >= end.storeTimestampMs &&
    next.storeTimestampMs <= durableMs;
  if (isDurable) {
    throw new LogDamageError(
      { startOffset: end.endOffset, endOffset: next.physicalOffset },
      file,
      `there is no whole message at offset ${end.endOffset} (${end.reason}), but messages that had been flushed ` +
        `follow from offset ${next.physicalOffset} on. The log was left as it is: if a slave or a backup has ` +
        "this file, restore it from there. To discard everything from that offset on, remove the file checkpoint",
    );
  }
  logger.error(
    "{file}: the log ends at offset {offset}; messages stored up to {time} had been flushed and are lost here. A slave " +
      "or a backup may have them: stop this broker and keep its store before anything else is tried",
    {
      file,
      offset: end.endOffset,
      time: new Date(durableMs).toISOString(),
    },
  );
  return true;
}

/** The last file that starts at or before `knownEnd`, or else the first file. */
function cleanStart(log: SegmentFiles, knownEnd: number): number {
  for (let start = log.endOffset - log.fileBytes; start > log.minOffset; start -= log.fileBytes) {
    if (start <= knownEnd && recordAt(log, start) !== undefined) return start;
  }
  return log.minOffset;
}

/** Where a scan begins, and the message that ends there, if it is known. */
interface WalkStart {
  startOffset: number;
  before?: { physicalOffset: number; storeTimestampMs: number };
  /** Queues are complete up to here, even if the scan starts earlier. */
  wholeEnd?: number;
  /** Set if the queues do not match the durable mark. */
  settled?: QueueTotalsCheck | undefined;
}

/** Finds the offset up to which everything is durable, and truncates the queues to it. */
function crashStart(
  options: RecoveryOptions,
  durableMs: number,
  isInLog: (queue: AnyQueue) => EntryCheck,
): WalkStart {
  const { log, queues, index } = options;
  const found = matchingMark(options.durableMarks, log, options.checkpoint);
  let settled: QueueTotalsCheck | undefined;
  if (found !== undefined) {
    const { place, endOffset, storeTimestampMs } = found;
    recoverQueues(queues, endOffset, false, isInLog);
    const isIndexWhole = index === undefined || index.lastUpdatePhysicalOffset >= place.indexEnd;
    settled = new QueueTotalsCheck(queues, place, endOffset);
    const areQueuesSame = settled.areWholeNow();
    if (isIndexWhole && areQueuesSame) {
      const before = { physicalOffset: place.lastRecordOffset, storeTimestampMs };
      return { startOffset: endOffset, before, wholeEnd: endOffset };
    }
    logger.info("{what} not as when the checkpoint was written; scanning more of the log", {
      what: areQueuesSame ? "the index is" : "queues are",
    });
    if (areQueuesSame) {
      return { startOffset: lastDurableFile(log, durableMs, endOffset), wholeEnd: endOffset };
    }
  }
  // If no queue has files, replay the whole log to restore idle queues too. The table may still hold empty
  // queues from an interrupted rebuild.
  const hasFiles = [...queues.opened()].some((queue) => queue.isBatched || !queue.isBlank);
  const areGone = found === undefined && !hasFiles;
  const startOffset = areGone ? log.minOffset : lastDurableFile(log, durableMs, found?.endOffset);
  recoverQueues(queues, startOffset, false, isInLog);
  return { startOffset, settled };
}

/** The last file before `end` that starts with a checkpointed message, or else the first file. */
function lastDurableFile(log: SegmentFiles, durableMs: number, end = log.endOffset): number {
  for (let start = log.startOf(end - 1); start > log.minOffset; start -= log.fileBytes) {
    const first = recordAt(log, start);
    if (first !== undefined && first.storeTimestampMs > 0 && first.storeTimestampMs <= durableMs) {
      return start;
    }
  }
  return log.minOffset;
}

/** After a clean shutdown the log can only have grown. @returns whether it has shrunk */
function reportLoss({ log, cleanStop }: RecoveryOptions, { endOffset }: ScanEnd): boolean {
  if (cleanStop === undefined || endOffset >= cleanStop.logEnd) return false;
  logger.error(
    "{file}: the log ends at offset {endOffset}; it was left at {logEnd}, and the messages between are lost here. A " +
      "slave or a backup may have them: stop this broker and keep its store before anything else is tried",
    { file: log.path(log.startOf(endOffset)), endOffset, logEnd: cleanStop.logEnd },
  );
  return true;
}

function report(log: SegmentFiles, end: ScanEnd, isClean: boolean, startOffset: number): void {
  const place = { file: log.path(log.startOf(end.endOffset)), offset: end.endOffset, reason: end.reason };
  if (end.reason !== "END" && end.reason !== "ZEROS") {
    logger.warn("{file}: no whole message at offset {offset} ({reason}); the log ends there", place);
  }
  if (!isClean) {
    const bytes = end.endOffset - startOffset;
    logger.info("recovered after an unclean stop: {bytes} bytes checked, the log ends at {offset}", {
      ...place,
      bytes,
    });
  }
}
