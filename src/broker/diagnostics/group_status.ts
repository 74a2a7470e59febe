// SPDX-License-Identifier: Apache-2.0
/** GET_GROUP_STATUS: counts what each group has left to do, and finds the message that holds it up. */
import { Slices } from "../../base/loop/slices.ts";
import {
  type BrokerGroupStatus,
  type GroupCounts,
  type GroupStatusList,
  type groupStatusRequest,
  type HeadMessage,
  type MemberStatus,
  suspicionOf,
} from "../../protocol/bodies/group_status.ts";
import { broadcasts, clientIdOfName } from "../../protocol/broadcast.ts";
import type { Fields, HeaderOf } from "../../protocol/header.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { dlqTopicOf, isRetryTopic, normalTopicOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { Visibility } from "../../protocol/visibility.ts";
import { messageAt } from "../queue_records.ts";
import { letterCounts } from "./dead_letters.ts";
import { deliveryAt, isFilteredOut, isOfMqtt, lockHolderOf, stateOf } from "./deliveries.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { isStranded, type Position, positionsOf } from "./positions.ts";

export async function groupStatuses(
  diagnostics: Diagnostics,
  { consumerGroup, topic, protocol }: HeaderOf<typeof groupStatusRequest>,
  visibility: Visibility,
): Promise<GroupStatusList> {
  if (protocol === "mqtt" && !consumerGroup) return { groups: await notableOfMqtt(diagnostics, visibility) };
  const { clock, groups, offsets, topics, clients, decisions, delayedCounts } = diagnostics;
  await Promise.all([decisions.update(), delayedCounts.update()]);
  const ofMqtt = consumerGroup && isOfMqtt(diagnostics, consumerGroup)
    ? await askMqtt(diagnostics, { consumerGroup })
    : [];
  if (ofMqtt.length > 0) return { groups: ofMqtt };
  const slices = new Slices(clock);
  const statuses: BrokerGroupStatus[] = [];
  for (
    const group of consumerGroup
      ? [consumerGroup]
      : [...groups.table.groups.keys()].filter(visibility.showsGroup)
  ) {
    const isUsed = clients.consumerGroup(group) !== undefined || offsets.topicsOf(group).length > 0 ||
      topics.has(dlqTopicOf(group));
    if (isUsed || (consumerGroup && groups.has(group))) {
      const status = await statusOf(diagnostics, group, topic, slices);
      const listsMembers = consumerGroup && status.isBroadcast;
      statuses.push(
        listsMembers ? { ...status, members: await membersOf(diagnostics, group, topic, slices) } : status,
      );
    }
    if (slices.isOver) await slices.pause();
  }
  if (consumerGroup || topic) return { groups: statuses };
  return { groups: [...statuses, ...await notableOfMqtt(diagnostics, visibility)] };
}

async function notableOfMqtt(diagnostics: Diagnostics, visibility: Visibility): Promise<BrokerGroupStatus[]> {
  return (await askMqtt(diagnostics, {})).filter(({ group }) =>
    isOfMqtt(diagnostics, group) && visibility.showsGroup(group)
  );
}

async function askMqtt({ protocols }: Diagnostics, fields: Fields): Promise<BrokerGroupStatus[]> {
  return await protocols.get("mqtt")?.administer?.(
    RequestCode.GET_GROUP_STATUS,
    fields,
  ) as BrokerGroupStatus[] ?? [];
}

async function statusOf(
  diagnostics: Diagnostics,
  group: string,
  wanted: string | undefined,
  slices: Slices,
): Promise<BrokerGroupStatus> {
  const { clients, groups, locks, delayedCounts, timers } = diagnostics;
  const online = clients.consumerGroup(group);
  const survey = new Survey(diagnostics);
  // Clients that broadcast keep their offsets themselves.
  for (const position of online?.isBroadcast ? [] : positionsOf(diagnostics, group)) {
    const { topic } = position;
    const names = [topic, normalTopicOf(topic, group), parseLiteQueue(topic)?.parent];
    if (!wanted || names.includes(wanted)) survey.add(position);
    if (slices.isOver) await slices.pause();
  }
  const config = groups.get(group);
  const { counts, isOrdered, isAtLimit } = survey;
  const isBroadcast = broadcasts(config);
  const mode = isBroadcast ? "pop" : survey.mode;
  return {
    group,
    ...counts,
    retrying: counts.retrying + (delayedCounts.counts.get(retryTopicOf(group)) ?? 0) +
      Math.max(0, timers.metrics()?.countOf(retryTopicOf(group)) ?? 0),
    dead: letterCounts(diagnostics, group).open,
    mode: online?.isBroadcast ? "broadcast" : mode,
    ...isBroadcast && { isBroadcast },
    isOrdered: isOrdered || locks.hasLiveLock(group),
    isPaused: config?.consumeEnable === false,
    isAtLimit,
    stranded: survey.stranded,
    quota: diagnostics.statistics.outcomes.quotaHolding(group, diagnostics.clock.monotonicMs()),
    memberCount: online?.members.length ?? 0,
    ...await survey.describeMessages(group),
  };
}

async function membersOf(
  diagnostics: Diagnostics,
  group: string,
  wanted: string | undefined,
  slices: Slices,
): Promise<MemberStatus[]> {
  const { clock, pop: { members } } = diagnostics;
  const statuses: MemberStatus[] = [];
  for (const member of members.of(group, wanted || undefined)) {
    const survey = new Survey(diagnostics);
    for (const position of positionsOf(diagnostics, member.name)) {
      if (position.topic === (wanted || position.topic)) survey.add(position);
    }
    const keptUntilMs = members.isPresent(member)
      ? undefined
      : clock.nowMs() + Math.round(members.leftMs(member));
    statuses.push({ clientId: member.clientId, ...survey.counts, keptUntilMs });
    if (slices.isOver) await slices.pause();
  }
  return statuses;
}

/** A head whose message has not been read. */
interface Candidate extends Omit<HeadMessage, "messageId" | "storedMs"> {
  readonly suspicion: number;
  readonly physicalOffset: number;
}

/** Sums up the queues of one group. */
class Survey {
  readonly counts: Omit<GroupCounts, "dead"> = { ready: 0, unacknowledged: 0, retrying: 0 };
  mode: "pull" | "pop" | undefined;
  isOrdered = false;
  isAtLimit = false;
  stranded: BrokerGroupStatus["stranded"];
  readonly #diagnostics: Diagnostics;
  #head: Candidate | undefined;
  #oldest: { position: Position; offset: number; physicalOffset: number } | undefined;

  constructor(diagnostics: Diagnostics) {
    this.#diagnostics = diagnostics;
  }

  add(position: Position): void {
    const { offsets, pop } = this.#diagnostics;
    const { topic, group, queueId, floor, next, end, cursor } = position;
    if (cursor !== undefined || pop.cursors.startMsOf(topic, group) !== undefined) this.mode = "pop";
    else if (offsets.pulled(group, topic, queueId) >= 0) this.mode ??= "pull";
    this.isOrdered ||= cursor?.isOrdered ?? false;
    if (floor >= end && !position.carriedCount) return;
    if (isStranded(this.#diagnostics, position)) {
      this.stranded = { topic, count: (this.stranded?.count ?? 0) + end - floor };
    }
    this.isAtLimit ||= cursor !== undefined && pop.reader.isFull(cursor);
    this.counts[isRetryTopic(topic) ? "retrying" : "ready"] += end - next;
    if (cursor === undefined) this.counts.unacknowledged += next - floor;
    const firstHeld = cursor === undefined
      ? (floor < next ? floor : undefined)
      : this.#countPending(position);
    if (firstHeld !== undefined) this.#noteHeld(position, firstHeld);
    if (floor < end) this.#noteHead(position);
  }

  /** Reads the two messages that the status names. */
  async describeMessages(group: string): Promise<Pick<BrokerGroupStatus, "head" | "oldestUnacknowledgedMs">> {
    const oldest = this.#oldest && await this.#read(this.#oldest.position, this.#oldest.offset);
    const oldestUnacknowledgedMs = oldest?.storeTimestampMs;
    if (this.#head === undefined) return { oldestUnacknowledgedMs };
    const { suspicion: _, physicalOffset: __, ...head } = this.#head;
    const record = await this.#read(head, head.offset);
    const properties = parseProperties(record?.properties ?? "");
    // A message that the group does not want wakes no long poll, and stays the first until the poll ends.
    if (
      record && head.state === "ready" &&
      isFilteredOut(this.#diagnostics, { group, topic: head.topic }, properties)
    ) {
      return { oldestUnacknowledgedMs };
    }
    const earlierAttempts = isRetryTopic(head.topic) ? record?.reconsumeTimes ?? 0 : 0;
    return {
      oldestUnacknowledgedMs,
      head: {
        ...head,
        messageId: properties.get(Property.UNIQ_KEY),
        storedMs: record?.storeTimestampMs ?? 0,
        attempts: head.attempts === undefined ? undefined : head.attempts + earlierAttempts,
      },
    };
  }

  /** @returns the offset of the first message that a consumer has */
  #countPending({ topic, floor, cursor }: Position): number | undefined {
    const nowMs = this.#diagnostics.clock.monotonicMs();
    let firstHeld: number | undefined;
    for (const [offset, lease] of cursor!.pending) {
      if (offset < floor && !this.#diagnostics.pop.leased.has(cursor!, offset)) continue;
      const state = stateOf(topic, lease, nowMs);
      this.counts[state]++;
      if (state === "unacknowledged") firstHeld ??= offset;
    }
    return firstHeld;
  }

  #noteHeld(position: Position, offset: number): void {
    const physicalOffset = this.#physicalOffsetOf(position, offset);
    if (physicalOffset < (this.#oldest?.physicalOffset ?? Infinity)) {
      this.#oldest = { position, offset, physicalOffset };
    }
  }

  #noteHead(position: Position): void {
    const { clock, stalls } = this.#diagnostics;
    const { topic, queueId, floor, next, end, cursor } = position;
    const delivery = deliveryAt(this.#diagnostics, position, floor);
    if (delivery === undefined) return;
    const { poppedMs = Infinity, ...known } = delivery;
    const head = {
      ...known,
      member: cursor && clientIdOfName(cursor.group),
      topic,
      queueId,
      offset: floor,
      // A message that has waited for a consumer has not been held for that long.
      sinceMs: known.attempts === 1 && poppedMs < Infinity
        ? poppedMs
        : Math.min(poppedMs, stalls.sinceMs(position)),
      isOrdered: cursor?.isOrdered ?? lockHolderOf(this.#diagnostics, position) !== undefined,
      laterCount: end - next + (cursor?.pending.size ?? next - floor) - 1,
    };
    const suspicion = suspicionOf(head, clock.nowMs());
    if (suspicion < (this.#head?.suspicion ?? 0)) return;
    const physicalOffset = this.#physicalOffsetOf(position, floor);
    if (suspicion === this.#head?.suspicion && physicalOffset >= this.#head.physicalOffset) return;
    this.#head = { ...head, suspicion, physicalOffset };
  }

  /** A message that is only in tiered storage is older than all others. */
  #physicalOffsetOf({ topic, queueId }: Position, offset: number): number {
    return this.#diagnostics.store.queueEntry(topic, queueId, offset)?.physicalOffset ?? 0;
  }

  /** An unreadable message may be the very reason, and must not hide the counts. */
  #read({ topic, queueId }: { topic: string; queueId: number }, offset: number) {
    return messageAt(this.#diagnostics.pop.leased, topic, queueId, offset).catch(() => undefined);
  }
}
