// SPDX-License-Identifier: Apache-2.0
/** Keeps open transactions when their log file is deleted, by renewing their half messages without a check. */
import type { Clock } from "../../base/loop/clock.ts";
import { nextTurn } from "../../base/loop/slices.ts";
import { decodeQueueRead } from "../../protocol/message/records.ts";
import type { LogHolder } from "../../store/cleaning/holders.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { checkTimesOf, HALF_QUEUE_ID, HALF_TOPIC, halfOf, toRenewed, TRANSACTION_GROUP } from "./half.ts";
import type { CheckSettings } from "./judge.ts";
import type { Transactions } from "./transactions.ts";

const BATCH_COUNT = 32;
/** Bounds the wait for a producer's decision, if `transactionTimeOut` is long. */
const MAX_DECISION_WAIT_MS = 60_000;

export interface OpenHalves {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly offsets: Pick<ConsumerOffsets, "query">;
  readonly transactions: Transactions;
  readonly settings: () => CheckSettings;
}

/** Op messages need no holder, because each follows its half message in the log. */
export function openTransactionsHolder(parts: OpenHalves): LogHolder {
  const { store, offsets } = parts;
  return {
    name: "open transactions",
    firstNeededOffset: () =>
      store.logOffsetFrom(
        HALF_TOPIC,
        HALF_QUEUE_ID,
        offsets.query(TRANSACTION_GROUP, HALF_TOPIC, HALF_QUEUE_ID),
      ),
    carryForward: (endOffset) => carry(parts, endOffset),
  };
}

async function carry(parts: OpenHalves, endOffset: number): Promise<void> {
  const { store, transactions } = parts;
  await transactions.recovered();
  const [start, end] = [
    store.minOffset(HALF_TOPIC, HALF_QUEUE_ID),
    store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID),
  ];
  const isInFile = (offset: number) => store.logOffsetFrom(HALF_TOPIC, HALF_QUEUE_ID, offset) < endOffset;
  for (let offset = transactions.nextOpen(start, end); offset < end && isInFile(offset);) {
    const next = await renewFrom(parts, offset, transactions.openRun(offset, end, BATCH_COUNT), endOffset);
    await nextTurn();
    offset = transactions.nextOpen(next, end);
  }
  // The write of a decision may fail, and the next check round skips a damaged half message.
  if (isInFile(transactions.firstOpen)) throw new Error("a half message is being decided, or can't be read");
}

/** @returns the queue offset of the next read */
async function renewFrom(
  parts: OpenHalves,
  offset: number,
  maxCount: number,
  endOffset: number,
): Promise<number> {
  const { clock, store, transactions, settings } = parts;
  const read = decodeQueueRead(await store.getMessages(HALF_TOPIC, HALF_QUEUE_ID, offset, { maxCount }));
  const records = read.records.filter(({ physicalOffset, queueOffset }) =>
    physicalOffset < endOffset && transactions.nextOpen(queueOffset, queueOffset + 1) === queueOffset
  );
  if (!transactions.isRunning) throw new Error("the broker is starting or stopping");
  // A producer's decision names the log offset, and is refused once that is deleted. Only a check would end it then.
  const waitMs = Math.min(settings().transactionTimeoutMs, MAX_DECISION_WAIT_MS);
  if (records.some(({ storeTimestampMs }) => Math.abs(clock.nowMs() - storeTimestampMs) < waitMs)) {
    throw new Error("a producer may be about to decide one");
  }
  const renewals = records.flatMap((record) => halfOf(record) ?? []).map((half) =>
    transactions.renew(half.record.queueOffset, toRenewed(half, checkTimesOf(half)), "carry")
  );
  await Promise.all(renewals);
  return Math.max(offset + 1, read.nextBeginOffset);
}
