// SPDX-License-Identifier: Apache-2.0
/** What the store does by the clock: writes queues and index, deletes what has expired, looks at queues that were left. */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../base/clock.ts";
import { type DerivedFlusher, MAX_FAILED_ROUNDS } from "./checkpoint/derived_flusher.ts";
import type { StoreDirectory } from "./checkpoint/store_directory.ts";
import type { LogExpiry } from "./cleaning/log_expiry.ts";
import type { DeletedFiles } from "./files/deleted_files.ts";
import type { Refusal } from "./log/refusal.ts";
import type { RefusalReason } from "./types.ts";

/** Queues that a start has not looked at are looked at afterwards, for so long after each pause. */
const LOOK_MS = 1;
const LOOK_PAUSE_MS = 10;
/** Reason for which nothing is taken while queues can't be written. */
const QUEUES_REFUSED: RefusalReason = "WRITE_FAILED";

export interface BackgroundRoundsOptions {
  clock: Clock;
  directory: Pick<StoreDirectory, "keepMarked">;
  derived: DerivedFlusher;
  expiry: Pick<LogExpiry, "round">;
  deletedFiles: Pick<DeletedFiles, "remove">;
  refusal: Refusal;
  consumeQueueFlushIntervalMs: number;
  cleanIntervalMs: number;
}

export class BackgroundRounds {
  readonly #options: BackgroundRoundsOptions;
  readonly #work = new BackgroundWork();
  /** What may take minutes, and is in nobody's way. */
  readonly #removal = new BackgroundWork();
  readonly #timers: Timer[];
  #lookTimer: Timer | undefined;

  /** @param looks looks at one queue at each step */
  constructor(options: BackgroundRoundsOptions, looks: Iterator<void>) {
    this.#options = options;
    const { clock, expiry, consumeQueueFlushIntervalMs, cleanIntervalMs } = options;
    this.#timers = [
      clock.every(consumeQueueFlushIntervalMs, () => this.#work.run(this.#flushDerived)),
      clock.every(cleanIntervalMs, () => this.#work.run(expiry.round)),
      clock.every(cleanIntervalMs, () => this.#removal.run(this.#removeDeleted)),
    ];
    this.#lookAtQueues(looks);
  }

  /** Begins nothing more. Resolves when what is under way has ended, maybe unfinished. */
  async stop(): Promise<void> {
    for (const timer of this.#timers) timer.cancel();
    this.#lookTimer?.cancel();
    this.#options.derived.hurry();
    await Promise.all([this.#work.stop(), this.#removal.stop()]);
  }

  #removeDeleted = (): Promise<void> => this.#options.deletedFiles.remove(() => !this.#removal.isStopped);

  #flushDerived = async (): Promise<void> => {
    const { directory, derived, refusal } = this.#options;
    directory.keepMarked();
    try {
      await derived.flush();
      refusal.accept(QUEUES_REFUSED);
    } catch (error) {
      // Their entries wait in memory, which has an end.
      if (derived.failedRounds >= MAX_FAILED_ROUNDS) {
        const { code, message } = error as Error & { code?: string };
        const remedy = code === "ENOENT"
          ? "; files that somebody has removed are made again by a restart"
          : "";
        refusal.refuse(QUEUES_REFUSED, `ConsumeQueues can't be written: ${message}${remedy}`, false);
      }
      throw error;
    }
  };

  /** A bit at a time, all the while that something is left to look at. */
  #lookAtQueues(looks: Iterator<void>): void {
    const { clock } = this.#options;
    this.#lookTimer = clock.after(LOOK_PAUSE_MS, () => {
      const startMs = clock.monotonicMs();
      do {
        if (looks.next().done) return;
      } while (clock.monotonicMs() - startMs < LOOK_MS);
      this.#lookAtQueues(looks);
    });
  }
}

const logger = getLogger(["rmq", "store"]);

type Work = () => Promise<void>;

/**
 * Runs one piece of work after the other, each once at a time; a failure is tried again next time, and logged once
 * until it has gone.
 */
export class BackgroundWork {
  #last: Promise<void> = Promise.resolve();
  /** Work that waits for its turn. */
  readonly #waiting = new Set<Work>();
  /** How it failed last, until it succeeds. */
  readonly #failures = new Map<Work, string>();
  #isStopped = false;

  /** Whether it takes no more: what may take long is to end then. */
  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Runs `work` when what was asked for before is done; not if it waits already. */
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
          logger.error("background work of the store failed, and is tried again: {error}", { error });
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
