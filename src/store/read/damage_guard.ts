// SPDX-License-Identifier: Apache-2.0
/** How readers and recovery hand damage over to `store/repair`. */
import type { Buffer } from "node:buffer";
import { plausibleLength } from "../log/record_head.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { StoreCorruptError } from "../types.ts";

export interface LogRange {
  readonly startOffset: number;
  readonly endOffset: number;
}

export interface EntryPlace {
  readonly queue: AnyQueue;
  readonly queueOffset: number;
}

/** What may be damaged: a range of the log, a queue entry, or either. */
export interface Suspect {
  readonly range?: LogRange;
  /** What the reader expects there: exactly one record, or the start of any. It may be mistaken. */
  readonly expected?: "record" | "boundary";
  readonly entry?: EntryPlace | undefined;
}

export interface DamageGuard {
  /** Starts a repair. Returns only if the reader need not wait for one. @throws RepairPendingError */
  hold(suspect: Suspect): void;
  /** `hold`, for a reader that walks the log and finds no record where the previous one has ended. */
  holdWalkAt(offset: number): void;
}

/** A later read may succeed. Its `code` makes readers treat it like a bad sector: see `isMediumError`. */
export class RepairPendingError extends Error {
  override name = "RepairPendingError";
  readonly code = "EBADMSG";

  /** @param attempt resolves when the running attempt has ended */
  constructor(place: string, reason: string | undefined, readonly attempt?: Promise<void>) {
    super(`${place} is damaged, and waits for its repair${reason === undefined ? "" : `: ${reason}`}`);
  }
}

/** Damage in a range of the log has stopped recovery. */
export class LogDamageError extends StoreCorruptError {
  constructor(readonly range: LogRange, file: string, message: string, options?: { cause?: unknown }) {
    super(file, message, options);
  }
}

/** A record that is not as expected. If its head in `bytes` agrees with the entry, that entry is sound. */
export function recordSuspect(
  { physicalOffset, size }: { physicalOffset: number; size: number },
  bytes: Buffer | undefined,
  entry: EntryPlace | undefined,
): Suspect {
  const agrees = bytes !== undefined && plausibleLength(bytes, physicalOffset) === size;
  const range = { startOffset: physicalOffset, endOffset: physicalOffset + size };
  return { range, expected: "record", entry: agrees ? undefined : entry };
}
