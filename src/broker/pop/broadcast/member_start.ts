// SPDX-License-Identifier: Apache-2.0
/**
 * Decides where a member of a broadcasting group starts in a topic: at the time when its client joined. That time
 * comes with each pop, so all masters agree on it without asking each other.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import type { TopicConfig } from "../../../protocol/bodies/topic_config.ts";
import { broadcasts, isReadByEach } from "../../../protocol/broadcast.ts";
import { PopInitMode, type PopRequest } from "../../../protocol/headers/pop.ts";
import { popRetryTopicV1, popRetryTopicV2 } from "../../../protocol/message/retry_topic.ts";
import { POP_FROM, popFromMs } from "../../../protocol/pop_start.ts";
import type { Groups } from "../../groups/groups.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../../offsets/offset_table.ts";
import { isCompacted } from "../../topics/compaction.ts";
import type { Cursors } from "../cursors/cursors.ts";
import { firstSince, type GroupStartsOptions } from "../group_starts.ts";
import type { BroadcastMember, Members } from "./members.ts";

/** Covers the way of the pop to the broker. */
const MARGIN_MS = 1000;
/** An old client that is new in a topic, or that was forgotten, must not get all messages since its start. */
const MAX_AGE_MS = 300_000;

export interface MemberStartOptions {
  readonly clock: Clock;
  readonly store: GroupStartsOptions["log"];
  readonly topics: { get(topic: string): TopicConfig | undefined };
  readonly groups: Pick<Groups, "get">;
  readonly offsets: Pick<ConsumerOffsets, "queuesOf">;
  readonly cursors: Cursors;
  readonly members: Members;
}

type Joining =
  & Pick<PopRequest, "consumerGroup" | "receiver" | "joinedTime" | "bornTime">
  & Partial<Pick<PopRequest, "initMode">>;

/** Whether each member pops the topic by itself. */
export function isBroadcast({ groups }: Pick<MemberStartOptions, "groups">, topic: string, group: string) {
  return broadcasts(groups.get(group)) && isReadByEach(topic, group);
}

/**
 * Gives the member that pops an offset in every queue of the topic and its retry topics, if cursors can be changed.
 * @param sentMs when the request was sent, by the monotonic clock
 * @returns the member's name; undefined if it can't start yet
 * @throws ResponseError
 */
export function startMember(
  options: MemberStartOptions,
  config: TopicConfig,
  request: Joining,
  sentMs: number,
): string | undefined {
  const { topics, offsets, cursors, members } = options;
  const { topicName: topic } = config;
  const member = members.join(request.consumerGroup, request.receiver);
  const { group, name } = member;
  if (offsets.queuesOf(name, topic) === undefined) {
    if (!cursors.isWritable) return undefined;
    startInTopic(options, config, member, startMsOf(options, config, request, sentMs));
  }
  for (const retryTopic of [popRetryTopicV1(topic, group), popRetryTopicV2(topic, group)]) {
    const retryConfig = topics.get(retryTopic);
    if (retryConfig === undefined || offsets.queuesOf(name, retryTopic) !== undefined) continue;
    if (!cursors.isWritable) return undefined;
    startInRetries(options, retryConfig, group, topic);
  }
  return name;
}

function startInTopic(
  { store, cursors, members }: MemberStartOptions,
  { topicName: topic, readQueueNums }: TopicConfig,
  { group, name }: BroadcastMember,
  timeMs: number,
): void {
  // What the group had left to do when it began to broadcast goes to its first member.
  const isFirst = members.of(group, topic).length === 0;
  const starts = Array.from({ length: readQueueNums }, (_, queueId) => {
    const left = isFirst ? cursors.floorOf(topic, group, queueId) : NO_OFFSET;
    const offset = left === NO_OFFSET ? firstSince(store, topic, queueId, timeMs) : left;
    return Math.min(offset, store.maxOffset(topic, queueId));
  });
  starts.forEach((offset, queueId) => cursors.open({ topic, group: name, queueId }, offset));
  if (isFirst) members.follow(group, topic);
}

/**
 * A retry topic holds resent dead letters, and the retries from when the group shared. A member gets those that the
 * slowest one has not finished. All members of `origin` start together, so that a quick one takes none from the others.
 */
function startInRetries(
  { store, offsets, cursors, members }: MemberStartOptions,
  { topicName: topic, readQueueNums }: TopicConfig,
  group: string,
  origin: string,
): void {
  const counted = members.counted(group, topic).map(({ name }) => name);
  const readers = counted.length > 0 ? counted : [group];
  const starting = members.of(group, origin).filter(({ name }) => !offsets.queuesOf(name, topic));
  for (let queueId = 0; queueId < readQueueNums; queueId++) {
    const floor = Math.min(...readers.map((name) => cursors.floorOf(topic, name, queueId)));
    const offset = Math.min(Math.max(0, floor), store.maxOffset(topic, queueId));
    for (const { name } of starting) cursors.open({ topic, group: name, queueId }, offset);
  }
  members.follow(group, topic);
}

function startMsOf(
  { clock, groups }: MemberStartOptions,
  config: TopicConfig,
  { consumerGroup, joinedTime, bornTime, initMode }: Joining,
  sentMs: number,
): number {
  if (initMode === PopInitMode.MIN || isCompacted(config)) return 0;
  const sentTimeMs = clock.nowMs() - Math.ceil(clock.monotonicMs() - sentMs);
  // Both times of the request are by its sender's clock.
  const ageMs = joinedTime === undefined ? 0 : (bornTime || sentTimeMs) - joinedTime;
  const joinedMs = sentTimeMs - Math.min(Math.max(0, ageMs), MAX_AGE_MS) - MARGIN_MS;
  const fromMs = popFromMs(groups.get(consumerGroup)?.attributes.get(POP_FROM)) ?? Infinity;
  return fromMs < joinedMs ? fromMs : joinedMs;
}
