// SPDX-License-Identifier: Apache-2.0
/**
 * The feed of a queue or durable subscription: a member of a consumer group that pops from all masters.
 *
 * A message that a consumer gives back stays here, so the next consumer gets it at once and in order. Handing it
 * back to its broker would delay it; that is done only if the group has other members.
 */
import { consumerHeartbeat, HEARTBEAT_MS, unregisterConsumerRequest } from "../../requests/heartbeats.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { subscriptionOf } from "../../requests/subscription.ts";
import { maxAttemptsOf } from "../../protocol/attempts.ts";
import type { JmsReceipt } from "../../protocol/bodies/jms_commit.ts";
import { type JmsHolder, placeKeyOf } from "../../protocol/bodies/jms_holders.ts";
import { retryPolicyOf } from "../../protocol/bodies/retry_policy.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";
import type { Master } from "../channel.ts";
import { type Definition, establish, requireGroup } from "../cluster/durable.ts";
import { hasLogOffset, hasOtherMembers } from "../cluster/reads.ts";
import { type Context, memberIdOf } from "../context.ts";
import type { Filter } from "../selector/selector.ts";
import { type Consumer, DEFAULT_RETRY_POLICY, Feed, ignore, type UnsettledMessage } from "./feed.ts";
import { Polls, type PollTarget } from "./polls.ts";
import { GroupSource, type Lease } from "./group_source.ts";

/** Short, because deleting a subscription waits for its polls: a woken poll would create the group again. */
const POLL_MS = 2000;
/** How long a message waits for the consumers here before other members may have it. */
const UNCLAIMED_MS = 10_000;
/** Like `UNCLAIMED_MS` if there is no consumer here. Many programs open one for each message. */
const ABANDONED_MS = 1000;
/** Without consumers, messages are handed back after this long even if the group has no other member. */
const MAX_IDLE_MS = 300_000;
/** An empty feed stays this long without consumers. */
const LINGER_MS = 10_000;
/** How soon a message is visible again when it is handed back. */
const HAND_BACK_MS = 1000;

export interface GroupFeedOptions {
  readonly topic: string;
  readonly group: string;
  /** Undefined for a queue. */
  readonly durable?: {
    readonly definition: Definition;
    readonly isNew: boolean;
    readonly filter: Filter | undefined;
  };
}

export class GroupFeed extends Feed {
  readonly options: GroupFeedOptions;
  readonly #polls: Polls;
  readonly #sources = new WeakMap<PollTarget, GroupSource>();
  readonly #leaseOf = new WeakMap<UnsettledMessage, Lease>();
  /** The offset after the last popped message, by master, topic and queue. */
  readonly #positions = new Map<string, number>();
  /** When each master last got a heartbeat, by address. */
  readonly #registeredMs = new Map<string, number>();
  /** Popped messages that are held but not offered yet: the question to their master, and their number. */
  readonly #arriving = new Map<Promise<unknown>, number>();
  #idleSinceMs = this.context.clock.monotonicMs();
  #isAskingForMembers = false;

  constructor(context: Context, options: GroupFeedOptions) {
    super(context, options.durable?.filter);
    this.options = options;
    const { topic, group } = options;
    this.#polls = new Polls({
      context,
      topic,
      reader: `the group ${group}`,
      waitMs: Math.min(POLL_MS, context.settings().amqpLeaseMs / 4),
      queueIdsOf: () => [ALL_QUEUES],
      wantedCount: () => this.wantedCount(),
      prepare: (target, isStart) => this.#prepare(target, isStart),
      fetch: (target, maxCount, waitMs) => this.#pop(target, maxCount, waitMs),
    });
  }

  /** Whether it can be dropped. */
  get isSpent(): boolean {
    return this.#idleMs > LINGER_MS && this.held.size === 0 && !this.#polls.isFetching;
  }

  /** Whether a consumer, or a transaction of a closed one, has messages. */
  get isInUse(): boolean {
    const unusedCount = [...this.#arriving.values()].reduce((sum, count) => sum + count, this.waiting.length);
    return this.consumerCount > 0 || this.held.size > unusedCount;
  }

  get #idleMs(): number {
    return this.consumerCount > 0 ? 0 : this.context.clock.monotonicMs() - this.#idleSinceMs;
  }

  start(masters: readonly Master[]): Promise<void> {
    return this.#polls.start(masters);
  }

  async refresh(): Promise<boolean> {
    return await this.#polls.refresh() || (await Promise.all(this.#arriving.keys())).length > 0;
  }

  poppedUpTo(masterName: string, topic: string, queueId: number): number {
    return this.#positions.get(`${masterName} ${topic} ${queueId}`) ?? 0;
  }

  waitingMessages(): ReceivedMessage[] {
    return this.waiting.toSorted((a, b) => a.sequence - b.sequence).map(({ message }) => message);
  }

  /** @param places by `placeKeyOf` */
  holders(places: readonly string[]): JmsHolder[] {
    const wanted = new Set(places);
    // Spares most messages the making of a key.
    const offsets = new Set(places.map((place) => Number(place.split(" ").at(-1))));
    const holders: JmsHolder[] = [];
    for (const held of this.held) {
      const { holder, message: { queueId, queueOffset: offset } } = held;
      if (holder === undefined || !offsets.has(offset) || !this.isHolding(held)) continue;
      const lease = this.#leaseOf.get(held)!;
      const topic = lease.holdingTopic;
      const place = placeKeyOf({ broker: lease.source.target.master.name, topic, queueId, offset });
      if (wanted.has(place)) holders.push([place, holder]);
    }
    return holders;
  }

  override remove(consumer: Consumer): void {
    super.remove(consumer);
    this.#idleSinceMs = this.context.clock.monotonicMs();
  }

  override isHolding(held: UnsettledMessage): boolean {
    return this.#leaseOf.get(held)!.endMs > this.context.clock.monotonicMs();
  }

  override receiptOf(held: UnsettledMessage): JmsReceipt & { address: string } | undefined {
    if (!hasLogOffset(held.message)) return undefined;
    const { physicalOffset, storeTimestampMs } = held.message;
    const { address } = this.#leaseOf.get(held)!.source.target.master;
    return { group: this.options.group, physicalOffset, storeTimestampMs, address };
  }

  override tick(): void {
    if (this.consumerCount > 0) void this.#polls.discover();
    void this.#updateMembership();
    this.#renewLeases();
    void this.#handBackUnclaimed();
    super.tick();
  }

  /** Hands back what waits, so that other members need not wait for the leases to expire. */
  async leave(): Promise<void> {
    const handedBack = this.#handBack(this.takeWaiting(() => true), () => true);
    this.close();
    await Promise.all([handedBack, this.#updateMembership()]);
  }

  /** For a subscription that is deleted. Resolves once the feed makes no more requests. */
  async discard(): Promise<void> {
    this.close();
    await Promise.all([this.#polls.settled(), this.#updateMembership()]);
  }

  protected poll(): void {
    this.#polls.poll();
  }

  protected override acknowledge(held: UnsettledMessage): Promise<void> {
    return this.#leaseOf.get(held)!.ack();
  }

  protected override async giveUp(held: UnsettledMessage, cause: string): Promise<void> {
    await this.#leaseOf.get(held)!.deadLetter(cause);
    this.context.counts.messagesOut.dead_letter++;
  }

  async #prepare({ master }: PollTarget, isStart: boolean): Promise<void> {
    const { topic, group, durable } = this.options;
    const peer = this.context.cluster.peer(master.address);
    const place = { group, topic, queueCount: master.readQueueCount };
    const config =
      await (durable
        ? establish(peer, place, durable.definition, isStart && durable.isNew)
        : requireGroup(peer, group));
    this.#follow(config);
  }

  #follow(config: GroupConfig): void {
    this.maxAttempts = maxAttemptsOf(config);
    this.retryPolicy = retryPolicyOf(config) ?? DEFAULT_RETRY_POLICY;
  }

  async #pop(target: PollTarget, maxCount: number, waitMs: number): Promise<boolean> {
    const { topic, group } = this.options;
    const source = this.#sources.get(target) ?? new GroupSource(this.context, topic, group, target);
    this.#sources.set(target, source);
    const arrived = (await source.pop(maxCount, waitMs)).map((lease) => {
      const { message } = lease;
      const held = this.hold(message);
      this.#leaseOf.set(held, lease);
      const key = `${target.master.name} ${lease.holdingTopic} ${message.queueId}`;
      this.#positions.set(key, message.queueOffset + 1);
      return held;
    });
    if (arrived.length === 0) return false;
    const finding = source.findConsumed(arrived.map(({ message }) => message));
    this.#arriving.set(finding, arrived.length);
    const consumed = await finding;
    this.#arriving.delete(finding);
    // After a crash, a master repeats messages that a commit has consumed.
    for (const index of consumed) this.settle(arrived[index], "accepted").catch(ignore);
    this.offer(arrived.filter((_, index) => !consumed.includes(index)));
    return true;
  }

  #renewLeases(): void {
    const { amqpLeaseMs } = this.context.settings();
    const nowMs = this.context.clock.monotonicMs();
    let hasLost = false;
    for (const held of this.held) {
      const lease = this.#leaseOf.get(held)!;
      if (lease.isChanging || lease.endMs - nowMs > amqpLeaseMs / 2) continue;
      if (lease.endMs > nowMs) lease.extend(amqpLeaseMs).catch(ignore);
      else hasLost = true;
    }
    // The broker delivers these again.
    if (hasLost) this.takeWaiting((held) => !this.isHolding(held)).forEach((held) => this.forget(held));
  }

  async #handBackUnclaimed(): Promise<void> {
    const isUnclaimed = ({ dueMs }: UnsettledMessage) =>
      this.#idleMs > ABANDONED_MS || this.context.clock.monotonicMs() - dueMs > UNCLAIMED_MS;
    if (this.#isAskingForMembers || !this.waiting.some(isUnclaimed)) return;
    const { cluster, counts, settings } = this.context;
    const isMemoryShort = counts.bufferedBytes.out >= settings().amqpMaxBufferedBytes / 2;
    if (this.#idleMs <= (isMemoryShort ? ABANDONED_MS : MAX_IDLE_MS)) {
      this.#isAskingForMembers = true;
      const peers = (await cluster.topic(this.options.topic)).masters.map(({ address }) =>
        cluster.peer(address)
      );
      const isWantedElsewhere = await hasOtherMembers(peers, this.options.group, memberIdOf(this.context));
      this.#isAskingForMembers = false;
      if (!isWantedElsewhere) return;
    }
    await this.#handBack(
      this.takeWaiting(isUnclaimed),
      (held) => held.failedCount > held.message.reconsumeTimes,
    );
  }

  /** @param mayBeSeen such a message loses an attempt, which marks it as redelivered */
  async #handBack(
    messages: readonly UnsettledMessage[],
    mayBeSeen: (held: UnsettledMessage) => boolean,
  ): Promise<void> {
    this.context.counts.messagesOut.handed_back += messages.length;
    await Promise.all(messages.map((held) => {
      this.forget(held);
      const pauseMs = Math.ceil(held.dueMs - this.context.clock.monotonicMs());
      return this.#leaseOf.get(held)!.giveBack(Math.max(HAND_BACK_MS, pauseMs), mayBeSeen(held)).catch(
        ignore,
      );
    }));
  }

  /** The feed is a member of its group while it has consumers. With each heartbeat it reads the group's settings. */
  async #updateMembership(): Promise<void> {
    const { topic, group } = this.options;
    const { cluster } = this.context;
    const memberId = memberIdOf(this.context);
    if (this.isClosed || this.#idleMs > ABANDONED_MS) {
      const addresses = [...this.#registeredMs.keys()];
      this.#registeredMs.clear();
      await Promise.allSettled(
        addresses.map((one) => cluster.request(one, unregisterConsumerRequest(memberId, group))),
      );
      return;
    }
    const { masters } = await cluster.topic(topic);
    const nowMs = this.context.clock.monotonicMs();
    for (const { address } of this.consumerCount > 0 ? masters : []) {
      if (nowMs - (this.#registeredMs.get(address) ?? -Infinity) < HEARTBEAT_MS / 3) continue;
      this.#registeredMs.set(address, nowMs);
      const subscriptions = [subscriptionOf(topic, "*", 0)];
      const heartbeat = consumerHeartbeat(memberId, "CONSUME_POP", { group, from: "first" }, subscriptions);
      cluster.request(address, heartbeat).catch(ignore);
      requireGroup(cluster.peer(address), group).then((config) => this.#follow(config), ignore);
    }
  }
}
