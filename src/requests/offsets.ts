// SPDX-License-Identifier: Apache-2.0
/** Admin requests about consumer and queue offsets. */
import {
  type ConsumeStats,
  type ConsumeStatsList,
  decodeConsumeStats,
  decodeConsumeStatsList,
} from "../protocol/bodies/consume_stats.ts";
import {
  encodeResetTargets,
  type ResetEffect,
  resetEffectRequest,
  type ResetTargets,
} from "../protocol/bodies/reset_effect.ts";
import type { HeaderOf } from "../protocol/header.ts";
import { decodeResetOffset, type QueueOffsets } from "../protocol/bodies/reset_offset.ts";
import {
  brokerConsumeStatsRequest,
  cloneOffsetRequest,
  consumeStatsRequest,
  type ResetExtras,
  resetExtras,
  type ResetOffsetRequest,
  resetOffsetRequest,
} from "../protocol/headers/admin_offset.ts";
import {
  IS_RESET_FIELD,
  offsetResponse,
  queueRequest,
  searchOffsetRequest,
  updateOffsetRequest,
} from "../protocol/headers/offset.ts";
import { groupRequest } from "../protocol/headers/admin_group.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { type AdminPeer, ask, tryJson } from "./ask.ts";
import { groupConfigs } from "./groups.ts";
import { wholeOrInParts } from "./large_tables.ts";
import { asTextList } from "../protocol/bodies/json_fields.ts";
import { parseJsonObject } from "../protocol/java_json.ts";

/** A group's offsets in one topic, or by default in all that it consumes. */
export function consumeStats(broker: AdminPeer, group: string, topic?: string): Promise<ConsumeStats> {
  if (topic !== undefined) return askConsumeStats(broker, group, topic);
  return wholeOrInParts({
    whole: () => askConsumeStats(broker, group, ""),
    keys: () => topicsOfGroup(broker, group),
    part: (one) => askConsumeStats(broker, group, one),
    join: (parts) => ({
      consumeTps: parts.reduce((sum, { consumeTps }) => sum + consumeTps, 0),
      offsetTable: parts.flatMap(({ offsetTable }) => offsetTable),
    }),
  });
}

/** The topics in which a group has offsets, including its retry topics. */
export async function topicsOfGroup(broker: AdminPeer, group: string): Promise<string[]> {
  const { body } = await ask(broker, RequestCode.QUERY_TOPICS_BY_CONSUMER, groupRequest.encode({ group }));
  return asTextList(parseJsonObject(body).topicList);
}

async function askConsumeStats(broker: AdminPeer, group: string, topic: string): Promise<ConsumeStats> {
  const fields = consumeStatsRequest.encode({ consumerGroup: group, topic, topicList: "" });
  return decodeConsumeStats((await ask(broker, RequestCode.GET_CONSUME_STATS, fields)).body);
}

/**
 * The offsets of all groups. `pullOffset` may be missing, and a group's topics may come as one item.
 * @param isNeeded other groups are left out if they would cost a request
 */
export function allConsumeStats(
  broker: AdminPeer,
  isNeeded = (_group: string) => true,
): Promise<Pick<ConsumeStatsList, "groups">> {
  return wholeOrInParts({
    whole: () => askAllConsumeStats(broker),
    keys: async () => [...(await groupConfigs(broker)).keys()].filter(isNeeded),
    part: async (group) => [group, [await consumeStats(broker, group)]] as const,
    join: (groups) => ({ groups }),
  });
}

async function askAllConsumeStats(broker: AdminPeer): Promise<Pick<ConsumeStatsList, "groups">> {
  const fields = { ...brokerConsumeStatsRequest.encode({ isOrder: false }), ...ACCEPTS_PARTIAL };
  return decodeConsumeStatsList((await ask(broker, RequestCode.GET_BROKER_CONSUME_STATS, fields)).body);
}

/**
 * Resets a group's offsets. Apache 4.9 only forwards the request to consumers: it responds with
 * CONSUMER_NOT_ONLINE if none is connected, and with SYSTEM_ERROR if the group has never consumed.
 * @returns the new offsets
 */
export async function resetOffset(
  broker: AdminPeer,
  reset: ResetOffsetRequest,
  extras: ResetExtras = { keepsPending: undefined, passesRetries: undefined },
): Promise<QueueOffsets> {
  const fields = { ...resetOffsetRequest.encode(reset), ...resetExtras.encode(extras) };
  return decodeResetOffset((await ask(broker, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields)).body);
}

/** Undefined for Apache's brokers and older versions, whose resets never skip a retry when asked by this one. */
export function resetEffect(
  broker: AdminPeer,
  request: HeaderOf<typeof resetEffectRequest>,
  targets: ResetTargets,
): Promise<ResetEffect | undefined> {
  const fields = resetEffectRequest.encode(request);
  return tryJson(broker, RequestCode.GET_RESET_EFFECT, fields, encodeResetTargets(targets));
}

/** Commits one offset as a consumer would. Online consumers keep using their own. */
export async function writeOffset(
  broker: AdminPeer,
  { group, topic, queueId, offset }: { group: string; topic: string; queueId: number; offset: number },
  { isReset = false } = {},
): Promise<void> {
  const fields = updateOffsetRequest.encode({ consumerGroup: group, topic, queueId, commitOffset: offset });
  if (isReset) fields[IS_RESET_FIELD] = "true";
  await ask(broker, RequestCode.UPDATE_CONSUMER_OFFSET, fields);
}

/** Copies offsets from one group to another, in all topics if `topic` is undefined. */
export async function cloneOffsets(
  broker: AdminPeer,
  clone: { from: string; to: string; topic: string | undefined },
): Promise<void> {
  const fields = cloneOffsetRequest.encode({
    srcGroup: clone.from,
    destGroup: clone.to,
    topic: clone.topic ?? "",
    offline: true,
  });
  await ask(broker, RequestCode.CLONE_GROUP_OFFSET, fields);
}

export async function minOffset(broker: AdminPeer, topic: string, queueId: number): Promise<number> {
  // Brokers report -1 for an empty queue of inner batches.
  return Math.max(
    0,
    await offsetFrom(broker, RequestCode.GET_MIN_OFFSET, queueRequest.encode({ topic, queueId })),
  );
}

/** Offset of the next message. */
export function maxOffset(broker: AdminPeer, topic: string, queueId: number): Promise<number> {
  return offsetFrom(broker, RequestCode.GET_MAX_OFFSET, queueRequest.encode({ topic, queueId }));
}

/** Offset of the first message that was stored at or after a time. */
export function offsetByTime(
  broker: AdminPeer,
  topic: string,
  queueId: number,
  timestamp: number,
): Promise<number> {
  const fields = searchOffsetRequest.encode({ topic, queueId, timestamp, boundaryType: undefined });
  return offsetFrom(broker, RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, fields);
}

async function offsetFrom(broker: AdminPeer, code: number, fields: Record<string, string>): Promise<number> {
  return offsetResponse.decode((await ask(broker, code, fields)).fields).offset;
}
