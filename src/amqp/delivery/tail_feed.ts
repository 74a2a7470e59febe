// SPDX-License-Identifier: Apache-2.0
/**
 * The feed of a non-durable subscription or a temporary destination. It gets every queue of a topic from where
 * it ended at the start. Nothing is stored for it. It follows the topic's `Tail`; a slow subscriber lags in the
 * log, not in memory, and reads on its own until it has caught up.
 */
import { maxOffset, offsetByTime } from "../../requests/offsets.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import type { Master } from "../channel.ts";
import type { Context } from "../context.ts";
import type { Filter } from "../selector/selector.ts";
import type { Requirement } from "../selector/selector_index.ts";
import { Feed } from "./feed.ts";
import type { Polls, PollTarget } from "./polls.ts";
import type { Batch, Follower, Tail } from "./tails.ts";

export class TailFeed extends Feed implements Follower {
  readonly #tail: Tail;
  readonly #filter: Filter | undefined;
  readonly #polls: Polls;
  /** The queues in which it is where the tail is. */
  readonly #followed = new Set<string>();
  /** By queue: its next offset, in the others that it has located. */
  readonly #offsets = new Map<string, number>();
  readonly #sinceMs = this.context.clock.nowMs();

  constructor(
    context: Context,
    tail: Tail,
    filter?: Filter,
    readonly requirement: Requirement | undefined = undefined,
  ) {
    super(context, undefined);
    this.#tail = tail;
    this.#filter = filter;
    this.#polls = tail.newPolls({
      wantedCount: ({ key }) => this.#followed.has(key) ? 0 : this.wantedCount(),
      prepare: (target, isStart) => this.#locate(target, isStart),
      fetch: (target, maxCount, waitMs) => this.#fetch(target, maxCount, waitMs),
    });
    tail.add(this);
  }

  get room(): number {
    return this.wantedCount();
  }

  /** Messages that are sent after this has resolved are delivered. If it rejects, the feed is closed. */
  async start(masters: readonly Master[]): Promise<void> {
    try {
      await Promise.all([this.#polls.start(masters), this.#tail.polls.start(masters)]);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  async refresh(): Promise<boolean> {
    return (await Promise.all([this.#polls.refresh(), this.#tail.polls.refresh()])).includes(true);
  }

  override tick(): void {
    if (this.consumerCount > 0) void this.#polls.discover();
    super.tick();
  }

  override close(): void {
    super.close();
    this.#tail.remove(this);
  }

  onBatch({ queue, fromOffset, nextOffset, messages }: Batch): void {
    const own = this.#offsets.get(queue);
    const isJoining = own !== undefined && own >= fromOffset && own <= nextOffset;
    if (!isJoining && !this.#followed.has(queue)) return;
    const wanted = this.#matching(
      isJoining ? messages.filter(({ queueOffset }) => queueOffset >= own) : messages,
    );
    const left = wanted.splice(wanted.length === 0 ? 0 : this.wantedCount());
    this.#moveTo(queue, left[0]?.queueOffset ?? nextOffset);
    if (wanted.length > 0) this.offer(wanted.map((message) => this.hold(message)));
  }

  protected poll(): void {
    if (this.wantedCount() === 0) return;
    this.#polls.poll();
    this.#tail.polls.poll();
  }

  #matching(messages: readonly ReceivedMessage[]): ReceivedMessage[] {
    return messages.filter((message) => this.#filter?.(message, message.reconsumeTimes) ?? true);
  }

  #moveTo(queue: string, offset: number): void {
    if (this.#tail.isAt(queue, offset)) {
      this.#offsets.delete(queue);
      this.#followed.add(queue);
    } else {
      this.#offsets.set(queue, offset);
      this.#followed.delete(queue);
    }
    if (this.#offsets.size === 0 || this.isClosed) this.#tail.apart.delete(this);
    else this.#tail.apart.add(this);
  }

  async #locate({ key, master, queueId }: PollTarget, isStart: boolean): Promise<void> {
    if (this.#followed.has(key) || this.#offsets.has(key)) return;
    const queue = [this.context.cluster.peer(master.address), this.#tail.topic, queueId] as const;
    this.#moveTo(key, await (isStart ? maxOffset(...queue) : offsetByTime(...queue, this.#sinceMs)));
    this.dispatchSoon();
  }

  async #fetch(target: PollTarget, maxCount: number, waitMs: number): Promise<boolean> {
    const { queue, fromOffset, nextOffset, messages } = await this.#tail.read(
      target,
      this.#offsets.get(target.key)!,
      maxCount,
      waitMs,
    );
    // The tail or a refresh may have brought the same messages.
    if (this.#offsets.get(queue) !== fromOffset) return true;
    if (messages.length > 0 && this.wantedCount() === 0) return false;
    this.#moveTo(queue, nextOffset);
    this.offer(this.#matching(messages).map((message) => this.hold(message)));
    return nextOffset !== fromOffset;
  }
}
