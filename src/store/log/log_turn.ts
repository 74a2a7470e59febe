// SPDX-License-Identifier: Apache-2.0
/**
 * The end of a turn of the event loop: all that was appended in it is handed to the kernel in one go, and who waits
 * for that is told. Consumers, queues and index are then shown the log up to *flushed* under SYNC flush and up to
 * *written* otherwise, so that nobody goes past a message which a power cut can still remove.
 */
import { getLogger } from "@logtape/logtape";
import { atEndOfTurn } from "../../base/turn.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogFlusher } from "./log_flusher.ts";

const logger = getLogger(["rmq", "store"]);

/** So much is worth a write of its own. */
const EARLY_BYTES = 64 << 10;

export interface LogTurnOptions {
  log: CommitLog;
  dispatcher: Pick<Dispatcher, "dispatchUpTo">;
  flusher: Pick<LogFlusher, "request">;
  flushMode: "SYNC" | "ASYNC";
  /** Called once those who copy the log know what is written, before it is dispatched. */
  describe: () => void;
  /** What this turn appended could not be written. */
  onWriteFailed: (error: unknown) => void;
}

export class LogTurn {
  readonly #options: LogTurnOptions;
  readonly #log: CommitLog;
  readonly #isSync: boolean;
  #isScheduled = false;
  readonly #writtenListeners: (() => void)[] = [];
  readonly #watermarkListeners: (() => void)[] = [];

  constructor(options: LogTurnOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#isSync = options.flushMode === "SYNC";
  }

  /** Calls `listener` as soon as more is written, before consumers are shown it. */
  onWritten(listener: () => void): void {
    this.#writtenListeners.push(listener);
  }

  /** Calls `listener` after each growth of *written* or *flushed*, when consumers can see what is new. */
  onWatermark(listener: () => void): void {
    this.#watermarkListeners.push(listener);
  }

  /** Something waits in memory to be written. */
  schedule = (): void => {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    atEndOfTurn("write", this.end);
  };

  /** Ends the turn now if something waits for that. */
  endIfScheduled(): void {
    if (this.#isScheduled) this.end();
  }

  /**
   * To be called where others copy the log and somebody waits for them: if much was appended, they get it now, and work
   * on it while this turn goes on.
   */
  writeEarly(): void {
    if (this.#log.appendedOffset - this.#log.writtenOffset < EARLY_BYTES) return;
    try {
      this.#log.write();
    } catch {
      return; // the end of the turn tries again, and tells who has lost what
    }
    for (const listener of this.#writtenListeners) tell(listener);
  }

  /** Ends the turn now. */
  end = (): void => {
    this.#isScheduled = false;
    try {
      this.#log.write();
    } catch (error) {
      this.#options.onWriteFailed(error);
    }
    for (const listener of this.#writtenListeners) tell(listener);
    this.#options.describe();
    if (this.#isSync && this.#log.writtenOffset > this.#log.flushedOffset) this.#options.flusher.request();
    this.#advance();
  };

  /** *flushed* has grown. */
  onFlushed(): void {
    if (this.#isSync) this.#advance();
    else this.#tellWatermarks();
  }

  /** Shows consumers what they may see now, then lets who waits for a watermark look at it. */
  #advance(): void {
    this.#options.dispatcher.dispatchUpTo(this.#isSync ? this.#log.flushedOffset : this.#log.writtenOffset);
    this.#tellWatermarks();
  }

  #tellWatermarks(): void {
    for (const listener of this.#watermarkListeners) tell(listener);
  }
}

/** A listener that fails must not keep others from what they wait for. */
function tell(listener: () => void): void {
  try {
    listener();
  } catch (error) {
    logger.error("who waits for the log's watermarks has failed: {error}", { error });
  }
}
