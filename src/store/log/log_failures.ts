// SPDX-License-Identifier: Apache-2.0
/** Handles failed log writes and syncs: rolls back, rejects further appends, and notifies listeners. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { isSpaceError, lacksDescriptors } from "../files/files.ts";
import { StoreRefusedError } from "../types.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogFlusher } from "./log_flusher.ts";
import type { Refusal } from "./refusal.ts";
import { type ReplicaAppender, UnreadableQueueError } from "./replica_appender.ts";

const logger = getLogger(["rmq", "store"]);

/** This module's key in `Refusal`; the disk check and the queue flusher have their own. */
const LOG_WRITES = "writes of the log";
/** Back-off after a write failed for a reason that can pass. */
const RETRY_WRITE_MS = 1000;
/** How long a failure is reported if no other write is attempted. */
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

/** Called when the records from `fromOffset` on were not stored. */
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

  /** The most recent write failure; undefined once a write has succeeded. */
  get lastFailure(): string | undefined {
    if (this.#last === undefined) return undefined;
    const { log, clock } = this.#options;
    const { message, atMs, writtenOffset } = this.#last;
    const isOver = log.writtenOffset > writtenOffset || clock.monotonicMs() - atMs >= FAILURE_COUNTS_MS;
    return isOver ? undefined : message;
  }

  /** Rolls back this turn's appends and rejects new ones for now. @returns the error for senders */
  onWriteFailed(error: unknown): StoreRefusedError {
    const { log, clock, dispatcher, replica, refusal, flusher } = this.#options;
    const why = (error as Error).message;
    const isFull = isSpaceError(error);
    const isTransient = isFull || lacksDescriptors(error) || error instanceof UnreadableQueueError;
    const reason = isFull ? "DISK_FULL" : "WRITE_FAILED";
    const message = isFull
      ? `the disk of the CommitLog is full (${why}): sends resume when space is freed`
      : `the CommitLog can't be written: ${why}`;
    if (refusal.now === undefined && this.lastFailure !== message) logger.error("{message}", { message });
    this.#last = { message, atMs: clock.monotonicMs(), writtenOffset: log.writtenOffset };
    const refused = new StoreRefusedError(reason, message, { cause: error });
    replica.drop(log.writtenOffset);
    dispatcher.drop(log.writtenOffset);
    refusal.refuse(reason, message, !isTransient, LOG_WRITES);
    if (isTransient) clock.after(RETRY_WRITE_MS, () => refusal.accept(LOG_WRITES));
    try {
      log.dropUnwritten();
    } catch (error) {
      // If the file cannot be opened now, the log retries before the next append.
      if (!isTransient || !lacksDescriptors(error)) {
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
    this.#options.log.markSyncFailed();
    this.noteDoubt();
    this.#tell(
      this.#options.log.flushedOffset,
      new StoreRefusedError("SYNC_FAILED", message, { cause: error }),
    );
  }

  /** Keeps the next process from treating unsynced data as durable. */
  noteDoubt(): void {
    try {
      this.#options.directory.markDoubtful(this.#options.log.flushedOffset);
    } catch (error) {
      logger.error("{error}: reboot the machine before restarting the broker", { error });
    }
  }

  #tell(fromOffset: number, error: StoreRefusedError): void {
    for (const listener of this.#listeners) {
      try {
        listener(fromOffset, error);
      } catch (error) {
        logger.error("a listener for lost messages failed: {error}", { error });
      }
    }
  }
}
