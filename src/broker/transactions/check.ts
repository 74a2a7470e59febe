// SPDX-License-Identifier: Apache-2.0
/**
 * Transaction checks. Each round scans the open half messages. A due one is renewed (stored again with its
 * check count incremented) and sent to a producer of its group, which responds with END_TRANSACTION. After
 * too many checks it moves to TRANS_CHECK_MAX_TIME_TOPIC. [RMQ TransactionalMessageServiceImpl.check]
 *
 * Apache counts a check even if no producer is connected, so it gives up the transactions of an application
 * that is offline for a few minutes. In rmq they wait, uncounted, until a producer connects or log files
 * expire.
 *
 * The first whole round comes after one interval. Until then, early rounds check each half message from before
 * the start once, as soon as it is due and its producer is back: a failover or restart may have cost its decision.
 */
import { getLogger } from "@logtape/logtape";
import { bisect } from "../../base/collections/bisect.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { nextTurn } from "../../base/loop/slices.ts";
import { checkTransactionStateRequest } from "../../protocol/headers/transaction.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageRecord, RecordPlace } from "../../protocol/message/record.ts";
import { decodeQueueRead, type QueueRead } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import { isMediumError } from "../../store/files/files.ts";
import { type MessageDraft, MessageIllegalError, StoreRefusedError } from "../../store/types.ts";
import { placeOfMessage, type PlaceWatch, type UnreadablePlaces } from "../state/unreadable_places.ts";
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
import { type HalfQueueExtent, isWide, WaitingHalves } from "./waiting_halves.ts";

const logger = getLogger(["rmq", "broker"]);

export interface CheckOptions {
  store: Pick<TransactionStore, "minOffset" | "maxOffset" | "getMessages" | "queueEntry"> & {
    readonly minPhysicalOffset: number;
    readonly maxPhysicalOffset: number;
  };
  transactions: Transactions;
  producers: {
    hasProducer(group: string): boolean;
    /** Picks, round-robin, a producer of the group with at most `maxUnsentBytes` queued. */
    nextProducer(
      group: string,
      maxUnsentBytes: number,
      isEligible?: (producer: Connection) => boolean,
    ): Connection | undefined;
  };
  /** Whether access control lets a producer see the half messages of a topic. */
  mayProduce?: ((producer: Connection, topic: string) => boolean) | undefined;
  /** Creates TRANS_CHECK_MAX_TIME_TOPIC. */
  makeGivenUpTopic: () => void;
  metrics: { onGivenUp(topic: string): void };
  clock: Clock;
  unreadable: Pick<UnreadablePlaces, "watch">;
  brokerName: string;
  settings: () => CheckSettings;
}

/** Wake this often in case the check interval was shortened. */
const MAX_SLEEP_MS = 10_000;
const EARLY_PAUSE_MS = 100;
/** Time limit for a round; the next round does the rest. [RMQ MAX_PROCESS_TIME_LIMIT] */
const MAX_ROUND_MS = 60_000;
/** A producer with more queued bytes is congested and gets no checks. */
const MAX_UNSENT_BYTES = 1 << 20;
const CONGESTED_PAUSE_MS = 20;
/** How long a round waits for a congested group before leaving it to the next round. */
const MAX_CONGESTED_MS = 2000;
/** Half messages processed per event loop turn. */
const BATCH_COUNT = 32;
/** More read errors than this in one round suggest a failing disk rather than bad sectors. */
const MAX_UNREADABLE = 32;

export class TransactionCheck {
  #options: CheckOptions;
  #timer: Timer | undefined;
  #endPause: (() => void) | undefined;
  #round: Promise<void> | undefined;
  #isStopped = false;
  /** By the monotonic clock. */
  #startMs = -Infinity;
  /** The end of the half queue in the last round. */
  #lastEnd = 0;
  /** Early rounds check the half messages before this log offset; undefined once they are over. */
  #earlyEnd: number | undefined;
  /** The half messages that the last round left waiting. */
  #waiting: WaitingHalves | undefined;
  /** Time already spent waiting for each congested group. */
  readonly #congestedMs = new Map<string, number>();
  #watch: PlaceWatch;

  constructor(options: CheckOptions) {
    this.#options = options;
    this.#watch = options.unreadable.watch();
  }

  start(): void {
    this.#startMs = this.#options.clock.monotonicMs();
    const logEnd = this.#options.store.maxPhysicalOffset;
    if (logEnd > 0) this.#earlyEnd = logEnd;
    this.#schedule();
  }

  /** Stops after the current batch. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#endPause?.();
    await this.#round;
  }

  /** @param fromMs monotonic time at which the interval began */
  #schedule(fromMs = this.#options.clock.monotonicMs()): void {
    if (this.#isStopped) return;
    const { clock, settings } = this.#options;
    const leftMs = () => fromMs + settings().transactionCheckIntervalMs - clock.monotonicMs();
    const sleepMs = this.#earlyEnd === undefined ? MAX_SLEEP_MS : EARLY_PAUSE_MS;
    this.#timer = clock.after(Math.min(leftMs(), sleepMs), () => {
      if (leftMs() <= 0) {
        this.#earlyEnd = undefined;
        this.#round = this.#runRound().finally(() => this.#schedule());
      } else if (this.#earlyEnd === undefined) this.#schedule(fromMs);
      else this.#round = this.#runRound().finally(() => this.#schedule(fromMs));
    });
  }

  async #runRound(): Promise<void> {
    const { transactions } = this.#options;
    try {
      await transactions.recovered();
      await this.#walk();
      transactions.keepProgress();
    } catch (error) {
      this.#earlyEnd = undefined;
      // The store logs its own rejections.
      if (error instanceof StoreRefusedError) return;
      logger.error("a round of transaction checks failed, will retry: {error}", { error });
    }
  }

  async #walk(): Promise<void> {
    const { store, transactions, clock } = this.#options;
    const end = this.#roundEnd();
    this.#skipExpired();
    for (const group of this.#congestedMs.keys()) {
      if (!this.#isCongested(group)) this.#congestedMs.delete(group);
    }
    const waiting = this.#stillWaiting() ?? new WaitingHalves(transactions.firstOpen);
    this.#waiting = undefined;
    const isCrowded = isWide(this.#extent());
    const deadlineMs = clock.monotonicMs() + MAX_ROUND_MS;
    for (let isOver = false; !isOver && !this.#isStopped;) {
      const offset = transactions.nextOpen(waiting.end, end);
      waiting.end = offset;
      if (offset < store.minOffset(HALF_TOPIC, HALF_QUEUE_ID)) {
        this.#skipExpired();
        continue;
      }
      if (offset === end || clock.monotonicMs() > deadlineMs) break;
      const result = await this.#read(offset, end, waiting);
      if (result === "SKIPPED") continue;
      if (result.nextBeginOffset <= offset) break;
      const next = Math.min(result.nextBeginOffset, end);
      isOver = await this.#processBatch(waiting, next, result.records, isCrowded);
      await nextTurn();
    }
    if (waiting.isKept) this.#waiting = waiting;
    if (this.#earlyEnd === undefined) this.#lastEnd = end;
    // Each further early round would read all of them again.
    else if (!waiting.isKept || waiting.wakeAtMs === -Infinity) this.#earlyEnd = undefined;
  }

  #roundEnd(): number {
    const { store } = this.#options;
    const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    const earlyEnd = this.#earlyEnd;
    if (earlyEnd === undefined) return end;
    const isEarlier = (offset: number) =>
      (store.queueEntry(HALF_TOPIC, HALF_QUEUE_ID, offset)?.physicalOffset ?? 0) < earlyEnd;
    return bisect(store.minOffset(HALF_TOPIC, HALF_QUEUE_ID), end, isEarlier);
  }

  /** Skips half messages of deleted log files in bulk: there may be millions. */
  #skipExpired(): void {
    const { store, transactions } = this.#options;
    const minOffset = store.minOffset(HALF_TOPIC, HALF_QUEUE_ID);
    if (minOffset <= transactions.firstOpen) return;
    const count = transactions.leaveOutBefore(minOffset);
    logger.error("skipping {count} half messages before {minOffset}: log files deleted", {
      count,
      minOffset,
    });
  }

  /**
   * Reads half messages from `offset`. An unreadable or corrupt one stays open for later rounds to retry, and
   * does not block the rest.
   * @throws errors that are not specific to one record
   */
  async #read(offset: number, end: number, waiting: WaitingHalves): Promise<QueueRead | "SKIPPED"> {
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
        logger.error("{what} can't be read, will retry in the next round: {error}", { what, error });
        if (waiting.passOver() > MAX_UNREADABLE) throw error;
      }
      waiting.end = offset + 1;
      await nextTurn();
      return "SKIPPED";
    }
  }

  /** Processes open half messages from `waiting.end` to `next`. Returns true if the round should end. */
  async #processBatch(
    waiting: WaitingHalves,
    next: number,
    records: readonly MessageRecord[],
    isCrowded: boolean,
  ): Promise<boolean> {
    const { transactions, clock, producers } = this.#options;
    const settings = this.#options.settings();
    const byOffset = new Map(records.map((record) => [record.queueOffset, record]));
    const inFlight: Promise<unknown>[] = [];
    let isOver = false;
    while (!isOver) {
      waiting.end = transactions.nextOpen(waiting.end, next);
      if (waiting.end >= next) break;
      const offset = waiting.end;
      const record = byOffset.get(offset);
      if (record === undefined && this.#isBeingDeleted(offset)) {
        waiting.lookAgain();
        waiting.end = offset + 1;
        continue;
      }
      const half = this.#halfAt(offset, record);
      const hasProducer = (group: string) => producers.hasProducer(group);
      const servedMs = clock.monotonicMs() - this.#startMs;
      const isNew = offset >= this.#lastEnd;
      const verdict = half && judge(half, clock.nowMs(), settings, hasProducer, isNew, servedMs);
      if (verdict === "YOUNG") {
        isOver = true;
        break;
      }
      const wait = () => this.#wait(half!, waiting, settings);
      if (verdict === "ASK") isOver = !await this.#check(half!, wait, inFlight);
      else if (verdict === "GIVE_UP") track(inFlight, this.#giveUp(half!));
      else if (verdict === "RENEW") this.#renew(half!, wait, inFlight);
      else if (verdict === "WAIT") this.#letWait(half!, wait, isCrowded, inFlight);
      if (!isOver) waiting.end = offset + 1;
    }
    await Promise.all(inFlight);
    return isOver;
  }

  /** Whether the log file is deleted but the queue is not yet trimmed. A later round skips these in bulk. */
  #isBeingDeleted(offset: number): boolean {
    const { store } = this.#options;
    const entry = store.queueEntry(HALF_TOPIC, HALF_QUEUE_ID, offset);
    return entry !== undefined && entry.physicalOffset < store.minPhysicalOffset;
  }

  /** Parses a half message. Skips it if it is invalid or a copy of a settled one. */
  #halfAt(offset: number, record: MessageRecord | undefined): Half | undefined {
    const { transactions } = this.#options;
    const half = record && halfOf(record);
    if (half === undefined) {
      logger.error("skipping half message {offset}, which {problem}", {
        offset,
        problem: record ? "has no valid destination or producer group" : "can't be read",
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
   * Renews the half message and sends a check to a producer. Returns false if the broker is stopping.
   * @param wait called if the half message stays at its offset and must be revisited
   */
  async #check(half: Half, wait: () => void, inFlight: Promise<unknown>[]): Promise<boolean> {
    const { transactions, producers } = this.#options;
    const { queueOffset } = half.record;
    const isEligible = (producer: Connection) => this.#options.mayProduce?.(producer, half.realTopic) ?? true;
    let producer = producers.nextProducer(half.producerGroup, MAX_UNSENT_BYTES, isEligible);
    if (producer === undefined) {
      await this.#waitForReader(half.producerGroup);
      if (this.#isStopped) return false;
      // If it was decided meanwhile, renewing would reopen it and could deliver the message twice.
      if (transactions.nextOpen(queueOffset, queueOffset + 1) !== queueOffset) return true;
      producer = producers.nextProducer(half.producerGroup, MAX_UNSENT_BYTES, isEligible);
    }
    if (producer === undefined) {
      wait();
      return true;
    }
    const asked = producer;
    const draft = toRenewed(half, checkTimesOf(half) + 1);
    const renewed = transactions.renew(queueOffset, draft);
    track(
      inFlight,
      renewed.then(
        (appended) => this.#sendCheck(asked, half, draft, appended),
        (error) => {
          warnOfIllegal(half, error);
          wait();
          this.#sendCheck(asked, half, draftOf(half), half.record);
        },
      ),
    );
    return true;
  }

  /** Whether the group has producers, but none of them is reading. */
  #isCongested(group: string): boolean {
    const { producers } = this.#options;
    return producers.hasProducer(group) && producers.nextProducer(group, MAX_UNSENT_BYTES) === undefined;
  }

  /** Waits for a producer of the group to read, with a time limit so that other groups get checked. */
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

  #sendCheck(producer: Connection, half: Half, draft: MessageDraft, place: RecordPlace): void {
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
      "giving up transaction {offset} of {group} for {topic}: still undecided after {times} checks " +
        "(transactionCheckMax); its message is kept in TRANS_CHECK_MAX_TIME_TOPIC",
      { offset: record.queueOffset, group: producerGroup, topic: realTopic, times: checkTimesOf(half) },
    );
    this.#options.makeGivenUpTopic();
    const { transactions, metrics } = this.#options;
    return transactions.giveUp(record.queueOffset, toGivenUp(half)).catch((error) => {
      warnOfIllegal(half, error);
      transactions.abandon(record.queueOffset);
    }).then(() => metrics.onGivenUp(realTopic));
  }

  /** Leaves a half message waiting, or renews it if it holds back progress. */
  #letWait(half: Half, wait: () => void, isCrowded: boolean, inFlight: Promise<unknown>[]): void {
    if (isCrowded) this.#renew(half, wait, inFlight);
    else wait();
  }

  /** Stores a half message again, and counts no check. */
  #renew(half: Half, wait: () => void, inFlight: Promise<unknown>[]): void {
    const { queueOffset } = half.record;
    const renewed = this.#options.transactions.renew(queueOffset, toRenewed(half, checkTimesOf(half)));
    track(
      inFlight,
      renewed.catch((error) => {
        warnOfIllegal(half, error);
        wait();
      }),
    );
  }

  /** Records a half message that stays open, so that later rounds can start after it. */
  #wait(half: Half, waiting: WaitingHalves, settings: CheckSettings): void {
    const wakeAtMs = nextLookMs(half, this.#options.clock.nowMs(), settings);
    waiting.add(half.producerGroup, wakeAtMs);
  }

  /** The last round's waiting range, unless any of it needs attention. */
  #stillWaiting(): WaitingHalves | undefined {
    const waiting = this.#waiting;
    const extent = this.#extent();
    if (waiting === undefined || waiting.end < extent.firstOpen || waiting.count === 0) return undefined;
    if (waiting.wakeAtMs <= this.#options.clock.nowMs()) return undefined;
    if (isWide(extent)) return undefined;
    for (const group of waiting.groups) if (this.#options.producers.hasProducer(group)) return undefined;
    return waiting;
  }

  #extent(): HalfQueueExtent {
    const { store, transactions } = this.#options;
    return {
      firstOpen: transactions.firstOpen,
      openCount: transactions.openCount,
      maxOffset: store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID),
    };
  }

  async #pause(): Promise<void> {
    await new Promise<void>((resolve) => {
      const timer = this.#options.clock.after(CONGESTED_PAUSE_MS, resolve);
      this.#endPause = () => {
        timer.cancel();
        resolve();
      };
    });
    this.#endPause = undefined;
  }
}

/** Collects work to await later, without an unhandled rejection in the meantime. */
function track(inFlight: Promise<unknown>[], work: Promise<unknown>): void {
  work.catch(() => {});
  inFlight.push(work);
}

/**
 * A half message too large to store again (its properties are full, or the limit was lowered) stays at its
 * offset and must not block later checks.
 * @throws any other error
 */
function warnOfIllegal({ record }: Half, error: unknown): void {
  if (!(error instanceof MessageIllegalError)) throw error;
  logger.warn("half message {offset} can't be stored again: {error}", { offset: record.queueOffset, error });
}
