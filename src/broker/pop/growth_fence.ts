// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps the order of message groups when their topic gains queues. A group can move only from an old queue to a new
 * one (`protocol/fifo_queue.ts`). So a message in a new queue waits until the consumer group has finished the earlier
 * messages that the old queues had at the growth.
 */
import type { Clock } from "../../base/loop/clock.ts";
import type { Growth, TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { ROUTE_POLL_MS } from "../../protocol/client_timing.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Cursors } from "./cursors/cursors.ts";

export interface GrowthFenceParts {
  readonly clock: Clock;
  readonly store: Pick<MessageStore, "minOffset" | "maxOffset" | "offsetByTime" | "queueEntry">;
  readonly cursors: Pick<Cursors, "floorOf">;
}

/** For each old queue: the offset from which no message belongs to a group that has moved. */
const endOffsets = new WeakMap<Growth, readonly number[]>();

export class GrowthFence {
  readonly #parts: GrowthFenceParts;
  readonly #topic: string;
  readonly #group: string;
  #growths: readonly Growth[] = [];

  /** Undefined if no queue has to wait. */
  static of(
    parts: GrowthFenceParts,
    { topicName, growths }: TopicConfig,
    group: string,
  ): GrowthFence | undefined {
    if (growths === undefined) return undefined;
    const fence = new GrowthFence(parts, topicName, group);
    // Producers with a stale route may yet add messages while the pop waits for the disk.
    fence.#growths = growths.filter((growth) =>
      fence.#isRecent(growth) || fence.#oldestBefore(growth) < Infinity
    );
    return fence.#growths.length > 0 ? fence : undefined;
  }

  private constructor(parts: GrowthFenceParts, topic: string, group: string) {
    this.#parts = parts;
    this.#topic = topic;
    this.#group = group;
  }

  /** Whether messages of the queue may have to wait. */
  holds(queueId: number): boolean {
    return this.#growths.some((growth) => hasAdded(growth, queueId));
  }

  /** The physical offset from which the queue's messages wait. */
  limitOf(queueId: number): number {
    return Math.min(
      ...this.#growths.filter((one) => hasAdded(one, queueId)).map((one) => this.#oldestBefore(one)),
    );
  }

  /** The physical offset of the oldest unfinished message whose group may have moved. */
  #oldestBefore(growth: Growth): number {
    const { store, cursors } = this.#parts;
    const topic = this.#topic;
    return this.#endsOf(growth).reduce((oldest, end, queueId) => {
      const floor = Math.max(cursors.floorOf(topic, this.#group, queueId), store.minOffset(topic, queueId));
      // A message without an entry has left the log for another tier.
      return floor < end
        ? Math.min(oldest, store.queueEntry(topic, queueId, floor)?.physicalOffset ?? 0)
        : oldest;
    }, Infinity);
  }

  #endsOf(growth: Growth): readonly number[] {
    const { store } = this.#parts;
    const each = (endOf: (queueId: number) => number) =>
      Array.from({ length: growth.fromCount }, (_, id) => endOf(id));
    if (this.#isRecent(growth)) return each((queueId) => store.maxOffset(this.#topic, queueId));
    const ends = endOffsets.get(growth) ??
      each((queueId) => store.offsetByTime(this.#topic, queueId, growth.timeMs + ROUTE_POLL_MS, "LOWER"));
    endOffsets.set(growth, ends);
    return ends;
  }

  #isRecent({ timeMs }: Growth): boolean {
    return this.#parts.clock.nowMs() <= timeMs + ROUTE_POLL_MS;
  }
}

function hasAdded({ fromCount, toCount }: Growth, queueId: number): boolean {
  return queueId >= fromCount && queueId < toCount;
}
