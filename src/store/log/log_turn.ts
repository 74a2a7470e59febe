// SPDX-License-Identifier: Apache-2.0
/**
 * At the end of an event loop turn, writes everything appended in one call and notifies listeners. Records
 * are then dispatched up to the written watermark or, with SYNC flush, up to the flushed one, so that no
 * consumer passes a message that a power failure could still remove. In a controlled set, dispatch also stops
 * at the confirmed watermark, because a failover could remove what lies beyond.
 */
import { getLogger } from "@logtape/logtape";
import { brokenInvariant } from "../../base/invariant.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogFlusher } from "./log_flusher.ts";

const logger = getLogger(["rmq", "store"]);

/** Minimum size for an early write. */
const EARLY_BYTES = 64 << 10;

export interface LogTurnOptions {
  log: CommitLog;
  dispatcher: Pick<Dispatcher, "dispatchUpTo" | "dispatchedOffset">;
  flusher: Pick<LogFlusher, "request">;
  flushMode: "SYNC" | "ASYNC";
  /** Nothing is confirmed until `confirm` says so. */
  awaitsConfirmation?: boolean | undefined;
  /** Called after replication is notified and before dispatch. */
  describe: () => void;
  onWriteFailed: (error: unknown) => void;
}

export class LogTurn {
  readonly #options: LogTurnOptions;
  readonly #log: CommitLog;
  readonly #isSync: boolean;
  #isScheduled = false;
  #confirmedOffset: number;
  readonly #writtenListeners: (() => void)[] = [];
  readonly #watermarkListeners: (() => void)[] = [];

  constructor(options: LogTurnOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#isSync = options.flushMode === "SYNC";
    this.#confirmedOffset = options.awaitsConfirmation ? 0 : Infinity;
  }

  get confirmedOffset(): number {
    return this.#confirmedOffset;
  }

  /** Raises the confirmed watermark. */
  confirm(offset: number): void {
    if (offset <= this.#confirmedOffset) return;
    this.#confirmedOffset = offset;
    this.#advance();
  }

  /** Dispatches what is written, confirmed or not. Complete queues let the next start skip recovery. */
  dispatchAll(): void {
    this.#options.dispatcher.dispatchUpTo(this.#log.writtenOffset);
  }

  /** Calls `listener` after each write, before dispatch. */
  onWritten(listener: () => void): void {
    this.#writtenListeners.push(listener);
  }

  /** Calls `listener` after a watermark advances, following dispatch. */
  onWatermark(listener: () => void): void {
    this.#watermarkListeners.push(listener);
  }

  /** Requests a write at the end of the turn. */
  schedule = (): void => {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    atEndOfTurn("write", this.end);
  };

  endIfScheduled(): void {
    if (this.#isScheduled) this.end();
  }

  /** For synchronous replication: writes a large backlog mid-turn, so that slaves can start on it. */
  writeEarly(): void {
    if (this.#log.appendedOffset - this.#log.writtenOffset < EARLY_BYTES) return;
    try {
      this.#log.write();
    } catch {
      return; // The end of the turn retries and reports the failure.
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

  onFlushed(): void {
    if (this.#isSync) this.#advance();
    else this.#notifyWatermarks();
  }

  #advance(): void {
    const safeOffset = this.#isSync ? this.#log.flushedOffset : this.#log.writtenOffset;
    const { dispatcher } = this.#options;
    dispatcher.dispatchUpTo(Math.min(safeOffset, this.#confirmedOffset));
    if (dispatcher.dispatchedOffset > this.#log.writtenOffset) {
      brokenInvariant(`queues point up to ${dispatcher.dispatchedOffset}, past the end of the log`);
    }
    this.#notifyWatermarks();
  }

  #notifyWatermarks(): void {
    for (const listener of this.#watermarkListeners) tell(listener);
  }
}

/** A failing listener must not affect the other listeners. */
function tell(listener: () => void): void {
  try {
    listener();
  } catch (error) {
    logger.error("a watermark listener failed: {error}", { error });
  }
}
