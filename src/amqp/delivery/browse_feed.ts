// SPDX-License-Identifier: Apache-2.0
/** The feed of a queue browser: the messages that no consumer has, without taking them. */
import { sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { pull } from "../../requests/messages.ts";
import { maxOffset } from "../../requests/offsets.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { popRetryTopicV1, popRetryTopicV2 } from "../../protocol/message/retry_topic.ts";
import type { Master } from "../channel.ts";
import { committedOffset, findConsumed } from "../cluster/reads.ts";
import type { Context } from "../context.ts";
import type { Filter } from "../selector/selector.ts";
import { Feed } from "./feed.ts";
import type { GroupFeed } from "./group_feed.ts";

const BATCH_COUNT = 32;
const RETRY_MS = 100;

/** A part of a queue. */
interface Range {
  readonly master: Master;
  readonly group: string;
  readonly topic: string;
  readonly queueId: number;
  offset: number;
  readonly endOffset: number;
}

export class BrowseFeed extends Feed {
  /** Messages that the queue's feed has popped but not delivered. */
  #popped: ReceivedMessage[] = [];
  #ranges: Range[] = [];
  #fetching: Promise<boolean> | undefined;
  readonly #onError: (error: unknown) => void;

  /** @param onError an incomplete list must not look like the whole queue */
  constructor(context: Context, filter: Filter | undefined, onError: (error: unknown) => void) {
    super(context, filter);
    this.#onError = onError;
  }

  /** Fixes what is browsed. @param queue the queue's feed on this broker, if it has one */
  async start(
    masters: readonly Master[],
    topic: string,
    group: string,
    queue: GroupFeed | undefined,
  ): Promise<void> {
    const places = masters.flatMap((master) => [
      ...[popRetryTopicV1(topic, group), popRetryTopicV2(topic, group)].map((topic) => ({
        master,
        topic,
        queueId: 0,
      })),
      ...Array.from({ length: master.readQueueCount }, (_, queueId) => ({ master, topic, queueId })),
    ]);
    this.#ranges = await Promise.all(places.map(async ({ master, topic, queueId }) => {
      const peer = this.context.cluster.peer(master.address);
      const offset = await committedOffset(peer, { consumerGroup: group, topic, queueId }) ?? 0;
      return { master, group, topic, queueId, offset, endOffset: await maxOffset(peer, topic, queueId) };
    }));
    if (queue === undefined) return;
    // Apache and older versions commit a pop only when its checkpoint is stored.
    for (const range of this.#ranges) {
      range.offset = Math.max(range.offset, queue.poppedUpTo(range.master.name, range.topic, range.queueId));
    }
    this.#popped = queue.waitingMessages();
  }

  /** A browser takes an empty drain for the end of the queue. */
  override get maxSearchMs(): number {
    return Infinity;
  }

  refresh(): Promise<boolean> {
    this.#fetching ??= this.#fetch().then((messages) => {
      this.#fetching = undefined;
      if (messages !== undefined) this.offer(messages.map((message) => this.hold(message)));
      return messages !== undefined;
    });
    return this.#fetching;
  }

  protected poll(): void {
    if (this.#popped.length + this.#ranges.length > 0 && this.wantedCount() > 0) void this.refresh();
  }

  /** Undefined at the end. */
  async #fetch(): Promise<ReceivedMessage[] | undefined> {
    if (this.#popped.length > 0) return this.#popped.splice(0, BATCH_COUNT);
    this.#ranges = this.#ranges.filter(({ offset, endOffset }) => offset < endOffset);
    const [range] = this.#ranges;
    if (range === undefined || this.isClosed) return undefined;
    try {
      const peer = this.context.cluster.peer(range.master.address);
      const { topic, queueId, offset } = range;
      const { code, messages, nextOffset } = await pull(peer, {
        topic,
        queueId,
        offset,
        maxCount: BATCH_COUNT,
      });
      const isAtEnd = code === ResponseCode.PULL_NOT_FOUND;
      // A congested connection gets no messages, and must ask again.
      if (nextOffset === range.offset && !isAtEnd) await sleep(this.context.clock, RETRY_MS);
      range.offset = isAtEnd || nextOffset < range.offset ? range.endOffset : nextOffset;
      // A crash takes the group's offsets back, before messages that commits have consumed.
      const consumed = await findConsumed(peer, range.group, messages) ?? [];
      return messages.filter(({ queueOffset }, at) =>
        queueOffset < range.endOffset && !consumed.includes(at)
      );
    } catch (error) {
      this.#ranges = [];
      this.#onError(new Error(`can't browse ${range.topic} on ${range.master.name}: ${messageOf(error)}`));
      return undefined;
    }
  }
}
