// SPDX-License-Identifier: Apache-2.0
/**
 * A slave may follow a master only if its log is a prefix of the master's. Both logs are append-only, so it
 * is enough to find the slave's last record at the same offset on the master.
 *
 * A diverged log is never truncated: it may hold acknowledged messages that the master has lost.
 */
import { Buffer } from "node:buffer";
import type { OldLog } from "../../../store/checkpoint/set_aside.ts";
import type { MasterProbe, ReplicaLog } from "./types.ts";

/**
 * The offset at which to resume, or the reason not to. `expired`: the master has deleted the part at which this log
 * could continue, so the slave must copy anew.
 */
export type Comparison =
  | { fits: true; startOffset: number; masterEnd: number }
  | { fits: false; problem: string; expired?: OldLog };

export interface ComparisonOptions {
  store: ReplicaLog;
  probe: MasterProbe;
  /** An empty slave starts at the master's last file instead of its first. */
  startAtLastFile: boolean;
  /** The logs did not match at the last comparison. */
  wasRefused: boolean;
}

const HAS_MORE =
  "The slave may hold acknowledged messages that the master has lost, so its log is not truncated. To keep " +
  "the master's log, stop this slave, move its store away and start it again. To keep the slave's log, stop " +
  "the master and start it with a copy of this slave's store";

/** The slave's log must be fully flushed. @throws if the master is unreachable */
export async function compareWithMaster(options: ComparisonOptions): Promise<Comparison> {
  const { store, probe, startAtLastFile, wasRefused } = options;
  const { minOffset, endOffset } = await probe.range();
  const own = store.maxPhysicalOffset;
  if (own === store.minPhysicalOffset) {
    // Check now: a mismatch would otherwise surface when the first file is full, possibly days later.
    const { logFileBytes } = store;
    const theirs = await probe.logFileBytes() ?? logFileBytes;
    if (theirs !== logFileBytes) {
      return mismatch(
        `mappedFileSizeCommitLog is ${logFileBytes} here and ${theirs} on the master: it must be the same`,
      );
    }
    const first = startAtLastFile ? endOffset - endOffset % logFileBytes : minOffset;
    // An empty log that already has a start offset can only continue there.
    const canResume = own > 0 && own >= minOffset && own <= endOffset;
    return { fits: true, startOffset: canResume ? own : first, masterEnd: endOffset };
  }
  if (own > endOffset) {
    return mismatch(`this slave's log ends at offset ${own}, its master's at ${endOffset}. ${HAS_MORE}`);
  }
  if (own < minOffset && !wasRefused) {
    return {
      fits: false,
      problem:
        `this slave's log ends at offset ${own}, and its master has deleted everything before ${minOffset}`,
      expired: { sharedOffset: 0, endOffset: own },
    };
  }
  const resume: Comparison = { fits: true, startOffset: own, masterEnd: endOffset };
  const last = store.lastRecordOffset;
  if (last < minOffset) {
    // The master has just deleted the file that held the last record.
    if (!wasRefused) return resume;
    return mismatch(`the two logs had diverged, and the master has deleted the common range. ${HAS_MORE}`);
  }
  const ours = store.readRecord(last);
  if (ours === undefined) throw new Error(`this slave's last record, at offset ${last}, can't be read`);
  const theirs = await probe.record(last);
  if (theirs !== undefined && Buffer.compare(ours, theirs) === 0) return resume;
  return mismatch(
    `this slave's last message, at offset ${last}, is ${theirs === undefined ? "not" : "different"} in its ` +
      `master's log: the two logs have diverged. ${HAS_MORE}`,
  );
}

function mismatch(problem: string): Comparison {
  return { fits: false, problem };
}
