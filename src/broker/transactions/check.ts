// SPDX-License-Identifier: Apache-2.0
/**
 * Asks producers about transactions that they have left open. A round goes once through the open halves. One that
 * is due is stored anew, with one more question counted, and a producer of its group is asked; the answer is an
 * END_TRANSACTION. One that was asked about too often is stored where operators find it.
 * [RMQ TransactionalMessageServiceImpl.check]
 *
 * Apache counts a question also where no producer was there to be asked, and so gives up the transactions of an
 * application that is away for some minutes; here they wait, uncounted, until one comes or log files expire.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/clock.ts";
import { nextTurn } from "../../base/slices.ts";
import { checkTransactionStateRequest } from "../../protocol/headers/transaction.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageRecord, RecordPlace } from "../../protocol/message/record.ts";
import { decodeQueueRead, type QueueRead } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import { isMediumError } from "../../store/files/files.ts";
import { type MessageDraft, MessageIllegalError, StoreRefusedError } from "../../store/types.ts";
import { placeOfMessage, type PlaceWatch, type UnreadablePlaces } from "../files/unreadable_places.ts";
import {
  checkTimesOf,
  draftOf,
  type Half,
  HALF_QUEUE_ID,
  HALF_TOPIC,
  halfOf,
  recordForProducer,
  toGivenUp,
  toRenewed,
} from "./half.ts";
import { type CheckSettings, judge, nextLookMs } from "./judge.ts";
import type { Transactions, TransactionStore } from "./transactions.ts";
import { isNearStart, isWide, type Place, Waiting } from "./waiting.ts";

const logger = getLogger(["rmq", "broker"]);

export interface CheckOptions {
  store: Pick<TransactionStore, "minOffset" | "maxOffset" | "getMessages" | "queueEntry"> & {
    readonly minPhysicalOffset: number;
    readonly maxPhysicalOffset: number;
  };
  transactions: Transactions;
  producers: {
    hasProducer(group: string): boolean;
    /** A producer of the group that has at most so many bytes to read, each in its turn. */
    nextProducer(group: string, maxUnsentBytes: number): Connection | undefined;
  };
  /** Makes the topic of halves that are given up. */
  makeGivenUpTopic: () => void;
  metrics: { onGivenUp(topic: string): void };
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  brokerName: string;
  settings: () => CheckSettings;
}

/** An operator may have made the pause between rounds shorter meanwhile. */
const MAX_SLEEP_MS = 10_000;
/** A round that takes longer is gone on with at the next one. [RMQ MAX_PROCESS_TIME_LIMIT] */
const MAX_ROUND_MS = 60_000;
/** A producer that has so much to read is not asked more for a moment. */
const MAX_UNSENT_BYTES = 1 << 20;
const CONGESTED_PAUSE_MS = 20;
/** So long a round waits for the producers of one group to read; then others go on, and it is asked at the next one. */
const MAX_CONGESTED_MS = 2000;
/** Halves read, stored and asked about at a time; others are served in between. */
const BATCH_COUNT = 32;
/** Halves of a round that can't be read: where there are more, it is not their places. */
const MAX_PASSED = 32;

export class TransactionCheck {
  #options: CheckOptions;
  #timer: Timer | undefined;
  #endPause: (() => void) | undefined;
  #round: Promise<void> | undefined;
  #isStopped = false;
  /** Halves before this one were there at the last round. */
  #lastEnd = 0;
  /** What waited at the end of the last round. */
  #waiting: Waiting | undefined;
  /** How long was waited for groups whose producers did not read, until they do. */
  readonly #congestedMs = new Map<string, number>();
  #watch: PlaceWatch;

  constructor(options: CheckOptions) {
    this.#options = options;
    this.#watch = options.unreadable.watch();
  }

  /** @param fromMs when the pause before the next round has begun, by the monotonic clock */
  start(fromMs = this.#options.clock.monotonicMs()): void {
    if (this.#isStopped) return;
    const { clock, settings } = this.#options;
    const leftMs = fromMs + settings().transactionCheckIntervalMs - clock.monotonicMs();
    this.#timer = clock.after(Math.min(leftMs, MAX_SLEEP_MS), () => {
      if (leftMs > MAX_SLEEP_MS) return this.start(fromMs);
      this.#round = this.#runRound().finally(() => this.start());
    });
  }

  /** Ends after the batch that is under way. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#endPause?.();
    await this.#round;
  }

  async #runRound(): Promise<void> {
    const { transactions } = this.#options;
    try {
      await transactions.recovered();
      await this.#walk();
      transactions.keepProgress();
    } catch (error) {
      // the store itself says why it takes nothing
      if (error instanceof StoreRefusedError) return;
      logger.error(
        "a round of questions about transactions has failed, and goes on at the next one: {error}",
        {
          error,
        },
      );
    }
  }

  async #walk(): Promise<void> {
    const { store, transactions, clock } = this.#options;
    const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    this.#leaveOutExpired();
    for (const group of this.#congestedMs.keys()) {
      if (!this.#isCongested(group)) this.#congestedMs.delete(group);
    }
    const waiting = this.#stillWaiting() ?? new Waiting(transactions.firstOpen);
    this.#waiting = undefined;
    const isCrowded = isWide(this.#place());
    const deadlineMs = clock.monotonicMs() + MAX_ROUND_MS;
    for (let isOver = false; !isOver && !this.#isStopped;) {
      const offset = transactions.nextOpen(waiting.end, end);
      waiting.end = offset;
      if (offset < store.minOffset(HALF_TOPIC, HALF_QUEUE_ID)) {
        this.#leaveOutExpired();
        continue;
      }
      if (offset === end || clock.monotonicMs() > deadlineMs) break;
      const result = await this.#read(offset, end, waiting);
      if (result === "PASSED") continue;
      if (result.nextBeginOffset <= offset) break;
      const next = Math.min(result.nextBeginOffset, end);
      isOver = await this.#serve(waiting, next, result.records, isCrowded);
      await nextTurn();
    }
    if (waiting.isKept) this.#waiting = waiting;
    this.#lastEnd = end;
  }

  /** Halves whose log files are deleted are left out together: there may be millions of them. */
  #leaveOutExpired(): void {
    const { store, transactions } = this.#options;
    const minOffset = store.minOffset(HALF_TOPIC, HALF_QUEUE_ID);
    if (minOffset <= transactions.firstOpen) return;
    const count = transactions.leaveOutBefore(minOffset);
    logger.error(
      "{count} half messages before {minOffset} have gone with their log files: they are left out",
      {
        count,
        minOffset,
      },
    );
  }

  /**
   * Reads halves from one on. One that can't be read keeps those behind it from nothing: the next rounds try again.
   * @throws what the disk says where that may be something else
   */
  async #read(offset: number, end: number, waiting: Waiting): Promise<QueueRead | "PASSED"> {
    const { store, transactions } = this.#options;
    const maxCount = transactions.openRun(offset, end, BATCH_COUNT);
    try {
      return decodeQueueRead(await store.getMessages(HALF_TOPIC, HALF_QUEUE_ID, offset, { maxCount }));
    } catch (error) {
      if (!isMediumError(error)) throw error;
      const what = `the half message ${offset} of a transaction`;
      if (this.#watch.givesUp(placeOfMessage(store, what, HALF_TOPIC, offset), error)) {
        transactions.leaveOut(offset);
      } else {
        logger.error("{what} can't be read now, those behind it go on: {error}", { what, error });
        if (waiting.passOver() > MAX_PASSED) throw error;
      }
      waiting.end = offset + 1;
      await nextTurn();
      return "PASSED";
    }
  }

  /** Serves the open halves from `waiting.end` to `next`. True: those behind them are too young. */
  async #serve(
    waiting: Waiting,
    next: number,
    records: readonly MessageRecord[],
    isCrowded: boolean,
  ): Promise<boolean> {
    const { transactions, clock, producers } = this.#options;
    const settings = this.#options.settings();
    const byOffset = new Map(records.map((record) => [record.queueOffset, record]));
    const underWay: Promise<unknown>[] = [];
    let isOver = false;
    while (!isOver && (waiting.end = transactions.nextOpen(waiting.end, next)) < next) {
      const offset = waiting.end;
      const record = byOffset.get(offset);
      if (record === undefined && this.#isBeingDeleted(offset)) {
        waiting.lookAgain();
        waiting.end = offset + 1;
        continue;
      }
      const half = this.#halfAt(offset, record);
      const hasProducer = (group: string) => producers.hasProducer(group);
      const verdict = half && judge(half, clock.nowMs(), settings, hasProducer, offset >= this.#lastEnd);
      if (verdict === "YOUNG") {
        isOver = true;
        break;
      }
      const wait = () => this.#wait(half!, waiting, settings);
      if (verdict === "ASK") isOver = !await this.#ask(half!, wait, underWay);
      else if (verdict === "GIVE_UP") track(underWay, this.#giveUp(half!));
      else if (verdict === "WAIT") this.#letWait(half!, wait, isCrowded, underWay);
      if (!isOver) waiting.end = offset + 1;
    }
    await Promise.all(underWay);
    return isOver;
  }

  /** Whether its log file has gone, and its queue does not know yet: a later round leaves out all of these together. */
  #isBeingDeleted(offset: number): boolean {
    const { store } = this.#options;
    const entry = store.queueEntry(HALF_TOPIC, HALF_QUEUE_ID, offset);
    return entry !== undefined && entry.physicalOffset < store.minPhysicalOffset;
  }

  /** The half at a queue offset; one that can't be, or is settled by its first copy, is left out. */
  #halfAt(offset: number, record: MessageRecord | undefined): Half | undefined {
    const { transactions } = this.#options;
    const half = record && halfOf(record);
    if (half === undefined) {
      logger.error("the half message {offset} of a transaction {problem}: it is left out", {
        offset,
        problem: record ? "does not say where it belongs" : "can't be read",
      });
      transactions.leaveOut(offset);
      return undefined;
    }
    const first = half.properties.get(Property.TRANSACTION_PREPARED_QUEUE_OFFSET);
    if (
      first !== undefined && /^[0-9]{1,16}$/.test(first) &&
      transactions.isCopyOfSettled(offset, Number(first))
    ) {
      transactions.leaveOut(offset);
      return undefined;
    }
    return half;
  }

  /**
   * Stores the half anew and asks a producer of its group. False: the broker stops.
   * @param wait called where the half stays where it is, and has to be looked at again
   */
  async #ask(half: Half, wait: () => void, underWay: Promise<unknown>[]): Promise<boolean> {
    const { transactions, producers } = this.#options;
    const { queueOffset } = half.record;
    let producer = producers.nextProducer(half.producerGroup, MAX_UNSENT_BYTES);
    if (producer === undefined) {
      await this.#waitForReader(half.producerGroup);
      if (this.#isStopped) return false;
      // decided meanwhile: stored anew it would be open again, and its message could come twice
      if (transactions.nextOpen(queueOffset, queueOffset + 1) !== queueOffset) return true;
      producer = producers.nextProducer(half.producerGroup, MAX_UNSENT_BYTES);
    }
    if (producer === undefined) {
      wait();
      return true;
    }
    const asked = producer;
    const draft = toRenewed(half, checkTimesOf(half) + 1);
    const renewed = transactions.renew(queueOffset, draft);
    track(
      underWay,
      renewed.then(
        (appended) => this.#sendQuestion(asked, half, draft, appended),
        (error) => {
          warnOfIllegal(half, error);
          wait();
          this.#sendQuestion(asked, half, draftOf(half), half.record);
        },
      ),
    );
    return true;
  }

  /** Whether the group has producers, but none that reads. */
  #isCongested(group: string): boolean {
    const { producers } = this.#options;
    return producers.hasProducer(group) && producers.nextProducer(group, MAX_UNSENT_BYTES) === undefined;
  }

  /** Waits for a producer of the group to read, but not for ever: others want to be asked, too. */
  async #waitForReader(group: string): Promise<void> {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs() - (this.#congestedMs.get(group) ?? 0);
    let waitedMs = clock.monotonicMs() - startMs;
    while (waitedMs < MAX_CONGESTED_MS && !this.#isStopped && this.#isCongested(group)) {
      await this.#pause();
      waitedMs = clock.monotonicMs() - startMs;
    }
    this.#congestedMs.set(group, waitedMs);
  }

  #sendQuestion(producer: Connection, half: Half, draft: MessageDraft, place: RecordPlace): void {
    const { queueOffset, physicalOffset } = place;
    const uniqueKey = half.properties.get(Property.UNIQ_KEY);
    producer.notify({
      code: RequestCode.CHECK_TRANSACTION_STATE,
      fields: checkTransactionStateRequest.encode({
        topic: HALF_TOPIC,
        tranStateTableOffset: queueOffset,
        commitLogOffset: physicalOffset,
        msgId: uniqueKey,
        transactionId: uniqueKey,
        offsetMsgId: offsetMessageId(half.record.storeHost, physicalOffset),
        bname: this.#options.brokerName,
      }),
      body: recordForProducer(half, draft, place),
    });
  }

  #giveUp(half: Half): Promise<unknown> {
    const { record, realTopic, producerGroup } = half;
    logger.warn(
      "the transaction {offset} of {group} for {topic} is given up after {times} questions that no producer " +
        "has decided (transactionCheckMax); its message is kept in TRANS_CHECK_MAX_TIME_TOPIC",
      {
        offset: record.queueOffset,
        group: producerGroup,
        topic: realTopic,
        times: checkTimesOf(half),
      },
    );
    this.#options.makeGivenUpTopic();
    const { transactions, metrics } = this.#options;
    return transactions.giveUp(record.queueOffset, toGivenUp(half)).catch((error) => {
      warnOfIllegal(half, error);
      transactions.abandon(record.queueOffset);
    }).then(() => metrics.onGivenUp(realTopic));
  }

  /** Leaves a half where it is, or stores it anew where it would be in the way, or go with its file. */
  #letWait(half: Half, wait: () => void, isCrowded: boolean, underWay: Promise<unknown>[]): void {
    const { queueOffset, physicalOffset } = half.record;
    if (!isCrowded && !isNearStart(this.#place(), physicalOffset)) return wait();
    const renewed = this.#options.transactions.renew(queueOffset, toRenewed(half, checkTimesOf(half)));
    track(
      underWay,
      renewed.catch((error) => {
        warnOfIllegal(half, error);
        wait();
      }),
    );
  }

  /** Notes a half that is open still, and behind which the next rounds begin. */
  #wait(half: Half, waiting: Waiting, settings: CheckSettings): void {
    const wakeAtMs = nextLookMs(half, this.#options.clock.nowMs(), settings);
    waiting.add(half.producerGroup, wakeAtMs, half.record.physicalOffset);
  }

  /** What waited at the end of the last round, if all of it waits still. */
  #stillWaiting(): Waiting | undefined {
    const waiting = this.#waiting;
    const place = this.#place();
    if (waiting === undefined || waiting.end < place.firstOpen || waiting.count === 0) return undefined;
    if (waiting.wakeAtMs <= this.#options.clock.nowMs()) return undefined;
    if (isNearStart(place, waiting.minPhysicalOffset) || isWide(place)) return undefined;
    for (const group of waiting.groups) if (this.#options.producers.hasProducer(group)) return undefined;
    return waiting;
  }

  #place(): Place {
    const { store, transactions } = this.#options;
    return {
      firstOpen: transactions.firstOpen,
      openCount: transactions.openCount,
      maxOffset: store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID),
      minPhysicalOffset: store.minPhysicalOffset,
      maxPhysicalOffset: store.maxPhysicalOffset,
    };
  }

  async #pause(): Promise<void> {
    await new Promise<void>((resolve) => {
      const timer = this.#options.clock.after(CONGESTED_PAUSE_MS, resolve);
      this.#endPause = () => (timer.cancel(), resolve());
    });
    this.#endPause = undefined;
  }
}

/** Work that is waited for later: that it has failed is not for the process to die of meanwhile. */
function track(underWay: Promise<unknown>[], work: Promise<unknown>): void {
  work.catch(() => {});
  underWay.push(work);
}

/**
 * A half that is too long to be stored once more (its properties are full, or less is allowed now) stays where it is:
 * it must not keep those behind it from being asked about. @throws any other error
 */
function warnOfIllegal({ record }: Half, error: unknown): void {
  if (!(error instanceof MessageIllegalError)) throw error;
  logger.warn("the half message {offset} of a transaction can't be stored anew: {error}", {
    offset: record.queueOffset,
    error,
  });
}
