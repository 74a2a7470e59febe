// SPDX-License-Identifier: Apache-2.0
/** Reads the end of a topic once for all its non-durable subscribers on this broker. */
import { pull } from "../../requests/messages.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import type { Master } from "../channel.ts";
import type { Context } from "../context.ts";
import { type Requirement, SelectorIndex } from "../selector/selector_index.ts";
import { MAX_FETCH_COUNT } from "./feed.ts";
import { type PollOptions, Polls, type PollTarget } from "./polls.ts";

const POLL_MS = 15_000;

/** The messages of one queue, from `fromOffset` up to `nextOffset`. */
export interface Batch {
  /** The key of a `PollTarget`. */
  readonly queue: string;
  readonly fromOffset: number;
  readonly nextOffset: number;
  readonly messages: readonly ReceivedMessage[];
}

export interface Follower {
  readonly requirement: Requirement | undefined;
  /** How many messages it can take now. */
  readonly room: number;
  /** Called for a batch that may have messages for it, and for every batch while it is apart. */
  onBatch(batch: Batch): void;
}

export class Tail {
  /** Followers that read a queue on their own, because they are behind or ahead. */
  readonly apart = new Set<Follower>();
  readonly polls: Polls;
  readonly #context: Context;
  readonly #followers = new Set<Follower>();
  readonly #index = new SelectorIndex<Follower>();
  /** By queue: the offset of the next batch. */
  readonly #offsets = new Map<string, number>();

  constructor(context: Context, readonly topic: string, readonly tag: string | undefined) {
    this.#context = context;
    this.polls = this.newPolls({
      wantedCount: ({ key }) => this.#offsets.has(key) ? this.#room() : 0,
      prepare: () => Promise.resolve(),
      fetch: (target, maxCount, waitMs) => this.#fetch(target, maxCount, waitMs),
    });
  }

  get isEmpty(): boolean {
    return this.#followers.size === 0;
  }

  add(follower: Follower): void {
    this.#followers.add(follower);
    this.#index.add(follower, follower.requirement);
  }

  remove(follower: Follower): void {
    this.#followers.delete(follower);
    this.apart.delete(follower);
    this.#index.remove(follower, follower.requirement);
  }

  /** Whether the next batch of the queue starts at `offset`. The first follower decides where a queue is read from. */
  isAt(queue: string, offset: number): boolean {
    if (!this.#offsets.has(queue)) this.#offsets.set(queue, offset);
    return this.#offsets.get(queue) === offset;
  }

  /** Polls of every queue of the topic. */
  newPolls(options: Pick<PollOptions, "wantedCount" | "prepare" | "fetch">): Polls {
    return new Polls({
      ...options,
      context: this.#context,
      topic: this.topic,
      reader: "a JMS subscriber",
      waitMs: POLL_MS,
      queueIdsOf: ({ readQueueCount }: Master) =>
        Array.from({ length: readQueueCount }, (_, queueId) => queueId),
    });
  }

  async read(
    { master, queueId, key }: PollTarget,
    offset: number,
    maxCount: number,
    waitMs: number,
  ): Promise<Batch> {
    const query = { topic: this.topic, queueId, offset, maxCount, suspendMs: waitMs, tags: this.tag };
    const { messages, nextOffset } = await pull(this.#context.cluster.peer(master.address), query);
    return { queue: key, fromOffset: offset, nextOffset, messages };
  }

  /** The room of the follower that has the most. */
  #room(): number {
    let most = 0;
    for (const { room } of this.#followers) {
      most = Math.max(most, room);
      if (most >= MAX_FETCH_COUNT) break;
    }
    return most;
  }

  async #fetch(target: PollTarget, maxCount: number, waitMs: number): Promise<boolean> {
    const batch = await this.read(target, this.#offsets.get(target.key)!, maxCount, waitMs);
    const { queue, fromOffset, nextOffset, messages } = batch;
    // A refresh runs beside the long poll, and both may return the same messages.
    if (this.#offsets.get(queue) !== fromOffset) return true;
    // The batch is read again once there is room.
    if (messages.length > 0 && this.#room() === 0) return false;
    this.#offsets.set(queue, nextOffset);
    const followers = this.#index.candidatesFor(messages);
    for (const follower of this.apart) followers.add(follower);
    for (const follower of followers) follower.onBatch(batch);
    return nextOffset !== fromOffset;
  }
}

export class Tails {
  readonly #context: Context;
  readonly #byKey = new Map<string, Tail>();

  constructor(context: Context) {
    this.#context = context;
  }

  /** The caller must add a follower in this turn. */
  of(topic: string, tag: string | undefined): Tail {
    const key = `${topic} ${tag ?? ""}`;
    const tail = this.#byKey.get(key) ?? new Tail(this.#context, topic, tag);
    this.#byKey.set(key, tail);
    return tail;
  }

  tick(): void {
    for (const [key, tail] of this.#byKey) {
      if (tail.isEmpty) this.#byKey.delete(key);
      else void tail.polls.discover();
    }
  }
}
