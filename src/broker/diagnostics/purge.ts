// SPDX-License-Identifier: Apache-2.0
/**
 * PURGE_TOPIC and DELETE_CONSUMER_OFFSETS: the ways to give up unconsumed messages. A purge is a time in the topic's
 * row, so it reaches slaves and backups with the table. The store hides what is older, and the tier deletes it.
 */
import { getLogger } from "@logtape/logtape";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { DeletedOffsets, PurgeRequest, PurgeResult } from "../../protocol/bodies/topic_storage.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isServiceReader } from "../../protocol/keep.ts";
import { isLiteParent } from "../../protocol/lite.ts";
import { DLQ_PREFIX, isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import { isBrokerGroup } from "../../protocol/topic_name.ts";
import type { Request } from "../../remoting/request.ts";
import { NO_READER } from "../retention/keep.ts";
import { isCompacted } from "../topics/compaction.ts";
import { OF_LETTERS } from "./dead_letters.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { positionOf } from "./positions.ts";
import { amountOf, type QueueRange, rangesOf } from "./topic_storage.ts";

const logger = getLogger(["rmq", "broker"]);

/** @throws ResponseError, UnreachableError */
export async function purgeTopic(
  diagnostics: Diagnostics,
  { topic, beforeMs: askedMs = Infinity, dryRun }: PurgeRequest,
  peer: string,
  { visibility }: Request,
): Promise<PurgeResult> {
  const { clock, store, topics } = diagnostics;
  requirePurgeable(diagnostics, topic);
  const latestMs = dryRun
    ? Math.max(clock.nowMs(), store.lastStoreTimestampMs)
    : await markLog(diagnostics, topic);
  const beforeMs = Math.min(askedMs, latestMs);
  const ranges: QueueRange[] = [];
  for (const { queueId } of rangesOf(store, topic)) {
    await store.retention.refresh(topic, queueId);
    const end = await store.offsetInTiers(topic, queueId, beforeMs, "LOWER") ??
      store.offsetByTime(topic, queueId, beforeMs, "LOWER");
    ranges.push({ queueId, from: store.minOffset(topic, queueId), end });
  }
  if (isDlqTopic(topic)) await diagnostics.decisions.update();
  const { count, bytes } = amountOf(store, topic, ranges);
  const losses = lossesIn(diagnostics, topic, ranges);
  const config = requirePurgeable(diagnostics, topic);
  let isUnsaved = false;
  if (!dryRun && beforeMs > (config.purgedBeforeMs ?? 0)) {
    isUnsaved = !topics.defineToFreeSpace({ ...config, purgedBeforeMs: beforeMs });
    logger.warn("{peer} has purged {count} messages of {topic}; unconsumed: {losses}", {
      peer,
      count,
      topic,
      losses,
    });
    for (const { queueId } of ranges) await store.retention.refresh(topic, queueId);
  }
  const shown = losses.filter(({ group }) => visibility.showsGroup(group));
  return {
    beforeMs,
    count,
    bytes,
    losses: shown,
    hidesGroups: shown.length < losses.length,
    ...isUnsaved && { isUnsaved },
  };
}

/** @throws ResponseError */
function requirePurgeable({ topics }: Diagnostics, topic: string): TopicConfig {
  const config = topics.table.get(topic);
  if (config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `the topic ${topic.slice(0, 255)} does not exist`);
  }
  if (topics.isSystemTopic(topic)) throw refused(`${topic} is the broker's own topic, and can't be purged`);
  if (isCompacted(config)) throw refused(`${topic} is compacted and keeps each key, so it can't be purged`);
  if (isLiteParent(config)) {
    throw refused(`${topic} has lite topics, and can't be purged; give it a retention`);
  }
  return config;
}

/**
 * Store times never decrease within a log. So a purge up to the time of a durable record hides no later message,
 * whatever the clock of this or the next master says. On a disk without any room, the last record must do.
 * @returns that time @throws ResponseError
 */
async function markLog({ store, decisions }: Diagnostics, topic: string): Promise<number> {
  if (store.refusalOf("state")?.reason === "DISK_FULL") return store.lastStoreTimestampMs;
  const recorded = decisions.record({ topic, group: NO_READER, queueId: 0 }, "skipped", []);
  const { lastStoreTimestampMs } = store;
  // Slaves whose disks are full confirm nothing, and must not prevent the purge that frees them.
  await recorded;
  return lastStoreTimestampMs;
}

/** A broadcasting group loses what its slowest member does. */
function lossesIn(diagnostics: Diagnostics, topic: string, ranges: readonly QueueRange[]) {
  const counts = new Map<string, number>();
  const letterCount = isDlqTopic(topic) ? openLetterCount(diagnostics, topic, ranges) : 0;
  if (letterCount > 0) counts.set(topic.slice(DLQ_PREFIX.length), letterCount);
  for (const reader of diagnostics.keep.readersOf(topic)) {
    if (reader === NO_READER) continue;
    let count = 0;
    for (const { queueId, end } of ranges) {
      const { floor, next, cursor } = positionOf(diagnostics, { topic, group: reader, queueId });
      count += Math.max(0, end - (cursor === undefined ? floor : next));
      for (const offset of cursor?.pending.keys() ?? []) if (offset >= floor && offset < end) count++;
    }
    const group = groupOfName(reader);
    if (count > (counts.get(group) ?? 0)) counts.set(group, count);
  }
  return Array.from(counts, ([group, count]) => ({ group, count }));
}

function openLetterCount({ decisions }: Diagnostics, topic: string, ranges: readonly QueueRange[]): number {
  let count = 0;
  for (const { queueId, from, end } of ranges) {
    count += Math.max(0, end - from);
    const settled = decisions.of({ topic, group: OF_LETTERS, queueId });
    for (const offset of settled.keys()) if (offset >= from && offset < end) count--;
  }
  return count;
}

/** @throws ResponseError */
export async function deleteOffsets(
  { offsets, clients, keep }: Diagnostics,
  { consumerGroup: group, topic }: { consumerGroup: string; topic: string },
  peer: string,
): Promise<DeletedOffsets> {
  if (isBrokerGroup(group) && !isServiceReader(group)) {
    throw refused("the broker's own groups keep their offsets");
  }
  if (clients.consumerGroup(group)?.subscriptions.has(topic)) {
    throw refused(`consumers of ${group} subscribe to ${topic}; stop them first`);
  }
  const names = offsets.groupsOf(topic).filter((name) => groupOfName(name) === group);
  for (const name of names) offsets.removeTopicOf(name, topic);
  const hadOffsets = keep.others?.release(topic, group) || names.length > 0;
  if (hadOffsets) {
    logger.info("{peer} has deleted the offsets of {group} in {topic}", { peer, group, topic });
  }
  return { hadOffsets };
}
