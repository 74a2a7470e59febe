// SPDX-License-Identifier: Apache-2.0
/** What takes a walk through the whole log: finding queues that end at a wrong place, and making queues again. */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { enqueue, type QueuedRecord } from "../dispatch/enqueue.ts";
import { isLightQueue, type QueueTarget } from "../dispatch/light_queues.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import { isInQueues, propertyTextOf, queuedRecord, targetsOf, topicOf } from "../dispatch/record_targets.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import { scanPastDamage } from "../log/log_scan.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { QueueTable } from "../queues/queue_table.ts";

const logger = getLogger(["rmq", "store"]);

export interface QueueRebuildOptions {
  log: SegmentFiles;
  queues: QueueTable;
  checkBodyCrc: boolean;
  delayLevelsMs: readonly number[];
  /** Whether messages are in the light queues that they name. */
  multiDispatch: boolean;
  monotonicMs: () => number;
}

/** Makes queues again that lack entries, or have wrong ones. They are durable on return. */
export function rebuildQueues(
  options: QueueRebuildOptions,
  incomplete: ReadonlySet<AnyQueue>,
  endOffset: number,
): void {
  const { log, queues, delayLevelsMs } = options;
  const byName = new Map<string, AnyQueue>();
  const expired = new Map<AnyQueue, QueuedRecord>();
  for (const queue of incomplete) {
    byName.set(`${queue.queueId} ${queue.topic}`, queue);
    const { topic, queueId } = queue;
    logger.warn("entries are missing in {topic}, queue {queueId}; it is built again from the log", {
      topic,
      queueId,
    });
    const last = lastExpired(queue, log.minOffset);
    if (last !== undefined) expired.set(queue, last);
    queue.clear();
  }
  eachTarget(options, endOffset, (target, frame, topic, properties) => {
    const queue = byName.get(`${target.queueId} ${target.topic}`);
    if (queue === undefined) return;
    const tagsCode = queueTagsCode(topic, properties, frame.storeTimestampMs, delayLevelsMs);
    const messageCount = queue.isBatched ? innerMessageCount(properties) : 1;
    enqueue(queue, queuedRecord(frame, target, tagsCode, messageCount));
  });
  for (const [queue, last] of expired) if (queue.maxOffset === 0) enqueue(queue, last);
  // The checkpoint says that entries of old messages are durable: nobody would look for them after a power cut.
  for (const queue of incomplete) queue.entries.syncNow();
  queues.removeMisplaced();
}

/**
 * Queues that do not end with the last message that the log has of them.
 * @param mayLackAll whether queues may have lost all of their files; otherwise one without files is of a topic that was
 * deleted and made again
 */
export function queuesEndingElsewhere(
  options: QueueRebuildOptions,
  endOffset: number,
  mayLackAll: boolean,
): AnyQueue[] {
  const { queues } = options;
  const ends = new Map<AnyQueue, number>();
  eachTarget(options, endOffset, ({ topic, queueId }, { physicalOffset, totalBytes, sysFlag }) => {
    const isLost = mayLackAll && (queues.isOfTopic(topic) || isLightQueue(topic));
    const queue = isLost
      ? queues.ofRecord(topic, { queueId, physicalOffset, sysFlag })
      : queues.get(topic, queueId);
    if (queue !== undefined && (isLost || !queue.isYoung)) ends.set(queue, physicalOffset + totalBytes);
  });
  return [...ends].filter(([queue, end]) => queue.lastPhysicalEnd !== end).map(([queue]) => queue);
}

/** Walks the log up to `endOffset`, past what is damaged in it, and tells each queue that a record belongs to. */
function eachTarget(
  options: QueueRebuildOptions,
  endOffset: number,
  onTarget: (
    target: QueueTarget,
    frame: RecordFrame,
    topic: string,
    properties: ReadonlyMap<string, string>,
  ) => void,
): void {
  const { log, checkBodyCrc, multiDispatch, monotonicMs } = options;
  const onProgress = walkProgress(log, log.minOffset, monotonicMs);
  const onRecord = (frame: RecordFrame, bytes: Buffer) => {
    if (frame.physicalOffset >= endOffset || !isInQueues(frame)) return;
    const topic = topicOf(frame, bytes);
    const properties = parseProperties(propertyTextOf(frame, bytes));
    for (const target of targetsOf(topic, frame, properties, multiDispatch)) {
      onTarget(target, frame, topic, properties);
    }
  };
  scanPastDamage(log, { startOffset: log.minOffset, endOffset, checkBodyCrc, onProgress }, onRecord);
}

/** What stands for the last message of a queue, if it has expired: without later ones it alone tells the next number. */
function lastExpired(queue: AnyQueue, minPhysicalOffset: number): QueuedRecord | undefined {
  const queueOffset = queue.maxOffset - 1;
  const last = queue.isBatched ? queue.lastUnit : queue.entry(queueOffset);
  if (last === undefined || last.physicalOffset >= minPhysicalOffset) return undefined;
  const { physicalOffset, size: bytes } = last;
  return { queueOffset, physicalOffset, bytes, tagsCode: 0, storeTimestampMs: 0, messageCount: 1 };
}

const PROGRESS_INTERVAL_MS = 1000;

/** Says how far a walk through the log has come, if it takes long. @returns what is to be told of the walk's offset */
export function walkProgress(
  log: SegmentFiles,
  startOffset: number,
  monotonicMs: () => number,
): (offset: number) => void {
  let toldMs = monotonicMs();
  return (offset) => {
    const nowMs = monotonicMs();
    if (nowMs - toldMs < PROGRESS_INTERVAL_MS) return;
    toldMs = nowMs;
    logger.info("recovering: {done} of at most {total} MB of the log are checked", {
      done: Math.round((offset - startOffset) / 1e6),
      total: Math.round((log.endOffset - startOffset) / 1e6),
    });
  };
}
