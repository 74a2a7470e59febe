// SPDX-License-Identifier: Apache-2.0
/** Narrows a pop to the messages that its user may read. The others stay leased, so the next pop gets later ones. */
import { mapRecords } from "../../protocol/message/records.ts";
import type { PopResult } from "./pop_message.ts";

export type MayRead = (record: Uint8Array) => boolean;

export function singleRecords(records: readonly Uint8Array[]): Uint8Array[] {
  return mapRecords(records, (bytes, at) => bytes.subarray(at, at + bytes.readInt32BE(at)));
}

/** Not for an ordered pop. @returns undefined if nothing is left */
export function readablePart(result: PopResult, mayRead: MayRead): PopResult | undefined {
  const records = singleRecords(result.records);
  const verdicts = records.map(mayRead);
  if (!verdicts.includes(false)) return result;
  if (!verdicts.includes(true)) return undefined;
  let index = 0;
  const queues = result.queues?.map((queue) => ({
    ...queue,
    offsets: queue.offsets.filter(() => verdicts[index++]),
  }));
  return {
    ...result,
    records: records.filter((_, at) => verdicts[at]),
    queues: queues?.filter(({ offsets }) => offsets.length > 0),
  };
}
