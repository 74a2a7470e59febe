// SPDX-License-Identifier: Apache-2.0
/** Adds a record to its queue at the offset that the record states. */
import { getLogger } from "@logtape/logtape";
import type { AnyQueue } from "../queues/any_queue.ts";

const logger = getLogger(["rmq", "store"]);

/** Larger offsets are corrupt: this is years of a million messages per second. */
export const MAX_QUEUE_OFFSET = 2 ** 48;

export interface QueuedRecord {
  queueOffset: number;
  physicalOffset: number;
  bytes: number;
  tagsCode: number;
  storeTimestampMs: number;
  /** Used only by batch queues. */
  messageCount: number;
}

/** Whether this record restarts a non-empty queue, because the topic was recreated on the master. */
export function restartsQueue(
  queue: AnyQueue,
  { queueOffset, physicalOffset }: Pick<QueuedRecord, "queueOffset" | "physicalOffset">,
): boolean {
  return queueOffset === 0 && queue.maxOffset > 0 && physicalOffset >= queue.lastPhysicalEnd;
}

/**
 * Adds the entry, or logs why it does not fit. A bad queue offset never invalidates the log.
 * @param incomplete collects the queue if earlier entries are missing; if absent, they count as lost
 * @param bitMap the filters that the message matches, for extended entries
 * @returns whether the entry was added
 */
export function enqueue(
  queue: AnyQueue,
  record: QueuedRecord,
  incomplete?: Set<AnyQueue>,
  bitMap?: Uint8Array,
): boolean {
  const { queueOffset, physicalOffset } = record;
  if (physicalOffset < queue.lastPhysicalEnd) return false;
  if (queueOffset !== queue.maxOffset && !makeRoom(queue, queueOffset, physicalOffset, incomplete)) {
    return false;
  }
  const { bytes, tagsCode, storeTimestampMs } = record;
  if (queue.isBatched) {
    queue.put(queueOffset, physicalOffset, bytes, tagsCode, storeTimestampMs, record.messageCount);
    return true;
  }
  const code = queue.extension === undefined ? tagsCode : queue.extend(tagsCode, storeTimestampMs, bitMap);
  queue.put(queueOffset, physicalOffset, bytes, code);
  return true;
}

/** Recreated topics restart at 0. In a blank queue, all earlier offsets count as expired. */
function makeRoom(
  queue: AnyQueue,
  queueOffset: number,
  physicalOffset: number,
  incomplete: Set<AnyQueue> | undefined,
): boolean {
  const gap = queueOffset - queue.maxOffset;
  // If entries may be missing, any gap is possible.
  const maxGap = queue.isBlank || incomplete !== undefined ? Infinity : queue.maxGap;
  if (queueOffset === 0) {
    if (queue.isBatched) queue.clear();
    else queue.restartAt(0);
  } else if (queueOffset > MAX_QUEUE_OFFSET || gap < 0 || gap > maxGap) {
    report(queue, queueOffset, physicalOffset, "is left out of its queue");
    return false;
  } else if (!queue.isBlank && incomplete !== undefined) {
    incomplete.add(queue);
    return false;
  } else if (!queue.isBlank) {
    report(queue, queueOffset, physicalOffset, "leaves a gap in its queue");
  }
  return true;
}

function report(queue: AnyQueue, queueOffset: number, physicalOffset: number, what: string): void {
  logger.error(
    "the message at offset {offset} {what} ({topic}, {queueId}): it has queue offset {queueOffset}, the next " +
      "one is {maxOffset}",
    {
      what,
      offset: physicalOffset,
      topic: queue.topic,
      queueId: queue.queueId,
      queueOffset,
      maxOffset: queue.maxOffset,
    },
  );
}
