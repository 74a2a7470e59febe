// SPDX-License-Identifier: Apache-2.0
/** How much room a topic's messages take, and GET_TOPIC_STORAGE. */
import type { Amount, BrokerTopicStorage } from "../../protocol/bodies/topic_storage.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isMirrorReader } from "../../protocol/keep.ts";
import type { Request } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { isStillSubscribed } from "../offsets/admin_offset.ts";
import { defaultRetentionMs } from "../retention/rules.ts";
import { isCompacted } from "../topics/compaction.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { lagOf, positionOf } from "./positions.ts";

/** For a whole topic; each queue gives at least one. */
const SIZE_SAMPLES = 16;

export interface QueueRange {
  readonly queueId: number;
  readonly from: number;
  readonly end: number;
}

/** All messages that a topic shows. */
export function rangesOf(store: MessageStore, topic: string): QueueRange[] {
  return store.queueIdsOf(topic).map((queueId) => (
    { queueId, from: store.minOffset(topic, queueId), end: store.maxOffset(topic, queueId) }
  ));
}

/** `logBytes` is the part that is still in the log. @throws I/O errors */
export function amountOf(
  store: MessageStore,
  topic: string,
  ranges: readonly QueueRange[],
): Amount & { readonly logBytes: number } {
  let [logCount, logBytes, tierCount] = [0, 0, 0];
  for (const { queueId, from, end } of ranges) {
    if (from >= end) continue;
    const logFrom = Math.min(end, Math.max(from, store.tiers?.firstInLog(topic, queueId) ?? 0));
    tierCount += logFrom - from;
    logCount += end - logFrom;
    logBytes += sampledBytes(
      store,
      topic,
      { queueId, from: logFrom, end },
      Math.ceil(SIZE_SAMPLES / ranges.length),
    );
  }
  const tierBytes = tierCount &&
    tierCount * (store.tiers!.archive.segmentIndex.meanBytesOf(topic) ?? logBytes / (logCount || 1));
  return { count: logCount + tierCount, bytes: Math.round(logBytes + tierBytes), logBytes };
}

function sampledBytes(
  store: MessageStore,
  topic: string,
  { queueId, from, end }: QueueRange,
  maxSamples: number,
): number {
  const sampleCount = Math.min(maxSamples, end - from);
  const step = (end - from) / sampleCount;
  let bytes = 0;
  for (let index = 0; index < sampleCount; index++) {
    const entry = store.queueEntry(topic, queueId, from + Math.floor(index * step));
    if (entry !== undefined) {
      bytes += step * entry.size / ("messageCount" in entry ? Number(entry.messageCount) : 1);
    }
  }
  return bytes;
}

export async function topicStorage(
  diagnostics: Diagnostics,
  { topic }: { topic: string },
  _peer: string,
  { visibility }: Request,
): Promise<BrokerTopicStorage> {
  const { store, topics, settings, keep } = diagnostics;
  const { count, bytes } = amountOf(store, topic, rangesOf(store, topic));
  const config = topics.get(topic);
  const ownMs = config && isCompacted(config) ? Infinity : store.retention.rules.msOf(topic);
  const ms = ownMs ?? store.tiers?.archive.lostRetentions.get(topic) ?? defaultRetentionMs(settings());
  return {
    count,
    bytes,
    retentionMs: Number.isFinite(ms) ? ms : undefined,
    isKeptUntilConsumed: ownMs === undefined && keep.keeps(topic) === true,
    unlisted: unlistedBacklogs(diagnostics, topic).filter(({ reader }) => visibility.showsGroup(reader)),
  };
}

function unlistedBacklogs(diagnostics: Diagnostics, topic: string): BrokerTopicStorage["unlisted"] {
  const { store, keep, clients } = diagnostics;
  const readers = [...new Set(keep.readersOf(topic).map(groupOfName))]
    .filter((reader) => isMirrorReader(reader) || !isStillSubscribed(clients, reader, topic));
  return readers.flatMap((reader) => {
    const count = store.queueIdsOf(topic)
      .reduce((sum, queueId) => sum + lagOf(positionOf(diagnostics, { topic, group: reader, queueId })), 0);
    return count > 0 ? { reader, count } : [];
  });
}
