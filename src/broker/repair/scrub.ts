// SPDX-License-Identifier: Apache-2.0
/**
 * Reads the whole log slowly, again and again, so that damage is repaired while another member still has a copy.
 * `rmq/scrub.json` lets a pass continue after a restart.
 */
import { getLogger } from "@logtape/logtape";
import { type Clock, sleep, type Timer } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { Files } from "../../store/files/files.ts";
import { type ContentOf, OwnFiles, ownPath, readNote, writeNote } from "../../store/files/own_files.ts";
import type { MessageStore } from "../../store/message_store.ts";

const logger = getLogger(["rmq", "broker"]);

/** Also how long a broker that has just started is left alone. */
const LOOK_MS = 300_000;

export interface ScrubOptions {
  readonly store: Pick<MessageStore, "repairs" | "dispatchedOffset" | "logFileBytes">;
  readonly clock: Clock;
  readonly files: Files;
  readonly settings: () => Pick<BrokerSettings, "storeDirectory" | "scrubBytesPerSecond" | "scrubIntervalMs">;
}

type Progress = ContentOf<typeof OwnFiles.scrub>;

export class Scrub {
  checkedBytes = 0;
  readonly #options: ScrubOptions;
  readonly #timer: Timer;
  readonly #path: string;
  #progress: Progress;
  #isRunning = false;
  #isStopped = false;

  constructor(options: ScrubOptions) {
    this.#options = options;
    const { clock, settings, files } = options;
    this.#path = ownPath(settings().storeDirectory, OwnFiles.scrub);
    this.#progress = readNote(files, this.#path, OwnFiles.scrub) ?? { offset: 0, finishedMs: 0 };
    this.#timer = clock.every(Math.min(LOOK_MS, settings().scrubIntervalMs), () => void this.#runIfDue());
  }

  get finishedMs(): number {
    return this.#progress.finishedMs;
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.cancel();
  }

  async #runIfDue(): Promise<void> {
    const { clock, settings } = this.#options;
    // The clock may have been set back.
    const isDue = Math.abs(clock.nowMs() - this.finishedMs) >= settings().scrubIntervalMs;
    if (this.#isRunning || !isDue || settings().scrubBytesPerSecond === 0) return;
    this.#isRunning = true;
    try {
      await this.#pass();
    } catch (error) {
      if (!this.#isStopped) {
        logger.error("the scrub of the log failed, and will be retried: {error}", { error });
      }
    } finally {
      this.#isRunning = false;
    }
  }

  async #pass(): Promise<void> {
    const { store, clock, settings } = this.#options;
    const fileStart = (offset: number) => offset - offset % store.logFileBytes;
    const range = { startOffset: fileStart(this.#progress.offset), endOffset: store.dispatchedOffset };
    for await (const { bytes, endOffset } of store.repairs.log.walk(range)) {
      const { scrubBytesPerSecond } = settings();
      if (scrubBytesPerSecond === 0) return;
      this.checkedBytes += bytes.length;
      const offset = fileStart(endOffset);
      if (offset > this.#progress.offset) this.#save({ ...this.#progress, offset });
      await sleep(clock, bytes.length * 1000 / scrubBytesPerSecond);
    }
    this.#save({ offset: 0, finishedMs: clock.nowMs() });
  }

  #save(progress: Progress): void {
    this.#progress = progress;
    if (!this.#isStopped) writeNote(this.#options.files, this.#path, progress);
  }
}
