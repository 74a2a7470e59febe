// SPDX-License-Identifier: Apache-2.0
/** The ordinary queues of a compacted topic, from which its copy is made. */
import { asBuffer, FIXED_BYTES } from "../../protocol/message/record.ts";
import type { BatchUnit } from "../queues/batch_unit.ts";
import type { ReadableQueues } from "../types.ts";
import type { CompactedQueue, Place } from "./compacted_queue.ts";
import { type KeyedRecord, keyedRecord } from "./segment.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { MessageLookup } from "../read/message_lookup.ts";

const READ_COUNT = 512;
/** Records are copied and synced in parts of this size. */
const COPY_BYTES = 1 << 20;

export interface PlainQueues extends ReadableQueues {
  queueIdsOf(topic: string): number[];
  /** Undefined if the message has expired. */
  physicalOffsetOf(topic: string, queueId: number, queueOffset: number): number | undefined;
  /** -1 if the message can't be read. */
  storeTimestampOf(topic: string, queueId: number, queueOffset: number): number;
  /** Only messages stored until then can have expired; -1 if the log has its first file. */
  expiredUntilMs(): number;
  startQueueAt(topic: string, queueId: number, queueOffset: number): void;
  /** Neither a power cut nor a failover removes the log before this offset. */
  settledOffset(): number;
}

export function plainQueues(
  { log, queues, lookup }: { log: CommitLog; queues: QueueTable; lookup: MessageLookup },
  store: Pick<PlainQueues, "getMessages" | "startQueueAt" | "settledOffset">,
): PlainQueues {
  /** The start of the log to which each queue was last trimmed here. */
  const trimmedTo = new WeakMap<object, number>();
  return {
    ...store,
    queueIdsOf: (topic) => queues.queueIdsOf(topic),
    minOffset(topic, queueId) {
      const queue = queues.get(topic, queueId);
      if (queue === undefined) return 0;
      // Expiry trims queues only after a batch of files. Until then, reads would skip messages that the copy has.
      if (log.minOffset !== (trimmedTo.get(queue) ?? 0)) {
        queue.correctMinOffset(log.minOffset);
        trimmedTo.set(queue, log.minOffset);
      }
      return queue.minOffset;
    },
    maxOffset: (topic, queueId) => queues.maxOffset(topic, queueId),
    physicalOffsetOf(topic, queueId, queueOffset) {
      const physicalOffset = lookup.placeInOrder(topic, queueId, queueOffset)?.physicalOffset ?? -1;
      return physicalOffset < log.minOffset ? undefined : physicalOffset;
    },
    storeTimestampOf: (topic, queueId, queueOffset) => lookup.storeTimestampOf(topic, queueId, queueOffset),
    expiredUntilMs() {
      if (log.minOffset === 0) return -1;
      const earliestMs = lookup.earliestTimestamp();
      return earliestMs < 0 ? Infinity : earliestMs;
    },
  };
}

/** The valid records in `bytes`. A damaged one is left out. */
export function keyedRecordsIn(bytes: Uint8Array): KeyedRecord[] {
  const source = asBuffer(bytes);
  const records: KeyedRecord[] = [];
  for (let at = 0; at + FIXED_BYTES <= source.length;) {
    const record = keyedRecord(source, at);
    if (record !== undefined) records.push(record);
    const length = source.readInt32BE(at);
    if (length < FIXED_BYTES) break;
    at += length;
  }
  return records;
}

/**
 * Copies the messages that the queue has now. Only settled ones: the offsets of the others may yet go to
 * new messages. @throws I/O errors, QueueClosedError
 */
export async function copyNewMessages(plain: PlainQueues, copy: CompactedQueue): Promise<void> {
  const { topic, queueId } = copy;
  const endOffset = plain.maxOffset(topic, queueId);
  const settledOffset = plain.settledOffset();
  let records: KeyedRecord[] = [];
  let bytes = 0;
  let next = copy.nextOffset;
  while (next < endOffset) {
    const result = await plain.getMessages(topic, queueId, next, { maxCount: READ_COUNT });
    copy.requireOpen();
    if (result.nextBeginOffset <= next || result.status === "OFFSET_TOO_SMALL") break;
    const found = result.records.flatMap(keyedRecordsIn);
    const late = found.findIndex(({ frame }) => frame.physicalOffset + frame.totalBytes > settledOffset);
    records.push(...late < 0 ? found : found.slice(0, late));
    next = late < 0 ? result.nextBeginOffset : found[late].frame.queueOffset;
    if (late >= 0) break;
    bytes += result.byteCount;
    if (bytes < COPY_BYTES) continue;
    await copy.append(records, next);
    [records, bytes] = [[], 0];
  }
  await copy.append(records, next);
}

/**
 * The first record of the copy that the log neither has nor had. The log may have been cut or restored, or the
 * topic recreated while Apache, which keeps the copy, served the store.
 */
export function firstForeignRecord(plain: PlainQueues, copy: CompactedQueue): Place | undefined {
  const { topic, queueId } = copy;
  const minOffset = plain.minOffset(topic, queueId);
  const maxOffset = plain.maxOffset(topic, queueId);
  const isOwn = ({ baseOffset, storeTimestampMs }: BatchUnit) => {
    if (baseOffset < minOffset) return true;
    // Queues that are rebuilt from the log forget the offsets of expired messages.
    if (baseOffset >= maxOffset) return maxOffset === 0 && storeTimestampMs <= plain.expiredUntilMs();
    const timeMs = plain.storeTimestampOf(topic, queueId, baseOffset);
    return timeMs < 0 || timeMs === storeTimestampMs;
  };
  return copy.search(isOwn);
}
