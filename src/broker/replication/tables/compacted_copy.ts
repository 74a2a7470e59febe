// SPDX-License-Identifier: Apache-2.0
/**
 * A broker whose log begins later than its peer's lacks the older keys of compacted topics. It pulls them from
 * the peer's copy. [RMQ MessageFetcher]
 */
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { isReadable } from "../../../protocol/bodies/topic_config.ts";
import type { CompactedTopics, CopyGap } from "../../../store/compaction/compacted_topics.ts";
import type { CommittedOffset } from "../../offsets/offset_table.ts";
import { missingQueueStarts, type NumberedStore } from "./queue_numbers.ts";
import type { Topics } from "../../topics/topics.ts";

export interface CompactingStore {
  readonly compacted: Pick<CompactedTopics, "topics" | "gaps" | "fill">;
}

/** Records are stored in parts of this size. */
const PART_BYTES = 1 << 20;

/** Stand-ins for consumer offsets, so that `missingQueueStarts` covers compacted queues that no group reads. */
export function compactedQueues(
  store: CompactingStore,
  topics: Pick<Topics, "get">,
): CommittedOffset[] {
  return store.compacted.topics().flatMap((topic) => {
    const { readQueueNums = 0, writeQueueNums = 0 } = topics.get(topic) ?? {};
    const length = Math.max(readQueueNums, writeQueueNums);
    return Array.from({ length }, (_, queueId) => ({ group: "", topic, queueId, offset: 1 }));
  });
}

/**
 * Fills the gaps as far as the peer has the messages.
 * @param limitMs a later call continues after this time
 * @throws the first error, after trying every queue
 */
export async function fetchCompacted(
  peer: Pick<MasterApi, "pull">,
  store: CompactingStore,
  clock: Clock,
  limitMs = Infinity,
): Promise<void> {
  const endMs = clock.monotonicMs() + limitMs;
  const failures: unknown[] = [];
  for (const gap of store.compacted.gaps()) {
    await fetchGap(peer, store, gap, () => clock.monotonicMs() < endMs).catch((error) =>
      failures.push(error)
    );
  }
  if (failures.length > 0) throw failures[0];
}

/** Whether the peer serves older keys that this store still lacks. @throws if the peer can't be asked */
export async function lacksCompacted(
  peer: Pick<MasterApi, "maxOffset">,
  store: CompactingStore & NumberedStore,
  topics: Pick<Topics, "get" | "has" | "table">,
): Promise<boolean> {
  const compacted = new Set(store.compacted.topics());
  if (compacted.size === 0 || store.minPhysicalOffset === 0) return false;
  const isServed = ({ topic, queueId }: { topic: string; queueId: number }) => {
    const config = topics.get(topic);
    return config !== undefined && isReadable(config.perm) && queueId < config.readQueueNums &&
      compacted.has(topic);
  };
  // An idle queue shows its gap only once it has been given its next offset.
  const idle = await missingQueueStarts(peer, compactedQueues(store, topics), store, topics);
  return [...idle, ...store.compacted.gaps()].some(isServed);
}

/** For a master that has fetched its log from a slave. @throws an error for the operator */
export async function restoreCompacted(
  { address, api }: { address: string; api: MasterApi },
  { store, topics, deletedTopics, clock }: {
    store: CompactingStore & NumberedStore;
    topics: Pick<Topics, "get" | "has" | "table">;
    deletedTopics: { readonly ends: ReadonlyMap<string, number> };
    clock: Clock;
  },
): Promise<void> {
  // The log has all messages of a topic that was recently recreated, and the slave may still have the old ones.
  const isRecreated = (topic: string) => (deletedTopics.ends.get(topic) ?? 0) > store.minPhysicalOffset;
  const queues = compactedQueues(store, topics).filter(({ topic }) => !isRecreated(topic));
  try {
    for (const start of await missingQueueStarts(api, queues, store, topics)) {
      store.startQueueAt(start.topic, start.queueId, start.nextOffset);
    }
    await fetchCompacted(api, store, clock);
  } catch (cause) {
    throw new Error(
      `the older messages of compacted topics can't be fetched from slave ${address}: ${messageOf(cause)}. ` +
        "Restart when the slave is reachable, or discard them with --give-up-slave-log",
      { cause },
    );
  }
}

async function fetchGap(
  peer: Pick<MasterApi, "pull">,
  { compacted }: CompactingStore,
  gap: CopyGap,
  hasTime: () => boolean,
): Promise<void> {
  let part: Uint8Array[] = [];
  let partBytes = 0;
  let next = gap.fromOffset;
  let stored = next;
  while (next < gap.endOffset && hasTime()) {
    const { records, nextBeginOffset } = await peer.pull(gap.topic, gap.queueId, next);
    if (nextBeginOffset <= next) break;
    next = nextBeginOffset;
    part.push(records);
    partBytes += records.length;
    if (partBytes < PART_BYTES) continue;
    await compacted.fill({ ...gap, fromOffset: stored }, part, next);
    [part, partBytes, stored] = [[], 0, next];
  }
  await compacted.fill({ ...gap, fromOffset: stored }, part, next);
}
