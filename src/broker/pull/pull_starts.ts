// SPDX-License-Identifier: Apache-2.0
/** Where a group that pulls starts in a queue without an offset, if its settings or its members decide that. */
import type { Clock } from "../../base/loop/clock.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { POP_FROM, popFromMs } from "../../protocol/pop_start.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { SubscribedTopic } from "../clients/group_subscriptions.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { StartQuery } from "../offsets/offset_requests.ts";
import { firstSince } from "../queue_records.ts";
import type { Keep } from "../retention/keep.ts";
import type { Topics } from "../topics/topics.ts";

export interface PullStartsParts {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly topics: Pick<Topics, "mappings" | "has">;
  readonly groups: Pick<Groups, "get">;
  readonly keep: Pick<Keep, "others">;
  readonly clients: Pick<Clients, "consumerGroup">;
  readonly offsets: Pick<ConsumerOffsets, "queuesOf" | "commit">;
}

export class PullStarts {
  readonly #parts: PullStartsParts;
  /** The topics in which a connected group has had no offset at all. Its first commits don't make it an old one. */
  readonly #newTopics = new WeakSet<SubscribedTopic>();

  constructor(parts: PullStartsParts) {
    this.#parts = parts;
  }

  /** @param usual the start of any other group @returns undefined to leave it to the client */
  startOf(
    { group, topic, queueId, connectionId }: StartQuery,
    usual: number | undefined,
  ): number | undefined {
    const { clock, store, topics, groups, clients, offsets, keep } = this.#parts;
    // The offsets of a static topic span several brokers.
    if (isRetryTopic(topic) || !topics.has(topic) || topics.mappings.get(topic) !== undefined) return usual;
    const online = clients.consumerGroup(group);
    const subscribed = online?.wanted.topic(topic);
    if (subscribed !== undefined && offsets.queuesOf(group, topic) === undefined) {
      this.#newTopics.add(subscribed);
    }
    const isEmpty = store.minOffset(topic, queueId) >= store.maxOffset(topic, queueId);
    if (isEmpty || online?.consumeFromWhere === "CONSUME_FROM_FIRST_OFFSET") return usual;
    // The group has read the topic on another set since before this queue's messages, which were kept for it.
    const elsewhereMs = keep.others?.of(topic).get(group);
    const minOffset = store.minOffset(topic, queueId);
    if (elsewhereMs !== undefined && firstSince(store, topic, queueId, elsewhereMs) <= minOffset) {
      return minOffset;
    }
    // Only the client knows its time, which moves with each restart: an old group must not use it in an added queue.
    if (online?.consumeFromWhere === "CONSUME_FROM_TIMESTAMP") {
      return subscribed !== undefined && this.#newTopics.has(subscribed) ? undefined : usual;
    }
    const fromMs = popFromMs(groups.get(group)?.attributes.get(POP_FROM)) ?? Infinity;
    if (fromMs < clock.nowMs()) return firstSince(store, topic, queueId, fromMs);
    // A program that pulls by itself reports the last offset, and may mean to start anywhere.
    const startsAtEnd = online?.hasConnection(connectionId) && (!online.isActive || subscribed?.isAdded);
    if (usual !== undefined || subscribed === undefined || !startsAtEnd) return usual;
    // During a deploy, a queue may get its first owner long after the group has subscribed.
    const offset = firstSince(
      store,
      topic,
      queueId,
      Math.min(subscribed.sinceMs + 1, elsewhereMs ?? Infinity),
    );
    offsets.commit(group, topic, queueId, offset);
    return offset;
  }
}
