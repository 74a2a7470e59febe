// SPDX-License-Identifier: Apache-2.0
/**
 * The store's periodic tasks: flushing queues and index, deleting expired files, checking unopened queues.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { type DerivedFlusher, MAX_FAILED_ROUNDS } from "./checkpoint/derived_flusher.ts";
import type { StoreDirectory } from "./checkpoint/store_directory.ts";
import type { Aside, LogExpiry } from "./cleaning/log_expiry.ts";
import type { DeletedFiles } from "./files/deleted_files.ts";
import type { Refusal } from "./log/refusal.ts";
import type { RefusalReason } from "./types.ts";

/** Queues not checked at startup are checked later in slices of this length. */
const CHECK_MS = 1;
const CHECK_PAUSE_MS = 10;
/** Why appends are rejected while queues cannot be written. */
const QUEUES_REFUSED: RefusalReason = "WRITE_FAILED";

export interface BackgroundRoundsOptions {
  clock: Clock;
  directory: Pick<StoreDirectory, "keepMarked">;
  derived: DerivedFlusher;
  expiry: Pick<LogExpiry, "round" | "checkDisk">;
  deletedFiles: Pick<DeletedFiles, "remove">;
  refusal: Refusal;
  consumeQueueFlushIntervalMs: number;
  cleanIntervalMs: number;
}

export class BackgroundRounds {
  readonly #options: BackgroundRoundsOptions;
  readonly #work = new BackgroundWork();
  /** Runs separately because removing files can take minutes. */
  readonly #removal = new BackgroundWork();
  /** Flushes queues while a cleaning round in `#work` waits, as for the search of a file with millions of timers. */
  readonly #meanwhile = new BackgroundWork();
  #isCleaningAside = false;
  readonly #timers: Timer[];
  #checkTimer: Timer | undefined;

  /** @param checks checks one queue per step */
  constructor(options: BackgroundRoundsOptions, checks: Iterator<void>) {
    this.#options = options;
    const { clock, expiry, consumeQueueFlushIntervalMs, cleanIntervalMs } = options;
    this.#timers = [
      clock.every(consumeQueueFlushIntervalMs, () => {
        (this.#isCleaningAside ? this.#meanwhile : this.#work).run(this.#flushDerived);
      }),
      clock.every(cleanIntervalMs, () => {
        if (this.#isCleaningAside) expiry.checkDisk();
        this.#work.run(this.#clean);
      }),
      clock.every(cleanIntervalMs, () => this.#removal.run(this.#removeDeleted)),
    ];
    this.#checkQueues(checks);
  }

  /** Starts no more tasks. Resolves when the running tasks have ended, possibly early. */
  async stop(): Promise<void> {
    for (const timer of this.#timers) timer.cancel();
    this.#checkTimer?.cancel();
    this.#options.derived.onClosing();
    await Promise.all([this.#work.stop(), this.#removal.stop()]);
  }

  #clean = (): Promise<void> => this.#options.expiry.round(this.#aside);

  #aside: Aside = async (work) => {
    this.#isCleaningAside = true;
    try {
      return await work;
    } finally {
      this.#isCleaningAside = false;
      await this.#meanwhile.done;
    }
  };

  #removeDeleted = (): Promise<void> => this.#options.deletedFiles.remove(() => !this.#removal.isStopped);

  #flushDerived = async (): Promise<void> => {
    const { directory, derived, refusal } = this.#options;
    directory.keepMarked();
    try {
      await derived.flush();
      refusal.accept(QUEUES_REFUSED);
    } catch (error) {
      // Unwritten entries pile up in memory, so stop accepting messages.
      if (derived.failedRounds >= MAX_FAILED_ROUNDS) {
        const { code, message } = error as Error & { code?: string };
        const remedy = code === "ENOENT" ? "; restart the broker to rebuild deleted files" : "";
        refusal.refuse(QUEUES_REFUSED, `ConsumeQueues can't be written: ${message}${remedy}`, false);
      }
      throw error;
    }
  };

  #checkQueues(checks: Iterator<void>): void {
    const { clock } = this.#options;
    this.#checkTimer = clock.after(CHECK_PAUSE_MS, () => {
      const startMs = clock.monotonicMs();
      do {
        if (checks.next().done) return;
      } while (clock.monotonicMs() - startMs < CHECK_MS);
      this.#checkQueues(checks);
    });
  }
}

const logger = getLogger(["rmq", "store"]);

type Work = () => Promise<void>;

/** Runs tasks one at a time. A repeated failure is logged only once. */
export class BackgroundWork {
  #last: Promise<void> = Promise.resolve();
  readonly #waiting = new Set<Work>();
  /** The last error of each task, cleared on success. */
  readonly #failures = new Map<Work, string>();
  #isStopped = false;

  /** Long tasks poll this and end early. */
  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves when the work that is queued now has ended. */
  get done(): Promise<void> {
    return this.#last;
  }

  /** Queues `work`, unless it is already queued. */
  run(work: Work): void {
    if (this.#isStopped || this.#waiting.has(work)) return;
    this.#waiting.add(work);
    this.#last = this.#last.then(async () => {
      this.#waiting.delete(work);
      try {
        await work();
        this.#failures.delete(work);
      } catch (error) {
        const failure = String(error);
        if (failure !== this.#failures.get(work)) {
          logger.error("a background task of the store failed and will be retried: {error}", { error });
        }
        this.#failures.set(work, failure);
      }
    });
  }

  /** Takes no more work. Resolves when all of it is done. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#last;
  }
}
