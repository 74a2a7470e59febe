// SPDX-License-Identifier: Apache-2.0
/**
 * Writes the data derived from the log (queues, index), syncs it periodically, and records the progress in
 * the checkpoint and the durable mark. Crash recovery starts there, so syncs are more frequent under load.
 *
 * A failed write keeps the entries in memory and is retried. A failed sync may have lost written pages, so
 * the checkpoint stops advancing until a restart rebuilds the rest from the log.
 */
import { setImmediate } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { SmallSet } from "../../base/collections/small_set.ts";
import { eachSliced, pauseMsAfter } from "../../base/loop/slices.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { isSpaceError, lacksDescriptors } from "../files/files.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { LogFlusher } from "../log/log_flusher.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import type { QueueTotals } from "../queues/queue_states.ts";
import type { Checkpoint } from "./checkpoint.ts";
import type { DurableMark, DurableMarkFile } from "./durable_mark.ts";

const logger = getLogger(["rmq", "store"]);

/** Sync early after this much log, to bound crash recovery. */
const UNSETTLED_BYTES = 256 << 20;
/** Maximum share of time for early syncs, which are slow with thousands of queues. */
const MAX_BUSY_RATIO = 0.1;
/** Maximum share of time for scheduled syncs. */
const MAX_THOROUGH_RATIO = 0.5;
/** Maximum share of time for queue writes; with many queues, entries stay buffered longer. */
const MAX_WRITING_RATIO = 0.15;
/** Interval of queue writes during a long sync. */
const WRITE_INTERVAL_MS = 1000;
/** Queue files created concurrently: each may wait milliseconds for the disk. */
const PARALLEL_FILES = 8;
/** Pause between file creations, so that a fast disk does not occupy a whole core. */
const FILE_PAUSE_MS = 2;
/** Concurrent syncs: the kernel batches them, but they compete with other I/O. */
const PARALLEL_SYNCS = 4;
const PARALLEL_SYNCS_AT_END = 16;
/** From this many queues, shutdown syncs the whole file system at once; no client is left to be delayed. */
const MANY_QUEUES = 256;

/** Failed write rounds before appends are rejected. [RMQ ConsumeQueue: 30 tries] */
export const MAX_FAILED_ROUNDS = 30;

export interface DerivedFlusherOptions {
  clock: Clock;
  thoroughIntervalMs: number;
  dispatcher: Dispatcher;
  flusher: LogFlusher;
  index: Pick<MessageIndex, "flush" | "onClosing" | "lastUpdatePhysicalOffset"> | undefined;
  checkpoint: Checkpoint;
  markFile: DurableMarkFile;
  /** Syncs all queue files at once; false if the platform has no such call. */
  syncFileSystem: () => Promise<boolean>;
  /** Totals of all queues; undefined if their state on disk is unknown. */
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
  /** When queues were last written, and how long that blocked the event loop. */
  #lastWriteMs = -Infinity;
  #writingMs = 0;
  #isClosing = false;
  /** Callbacks that end the current pauses. */
  #pauses = new SmallSet<() => void>();
  #durableOffset: number;
  #failedRounds = 0;
  #isFull = false;
  #syncFailure: unknown;
  /**
   * Whether queues were deleted since the last mark. Without a new mark, a crash restores their last
   * messages.
   */
  #isUnsettled = false;

  constructor(options: DerivedFlusherOptions) {
    this.#options = options;
    this.#lastThoroughMs = options.clock.monotonicMs();
    this.#durableOffset = options.settledOffset;
  }

  /**
   * Log offset up to which queues are durable. The checkpoint may lag, because it also waits for the index.
   */
  get durableOffset(): number {
    return this.#durableOffset;
  }

  /** Rounds in a row in which a queue could not be written. */
  get failedRounds(): number {
    return this.#failedRounds;
  }

  /** Whether queue writes keep failing because the disk is full. */
  get needsRoom(): boolean {
    return this.#isFull && this.#failedRounds >= MAX_FAILED_ROUNDS;
  }

  /** Whether queue writes keep failing, or a sync has failed. */
  get isStuck(): boolean {
    return this.#failedRounds >= MAX_FAILED_ROUNDS || this.#syncFailure !== undefined;
  }

  /** Called on close: makes a running flush end soon, possibly unfinished. */
  onClosing(): void {
    this.#isClosing = true;
    this.#options.index?.onClosing();
    this.#endPauses();
  }

  /** Stops tracking queues that are being deleted. */
  forget(queues: Iterable<AnyQueue>): void {
    this.#options.markFile.forget();
    this.#isUnsettled = true;
    for (const queue of queues) {
      this.#options.dirty.delete(queue);
      this.#unsynced.delete(queue);
    }
  }

  /** Writes queues, and syncs everything if that is due or requested. @throws I/O errors */
  async flush(thoroughly = false): Promise<void> {
    const { clock, dispatcher, thoroughIntervalMs, index, flusher, checkpoint, markFile } = this.#options;
    const nowMs = clock.monotonicMs();
    const { dispatchedOffset, dispatchedTimestampMs, lastRecordOffset } = dispatcher;
    const passedMs = nowMs - this.#lastThoroughMs;
    const isFarBehind = dispatchedOffset - this.#durableOffset >= UNSETTLED_BYTES &&
      this.#thoroughMs <= passedMs * MAX_BUSY_RATIO;
    const isDue = (passedMs >= thoroughIntervalMs || this.#isUnsettled) &&
      this.#thoroughMs <= passedMs * MAX_THOROUGH_RATIO;
    const isThorough = thoroughly || isFarBehind || isDue;
    markFile.forgetStale();
    if (!isThorough && this.#isTooSoon() && this.#failedRounds === 0) return;
    const indexEnd = index?.lastUpdatePhysicalOffset ?? 0;
    const totals = isThorough ? this.#options.totals() : undefined;
    const { forgetCount } = markFile;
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
    if (totals !== undefined && lastRecordOffset >= 0 && forgetCount === markFile.forgetCount) {
      await this.#writeMark({ ...totals, ...times, lastRecordOffset, indexEnd });
    }
    const logicsPhysicalOffset = Math.max(0, lastRecordOffset);
    checkpoint.update({ ...times, confirmPhysicalOffset: dispatchedOffset, logicsPhysicalOffset });
    await checkpoint.flush();
    if (forgetCount === markFile.forgetCount) this.#isUnsettled = false;
    this.#thoroughMs = clock.monotonicMs() - nowMs;
  }

  /** A missing mark only makes the next recovery slower. */
  async #writeMark(place: DurableMark): Promise<void> {
    try {
      await this.#options.markFile.write(place);
    } catch (error) {
      logger.warn("cannot write the durable mark; crash recovery will take longer: {error}", { error });
    }
  }

  /** One failing queue must not keep the rest from being written. */
  async #writeQueues(): Promise<void> {
    const { clock, dirty } = this.#options;
    const failures: unknown[] = [];
    const lacking: AnyQueue[] = [];
    this.#lastWriteMs = clock.monotonicMs();
    this.#writingMs = await eachSliced(clock, [...dirty], (queue) => {
      if (queue.entries.lacksFile && !this.#isClosing) lacking.push(queue);
      else this.#write(queue, failures);
    }, (sliceMs) => this.#pauseFor(pauseMsAfter(sliceMs)));
    const length = Math.min(PARALLEL_FILES, lacking.length);
    await Promise.all(Array.from({ length }, () => this.#makeFiles(lacking, failures)));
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

  /** Creates files asynchronously, because creation may block on the disk. */
  async #makeFiles(lacking: AnyQueue[], failures: unknown[]): Promise<void> {
    for (let queue = lacking.pop(); queue !== undefined; queue = lacking.pop()) {
      try {
        if (!this.#isClosing && this.#options.dirty.has(queue)) await queue.entries.makeFile();
        this.#write(queue, failures);
      } catch (error) {
        failures.push(error);
      }
      if (lacking.length > 0) await this.#pauseFor(FILE_PAUSE_MS);
    }
  }

  /** Yields to the event loop; the pause is cut short on close. */
  #pauseFor(ms: number): Promise<void> {
    if (this.#isClosing) return setImmediate();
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

  /** Keeps writing queues during a sync, which takes minutes with tens of thousands of queues. */
  async #writeUntil(work: Promise<unknown>): Promise<void> {
    let isOver = false;
    const over = work.finally(() => {
      isOver = true;
      this.#endPauses();
    });
    while (!isOver && !this.#isClosing) {
      await Promise.race([over, this.#pauseFor(WRITE_INTERVAL_MS)]);
      // The next flush retries and reports failed writes.
      if (!isOver && !this.#isTooSoon()) await this.#writeQueues().catch(() => {});
    }
    await over;
  }

  #isTooSoon(): boolean {
    const passedMs = this.#options.clock.monotonicMs() - this.#lastWriteMs;
    return this.#writingMs > passedMs * MAX_WRITING_RATIO;
  }

  /** @returns false if it was not finished */
  async #syncQueues(isEnd: boolean): Promise<boolean> {
    if (this.#syncFailure !== undefined) throw this.#syncFailure;
    if (isEnd && this.#unsynced.size >= MANY_QUEUES && await this.#syncFileSystem()) return true;
    const queues = [...this.#unsynced];
    let failure: unknown;
    const work = async () => {
      while (queues.length > 0 && failure === undefined && (isEnd || !this.#isClosing)) {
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

  /** @throws I/O errors, after which it is unknown what is durable */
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
