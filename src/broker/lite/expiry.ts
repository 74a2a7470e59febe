// SPDX-License-Identifier: Apache-2.0
/**
 * Deletes lite topics that have had no message for `lite.topic.expiration`, and those of deleted parents.
 *
 * A child that is created again starts at offset 0, so its old consumer offsets must never outlive its queue.
 * They are removed durably first; if a message arrives meanwhile, they are put back and the child stays.
 * [RMQ AbstractLiteLifecycleManager]
 */
import { getLogger } from "@logtape/logtape";
import { eachSliced, pauseMsAfter } from "../../base/loop/slices.ts";
import { expirationMinutesOf, isLiteParent } from "../../protocol/lite.ts";
import { setTimeout } from "node:timers/promises";
import type { LiteTopicIndex } from "./lite_topic_index.ts";
import type { LiteOptions } from "./options.ts";

const logger = getLogger(["rmq", "broker"]);

/** Children per flush of the offsets. They deliver nothing until all of them are settled. */
const BATCH_COUNT = 128;

interface Doomed {
  readonly parent: string;
  readonly queue: string;
  readonly endOffset: number;
  readonly positions: readonly (readonly [group: string, offset: number])[];
}

export class Expiry {
  readonly #options: LiteOptions;
  readonly #children: LiteTopicIndex;
  readonly #onKept: (parent: string, queue: string) => void;
  readonly #startMs: number;
  #sweeping: Promise<void> | undefined;
  #isStopped = false;

  constructor(
    options: LiteOptions,
    children: LiteTopicIndex,
    onKept: (parent: string, queue: string) => void,
  ) {
    this.#options = options;
    this.#children = children;
    this.#onKept = onKept;
    this.#startMs = options.clock.monotonicMs();
  }

  /** Never rejects. */
  sweep(): Promise<void> {
    this.#sweeping ??= this.#sweep()
      .catch((error) => logger.error("expired lite topics can't be deleted, will retry: {error}", { error }))
      .finally(() => {
        this.#sweeping = undefined;
      });
    return this.#sweeping;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#sweeping;
  }

  async #sweep(): Promise<void> {
    for (const parent of this.#children.parents()) {
      const expired: string[] = [];
      await eachSliced(this.#options.clock, this.#children.queuesOf(parent), (queue) => {
        if (this.#isExpired(parent, queue)) expired.push(queue);
      });
      const countBefore = this.#children.countOf(parent);
      for (let at = 0; at < expired.length && !this.#isStopped; at += BATCH_COUNT) {
        await this.#delete(parent, expired.slice(at, at + BATCH_COUNT));
      }
      const count = countBefore - this.#children.countOf(parent);
      if (count > 0) logger.info("deleted {count} expired lite topics of {parent}", { count, parent });
    }
  }

  #isExpired(parent: string, queue: string): boolean {
    if (this.#isStopped) return false;
    const { store, topics, offsets, deletedTopics, pop, clock, settings } = this.#options;
    const { liteMinLifetimeMs, brokerRole } = settings();
    const endOffset = store.maxOffset(queue, 0);
    const groups = offsets.groupsOf(queue);
    // A slave follows once it has copied the removal of the offsets.
    if (store.nextOffset(queue, 0) !== endOffset || (brokerRole === "SLAVE" && groups.length > 0)) {
      return false;
    }
    const isEmpty = this.#children.firstOffset(parent, queue) >= endOffset;
    const config = topics.get(parent);
    if (isEmpty && deletedTopics.ends.has(parent)) return true;
    const minutes = isLiteParent(config) ? expirationMinutesOf(config) : -1;
    // Consumers need time to catch up after an outage.
    if (minutes <= 0 || clock.monotonicMs() - this.#startMs < liteMinLifetimeMs) return false;
    if (groups.some((group) => pop.isBlocked(queue, group, 0))) return false;
    const storedMs = this.#children.lastStoredMs(parent, queue);
    return storedMs < 0 ? isEmpty : clock.nowMs() - storedMs > Math.max(minutes * 60_000, liteMinLifetimeMs);
  }

  async #delete(parent: string, queues: readonly string[]): Promise<void> {
    const { store, offsets, clock, pop } = this.#options;
    const { frozen } = this.#children;
    const doomed = queues.filter((queue) => this.#isExpired(parent, queue)).map((queue): Doomed => {
      const positions = offsets.groupsOf(queue).map((group) =>
        [group, pop.cursors.floorOf(queue, group, 0)] as const
      );
      return { parent, queue, positions, endOffset: store.maxOffset(queue, 0) };
    });
    for (const { queue, positions } of doomed) {
      frozen.add(queue);
      if (positions.length > 0) offsets.removeTopic(queue);
    }
    try {
      await pop.cursors.flushMoves();
      await offsets.flush();
      // Each deletion costs several syncs.
      await eachSliced(
        clock,
        doomed,
        (child) => this.#deleteOne(child),
        (ms) => setTimeout(pauseMsAfter(ms)),
      );
    } finally {
      for (const { queue, positions } of doomed) {
        if (!frozen.delete(queue)) continue;
        for (const [group, offset] of positions) offsets.commit(group, queue, 0, offset);
        this.#onKept(parent, queue);
      }
    }
  }

  #deleteOne({ parent, queue, endOffset }: Doomed): void {
    const { store, offsets } = this.#options;
    const isUsed = store.nextOffset(queue, 0) !== endOffset || offsets.groupsOf(queue).length > 0;
    if (isUsed || this.#isStopped) return;
    // Before the deletion, which may fail half-way: the offsets must not come back then.
    this.#children.frozen.delete(queue);
    store.deleteTopic(queue);
    // A member that is away would keep the messages, and copy only the removal of their offsets.
    if (this.#options.settings().brokerRole !== "SLAVE") this.#options.deletedTopics.note(queue);
    this.#children.forget(parent, queue);
  }
}
