// SPDX-License-Identifier: Apache-2.0
/** Notices a log that is mostly carried copies. A full disk would otherwise have them copied again without end. */
import type { Clock } from "../../base/loop/clock.ts";
import type { CommitLog } from "../log/commit_log.ts";

/** At this share of copies, three bytes are written for each byte that is freed. */
const MAX_SHARE = 0.75;
/** After this time, enough of the copies may have been delivered. */
const RETRY_MS = 3_600_000;

type Log = Pick<CommitLog, "minOffset" | "appendedOffset" | "fileBytes">;

export class CarriedBytes {
  readonly #log: Log;
  readonly #clock: Clock;
  /** By the number of the log file. */
  readonly #files = new Map<number, { bytes: number; readonly sinceMs: number }>();

  constructor(log: Log, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  add(physicalOffset: number, bytes: number): void {
    const number = this.#fileOf(physicalOffset);
    const file = this.#files.get(number);
    if (file === undefined) this.#files.set(number, { bytes, sinceMs: this.#clock.monotonicMs() });
    else file.bytes += bytes;
  }

  /** Whether recent copies fill the files that could be deleted, which are all but the last. */
  get fillsLog(): boolean {
    const { minOffset, appendedOffset, fileBytes } = this.#log;
    const [first, last] = [this.#fileOf(minOffset), this.#fileOf(appendedOffset)];
    let carriedBytes = 0;
    for (const [number, { bytes, sinceMs }] of this.#files) {
      if (number < first || this.#clock.monotonicMs() - sinceMs >= RETRY_MS) this.#files.delete(number);
      else if (number < last) carriedBytes += bytes;
    }
    return this.#files.has(first) && carriedBytes > MAX_SHARE * (last - first) * fileBytes;
  }

  #fileOf(offset: number): number {
    return Math.floor(offset / this.#log.fileBytes);
  }
}
