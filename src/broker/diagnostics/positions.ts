// SPDX-License-Identifier: Apache-2.0
/** Where a group is in its queues, whether it pulls or pops. */
import { boundTopicOf, isWildcardGroup, parseLiteQueue } from "../../protocol/lite.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { Groups } from "../groups/groups.ts";
import type { LiteTopics } from "../lite/lite_topics.ts";
import { consumedTopicsOf, isStillSubscribed } from "../offsets/admin_offset.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import type { PopConsumption } from "../pop/consumption.ts";
import type { Cursor, GroupQueue } from "../pop/cursors/cursor.ts";
import type { Topics } from "../topics/topics.ts";

export interface PositionSources {
  readonly store: MessageStore;
  readonly topics: Topics;
  readonly offsets: ConsumerOffsets;
  readonly clients: Clients;
  readonly pop: PopConsumption;
  readonly groups: Groups;
  readonly lite: Pick<LiteTopics, "subscribers" | "children">;
}

export interface Position extends GroupQueue {
  /** The first message that is not finished. */
  readonly floor: number;
  /** The first message that no consumer has got. */
  readonly next: number;
  readonly end: number;
  /** The unacknowledged messages before `floor`, which outlast their log file. */
  readonly carriedCount?: number;
  /** Undefined unless the group pops. */
  readonly cursor: Cursor | undefined;
}

/** The position of a broadcasting group is that of its slowest member. */
export function positionOf({ store, offsets, clients, pop }: PositionSources, queue: GroupQueue): Position {
  const { topic, group, queueId } = queue;
  const name = pop.members.slowestIn(topic, group, queueId);
  const cursor = pop.cursors.find(topic, name, queueId);
  const end = Math.max(0, store.maxOffset(topic, queueId));
  // A consumer commits its old offset until it learns of a reset.
  const reset = offsets.pendingReset(name, topic, queueId);
  const committed = cursor?.floor ?? reset ?? offsets.query(name, topic, queueId);
  const floor = Math.min(end, Math.max(0, store.minOffset(topic, queueId), committed));
  // What was pulled before the last consumer left, or before a reset, is delivered again.
  const isHeld = clients.consumerGroup(group) !== undefined && reset === undefined;
  const fetched = cursor?.next ?? (isHeld ? offsets.pulled(group, topic, queueId) : NO_OFFSET);
  const carriedCount = cursor !== undefined && cursor.floor < floor
    ? pop.leased.countBefore(cursor, floor)
    : 0;
  return {
    topic,
    group,
    queueId,
    floor,
    next: Math.min(end, Math.max(floor, fetched)),
    end,
    cursor,
    carriedCount,
  };
}

/** The messages before `next` that are not finished. */
export function pendingCountOf({ floor, next, cursor, carriedCount = 0 }: Position): number {
  return Math.min(cursor?.pending.size ?? Infinity, next - floor + carriedCount);
}

export function lagOf(position: Position): number {
  return position.end - position.next + pendingCountOf(position);
}

/** The positions of a broadcasting group's counted members; empty for other groups. */
export function memberPositions(sources: PositionSources, { topic, group, queueId }: GroupQueue): Position[] {
  return sources.pop.members.counted(group, topic)
    .map(({ name }) => positionOf(sources, { topic, group: name, queueId }));
}

/** The positions in all queues that count for the group's lag. */
export function* positionsOf(sources: PositionSources, group: string): Iterable<Position> {
  const { topics, clients, pop } = sources;
  const subscribed = liteQueuesOf(sources, group);
  if (subscribed !== undefined) {
    for (const topic of subscribed) yield positionOf(sources, { topic, group, queueId: 0 });
    return;
  }
  const consumed = consumedTopicsOf(sources, group);
  // After a failover, a new retry topic may have no offset until the next pop.
  const retries = consumed.filter((topic) => topics.has(topic))
    .map((topic) => pop.retries.retryTopicOf(topic, group));
  for (const topic of new Set([...consumed, ...retries])) {
    if (!isStillSubscribed(clients, group, topic)) continue;
    for (const queueId of queueIdsOf(sources, topic, group)) {
      yield positionOf(sources, { topic, group, queueId });
    }
  }
}

/**
 * A group keeps its offsets in lite topics that it has left, and has none in those that it has not reached.
 * @returns undefined if it has no lite topics, or no client tells which
 */
function liteQueuesOf({ groups, lite }: PositionSources, group: string): Iterable<string> | undefined {
  const config = groups.table.groups.get(group);
  const parent = boundTopicOf(config);
  if (parent === undefined) return undefined;
  return isWildcardGroup(config)
    ? lite.children.queuesOf(parent)
    : lite.subscribers.group(group)?.byQueue.keys();
}

/** Also the queues that consumers are not told of, if producers write to them or the group has begun them. */
function queueIdsOf({ topics, store, offsets }: PositionSources, topic: string, group: string): number[] {
  if (parseLiteQueue(topic) !== undefined) return [0];
  const config = topics.get(topic);
  if (config === undefined) return [];
  const length = Math.max(config.readQueueNums, config.writeQueueNums);
  const begun = store.queueIdsOf(topic).filter((id) =>
    id >= length && offsets.query(group, topic, id) !== NO_OFFSET
  );
  return [...Array.from({ length }, (_, queueId) => queueId), ...begun];
}

/** Whether no consumer will ever read this queue, because the topic has too few read queues. */
export function isStranded(
  { topics }: Pick<PositionSources, "topics">,
  { topic, queueId }: GroupQueue,
): boolean {
  return parseLiteQueue(topic) === undefined && queueId >= (topics.get(topic)?.readQueueNums ?? Infinity);
}
