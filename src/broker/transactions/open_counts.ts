// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { HALF_QUEUE_ID, HALF_TOPIC, halfOf } from "./half.ts";
import type { Transactions } from "./transactions.ts";

const READ_COUNT = 32;
/** Bounds the reads and the memory of a count. */
const MAX_READ_COUNT = 100_000;

export interface OpenCountsOptions {
  readonly store: MessageStore;
  readonly transactions: Transactions;
  readonly clock: Clock;
  readonly isStopped: () => boolean;
}

/**
 * Counts the open transactions of each topic by reading their half messages.
 * @returns undefined if there are too many, or the broker stops. Rejects with read errors.
 */
export async function countOpenTransactions(
  { store, transactions, clock, isStopped }: OpenCountsOptions,
): Promise<Map<string, number> | undefined> {
  const topics = new Map<number, string>();
  const slices = new Slices(clock);
  for (let offset = store.minOffset(HALF_TOPIC, HALF_QUEUE_ID);;) {
    if (isStopped() || topics.size > MAX_READ_COUNT) return undefined;
    const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    offset = transactions.nextOpen(offset, end);
    if (offset >= end) break;
    const read = await store.getMessages(HALF_TOPIC, HALF_QUEUE_ID, offset, { maxCount: READ_COUNT });
    for (const record of decodeRecords(read.records)) {
      const half = halfOf(record);
      if (half !== undefined) topics.set(record.queueOffset, half.realTopic);
    }
    offset = Math.max(offset + 1, read.nextBeginOffset);
    if (slices.isOver) await slices.pause();
  }
  // Some have ended during the reads.
  const counts = new Map<string, number>();
  for (const [offset, topic] of topics) {
    if (transactions.isOpen(offset)) counts.set(topic, (counts.get(topic) ?? 0) + 1);
  }
  return counts;
}
