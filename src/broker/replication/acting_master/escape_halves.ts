// SPDX-License-Identifier: Apache-2.0
/**
 * An acting master forwards open half messages to other masters, which then run the transaction checks. A
 * forwarded transaction is never finished locally. [RMQ TransactionalMessageServiceImpl.check]
 *
 * Apache drops a half message after ten failed attempts; rmq keeps it until a master is available.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { nextTurn } from "../../../base/loop/slices.ts";
import type { StoredElsewhere } from "./escape_sender.ts";
import { Property } from "../../../protocol/message/properties.ts";
import type { MessageDraft } from "../../../store/types.ts";
import {
  checkTimesOf,
  type Half,
  HALF_QUEUE_ID,
  HALF_TOPIC,
  halfOf,
  toRenewed,
} from "../../transactions/half.ts";
import { CorruptRecordError, decodeQueueRead, type QueueRead } from "../../../protocol/message/records.ts";
import type { Transactions, TransactionStore } from "../../transactions/transactions.ts";

const logger = getLogger(["rmq", "broker"]);

export interface EscapeHalvesOptions {
  store: Pick<TransactionStore, "maxOffset" | "getMessages">;
  /** Loads the transaction state when this broker starts acting. */
  open: () => Transactions;
  /** Resolves when another master has stored the half message. */
  send: (draft: MessageDraft) => Promise<StoredElsewhere>;
  clock: Clock;
}

/** How many destinations are remembered, for producers that end their transaction without a check. */
const MAX_PLACES = 100_000;
/** The minimum pause between rounds. */
const PAUSE_MS = 2000;
/** Scales the pause with the last round's duration: a round may read a million rejected half messages. */
const PAUSE_FACTOR = 2;
const BATCH_COUNT = 32;
/** A round skips a topic after this many consecutive rejections. */
const MAX_REFUSED = 32;

export class EscapeHalves {
  readonly #options: EscapeHalvesOptions;
  #transactions: Transactions | undefined;
  #timer: Timer | undefined;
  #round: Promise<void> | undefined;
  #isStopped = true;
  #hasFailed = false;
  readonly #places = new Map<number, StoredElsewhere>();

  constructor(options: EscapeHalvesOptions) {
    this.#options = options;
  }

  start(): void {
    this.#isStopped = false;
    const transactions = this.#options.open();
    this.#transactions = transactions;
    // Saved progress stops at the first rejected half message, so it misses later ones that were forwarded.
    for (const queueOffset of this.#places.keys()) transactions.leaveOut(queueOffset);
    transactions.start();
    this.#run();
  }

  /** Where a half message was forwarded; undefined if it is still here or has been forgotten. */
  placeOf(queueOffset: number): StoredElsewhere | undefined {
    return this.#places.get(queueOffset);
  }

  /** Waits for the half messages in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#round;
    await this.#transactions?.stop();
    this.#transactions = undefined;
  }

  #run(): void {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    this.#round = this.#walk().catch((error) => {
      if (!this.#hasFailed) logger.warn("can't forward open transactions, will retry: {error}", { error });
      this.#hasFailed = true;
    }).then(() => {
      this.#transactions?.keepProgress();
      const pauseMs = Math.max(PAUSE_MS, (clock.monotonicMs() - startMs) * PAUSE_FACTOR);
      if (!this.#isStopped) this.#timer = clock.after(pauseMs, () => this.#run());
    });
  }

  async #walk(): Promise<void> {
    const { store } = this.#options;
    const transactions = this.#transactions!;
    await transactions.recovered();
    const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    let failure: PromiseRejectedResult | undefined;
    const refusedCounts = new Map<string, number>();
    for (let offset = transactions.nextOpen(0, end); offset < end && !this.#isStopped;) {
      const maxCount = transactions.openRun(offset, end, BATCH_COUNT);
      let result: QueueRead;
      try {
        result = decodeQueueRead(await store.getMessages(HALF_TOPIC, HALF_QUEUE_ID, offset, { maxCount }));
      } catch (reason) {
        if (!(reason instanceof CorruptRecordError)) throw reason;
        // The corrupt half message stays open for the next round; later ones are still handed over.
        failure = { status: "rejected", reason };
        result = { records: [], nextBeginOffset: offset + 1 };
      }
      if (result.nextBeginOffset <= offset) return;
      const halves = result.records.map((record) => halfOf(record)).filter((half) => half !== undefined)
        .filter(({ realTopic }) => (refusedCounts.get(realTopic) ?? 0) < MAX_REFUSED);
      const ends = await Promise.allSettled(halves.map((half) => this.#handOver(half, transactions)));
      for (const [index, end] of ends.entries()) {
        const { realTopic } = halves[index];
        if (end.status === "rejected") {
          failure = end;
          refusedCounts.set(realTopic, (refusedCounts.get(realTopic) ?? 0) + 1);
        } else refusedCounts.delete(realTopic);
      }
      offset = transactions.nextOpen(Math.min(result.nextBeginOffset, end), end);
      await nextTurn();
    }
    if (failure !== undefined) throw failure.reason;
    this.#hasFailed = false;
  }

  async #handOver(half: Half, transactions: Transactions): Promise<void> {
    const { queueOffset } = half.record;
    const first = Number(half.properties.get(Property.TRANSACTION_PREPARED_QUEUE_OFFSET) ?? NaN);
    const isSettled = Number.isSafeInteger(first) && transactions.isCopyOfSettled(queueOffset, first);
    if (!isSettled) {
      this.#places.set(queueOffset, await this.#options.send(toRenewed(half, checkTimesOf(half))));
      if (this.#places.size > MAX_PLACES) this.#places.delete(this.#places.keys().next().value!);
    }
    transactions.leaveOut(queueOffset);
  }
}
