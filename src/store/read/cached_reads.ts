// SPDX-License-Identifier: Apache-2.0
/** Reads old parts of the log at once if the page cache has them, which spares the trip to another thread. */
import type { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import type { CommitLog } from "../log/commit_log.ts";

/** Further reads of a turn go to the background, so a loop that awaits its reads still lets others run. */
export const MAX_TURN_BYTES = 2 << 20;
/** A system call costs about as much as copying this. */
const MIN_COUNTED_BYTES = 8 << 10;
/** A miss starts the kernel's read-ahead in this thread, which is work for the background. */
export const MISS_PAUSE_MS = 1000;

export class CachedReads {
  readonly #log: Pick<CommitLog, "copyCached">;
  readonly #clock: Pick<Clock, "monotonicMs">;
  #turnBytes = 0;
  #pausedUntilMs: number | undefined;

  constructor(log: Pick<CommitLog, "copyCached">, clock: Pick<Clock, "monotonicMs">) {
    this.#log = log;
    this.#clock = clock;
  }

  /** Whether `copy` would try. */
  get isReady(): boolean {
    if (this.#turnBytes >= MAX_TURN_BYTES) return false;
    return this.#pausedUntilMs === undefined || this.#clock.monotonicMs() >= this.#pausedUntilMs;
  }

  /** Copies written bytes of one file. @returns false if they must be read in the background */
  copy(target: Buffer, at: number, offset: number, bytes: number): boolean {
    if (!this.isReady || bytes > MAX_TURN_BYTES) return false;
    if (this.#turnBytes === 0) atEndOfTurn("send", this.#endTurn);
    this.#turnBytes += Math.max(bytes, MIN_COUNTED_BYTES);
    const isCopied = this.#log.copyCached(target, at, offset, bytes);
    this.#pausedUntilMs = isCopied ? undefined : this.#clock.monotonicMs() + MISS_PAUSE_MS;
    return isCopied;
  }

  readonly #endTurn = (): void => {
    this.#turnBytes = 0;
  };
}
