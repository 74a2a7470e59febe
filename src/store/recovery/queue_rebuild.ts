// SPDX-License-Identifier: Apache-2.0
/** Recovery steps that scan the whole log: finding and rebuilding damaged queues. */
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
  /** Whether light queues are enabled. */
  multiDispatch: boolean;
  monotonicMs: () => number;
}

/** Rebuilds queues from the log. Durable on return. */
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
    logger.warn("entries are missing in {topic}, queue {queueId}; rebuilding it from the log", {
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
  // The checkpoint claims that these entries are durable, so crash recovery would not restore them.
  for (const queue of incomplete) queue.entries.syncNow();
  queues.removeMisplaced();
}

/**
 * Queues that do not end with their last message in the log.
 * @param mayLackAll whether a queue without files may have lost them, rather than having been recreated
 */
export function queuesEndingElsewhere(
  options: QueueRebuildOptions,
  endOffset: number,
  mayLackAll: boolean,
): AnyQueue[] {
  const { queues } = options;
  const ends = new Map<AnyQueue, number>();
  eachTarget(options, endOffset, ({ topic, queueId }, { physicalOffset, totalBytes, sysFlag }) => {
    const isLost = mayLackAll && (queues.hasTopic(topic) || isLightQueue(topic));
    const queue = isLost
      ? queues.ofRecord(topic, { queueId, physicalOffset, sysFlag })
      : queues.get(topic, queueId);
    if (queue !== undefined && (isLost || !queue.isBlank)) ends.set(queue, physicalOffset + totalBytes);
  });
  return [...ends].filter(([queue, end]) => queue.lastPhysicalEnd !== end).map(([queue]) => queue);
}

/** Scans up to `endOffset`, skipping damage, and calls `onTarget` for each queue of each record. */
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

/** A placeholder for a queue's last message if it has expired; it preserves the next offset. */
function lastExpired(queue: AnyQueue, minPhysicalOffset: number): QueuedRecord | undefined {
  const queueOffset = queue.maxOffset - 1;
  const last = queue.isBatched ? queue.lastUnit : queue.entry(queueOffset);
  if (last === undefined || last.physicalOffset >= minPhysicalOffset) return undefined;
  const { physicalOffset, size: bytes } = last;
  return { queueOffset, physicalOffset, bytes, tagsCode: 0, storeTimestampMs: 0, messageCount: 1 };
}

const PROGRESS_INTERVAL_MS = 1000;

/** Returns a callback that logs the progress of a long scan. */
export function walkProgress(
  log: SegmentFiles,
  startOffset: number,
  monotonicMs: () => number,
): (offset: number) => void {
  let loggedMs = monotonicMs();
  return (offset) => {
    const nowMs = monotonicMs();
    if (nowMs - loggedMs < PROGRESS_INTERVAL_MS) return;
    loggedMs = nowMs;
    logger.info("recovering: {done} of at most {total} MB of the log are checked", {
      done: Math.round((offset - startOffset) / 1e6),
      total: Math.round((log.endOffset - startOffset) / 1e6),
    });
  };
}
