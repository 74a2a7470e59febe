// SPDX-License-Identifier: Apache-2.0
/**
 * Finds where a member's log parts from its master's. Epochs propose the place and records decide it, because
 * epochs can be missing or wrong: a classic log has none, and Apache omits an epoch that starts where the
 * previous one did.
 */
import { Buffer } from "node:buffer";
import type { OldLog } from "../../../../store/checkpoint/set_aside.ts";
import type { MasterProbe } from "../types.ts";
import { commonEnd, describeEpochs, type Epoch, type EpochHistory } from "./epochs.ts";

export interface ComparedLog {
  readonly minPhysicalOffset: number;
  readonly writtenOffset: number;
  readonly logFileBytes: number;
  /** The last record that ends at or before `offset`. @throws I/O errors */
  recordBefore(offset: number): { readonly physicalOffset: number; readonly totalBytes: number } | undefined;
  readWrittenRecord(physicalOffset: number): Uint8Array | undefined;
}

export interface MasterLog extends EpochHistory, Pick<MasterProbe, "record"> {
  readonly minOffset: number;
}

export type Divergence =
  /** The logs are equal up to `offset`. `isSurprise`: the epochs promised more. */
  | { readonly offset: number; readonly isSurprise: boolean }
  | { readonly problem: string; readonly expired?: OldLog };

const START_ANEW = "stop this broker, move its store away and start it again";

/** The local log must not be empty. Rejects if either log can't be read. */
export async function findDivergence(
  log: ComparedLog,
  epochs: readonly Epoch[],
  master: MasterLog,
): Promise<Divergence> {
  const ownEnd = log.writtenOffset;
  const floor = Math.max(log.minPhysicalOffset, master.minOffset);
  const limit = Math.min(ownEnd, master.endOffset);
  const proposed = commonEnd({ epochs, endOffset: ownEnd }, master);
  const guess = proposed ?? limit;
  if (guess < floor) {
    const problem =
      `the two logs agree up to offset ${guess} at most, and the log before offset ${floor} has ` +
      "expired on one broker";
    // A master with a shorter log of other epochs may have started with an empty store by mistake.
    return proposed === undefined && ownEnd > master.endOffset
      ? { problem: `${problem}. To copy the master's log, ${START_ANEW}` }
      : { problem, expired: { sharedOffset: proposed ?? 0, endOffset: ownEnd } };
  }
  const comparison = new Comparison(log, master, floor);
  const isRight = await comparison.isEqualUpTo(guess) &&
    (guess === limit || !await comparison.isSameAt(guess));
  const offset = isRight ? guess : await comparison.search(limit);
  const isExplained = proposed !== undefined || (epochs.length > 0 && offset > floor);
  if (offset === ownEnd || isExplained) return { offset, isSurprise: offset < (proposed ?? ownEnd) };
  return {
    problem:
      `from offset ${offset} on, this log has messages that the master lacks, and no epoch shows that ` +
      `they were unacknowledged (epochs here: ${describeEpochs(epochs.slice(-5))}; there: ` +
      `${describeEpochs(master.epochs.slice(-5))}). To discard them, ${START_ANEW}`,
  };
}

/** A record holds its offset, time and broker, so logs with the same record are equal up to its end. */
class Comparison {
  readonly #log: ComparedLog;
  readonly #master: MasterLog;
  /** One of the logs has no records before this offset. */
  readonly #floor: number;

  constructor(log: ComparedLog, master: MasterLog, floor: number) {
    this.#log = log;
    this.#master = master;
    this.#floor = floor;
  }

  async isSameAt(offset: number): Promise<boolean> {
    const ours = this.#log.readWrittenRecord(offset);
    const theirs = ours && await this.#master.record(offset);
    return theirs !== undefined && Buffer.compare(ours!, theirs) === 0;
  }

  async isEqualUpTo(offset: number): Promise<boolean> {
    const last = this.#recordBefore(offset);
    if (last === undefined) return offset === this.#floor;
    if (!await this.isSameAt(last.start)) return false;
    if (last.end === offset) return true;
    // The rest of the file is filler here, and must be on the master too.
    return offset % this.#log.logFileBytes === 0 && await this.#master.record(last.end) === undefined;
  }

  /** The end of the last common record before `limit`, by bisection. */
  async search(limit: number): Promise<number> {
    let common = this.#floor;
    for (let low = common, high = limit; low < high;) {
      const middle = Math.ceil((low + high) / 2);
      const record = this.#recordBefore(middle);
      if (record !== undefined && record.end > common) {
        if (!await this.isSameAt(record.start)) {
          high = record.end - 1;
          continue;
        }
        common = record.end;
      }
      low = middle;
    }
    return common;
  }

  #recordBefore(offset: number): { start: number; end: number } | undefined {
    const record = this.#log.recordBefore(offset);
    if (record === undefined || record.physicalOffset < this.#floor) return undefined;
    return { start: record.physicalOffset, end: record.physicalOffset + record.totalBytes };
  }
}
