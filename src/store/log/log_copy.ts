// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { ReplicaError, StoreRefusedError } from "../types.ts";
import type { Appender } from "./appender.ts";
import type { CommitLog } from "./commit_log.ts";
import type { LogFailures } from "./log_failures.ts";
import type { LogTurn } from "./log_turn.ts";
import type { Refusal } from "./refusal.ts";
import type { ReplicaAppender } from "./replica_appender.ts";

export interface LogCopyOptions {
  log: CommitLog;
  replica: ReplicaAppender;
  turn: Pick<LogTurn, "end">;
  refusal: Refusal;
  failures: Pick<LogFailures, "onWriteFailed">;
  appender: Pick<Appender, "lastStoreTimestampMs">;
}

/** The log as a copy of a master's: takes its bytes, and hands them to the kernel. */
export class LogCopy {
  readonly #options: LogCopyOptions;

  constructor(options: LogCopyOptions) {
    this.#options = options;
  }

  /**
   * Takes bytes of a master's log that lie within one file: exactly these, in place of own messages. Whole records
   * are checked and appended in memory; what is left of an unfinished one waits for its rest, which must come next.
   * An empty log begins where the first bytes say. `write` hands them on.
   * @throws ReplicaError where they can't stand there, StoreRefusedError; what waited is forgotten then
   */
  append(physicalOffset: number, bytes: Buffer): void {
    const { refusal, replica, failures, appender } = this.#options;
    refusal.check();
    try {
      replica.append(physicalOffset, bytes);
    } catch (error) {
      replica.dropUnfinished();
      throw error instanceof ReplicaError ? error : failures.onWriteFailed(error);
    } finally {
      appender.lastStoreTimestampMs = Math.max(appender.lastStoreTimestampMs, replica.storeTimestampMs);
    }
  }

  /**
   * Hands to the kernel what was appended, at once and not at the end of the turn.
   * @throws StoreRefusedError where it can't; the log then ends where it was written up to
   */
  write(): void {
    const { log, turn, refusal } = this.#options;
    const endOffset = log.appendedOffset;
    if (endOffset === log.writtenOffset) return;
    turn.end();
    if (log.writtenOffset === endOffset) return;
    const { reason, message } = refusal.now ??
      { reason: "WRITE_FAILED", message: "the log was not written" };
    throw new StoreRefusedError(reason, message);
  }
}
