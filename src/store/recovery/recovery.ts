// SPDX-License-Identifier: Apache-2.0
/**
 * Finds the end of the log after a start, and makes queues and index agree with it.
 *
 * After a clean stop the queues are complete: only the last log file is walked, and what its records lack in
 * a queue is added. After a crash only what the checkpoint covers was surely durable: the walk begins behind the
 * last message that was durable everywhere when the checkpoint was written, if we were the last to write it, and
 * otherwise at the last file that begins with such a message. Each queue is cut back to the entries that point
 * before that place, and built again from there. Behind the end the log is made to read as zeros.
 * [RMQ CommitLog.recoverNormally, recoverAbnormally]
 *
 * The log ends at the first bytes that are no whole message, as Apache has it, with one exception: where the
 * checkpoint says that what follows had been flushed, and it is still there, the disk has been damaged, and
 * cutting the log would lose messages that were promised. Then the store does not open.
 *
 * Queue offsets and store times of a record are not grounds to end the log: clocks are set back, topics are
 * deleted and made again. A record whose queue offset can't be is left out of its queue, and reported.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import type { Checkpoint } from "../checkpoint/checkpoint.ts";
import { type CleanStop, confirmCleanStop, confirmLog } from "../checkpoint/clean_stop.ts";
import { type DurableMark, placeOf, settledRecordOf } from "../checkpoint/durable_mark.ts";
import { beginsAnew, enqueue } from "../dispatch/enqueue.ts";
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
import { recordAt, type ScanEnd, scanLog, scanPastDamage, wholeRecordBehind } from "../log/log_scan.ts";
import { believedLength, HEAD_BYTES } from "../log/record_head.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { EntryCheck } from "../queues/queue_entry.ts";
import { type QueueState, type QueueStates, type QueueTotals, totalsOf } from "../queues/queue_states.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { RebuildNote } from "../queues/rebuild_note.ts";
import { StoreCorruptError } from "../types.ts";
import { incompleteQueues, interruptedQueues, wronglyNumberedQueues } from "./incomplete_queues.ts";
import { queuesEndingElsewhere, rebuildQueues, walkProgress } from "./queue_rebuild.ts";
import { QueueTotalsCheck } from "./queue_totals_check.ts";

const logger = getLogger(["rmq", "store"]);

/** A store time further in the future than this is not taken for a time. */
const MAX_AHEAD_MS = 24 * 3_600_000;

export interface RecoveryOptions {
  log: SegmentFiles;
  queues: QueueTable;
  index: (KeyIndex & { readonly lastUpdatePhysicalOffset: number }) | undefined;
  /** Whether the last process that had the store ended it properly. */
  isClean: boolean;
  nowMs: number;
  checkBodyCrc: boolean;
  /** Whether a record without a checksum over all of it is none. */
  requireRecordCrc: boolean;
  delayLevelsMs: readonly number[];
  /** Whether messages are in the light queues that they name. */
  multiDispatch: boolean;
  /** What the last process says of a clean stop. */
  cleanStop: CleanStop | undefined;
  /** And what it left of the queues, if nothing seems to have changed them since. */
  leftQueues: (queues: QueueTable, minPhysicalOffset: number) => Map<string, QueueStates> | undefined;
  /** The same, whatever has happened since. */
  statesAtStop: () => Map<string, QueueStates> | undefined;
  /** Tells which queues a process has not finished, and is told what is built again here. */
  rebuildNote: RebuildNote;
  /** Called with a queue that is opened later. */
  onOpened: (queue: AnyQueue) => void;
  /** What it says of the places up to which everything was durable. */
  settledPlaces: readonly DurableMark[];
  /** Called where queues are not as these say, and are right. */
  forgetPlaces: () => void;
  checkpoint: Checkpoint;
  /** For how long it takes is told now and then. */
  monotonicMs: () => number;
  /** Called before queues are built of which the checkpoint says that they are durable. */
  onBehind: () => void;
  /** From here on the log may be in the page cache only, though the system says that it is synced. */
  doubtfulFrom: number | undefined;
  /** Called when the log from an offset on could not be synced. */
  onDoubt: (fromOffset: number) => void;
}

export interface Recovered {
  /** End of the log. */
  endOffset: number;
  /** Of the last message with a time that can be; 0 without any. */
  storeTimestampMs: number;
  /** Where the last message begins; -1 without any. */
  lastRecordOffset: number;
}

/** @throws StoreCorruptError where going on would lose something that an operator can still save */
export function recover(options: RecoveryOptions): Recovered {
  const { log, queues, isClean, checkBodyCrc, requireRecordCrc } = options;
  const asLeft = stopAsLeft(options);
  if (asLeft !== undefined) return asLeft;
  queues.load();
  if (log.isEmpty) return recoverEmpty(options);
  const durableMs = checkpointMs(options) - CHECKPOINT_MARGIN_MS;
  const isInLog = (queue: AnyQueue) => entryCheck(log, queue);
  const knownEnd = isClean ? recoverQueues(queues, log.endOffset, true, isInLog) : 0;
  const incomplete = new Set<AnyQueue>(interruptedQueues(queues, options.rebuildNote));
  for (const topic of queues.misplacedTopics) {
    for (const queue of queues.openedOf(topic)) incomplete.add(queue);
  }
  const known = isClean && incomplete.size === 0 ? knownStop(options) : undefined;
  if (known !== undefined) return known;
  // Whoever has used the store may have deleted topics.
  if (isClean) options.forgetPlaces();
  const { startOffset, before, wholeEnd, settled }: WalkStart = isClean
    ? { startOffset: cleanStart(log, knownEnd) }
    : crashStart(options, durableMs, isInLog);
  const trustedEnd = isClean ? log.endOffset : startOffset;
  for (const queue of damagedQueues(options, trustedEnd, wholeEnd !== undefined)) incomplete.add(queue);
  // Until they are durable: who came after a death would begin where the checkpoint says that queues were.
  const areNew = isClean && knownEnd === 0;
  const isBehind = areNew || (wholeEnd === undefined && startOffset < lastDurableFile(log, durableMs));
  if (isBehind) options.onBehind();
  const redoFrom = isClean ? Math.max(startOffset, knownEnd) : startOffset;
  let storeTimestampMs = before?.storeTimestampMs ?? 0;
  // Where queues are in doubt only they need the older files, which no other start looks at: damage there does not end
  // the log, and is passed over as in `rebuildQueues`.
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
  refuseDamage(options, end);
  report(log, end, isClean, startOffset);
  reportLoss(options, end);
  makeDurable(options, startOffset, end);
  const areWhole = settled?.areWhole() ?? true;
  if (!areWhole) {
    for (const queue of queuesEndingElsewhere(options, end.endOffset, settled!.areFewer)) {
      incomplete.add(queue);
    }
  }
  if (incomplete.size > 0) options.rebuildNote.begin(incomplete);
  // Of what the log has lost queues can't be made again: they would be taken for damaged each time. And where no place
  // was believed, the next may be behind the same message, and queues of deleted topics be here again until then. Not
  // earlier: the places tell of damage, to each start until the log is cut.
  const isPlaceKnown = wholeEnd !== undefined || settled !== undefined;
  if (incomplete.size > 0 || !areWhole || !isPlaceKnown) options.forgetPlaces();
  if (incomplete.size > 0) {
    rebuildQueues(options, incomplete, end.endOffset);
    options.rebuildNote.end(incomplete);
  }
  for (const queue of queues.all()) {
    if (queue.lastPhysicalEnd > end.endOffset) queue.recover(end.endOffset, false, isInLog(queue));
    queue.correctMinOffset(log.minOffset);
  }
  return { endOffset: end.endOffset, storeTimestampMs, lastRecordOffset: end.lastRecordOffset };
}

/** Recovered queues that are not what they should be before `trustedEnd`. */
function damagedQueues(options: RecoveryOptions, trustedEnd: number, areWhole: boolean): AnyQueue[] {
  const { log, queues, cleanStop, checkpoint, statesAtStop } = options;
  const damaged = wronglyNumberedQueues(queues.opened(), log);
  if (areWhole) return damaged;
  damaged.push(
    ...incompleteQueues(queues, statesAtStop() ?? new Map(), { minOffset: log.minOffset, trustedEnd }),
  );
  // Where only queues are different from what was left, any of those may be of which the states say nothing.
  if (cleanStop !== undefined && confirmLog(cleanStop, log, checkpoint) !== undefined) {
    damaged.push(...[...queues.opened()].filter((queue) => queue.isBatched));
  }
  return damaged;
}

/** Nothing to look at where everything is as the last process left it, as far as that can be told without the queues. */
function stopAsLeft(options: RecoveryOptions): Recovered | undefined {
  const { log, queues, checkpoint, cleanStop, leftQueues, onOpened, rebuildNote } = options;
  if (cleanStop === undefined || log.isEmpty || !rebuildNote.isEmpty) return undefined;
  const states = leftQueues(queues, log.minOffset);
  if (states === undefined || confirmLog(cleanStop, log, checkpoint) === undefined) return undefined;
  if (!queues.loadBatches(states)) return undefined;
  for (const queue of queues.opened()) queue.recover(cleanStop.logEnd, true, entryCheck(log, queue));
  const totals = sumOf(totalsOf(states), queues.totals());
  const storeTimestampMs = confirmCleanStop(cleanStop, log, totals, checkpoint);
  if (storeTimestampMs === undefined) return undefined;
  const { logEnd, lastRecordOffset } = cleanStop;
  const { minPhysicalOffset } = cleanStop.queues!;
  for (const queue of queues.opened()) queue.correctMinOffset(log.minOffset);
  queues.takeAsLeft({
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

/** Makes queues again that are not as they were left, while the store may be in use: none of them has been yet. */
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
  options.forgetPlaces();
  if (incomplete.size > 0) rebuildQueues(options, incomplete, logEnd);
  options.rebuildNote.end(different.map(({ queue }) => queue));
  for (const { queue, left } of different) {
    queue.correctMinOffset(log.minOffset);
    // Consumers know the numbers, even if the log has none of the messages any more.
    const gap = left.maxOffset - queue.nextOffset;
    if (gap > 0 && (queue.isYoung || gap <= queue.maxGap)) queue.nextOffset = left.maxOffset;
  }
}

/** Nothing to recover where everything is as the last process left it, and has told. */
function knownStop({ log, queues, checkpoint, cleanStop }: RecoveryOptions): Recovered | undefined {
  if (cleanStop === undefined) return undefined;
  const storeTimestampMs = confirmCleanStop(cleanStop, log, queues.totals(), checkpoint);
  if (storeTimestampMs === undefined) {
    logger.info("something else has used this store; its last log file is walked");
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

/** Makes that the log ends where it ends, and that it is on the disk. */
function makeDurable(options: RecoveryOptions, startOffset: number, end: ScanEnd): void {
  const { log, isClean, doubtfulFrom = Infinity, onDoubt } = options;
  const from = isClean ? end.endOffset : Math.min(startOffset, Math.max(doubtfulFrom, log.minOffset));
  try {
    if (end.reason !== "END") log.cut(end.endOffset);
    if (!isClean) log.rewrite(Math.max(doubtfulFrom, log.minOffset), end.endOffset);
    // A process that was killed may have left in the page cache what counts as flushed from now on.
    log.syncFrom(from);
  } catch (error) {
    onDoubt(from);
    throw error;
  }
}

/**
 * Puts one record into queue and index, if it is not there yet. Queues that are `incomplete` will be built again in any
 * case; `lacking` gets others of which entries are missing.
 * @param queuesFrom where queues may begin to lack messages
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
      // Its topic was made again: all that is in the queue comes from here on.
      if (target.queueOffset === 0) lacking.delete(queue);
      if (lacking.has(queue)) continue;
      // A queue that has lost all of its files; who was making it again may have been killed. Or its topic is gone.
      const isCutOff = queue.isYoung && target.queueOffset > 0 && queuesFrom > options.log.minOffset;
      if (isCutOff && options.queues.isOfTopic(target.topic)) {
        lacking.add(queue);
        continue;
      }
      const messageCount = queue.isBatched ? innerMessageCount(properties) : 1;
      if (beginsAnew(queue, { ...target, physicalOffset })) options.forgetPlaces();
      enqueue(queue, queuedRecord(frame, target, tagsCode, messageCount), lacking);
    }
  }
  if (isIndexed(frame)) {
    const uniqueKey = properties.get(Property.UNIQ_KEY);
    options.index?.put(topic, uniqueKey, properties.get(Property.KEYS), physicalOffset, storeTimestampMs);
  }
}

/**
 * No log: fine for a new store, or where a power cut came before the first flush. Otherwise queues that hold
 * something point to a log that is elsewhere.
 */
function recoverEmpty(options: RecoveryOptions): Recovered {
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
    if (believedLength(bytes, physicalOffset) !== size) return false;
    return isLightQueue(queue.topic) || bytes.readInt32BE(12) === queue.queueId;
  };
}

/**
 * A log that ends before what the checkpoint knows to be durable, and goes on behind, is damaged in its middle.
 * @throws StoreCorruptError
 */
function refuseDamage(options: RecoveryOptions, end: ScanEnd): void {
  const { log } = options;
  // Of the log alone: queues may have to be made again.
  const durableMs = options.checkpoint.values.physicMsgTimestampMs;
  const settled = settledRecordOf(options.settledPlaces, options.checkpoint);
  if (end.storeTimestampMs >= durableMs && settled < end.endOffset) return;
  const file = log.path(log.startOf(end.endOffset));
  const next = wholeRecordBehind(log, end.endOffset);
  // What a cut had left behind is older than what was stored since.
  const isDurable = next !== undefined && next.storeTimestampMs >= end.storeTimestampMs &&
    next.storeTimestampMs <= durableMs;
  if (isDurable) {
    throw new StoreCorruptError(
      file,
      `there is no whole message at offset ${end.endOffset} (${end.reason}), but messages that had been flushed ` +
        `follow from offset ${next.physicalOffset} on. The log was left as it is: if a slave or a backup has ` +
        "this file, bring it back from there. To give up everything from that offset on, remove the file checkpoint",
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
}

/** The last file that begins no later than the end of what the queues know; the first file where none does. */
function cleanStart(log: SegmentFiles, knownEnd: number): number {
  for (let start = log.endOffset - log.fileBytes; start > log.minOffset; start -= log.fileBytes) {
    if (start <= knownEnd && recordAt(log, start) !== undefined) return start;
  }
  return log.minOffset;
}

/** Where a walk begins, and the message that ends there, if it is known. */
interface WalkStart {
  startOffset: number;
  before?: { physicalOffset: number; storeTimestampMs: number };
  /** Up to here queues have everything, also where the walk begins earlier. */
  wholeEnd?: number;
  /** Of the place where everything was durable, if queues are not as they were there. */
  settled?: QueueTotalsCheck | undefined;
}

/** Finds where everything was surely durable, and cuts the queues back to it. */
function crashStart(
  options: RecoveryOptions,
  durableMs: number,
  isInLog: (queue: AnyQueue) => EntryCheck,
): WalkStart {
  const { log, queues, index } = options;
  const found = placeOf(options.settledPlaces, log, options.checkpoint);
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
    logger.info("{what} not as when the checkpoint was written; more of the log is walked", {
      what: areQueuesSame ? "the index is" : "queues are",
    });
    if (areQueuesSame) {
      return { startOffset: lastDurableFile(log, durableMs, endOffset), wholeEnd: endOffset };
    }
  }
  // Without files of any queue all of them are to be made again, also those of which no message came late. Some may be
  // here all the same: those that were being built again when a process died.
  const hasFiles = [...queues.opened()].some((queue) => queue.isBatched || !queue.isYoung);
  const areGone = found === undefined && !hasFiles;
  const startOffset = areGone ? log.minOffset : lastDurableFile(log, durableMs, found?.endOffset);
  recoverQueues(queues, startOffset, false, isInLog);
  return { startOffset, settled };
}

/**
 * The last file that begins with a message which is surely durable everywhere; the first file where none does.
 * @param end of what may be
 */
function lastDurableFile(log: SegmentFiles, durableMs: number, end = log.endOffset): number {
  for (let start = log.startOf(end - 1); start > log.minOffset; start -= log.fileBytes) {
    const first = recordAt(log, start);
    if (first !== undefined && first.storeTimestampMs > 0 && first.storeTimestampMs <= durableMs) {
      return start;
    }
  }
  return log.minOffset;
}

/** Whoever had the store since a clean stop of ours can only have made the log longer. */
function reportLoss({ log, cleanStop }: RecoveryOptions, { endOffset }: ScanEnd): void {
  if (cleanStop === undefined || endOffset >= cleanStop.logEnd) return;
  logger.error(
    "{file}: the log ends at offset {endOffset}; it was left at {logEnd}, and the messages between are lost here. A " +
      "slave or a backup may have them: stop this broker and keep its store before anything else is tried",
    { file: log.path(log.startOf(endOffset)), endOffset, logEnd: cleanStop.logEnd },
  );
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
