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

/** A slave's write path: appends and writes the bytes of its master's log. */
export class LogCopy {
  readonly #options: LogCopyOptions;

  constructor(options: LogCopyOptions) {
    this.#options = options;
  }

  /**
   * Appends bytes from one of the master's log files, in memory; see `ReplicaAppender`.
   * @throws ReplicaError, StoreRefusedError; a failed append discards any partial record
   */
  append(physicalOffset: number, bytes: Buffer): void {
    const { refusal, replica, failures, appender } = this.#options;
    refusal.check("copy");
    try {
      replica.append(physicalOffset, bytes);
    } catch (error) {
      replica.dropUnfinished();
      throw error instanceof ReplicaError ? error : failures.onWriteFailed(error);
    } finally {
      appender.lastStoreTimestampMs = Math.max(appender.lastStoreTimestampMs, replica.storeTimestampMs);
    }
  }

  /** Writes now instead of at the end of the turn. @throws StoreRefusedError; unwritten data is discarded */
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
