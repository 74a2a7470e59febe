// SPDX-License-Identifier: Apache-2.0
/** Reads of the source's queues for which a plain pull is not enough. */
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { inParallel } from "../base/loop/in_parallel.ts";
import { queryConsumeQueueRequest } from "../protocol/headers/admin_broker.ts";
import { viewMessageRequest } from "../protocol/headers/query.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { isDenial } from "../requests/answer.ts";
import { ask, askJson } from "../requests/ask.ts";
import { pullRecords } from "../requests/messages.ts";
import { maxOffset, minOffset } from "../requests/offsets.ts";

const POLL_MS = 500;
const MAX_COUNT = 32;
const MAX_BYTES = 256 << 10;

interface Entries {
  readonly queueData?: readonly { readonly physicOffset: number; readonly physicSize: number }[];
}

/**
 * Apache refuses pulls from the queues of delay levels beyond the 18th, which its topic does not list. It shows their
 * entries, though, and the record of each.
 */
export const readUnlisted: typeof pullRecords = async (master, from) => {
  const { topic, queueId, offset, maxCount, suspendMs } = from;
  const [min, max] = await Promise.all(
    [minOffset, maxOffset].map((end) => end(master, topic, queueId)),
  );
  const range = { minOffset: min, maxOffset: max };
  const nothing = { code: ResponseCode.PULL_NOT_FOUND, records: null, nextOffset: offset, ...range };
  if (offset < min || offset >= max) {
    if (suspendMs) await setTimeout(POLL_MS);
    return nothing;
  }
  const count = Math.min(maxCount, MAX_COUNT);
  const fields = queryConsumeQueueRequest.encode({ topic, queueId, index: offset, count, consumerGroup: "" });
  const { queueData = [] } = await askJson<Entries>(master, RequestCode.QUERY_CONSUME_QUEUE, fields) ?? {};
  const largestBytes = Math.max(...queueData.map(({ physicSize }) => physicSize));
  const entries = queueData.slice(0, Math.ceil(MAX_BYTES / largestBytes));
  const records = await inParallel(entries, async ({ physicOffset }) => {
    const viewed = { offset: physicOffset, topic, evenIfExpired: undefined, onlyIfQueued: undefined };
    return (await ask(master, RequestCode.VIEW_MESSAGE_BY_ID, viewMessageRequest.encode(viewed))).body!;
  });
  const nextOffset = offset + records.length;
  if (records.length === 0) return nothing;
  return { code: ResponseCode.SUCCESS, records: Buffer.concat(records), nextOffset, ...range };
};

/**
 * A retry topic also holds the retries of topics that are not mirrored, and that the mirror may not read. These are
 * passed over. @param readsAllTopics whether a refused record can't belong to a mirrored topic
 */
export function readingPermitted(readsAllTopics: () => boolean): typeof pullRecords {
  return async function read(master, from) {
    try {
      return await pullRecords(master, from);
    } catch (error) {
      if (!isDenial(error) || !readsAllTopics()) throw error;
      if (from.maxCount > 1) return await read(master, { ...from, maxCount: 1 });
      // A pull that finds no record fails only if the queue itself may not be read.
      const end = await pullRecords(master, { ...from, offset: Number.MAX_SAFE_INTEGER, suspendMs: 0 });
      if (from.offset >= end.maxOffset) throw error;
      return { ...end, records: null, nextOffset: from.offset + 1 };
    }
  };
}
