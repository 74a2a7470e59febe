// SPDX-License-Identifier: Apache-2.0
/**
 * The one list of everything that needs old log files. A file is deleted once no holder needs it.
 *
 * On a master, a holder *carries* what it needs: it appends that again, as the kind "carry". The file goes only after
 * these copies are flushed and confirmed, so a crash or a failover leaves the original, the copy or both. A slave
 * can't append. It keeps the file until the need has ended or its master has deleted the same file.
 */
import { getLogger } from "@logtape/logtape";
import { type Clock, sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { Refusal } from "../log/refusal.ts";
import type { Appended } from "../types.ts";
import { CarriedBytes } from "./carried_bytes.ts";

const logger = getLogger(["rmq", "store"]);

const CONFIRMATION_TIMEOUT_MS = 3000;
const CONFIRMATION_POLL_MS = 10;
/** Copies stop before they take the room of consumers, so the disk is checked after this many bytes of them. */
const DISK_CHECK_BYTES = 4 << 20;

export interface LogHolder {
  /** What is kept, in the plural, for operators: "timed messages". */
  readonly name: string;
  /** Each member of a set meets this need by itself, outside the log. A slave then carries too. */
  readonly isPerMember?: boolean;
  /**
   * A log offset at or before the first needed record; Infinity if there is none. If it throws, the file stays.
   * @param isEarly the file has not expired, and would be deleted for space
   */
  firstNeededOffset(isEarly: boolean): number;
  /** Saves what it needs from the log before `endOffset`. If it rejects, the file stays, even on a full disk. */
  carryForward?(endOffset: number): Promise<void>;
}

/** Why the oldest log file stays, although it is due for deletion. */
export interface LogHold {
  /** The holder's name. */
  readonly holder: string;
  readonly reason: string;
  /** False if the holder only waits, as a slave does for its master. */
  readonly hasFailed: boolean;
  /** By the monotonic clock. */
  readonly sinceMs: number;
}

export interface LogHoldersOptions {
  readonly clock: Clock;
  readonly log: Pick<CommitLog, "minOffset" | "appendedOffset" | "flushedOffset" | "fileBytes">;
  readonly refusal: Pick<Refusal, "of">;
  readonly isCopy: () => boolean;
  /** Makes all appends so far durable. */
  readonly flush: () => Promise<void>;
  readonly confirmedOffset: () => number;
  readonly checkDisk: () => void;
}

export class LogHolders {
  hold: LogHold | undefined;
  /** The log before this offset is deleted, or about to be. A holder that begins to need a record of it must carry it at once. */
  leavingOffset = 0;
  /** On a slave: asks for the extent of the master's log. Undefined while there is no master. */
  askMaster: () => Promise<{ minOffset: number; maxOffset: number }> | undefined = () => undefined;
  readonly #options: LogHoldersOptions;
  readonly #holders = new Set<LogHolder>();
  readonly #carried: CarriedBytes;
  /** The end of the last copy in the log. */
  #carriedOffset = 0;
  #uncheckedBytes = 0;
  /** Why copies of the current file were not stored. */
  #loss: Error | undefined;
  /** The master's log when it had first deleted the file that this slave keeps. */
  #masterLog = { minOffset: 0, maxOffset: 0 };
  #isClosing = false;
  #abandonCarrying = () => {};

  constructor(options: LogHoldersOptions) {
    this.#options = options;
    this.#carried = new CarriedBytes(options.log, options.clock);
  }

  /** Holders carry in the order in which they were added. @returns a function that removes the holder */
  add(holder: LogHolder): () => void {
    this.#holders.add(holder);
    return () => void this.#holders.delete(holder);
  }

  /** Call for each append of the kind "carry". */
  onCarried({ physicalOffset, endOffset }: Pick<Appended, "physicalOffset" | "endOffset">): void {
    this.#carriedOffset = endOffset;
    this.#carried.add(physicalOffset, endOffset - physicalOffset);
    this.#uncheckedBytes += endOffset - physicalOffset;
    if (this.#uncheckedBytes < DISK_CHECK_BYTES) return;
    this.#uncheckedBytes = 0;
    this.#options.checkDisk();
  }

  /** Call when the records from `fromOffset` on were not stored. */
  onLoss(fromOffset: number, error: Error): void {
    if (fromOffset >= this.#carriedOffset) return;
    this.onRefused(error);
    // A failed write takes its records back. After a failed sync they stay, and are never flushed.
    this.#carriedOffset = Math.min(this.#carriedOffset, this.#options.log.appendedOffset);
  }

  /** Call when a copy was not stored. Its file stays, unless it is gone already. */
  onRefused(error: Error): void {
    this.#loss = error;
    this.leavingOffset = this.#options.log.minOffset;
  }

  /**
   * Frees the log before `endOffset` of all holders.
   * @param run runs work that may take long
   * @returns whether that part may be deleted; if not, `hold` says why
   */
  async release(
    endOffset: number,
    isEarly: boolean,
    run: <T>(work: () => Promise<T>) => Promise<T>,
  ): Promise<boolean> {
    const carriers: LogHolder[] = [];
    let name = "";
    this.#loss = undefined;
    this.leavingOffset = endOffset;
    try {
      for (const holder of this.#holders) {
        name = holder.name;
        if (holder.firstNeededOffset(isEarly) >= endOffset) continue;
        if (this.#options.isCopy() && !holder.isPerMember) {
          if (await run(() => this.#hasMasterDeleted(endOffset))) continue;
          return this.#keep(name, "this slave waits until its master has copied them forward", false);
        }
        if (holder.carryForward === undefined) return this.#keep(name, "they are still needed here", false);
        if (!holder.isPerMember && this.#carried.fillsLog) {
          return this.#keep(
            name,
            "waiting messages fill the log, so copying them would free no space",
            false,
          );
        }
        carriers.push(holder);
      }
      for (const holder of carriers) {
        name = holder.name;
        await run(() => this.#carry(holder, endOffset));
      }
      name = carriers.at(-1)?.name ?? this.hold?.holder ?? "waiting messages";
      await this.secureCopies();
    } catch (error) {
      return this.#keep(name, messageOf(error), true);
    }
    this.hold = undefined;
    return true;
  }

  /** Stops waiting for a holder: the slave that it waits for may never answer. */
  onClosing(): void {
    this.#isClosing = true;
    this.#abandonCarrying();
  }

  #carry(holder: LogHolder, endOffset: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const abandon = () => reject(new Error("the store is closing"));
      if (this.#isClosing) return abandon();
      // Work outside the log writes files, and must end before the store is released.
      if (!holder.isPerMember) this.#abandonCarrying = abandon;
      holder.carryForward!(endOffset).then(resolve, reject);
    });
  }

  /** Resolves once no crash and no failover can remove the copies so far. A holder awaits it before it forgets originals. */
  async secureCopies(): Promise<void> {
    const { clock, log, flush, confirmedOffset, isCopy } = this.#options;
    // A need may also have ended by a delivery, whose record must be durable and confirmed too.
    await flush().catch((error) => {
      if (log.flushedOffset < this.#carriedOffset) throw error;
    });
    if (this.#loss !== undefined) throw this.#loss;
    const endOffset = isCopy() ? 0 : log.flushedOffset;
    for (let waitedMs = 0; confirmedOffset() < endOffset; waitedMs += CONFIRMATION_POLL_MS) {
      const isOver = waitedMs >= CONFIRMATION_TIMEOUT_MS || this.#options.refusal.of("state") !== undefined;
      if (isOver) throw new Error("the slaves have not confirmed their copies");
      await sleep(clock, CONFIRMATION_POLL_MS);
    }
  }

  /**
   * Whether the master has deleted the file, and this slave has the copies or can't get them before it deletes.
   * In the second case the master has confirmed them without this slave, so no controller elects it.
   */
  async #hasMasterDeleted(endOffset: number): Promise<boolean> {
    const { log, refusal } = this.#options;
    if (this.#masterLog.minOffset < endOffset) {
      this.#masterLog = await this.askMaster()?.catch(() => undefined) ?? this.#masterLog;
    }
    const { minOffset, maxOffset } = this.#masterLog;
    return minOffset >= endOffset &&
      (log.appendedOffset >= maxOffset || refusal.of("copy")?.reason === "DISK_FULL");
  }

  #keep(holder: string, reason: string, hasFailed: boolean): false {
    const { clock, log } = this.#options;
    this.leavingOffset = log.minOffset;
    const before = this.hold;
    this.hold = { holder, reason, hasFailed, sinceMs: before?.sinceMs ?? clock.monotonicMs() };
    const isNew = before?.holder !== holder || before.reason !== reason;
    if (isNew && !this.#isClosing) {
      logger[hasFailed ? "warn" : "info"]("{hold}", { hold: describeHold(this.hold) });
    }
    return false;
  }
}

export function describeHold({ holder, reason }: LogHold): string {
  return `the oldest log file is kept for ${holder}: ${reason}`;
}
