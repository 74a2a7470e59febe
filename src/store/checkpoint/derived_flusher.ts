// SPDX-License-Identifier: Apache-2.0
/**
 * Writes what is derived from the log (queues, index), makes it durable now and then, and says in the checkpoint
 * and beside it how far that is: recovery after a crash begins there, so under load it is done more often.
 *
 * A queue that can't be written keeps its entries in memory, and is tried again. One that can't be synced may
 * have lost what the kernel held for written: from then on the checkpoint stays as it is until a restart, which
 * makes everything behind it again of the log.
 */
import { setImmediate } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { eachSliced, pauseMsAfter } from "../../base/each_sliced.ts";
import { SmallSet } from "../../base/small_set.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { isSpaceError, lacksDescriptors } from "../files/files.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { LogFlusher } from "../log/log_flusher.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import type { QueueTotals } from "../queues/queue_states.ts";
import type { Checkpoint } from "./checkpoint.ts";
import type { DurableMark, DurableMarkFile } from "./durable_mark.ts";

const logger = getLogger(["rmq", "store"]);

/** A crash leaves little more than so much of the log to be walked. */
const UNSETTLED_BYTES = 256 << 20;
/** Unless that took longer than this part of the time: syncing many thousands of queues does. */
const MAX_BUSY_RATIO = 0.1;
/** Whatever is unsettled, making it durable takes no more than this part of the time. */
const MAX_THOROUGH_RATIO = 0.5;
/** Writing queues takes no more than this part of the time: with ten thousands of them, entries wait for more. */
const MAX_WRITING_RATIO = 0.15;
/** While others are made durable they are looked at so often. */
const WRITE_INTERVAL_MS = 1000;
/** Files of queues that are made at the same time: each may wait for the disk for milliseconds. */
const PARALLEL_FILES = 8;
/** Between two of these: where the disk is fast they are not to take a whole processor. */
const FILE_PAUSE_MS = 2;
/** Syncs under way at once: the system makes several durable in one go, but others wait for the disk, too. */
const PARALLEL_SYNCS = 4;
const PARALLEL_SYNCS_AT_END = 16;
/** When the store is closed, so many queues are made durable by one call; nobody is left whom it could hold up. */
const MANY_QUEUES = 256;

/** Queues may fail to be written in so many rounds before nothing is taken any more. [RMQ ConsumeQueue: 30 tries] */
export const MAX_FAILED_ROUNDS = 30;

export interface DerivedFlusherOptions {
  clock: Clock;
  thoroughIntervalMs: number;
  dispatcher: Dispatcher;
  flusher: LogFlusher;
  index: Pick<MessageIndex, "flush" | "hurry" | "lastUpdatePhysicalOffset"> | undefined;
  checkpoint: Checkpoint;
  placeFile: DurableMarkFile;
  /** Makes durable all that was written of queues; false where the system has no such call. */
  syncFileSystem: () => Promise<boolean>;
  /** Of all queues; undefined where nobody knows what the disk has of them. */
  totals: () => QueueTotals | undefined;
  /** Queues that have entries in memory. */
  dirty: Set<AnyQueue>;
  /** Up to here everything is durable when the store opens. */
  settledOffset: number;
}

export class DerivedFlusher {
  #options: DerivedFlusherOptions;
  #unsynced = new Set<AnyQueue>();
  #lastThoroughMs: number;
  /** How long the last thorough flush took. */
  #thoroughMs = 0;
  /** When queues were written last, and how long the loop was kept from others by it. */
  #lastWriteMs = -Infinity;
  #writingMs = 0;
  #isHurried = false;
  /** What goes on after pauses of now. */
  #pauses = new SmallSet<() => void>();
  #durableOffset: number;
  #failedRounds = 0;
  #isFull = false;
  #syncFailure: unknown;
  /** Whether queues were deleted since the last place: without a new one a crash brings their last messages back. */
  #isUnsettled = false;

  constructor(options: DerivedFlusherOptions) {
    this.#options = options;
    this.#lastThoroughMs = options.clock.monotonicMs();
    this.#durableOffset = options.settledOffset;
  }

  /** Before this offset of the log queues are durable. The checkpoint may say so later: it waits for the index, too. */
  get durableOffset(): number {
    return this.#durableOffset;
  }

  /** Rounds in a row in which a queue could not be written. */
  get failedRounds(): number {
    return this.#failedRounds;
  }

  /** Whether queues have not been written for long because the disk has no room. */
  get needsRoom(): boolean {
    return this.#isFull && this.#failedRounds >= MAX_FAILED_ROUNDS;
  }

  /** Whether queues have not been made durable for long, or can't be any more. */
  get isStuck(): boolean {
    return this.#failedRounds >= MAX_FAILED_ROUNDS || this.#syncFailure !== undefined;
  }

  /** The store is to be closed, and waits for a flush that is under way: it ends soon, maybe unfinished. */
  hurry(): void {
    this.#isHurried = true;
    this.#options.index?.hurry();
    this.#endPauses();
  }

  /** Forgets queues that are deleted, or are to be. */
  forget(queues: Iterable<AnyQueue>): void {
    this.#options.placeFile.forget();
    this.#isUnsettled = true;
    for (const queue of queues) {
      this.#options.dirty.delete(queue);
      this.#unsynced.delete(queue);
    }
  }

  /** Writes queues; now and then, or when asked, everything is made durable. @throws what the disk says */
  async flush(thoroughly = false): Promise<void> {
    const { clock, dispatcher, thoroughIntervalMs, index, flusher, checkpoint, placeFile } = this.#options;
    const nowMs = clock.monotonicMs();
    const { dispatchedOffset, dispatchedTimestampMs, lastRecordOffset } = dispatcher;
    const passedMs = nowMs - this.#lastThoroughMs;
    const isFarBehind = dispatchedOffset - this.#durableOffset >= UNSETTLED_BYTES &&
      this.#thoroughMs <= passedMs * MAX_BUSY_RATIO;
    const isDue = (passedMs >= thoroughIntervalMs || this.#isUnsettled) &&
      this.#thoroughMs <= passedMs * MAX_THOROUGH_RATIO;
    const isThorough = thoroughly || isFarBehind || isDue;
    placeFile.forgetStale();
    if (!isThorough && this.#isTooSoon() && this.#failedRounds === 0) return;
    const indexEnd = index?.lastUpdatePhysicalOffset ?? 0;
    const totals = isThorough ? this.#options.totals() : undefined;
    const { forgetCount } = placeFile;
    await this.#writeQueues();
    if (!isThorough) return;
    this.#lastThoroughMs = nowMs;
    const [indexed] = await Promise.allSettled([index?.flush()]);
    if (!await this.#syncQueues(thoroughly)) return;
    this.#durableOffset = dispatchedOffset;
    if (indexed.status === "rejected") throw indexed.reason;
    if (dispatchedTimestampMs === 0) return;
    await flusher.flushed();
    const times = {
      physicMsgTimestampMs: dispatchedTimestampMs,
      logicsMsgTimestampMs: dispatchedTimestampMs,
    };
    if (totals !== undefined && lastRecordOffset >= 0 && forgetCount === placeFile.forgetCount) {
      await this.#writePlace({ ...totals, ...times, lastRecordOffset, indexEnd });
    }
    checkpoint.update({ ...times, confirmPhysicalOffset: dispatchedOffset });
    await checkpoint.flush();
    if (forgetCount === placeFile.forgetCount) this.#isUnsettled = false;
    this.#thoroughMs = clock.monotonicMs() - nowMs;
  }

  /** Without the place the next recovery walks more, no more than that. */
  async #writePlace(place: DurableMark): Promise<void> {
    try {
      await this.#options.placeFile.write(place);
    } catch (error) {
      logger.warn("after a crash now, recovery takes longer: {error}", { error });
    }
  }

  /** One queue's trouble must not keep others from the disk. */
  async #writeQueues(): Promise<void> {
    const { clock, dirty } = this.#options;
    const failures: unknown[] = [];
    const lacking: AnyQueue[] = [];
    this.#lastWriteMs = clock.monotonicMs();
    this.#writingMs = await eachSliced(clock, [...dirty], (queue) => {
      if (queue.entries.lacksFile && !this.#isHurried) lacking.push(queue);
      else this.#write(queue, failures);
    }, (sliceMs) => this.#pauseFor(pauseMsAfter(sliceMs)));
    await Promise.all(Array.from({ length: PARALLEL_FILES }, () => this.#makeFiles(lacking, failures)));
    this.#failedRounds = failures.length === 0 ? 0 : this.#failedRounds + 1;
    this.#isFull = failures.some(isSpaceError);
    if (failures.length > 0) throw failures[0];
  }

  #write(queue: AnyQueue, failures: unknown[]): void {
    const { dirty } = this.#options;
    if (!dirty.has(queue)) return;
    try {
      queue.entries.write();
      dirty.delete(queue);
      this.#unsynced.add(queue);
    } catch (error) {
      failures.push(error);
    }
  }

  /** Making a file may have to wait for the disk, and nobody else is to wait with it. */
  async #makeFiles(lacking: AnyQueue[], failures: unknown[]): Promise<void> {
    for (let queue = lacking.pop(); queue !== undefined; queue = lacking.pop()) {
      try {
        if (!this.#isHurried && this.#options.dirty.has(queue)) await queue.entries.makeFile();
        this.#write(queue, failures);
      } catch (error) {
        failures.push(error);
      }
      if (lacking.length > 0) await this.#pauseFor(FILE_PAUSE_MS);
    }
  }

  /** Leaves the loop to others, unless the store is to be closed. */
  #pauseFor(ms: number): Promise<void> {
    if (this.#isHurried) return setImmediate();
    return new Promise((resolve) => {
      const goOn = () => {
        timer.cancel();
        this.#pauses.delete(goOn);
        resolve();
      };
      this.#pauses.add(goOn);
      const timer = this.#options.clock.after(ms, goOn);
    });
  }

  #endPauses(): void {
    for (const goOn of this.#pauses) goOn();
  }

  /** Queues go on being written while others are made durable: with ten thousands of them that takes minutes. */
  async #writeUntil(work: Promise<unknown>): Promise<void> {
    let isOver = false;
    const over = work.finally(() => {
      isOver = true;
      this.#endPauses();
    });
    while (!isOver && !this.#isHurried) {
      await Promise.race([over, this.#pauseFor(WRITE_INTERVAL_MS)]);
      // What could not be written is tried again, and told, by the next flush.
      if (!isOver && !this.#isTooSoon()) await this.#writeQueues().catch(() => {});
    }
    await over;
  }

  #isTooSoon(): boolean {
    const passedMs = this.#options.clock.monotonicMs() - this.#lastWriteMs;
    return this.#writingMs > passedMs * MAX_WRITING_RATIO;
  }

  /** @returns false where it was not finished */
  async #syncQueues(isEnd: boolean): Promise<boolean> {
    if (this.#syncFailure !== undefined) throw this.#syncFailure;
    if (isEnd && this.#unsynced.size >= MANY_QUEUES && await this.#syncFileSystem()) return true;
    const queues = [...this.#unsynced];
    let failure: unknown;
    const work = async () => {
      while (queues.length > 0 && failure === undefined && (isEnd || !this.#isHurried)) {
        const queue = queues.pop()!;
        this.#unsynced.delete(queue);
        try {
          await queue.entries.sync();
        } catch (error) {
          failure ??= error;
          if (lacksDescriptors(error)) this.#unsynced.add(queue);
          else this.#syncFailure ??= error;
        }
      }
    };
    const syncs = Array.from({ length: isEnd ? PARALLEL_SYNCS_AT_END : PARALLEL_SYNCS }, work);
    await this.#writeUntil(Promise.all(syncs));
    if (failure !== undefined) throw failure;
    return queues.length === 0;
  }

  /** @throws what the disk says; then it is not known what is durable */
  async #syncFileSystem(): Promise<boolean> {
    try {
      if (!await this.#options.syncFileSystem()) return false;
    } catch (error) {
      this.#syncFailure = error;
      throw error;
    }
    this.#unsynced.clear();
    return true;
  }
}
