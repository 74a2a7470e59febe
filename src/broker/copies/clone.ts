// SPDX-License-Identifier: Apache-2.0
/** A group that takes over another's offsets also needs its unfinished copies, whose originals lie before them. */
import { popRetryTopicsOf } from "../../protocol/message/copies.ts";
import { retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { asResponseError } from "../durability/put_outcome.ts";
import type { CopyParts } from "./parts.ts";
import { storeForPops, storeForPulls } from "./store_copy.ts";
import {
  carriedRetries,
  copiesIn,
  delayedMessages,
  recordsIn,
  type Unfinished,
  unfinishedIn,
  unfinishedRetries,
} from "./unfinished.ts";

/**
 * Call it in the turn in which the offsets are cloned: the source may be running.
 * @param topics those whose offsets were cloned
 * @throws ResponseError, and read errors
 */
export async function cloneCopies(
  parts: CopyParts,
  from: string,
  to: string,
  topics: ReadonlySet<string>,
): Promise<void> {
  if (from === to || topics.size === 0) return;
  const popped = unfinishedRetries(
    parts,
    from,
    [...topics].flatMap((topic) => popRetryTopicsOf(topic, from)),
  );
  const pulled = [...unfinishedRetries(parts, from, [retryTopicOf(from)]), ...delayedRetries(parts, from)];
  const leased = [...topics].flatMap((topic) => carriedLeases(parts, from, topic));
  let count = 0;
  try {
    pulled.push(await carriedRetries(parts, from));
    for (const [queues, storeCopy] of [[popped, storeForPops], [pulled, storeForPulls]] as const) {
      for (const queue of queues) {
        for await (const { record, origin } of copiesIn(parts, queue)) {
          if (origin === undefined || !topics.has(origin)) continue;
          storeCopy(parts, to, origin, record);
          count++;
        }
      }
    }
    for (const queue of leased) {
      for await (const record of recordsIn(parts, queue)) {
        storeForPops(parts, to, queue.topic, record);
        count++;
      }
    }
    if (count > 0) await parts.pop.cursors.flush();
  } catch (error) {
    throw asResponseError(error);
  }
}

/** No offset leads to an unacknowledged message whose log file is deleted. */
function carriedLeases(parts: CopyParts, group: string, topic: string): Unfinished[] {
  return parts.store.queueIdsOf(topic).map((queueId) => {
    const queue = unfinishedIn(parts, { topic, group, queueId });
    const start = parts.store.minOffset(topic, queueId);
    return { ...queue, pending: queue.pending.filter((offset) => offset < start), next: queue.end };
  });
}

function delayedRetries(parts: CopyParts, group: string): Unfinished[] {
  return parts.topics.has(retryTopicOf(group))
    ? delayedMessages(parts).map((one) => ({ ...one, group }))
    : [];
}
