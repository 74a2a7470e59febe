// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/clock.ts";
import { lacksDescriptors } from "../files/files.ts";
import type { CommitLog } from "./commit_log.ts";

const logger = getLogger(["rmq", "store"]);

const PAGE_BYTES = 4096;
/** After a sync that had no descriptor, when to try again. */
const RETRY_MS = 1000;

export interface FlushOptions {
  /** SYNC: as soon as somebody waits; ASYNC: by time and amount. */
  flushMode: "SYNC" | "ASYNC";
  commitLogFlushIntervalMs: number;
  /** ASYNC: fewer dirty pages wait for the thorough interval. */
  commitLogFlushMinPages: number;
  commitLogFlushThoroughIntervalMs: number;
}

/**
 * Moves the log's *flushed* watermark. One `fdatasync` runs at a time; what is written meanwhile makes the
 * next group. A sync that failed is never tried again, since the kernel may have dropped the pages: `onFailure`
 * is told, once, and nothing is flushed any more.
 */
export class LogFlusher {
  #log: CommitLog;
  #clock: Clock;
  #options: FlushOptions;
  #onFlushed: () => void;
  #onFailure: (error: unknown) => void;
  #timer: Timer;
  #running: Promise<void> | undefined;
  #syncOver: Promise<void> = Promise.resolve();
  #isWanted = false;
  #hasFailed = false;
  #isHurried = false;
  #lastThoroughMs: number;

  constructor(
    log: CommitLog,
    clock: Clock,
    options: FlushOptions,
    onFlushed: () => void,
    onFailure: (error: unknown) => void,
  ) {
    this.#log = log;
    this.#clock = clock;
    this.#options = options;
    this.#onFlushed = onFlushed;
    this.#onFailure = onFailure;
    this.#lastThoroughMs = clock.monotonicMs();
    this.#timer = clock.every(options.commitLogFlushIntervalMs, () => this.#onTimer());
  }

  /** Sees to it that what is written now will be flushed as soon as the device allows. */
  request(): void {
    this.#isWanted = true;
    if (this.#running === undefined && !this.#hasFailed) this.#running = this.#run();
  }

  /**
   * Resolves when the sync that is under way, if any, is over, however it went. Until then the file system may keep
   * whoever else writes to it waiting, for tens of milliseconds.
   */
  get syncOver(): Promise<void> {
    return this.#syncOver;
  }

  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Nothing is flushed any more: what the disk holds is not known. */
  giveUp(): void {
    this.#hasFailed = true;
  }

  /** Resolves when what is written now is flushed. @throws when a flush has failed */
  async flushed(): Promise<void> {
    const target = this.#log.writtenOffset;
    while (this.#log.flushedOffset < target && !this.#hasFailed) {
      this.request();
      await this.#running;
    }
    if (this.#hasFailed) throw new Error("a flush of the CommitLog had failed");
  }

  /** The store is to be closed: a sync for which there is no descriptor has failed, and nobody waits for it. */
  hurry(): void {
    this.#isHurried = true;
  }

  /** Stops the timer and waits until everything written is flushed, and the log's end. @throws what the sync said */
  async stop(): Promise<void> {
    this.#timer.cancel();
    this.hurry();
    await this.#running;
    await this.flushed();
    await this.#log.syncCut();
  }

  async #run(): Promise<void> {
    try {
      while (this.#isWanted && !this.#hasFailed) {
        this.#isWanted = false;
        const { writtenOffset } = this.#log;
        await this.#sync(writtenOffset);
        // Given up meanwhile: the sync that went well does not tell of what another one has lost.
        if (this.#hasFailed) return;
        this.#log.markFlushed(writtenOffset);
        this.#onFlushed();
      }
    } catch (error) {
      this.#hasFailed = true;
      this.#onFailure(error);
    } finally {
      this.#running = undefined;
    }
  }

  /** Tries again where a file or directory could not be opened for it: that has lost nothing. @throws what the disk says */
  async #sync(endOffset: number): Promise<void> {
    for (let isFirst = true; !this.#hasFailed; isFirst = false) {
      const sync = this.#log.sync(endOffset);
      this.#syncOver = sync.catch(() => {});
      // Who waits for its end, too, has its turn before the next one begins.
      await this.#syncOver;
      try {
        return await sync;
      } catch (error) {
        if (!lacksDescriptors(error) || this.#isHurried) throw error;
        if (isFirst) {
          logger.error("the CommitLog can't be flushed now; it is tried again: {error}", { error });
        }
        await new Promise<void>((resolve) => this.#clock.after(RETRY_MS, resolve));
      }
    }
  }

  #onTimer(): void {
    const unflushed = this.#log.writtenOffset - this.#log.flushedOffset;
    if (unflushed === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const isThorough = nowMs - this.#lastThoroughMs >= this.#options.commitLogFlushThoroughIntervalMs;
    if (isThorough) this.#lastThoroughMs = nowMs;
    const minBytes = this.#options.commitLogFlushMinPages * PAGE_BYTES;
    if (isThorough || this.#options.flushMode === "SYNC" || unflushed >= minBytes) this.request();
  }
}
