// SPDX-License-Identifier: Apache-2.0
/**
 * Decides where a member of a broadcasting group starts in a topic: at the time when its client joined. That time
 * comes with each pop, so all masters agree on it without asking each other.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import type { TopicConfig } from "../../../protocol/bodies/topic_config.ts";
import { broadcasts, isReadByEach } from "../../../protocol/broadcast.ts";
import { PopInitMode, type PopRequest } from "../../../protocol/headers/pop.ts";
import { popRetryTopicsOf } from "../../../protocol/message/copies.ts";
import { POP_FROM, popFromMs } from "../../../protocol/pop_start.ts";
import type { Groups } from "../../groups/groups.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../../offsets/offset_table.ts";
import { isCompacted } from "../../topics/compaction.ts";
import type { GroupQueue } from "../cursors/cursor.ts";
import type { Leased } from "../cursors/lease.ts";
import type { Cursors } from "../cursors/cursors.ts";
import { firstSince } from "../../queue_records.ts";
import type { GroupStartsOptions } from "../group_starts.ts";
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
  // This may read the journal, and so find members and offsets that the saved table lacks.
  const { isWritable } = cursors;
  const member = members.join(request.consumerGroup, request.receiver);
  const { group, name } = member;
  if (offsets.queuesOf(name, topic) === undefined) {
    if (!isWritable) return undefined;
    startInTopic(options, config, member, request, sentMs);
  }
  for (const retryTopic of popRetryTopicsOf(topic, group)) {
    const retryConfig = topics.get(retryTopic);
    if (retryConfig === undefined || offsets.queuesOf(name, retryTopic) !== undefined) continue;
    if (!isWritable) return undefined;
    startInRetries(options, retryConfig, group, topic);
  }
  return name;
}

function startInTopic(
  options: MemberStartOptions,
  config: TopicConfig,
  { group, name }: BroadcastMember,
  request: Joining,
  sentMs: number,
): void {
  const { clock, store, cursors, members } = options;
  const { topicName: topic, readQueueNums } = config;
  const queueIds = Array.from({ length: readQueueNums }, (_, queueId) => queueId);
  // What the group had left to do when it began to broadcast goes to its first member.
  const isFirst = members.of(group, topic).length === 0;
  if (isFirst) {
    const offsets = queueIds.map((queueId) => cursors.nextOf(topic, group, queueId));
    members.noteTakeover(group, topic, { timeMs: clock.nowMs(), offsets });
  }
  const joinedMs = joinedMsOf(options, request, sentMs);
  const timeMs = Math.min(joinedMs, historyMsOf(options, config, request));
  // A client that was there while the group shared must not get again what the group got then.
  const takeover = members.takeoverOf(group, topic);
  const wasThere = takeover !== undefined && joinedMs + MARGIN_MS < takeover.timeMs;
  const popped = wasThere && !isCompacted(config) ? takeover.offsets : [];
  for (const queueId of queueIds) {
    const queue = { topic, group: name, queueId };
    if (isFirst && cursors.floorOf(topic, group, queueId) !== NO_OFFSET) takeOver(options, queue, [group]);
    else {
      const offset = Math.max(firstSince(store, topic, queueId, timeMs), popped[queueId] ?? 0);
      cursors.open(queue, Math.min(offset, store.maxOffset(topic, queueId)));
    }
  }
  if (isFirst) members.follow(group, topic);
}

/** Gives a member exactly the messages of a queue that one of the `readers`, a group or members, has not finished. */
function takeOver(options: MemberStartOptions, queue: GroupQueue, readers: readonly string[]): void {
  const { clock, store, cursors } = options;
  const { topic, queueId } = queue;
  const nexts = readers.map((name) => Math.max(0, cursors.nextOf(topic, name, queueId)));
  const next = Math.min(store.maxOffset(topic, queueId), ...nexts);
  const theirs = readers.flatMap((name) => cursors.find(topic, name, queueId) ?? []);
  // The earlier holders can't acknowledge for this member, so their leases end, and cost no attempt.
  const ended = { dueMs: clock.monotonicMs(), isSuspended: true, renewalMs: 0, inherited: undefined };
  const leases = [...new Map(theirs.flatMap(({ pending }) => [...pending]))]
    .filter(([offset]) => offset < next)
    .sort(([one], [other]) => one - other)
    .map(([offset, lease]): Leased => [offset, { ...lease, ...ended }]);
  const cursor = cursors.open(queue, leases[0]?.[0] ?? next);
  if (leases.length === 0) return;
  cursor.isOrdered = theirs[0].isOrdered;
  cursors.lease(cursor, next, leases);
}

/**
 * A retry topic holds resent dead letters, and the retries from when the group shared. A member gets those that
 * another has not finished. All members of `origin` start together, so that a quick one takes none from the others.
 */
function startInRetries(
  options: MemberStartOptions,
  { topicName: topic, readQueueNums }: TopicConfig,
  group: string,
  origin: string,
): void {
  const { offsets, members } = options;
  const counted = members.counted(group, topic).map(({ name }) => name);
  const readers = counted.length > 0 ? counted : [group];
  const starting = members.of(group, origin).filter(({ name }) => !offsets.queuesOf(name, topic));
  for (let queueId = 0; queueId < readQueueNums; queueId++) {
    for (const { name } of starting) takeOver(options, { topic, group: name, queueId }, readers);
  }
  members.follow(group, topic);
}

/** The time from which the request or the group asks for earlier messages; Infinity if neither does. */
function historyMsOf({ groups }: MemberStartOptions, config: TopicConfig, request: Joining): number {
  if (request.initMode === PopInitMode.MIN || isCompacted(config)) return 0;
  return popFromMs(groups.get(request.consumerGroup)?.attributes.get(POP_FROM)) ?? Infinity;
}

function joinedMsOf(
  { clock }: MemberStartOptions,
  { joinedTime, bornTime }: Joining,
  sentMs: number,
): number {
  const sentTimeMs = clock.nowMs() - Math.ceil(clock.monotonicMs() - sentMs);
  // Both times of the request are by its sender's clock.
  const ageMs = joinedTime === undefined ? 0 : (bornTime || sentTimeMs) - joinedTime;
  return sentTimeMs - Math.min(Math.max(0, ageMs), MAX_AGE_MS) - MARGIN_MS;
}
