// SPDX-License-Identifier: Apache-2.0
/** Finds the messages in the first part of a master's log that still wait for a time or for their transaction. */
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type TimerUnit, UnitMagic } from "../../store/timer/timer_unit.ts";
import type { DelayDelivery } from "../schedule/delay_delivery.ts";
import { Recalls } from "../schedule/recalls.ts";
import { dueTimeOf, timedMessage } from "../schedule/timer_copy.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import type { Timers } from "../schedule/timers.ts";
import { HALF_QUEUE_ID, HALF_TOPIC } from "../transactions/half.ts";
import type { Transactions } from "../transactions/transactions.ts";

const READ_COUNT = 32;
/** Bounds reads and memory. The messages of further recalls count as waiting. */
const MAX_RECALLS = 200_000;

export interface WaitingSources {
  readonly store: MessageStore;
  readonly delay: DelayDelivery;
  readonly timers: Timers;
  readonly transactions: Transactions;
}

export interface Waiting {
  readonly record: MessageRecord;
  /** Whether the message has been delivered or decided since it was found. It does not keep the record. */
  readonly hasEnded: () => boolean;
}

/** Yields undefined for work that has found nothing, so that the caller can pause. Rejects with read errors. */
export type WaitingSearch = AsyncGenerator<Waiting | undefined>;

/** Each search is of one queue, and in its order. @param endOffset in the log */
export function searchesBefore(sources: WaitingSources, endOffset: number): WaitingSearch[] {
  return [
    ...sources.delay.progress().map(({ level, offset }) => delayed(sources, level - 1, offset, endOffset)),
    timed(sources, endOffset),
    undecided(sources, endOffset),
  ];
}

async function* delayed(
  { store, delay }: WaitingSources,
  queueId: number,
  firstOffset: number,
  endOffset: number,
): WaitingSearch {
  const nextFrom = (offset: number) => Math.max(offset, firstOffset);
  for await (const record of recordsBefore(store, SCHEDULE_TOPIC, queueId, nextFrom, endOffset)) {
    yield { record, hasEnded: delay.hasPassed.bind(delay, queueId, record.queueOffset) };
  }
}

/** Only the wheel knows which records have been rolled, so the timer topic is read just for those not in it yet. */
async function* timed({ store, timers }: WaitingSources, endOffset: number): WaitingSearch {
  const { wheelEndOffset } = timers;
  let recalls: Recalls | undefined;
  for (const unit of timers.allUnitsInWheel()) {
    if (unit !== undefined && unit.physicalOffset >= endOffset) break;
    const message = unit && !isRecall(unit) ? await timedMessageOf(store, unit) : undefined;
    if (message !== undefined) recalls ??= yield* recallsInWheel(store, timers);
    yield message === undefined || recalls!.has(message)
      ? undefined
      : { record: message.record, hasEnded: timers.hasPassed.bind(timers, unit!.slotTimeMs) };
  }
  const nextFrom = (offset: number) => timers.nextPendingFrom(Math.max(offset, wheelEndOffset));
  for await (const record of recordsBefore(store, TIMER_TOPIC, 0, nextFrom, endOffset)) {
    const message = timedMessage(record)!;
    const dueMs = dueTimeOf(message);
    yield message.deletes === undefined
      ? { record, hasEnded: hasDelivered.bind(null, timers, dueMs) }
      : undefined;
  }
}

async function* recallsInWheel(store: MessageStore, timers: Timers): AsyncGenerator<undefined, Recalls> {
  const recalls = new Recalls();
  let count = 0;
  for (const unit of timers.allUnitsInWheel()) {
    if (unit !== undefined && !isRecall(unit)) continue;
    const recall = unit && await timedMessageOf(store, unit);
    if (recall !== undefined) recalls.add(recall, 1);
    if (recall !== undefined && ++count === MAX_RECALLS) break;
    yield undefined;
  }
  return recalls;
}

async function* undecided({ store, transactions }: WaitingSources, endOffset: number): WaitingSearch {
  await transactions.recovered();
  const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
  const nextFrom = (offset: number) => transactions.nextOpen(offset, end);
  for await (const record of recordsBefore(store, HALF_TOPIC, HALF_QUEUE_ID, nextFrom, endOffset)) {
    yield { record, hasEnded: isSettled.bind(null, transactions, record.queueOffset) };
  }
}

/** @param nextFrom skips the queue offsets whose messages are known to have ended */
async function* recordsBefore(
  store: MessageStore,
  topic: string,
  queueId: number,
  nextFrom: (offset: number) => number,
  endOffset: number,
): AsyncGenerator<MessageRecord> {
  for (let offset = nextFrom(store.minOffset(topic, queueId)); offset < store.maxOffset(topic, queueId);) {
    const read = await store.getMessages(topic, queueId, offset, { maxCount: READ_COUNT });
    for (const record of decodeRecords(read.records)) {
      if (record.physicalOffset >= endOffset) return;
      yield record;
    }
    offset = nextFrom(Math.max(offset + 1, read.nextBeginOffset));
  }
}

async function timedMessageOf(store: MessageStore, { physicalOffset, messageBytes }: TimerUnit) {
  if (physicalOffset < store.minPhysicalOffset) return undefined;
  return timedMessage(await store.fetchMessage(physicalOffset, messageBytes));
}

function isRecall({ magic }: TimerUnit): boolean {
  return (magic & UnitMagic.DELETE) !== 0;
}

function hasDelivered(timers: Timers, dueMs: number): boolean {
  return dueMs < timers.deliveredUpToMs();
}

function isSettled(transactions: Transactions, halfOffset: number): boolean {
  return !transactions.isOpen(halfOffset);
}
