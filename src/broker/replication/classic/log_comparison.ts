// SPDX-License-Identifier: Apache-2.0
/** Checks whether the local log and another broker's log share a history. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { LogExtent, MasterApi } from "../../../requests/master_api.ts";

const logger = getLogger(["rmq", "broker"]);

export interface ComparedStore {
  readonly minPhysicalOffset: number;
  readonly maxPhysicalOffset: number;
  /** @throws on an I/O error */
  readRecord(physicalOffset: number): Uint8Array | undefined;
}

/** Whether both logs hold the same record at an offset. Rejects if either log can't be read. */
export async function isSameAt(
  store: Pick<ComparedStore, "readRecord">,
  api: Pick<MasterApi, "record">,
  physicalOffset: number,
): Promise<boolean> {
  const ours = store.readRecord(physicalOffset);
  const theirs = ours && await api.record(physicalOffset);
  return theirs !== undefined && Buffer.compare(ours!, theirs) === 0;
}

/**
 * Compares the first record in the range that both logs cover. Each log starts at a file boundary, and so at
 * a record. Rejects if the other broker does not respond.
 * @returns undefined if there is no common record to compare
 */
export async function hasSameBeginning(
  store: ComparedStore,
  api: Pick<MasterApi, "record">,
  { minOffset, maxOffset }: LogExtent,
): Promise<boolean | undefined> {
  const firstCommon = Math.max(minOffset, store.minPhysicalOffset);
  if (firstCommon >= Math.min(maxOffset, store.maxPhysicalOffset)) return undefined;
  const theirs = await api.record(firstCommon);
  if (theirs === undefined) return undefined;
  try {
    const ours = store.readRecord(firstCommon);
    return ours && Buffer.compare(ours, theirs) === 0;
  } catch (error) {
    logger.warn("this log can't be compared with another broker's: {error}", { error });
    return undefined;
  }
}
