// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { type Clock, sleep, type Timer } from "../../base/loop/clock.ts";
import { lacksDescriptors } from "../files/files.ts";
import type { CommitLog } from "./commit_log.ts";

const logger = getLogger(["rmq", "store"]);

const PAGE_BYTES = 4096;
/** Back-off after a sync failed for lack of descriptors. */
const RETRY_MS = 1000;

export interface FlushOptions {
  /** SYNC flushes on demand; ASYNC by time and volume. */
  flushMode: "SYNC" | "ASYNC";
  commitLogFlushIntervalMs: number;
  /** ASYNC: fewer dirty pages wait for the thorough interval. */
  commitLogFlushMinPages: number;
  commitLogFlushThoroughIntervalMs: number;
}

/**
 * Advances the flushed watermark by group commit, one `fdatasync` at a time. A failed sync is never retried,
 * since the kernel may have dropped the pages: `onFailure` is called once and flushing stops.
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
  #isClosing = false;
  #lastThoroughMs: number;
  #syncSinceMs: number | undefined;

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

  /** Flushes the written data as soon as possible. */
  request(): void {
    this.#isWanted = true;
    if (this.#running === undefined && !this.#hasFailed) this.#running = this.#run();
  }

  /** Resolves when the current sync ends, even by failing. A sync can block other writes for tens of ms. */
  get syncOver(): Promise<void> {
    return this.#syncOver;
  }

  /** How long the current sync has been running; 0 if there is none. */
  get syncingMs(): number {
    return this.#syncSinceMs === undefined ? 0 : this.#clock.monotonicMs() - this.#syncSinceMs;
  }

  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Stops flushing because the state of the disk is unknown. */
  giveUp(): void {
    this.#hasFailed = true;
  }

  /** Resolves when what is written now is flushed. @throws when a flush has failed */
  async flushed(): Promise<void> {
    const target = this.#log.writtenOffset;
    if (this.#log.flushedOffset < target) this.request();
    while (this.#log.flushedOffset < target && !this.#hasFailed) {
      if (this.#running === undefined) this.request();
      await this.#running;
    }
    if (this.#hasFailed) throw new Error("a flush of the CommitLog had failed");
  }

  /** Called on close: a sync that lacks a descriptor fails instead of being retried. */
  onClosing(): void {
    this.#isClosing = true;
  }

  /** Stops the timer and flushes all written data and any truncation. @throws I/O errors */
  async stop(): Promise<void> {
    this.#timer.cancel();
    this.onClosing();
    await this.#idle();
    await this.flushed();
    await this.#idle();
    await this.#log.syncCut();
  }

  async #idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  /** Ends after one sync: under steady load the next is always wanted, and `flushed` must not wait for a pause. */
  async #run(): Promise<void> {
    try {
      this.#isWanted = false;
      const { writtenOffset } = this.#log;
      this.#syncSinceMs = this.#clock.monotonicMs();
      await this.#sync(writtenOffset);
      // After `giveUp`, a successful sync proves nothing.
      if (this.#hasFailed) return;
      this.#log.markFlushed(writtenOffset);
      this.#onFlushed();
    } catch (error) {
      this.#hasFailed = true;
      this.#onFailure(error);
    } finally {
      this.#running = undefined;
      this.#syncSinceMs = undefined;
    }
    if (this.#isWanted) this.request();
  }

  /** Retries on a lack of descriptors, which loses no data. @throws other I/O errors */
  async #sync(endOffset: number): Promise<void> {
    for (let isFirst = true; !this.#hasFailed; isFirst = false) {
      const sync = this.#log.sync(endOffset);
      this.#syncOver = sync.catch(() => {});
      // Lets `syncOver` waiters run before the next sync starts.
      await this.#syncOver;
      try {
        return await sync;
      } catch (error) {
        if (!lacksDescriptors(error) || this.#isClosing) throw error;
        if (isFirst) {
          logger.error("the CommitLog can't be flushed now; retrying: {error}", { error });
        }
        await sleep(this.#clock, RETRY_MS);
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
