// SPDX-License-Identifier: Apache-2.0
import { type Clock, sleep } from "../../../base/loop/clock.ts";

/** The replicated log. */
export interface HeldLog {
  readonly writtenOffset: number;
  /** Resolves when all earlier writes are durable. @throws if a flush has failed */
  flush(): Promise<void>;
}

/** How long to wait for the log, which always lags slightly under load. */
const WAIT_MS = 200;
const POLL_MS = 10;

/**
 * Defers a master's progress table until the local log holds the messages it refers to. If the master is lost
 * first, its latest work is repeated rather than skipped.
 */
export class DeferredTable<T> {
  readonly #log: HeldLog;
  readonly #clock: Clock;
  #waiting: { value: T; endOffset: number } | undefined;

  constructor(log: HeldLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  /**
   * @param endOffset the end of the master's log, queried after `value`
   * @returns the newest value that the flushed log covers, if any: `value` or a deferred one
   * @throws on an I/O error
   */
  async acceptWhenCaughtUp(value: T, endOffset: number): Promise<T | undefined> {
    await this.waitForLog(endOffset);
    const newest = { value, endOffset };
    const held = [newest, this.#waiting].find((offered) =>
      offered !== undefined && offered.endOffset <= this.#log.writtenOffset
    );
    // Keep a deferred value until the log covers it: under load the log never covers the newest one.
    if (held === newest) this.#waiting = undefined;
    else if (held !== undefined || this.#waiting === undefined) this.#waiting = newest;
    if (held === undefined) return undefined;
    await this.#log.flush();
    return held.value;
  }

  /**
   * For a caller that applies the newest value itself if the flushed log covers it. The deferred value is then
   * dropped. @throws on an I/O error
   */
  async skipIfCaughtUp(endOffset: number): Promise<boolean> {
    if (!await this.waitForLog(endOffset)) return false;
    this.#waiting = undefined;
    await this.#log.flush();
    return true;
  }

  /** Drops the deferred value, which would undo progress that this broker makes on its own. */
  forget(): void {
    this.#waiting = undefined;
  }

  /** Waits briefly. @returns whether the log has reached `endOffset` */
  async waitForLog(endOffset: number): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < WAIT_MS && this.#log.writtenOffset < endOffset; waitedMs += POLL_MS) {
      await sleep(this.#clock, POLL_MS);
    }
    return this.#log.writtenOffset >= endOffset;
  }
}
