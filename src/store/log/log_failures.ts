// SPDX-License-Identifier: Apache-2.0
/** What becomes of the store when the log can't be written or flushed: what is taken back, refused, and told to whom. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { isSpaceError, lacksDescriptors } from "../files/files.ts";
import { StoreRefusedError } from "../types.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogFlusher } from "./log_flusher.ts";
import type { Refusal } from "./refusal.ts";
import type { ReplicaAppender } from "./replica_appender.ts";

const logger = getLogger(["rmq", "store"]);

/** Whose refusals are ended here: how full the disk is, and whether queues can be written, others know. */
const LOG_WRITES = "writes of the log";
/** After a write that failed for lack of something, when to try again. */
const RETRY_WRITE_MS = 1000;
/** A write that failed counts for so long where no other one was tried: there may be few senders. */
const FAILURE_COUNTS_MS = 60_000;

export interface LogFailuresOptions {
  clock: Clock;
  log: CommitLog;
  directory: { markDoubtful(fromOffset: number): void };
  dispatcher: Pick<Dispatcher, "drop">;
  replica: Pick<ReplicaAppender, "drop">;
  flusher: Pick<LogFlusher, "giveUp">;
  refusal: Refusal;
}

/** Told from which physical offset on records are not stored, and why. */
export type LossListener = (fromOffset: number, error: StoreRefusedError) => void;

export class LogFailures {
  readonly #options: LogFailuresOptions;
  readonly #listeners: LossListener[] = [];
  #last: { message: string; atMs: number; writtenOffset: number } | undefined;

  constructor(options: LogFailuresOptions) {
    this.#options = options;
  }

  onLoss(listener: LossListener): void {
    this.#listeners.push(listener);
  }

  /** Why the log could not be written lately; undefined when that has gone well since. */
  get lastFailure(): string | undefined {
    if (this.#last === undefined) return undefined;
    const { log, clock } = this.#options;
    const { message, atMs, writtenOffset } = this.#last;
    const isOver = log.writtenOffset > writtenOffset || clock.monotonicMs() - atMs >= FAILURE_COUNTS_MS;
    return isOver ? undefined : message;
  }

  /**
   * What this turn appended is not stored: takes it back, tells who waits, and refuses until there is hope.
   * @returns what senders are told
   */
  onWriteFailed(error: unknown): StoreRefusedError {
    const { log, clock, dispatcher, replica, refusal, flusher } = this.#options;
    const why = (error as Error).message;
    const isFull = isSpaceError(error);
    const isPassing = isFull || lacksDescriptors(error);
    const reason = isFull ? "DISK_FULL" : "WRITE_FAILED";
    const message = isFull
      ? `the disk of the CommitLog is full (${why}): make room, and sends go on`
      : `the CommitLog can't be written: ${why}`;
    if (refusal.now === undefined && this.lastFailure !== message) logger.error("{message}", { message });
    this.#last = { message, atMs: clock.monotonicMs(), writtenOffset: log.writtenOffset };
    const refused = new StoreRefusedError(reason, message, { cause: error });
    replica.drop(log.writtenOffset);
    dispatcher.drop(log.writtenOffset);
    refusal.refuse(reason, message, !isPassing, LOG_WRITES);
    if (isPassing) clock.after(RETRY_WRITE_MS, () => refusal.accept(LOG_WRITES));
    try {
      log.dropUnwritten();
    } catch (error) {
      // Where its file can't be opened now, the log tries again before it takes anything.
      if (!isPassing || !lacksDescriptors(error)) {
        flusher.giveUp();
        this.onSyncFailed(error, "the CommitLog could not be cut after a failed write");
      }
    }
    this.#tell(log.writtenOffset, refused);
    return refused;
  }

  /** A sync that failed may have lost pages for good: nothing is acknowledged any more. */
  onSyncFailed(error: unknown, what = "flushing the CommitLog failed"): void {
    const message = `${what}, so nothing is stored until a restart has checked it: ${
      (error as Error).message
    }`;
    logger.error("{message}", { message });
    this.#options.refusal.refuse("SYNC_FAILED", message, true);
    this.noteDoubt();
    this.#tell(
      this.#options.log.flushedOffset,
      new StoreRefusedError("SYNC_FAILED", message, { cause: error }),
    );
  }

  /** The next process must not take for durable what it finds. */
  noteDoubt(): void {
    try {
      this.#options.directory.markDoubtful(this.#options.log.flushedOffset);
    } catch (error) {
      logger.error("{error}: the machine should be started again before the broker is", { error });
    }
  }

  #tell(fromOffset: number, error: StoreRefusedError): void {
    for (const listener of this.#listeners) {
      try {
        listener(fromOffset, error);
      } catch (error) {
        logger.error("who waits for messages that are lost has failed: {error}", { error });
      }
    }
  }
}
