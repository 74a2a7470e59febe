// SPDX-License-Identifier: Apache-2.0
/** `%RETRY%group` mixes topics, so the retries of a deleted topic stay in it, and pulls pass over them. */
import { wasDeleted } from "../../protocol/message/copies.ts";
import { decodeRecord } from "../../protocol/message/record.ts";
import { mapRecords } from "../../protocol/message/records.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import type { GetResult } from "../../store/types.ts";

/** @param deletionEnds see `wasDeleted` */
export function withoutDeletedRetries(
  topic: string,
  result: GetResult,
  deletionEnds: ReadonlyMap<string, number>,
): GetResult {
  if (deletionEnds.size === 0 || result.status !== "FOUND" || !isRetryTopic(topic)) return result;
  const all = mapRecords(result.records, (bytes, at) => bytes.subarray(at, at + bytes.readInt32BE(at)));
  const records = all.filter((bytes) => {
    const record = decodeRecord(bytes, 0, false);
    return typeof record === "string" || !wasDeleted(record, deletionEnds);
  });
  if (records.length === all.length) return result;
  return {
    ...result,
    status: records.length === 0 ? "NO_MATCHED_MESSAGE" : "FOUND",
    records,
    messageCount: records.length,
    byteCount: records.reduce((sum, { length }) => sum + length, 0),
  };
}
