// SPDX-License-Identifier: Apache-2.0
/**
 * The state of lite topics. Each child is consumed as an ordered pop of its light queue, so a group has one
 * batch of it in flight. What this folder adds is finding the children that have messages for a client: every
 * event that can make messages deliverable offers the queue to its subscribers.
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";
import { boundTopicOf, isLiteParent, LiteAttribute, parseLiteQueue } from "../../protocol/lite.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { PopHold } from "../pop/hold.ts";
import { LiteTopicIndex } from "./lite_topic_index.ts";
import { Expiry } from "./expiry.ts";
import type { LiteOptions } from "./options.ts";
import { type LiteGroup, type PopWaitList, type Subscriber, Subscribers } from "./subscribers.ts";

const logger = getLogger(["rmq", "pop"]);

export class LiteTopics {
  readonly subscribers: Subscribers;
  readonly children: LiteTopicIndex;
  /** Keyed by parent and `PopWaitList.key`. */
  readonly hold: PopHold;
  readonly #expiry: Expiry;
  readonly #timers: Timer[] = [];
  #isChecking = false;

  constructor(readonly options: LiteOptions) {
    const { store, clock, settings, pop } = options;
    this.subscribers = new Subscribers(options.quotas);
    this.children = new LiteTopicIndex(options);
    // Only `offer` wakes these pops.
    this.hold = new PopHold({ store: { onArrival() {}, onWatermark() {} }, clock, settings, wakes: "first" });
    this.#expiry = new Expiry(options, this.children, (parent, queue) => this.#offerToAll(parent, queue));
    if (!settings().multiDispatch) return;
    store.onArrival((queue, _queueId, _offset, _tagsCode, storedMs) => {
      const parent = parseLiteQueue(queue)?.parent;
      if (parent === undefined) return;
      this.children.note(parent, queue, storedMs);
      this.#offerToAll(parent, queue);
    });
    pop.onQueueFree((queue, group) => {
      if (parseLiteQueue(queue) === undefined) return;
      if (!pop.isBlocked(queue, group, 0)) this.#offerTo(group, queue);
    });
    pop.onTrialEnded((name) => {
      const group = this.subscribers.group(name);
      if (group !== undefined) void this.offerAll(group);
    });
    this.#timers.push(
      clock.every(settings().liteCheckIntervalMs, () => void this.#check()),
      clock.every(settings().liteExpiryIntervalMs, () => void this.#expiry.sweep()),
    );
  }

  async stop(): Promise<void> {
    for (const timer of this.#timers) timer.cancel();
    this.hold.stop();
    await this.#expiry.stop();
  }

  /** @throws ResponseError unless the topic exists and has lite topics */
  requireParent(topic: string): void {
    const config = this.options.topics.get(topic);
    if (config === undefined) {
      throw new ResponseError(
        ResponseCode.TOPIC_NOT_EXIST,
        `the topic ${topic.slice(0, 255)} does not exist`,
      );
    }
    if (!isLiteParent(config)) throw invalid(`the topic ${topic} does not have message.type=LITE`);
  }

  /** Never creates the group. @throws ResponseError unless it is bound to a parent, and to `topic` if given */
  requireGroup(group: string, topic?: string): GroupConfig {
    const config = this.options.groups.get(group);
    if (config === undefined) {
      const remark = `the group ${
        group.slice(0, 255)
      } does not exist; create it with ${LiteAttribute.BIND_TOPIC}`;
      throw new ResponseError(ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, remark);
    }
    const bound = boundTopicOf(config);
    if (bound !== undefined && bound === (topic ?? bound)) return config;
    throw invalid(
      `the group ${group} needs the attribute ${LiteAttribute.BIND_TOPIC}=${topic?.slice(0, 255) ?? "TOPIC"}`,
    );
  }

  /** @throws ResponseError if the broker can't serve lite topics */
  requireEnabled(): void {
    if (this.options.settings().multiDispatch) return;
    throw new ResponseError(
      ResponseCode.NO_PERMISSION,
      "lite topics need enableLmq=true and enableMultiDispatch=true",
    );
  }

  /** The offset of the group's next unacknowledged message. A new group starts at the first. */
  positionOf(group: string, parent: string, queue: string): number {
    return Math.max(
      this.options.pop.cursors.floorOf(queue, group, 0),
      this.children.firstOffset(parent, queue),
    );
  }

  /** Gives the queue a turn with each of its subscribers, if the group has a backlog there. */
  offer(group: LiteGroup, queue: string): void {
    const { store, pop } = this.options;
    if (Math.max(0, pop.cursors.floorOf(queue, group.name, 0)) >= store.maxOffset(queue, 0)) return;
    const lines = group.linesOf(queue);
    // The first pop to wake gets the messages, so vary it.
    const first = Math.floor(Math.random() * lines.length);
    for (let at = 0; at < lines.length; at++) {
      const line = lines[(first + at) % lines.length];
      line.ready.add(queue);
      this.wake(group.parent, line);
    }
  }

  wake(parent: string, line: PopWaitList): void {
    if (line.ready.size > 0) this.hold.wakeOne(parent, line.key, ALL_QUEUES);
  }

  /** Offers all queues of a group, or of one of its clients. Never rejects. */
  async offerAll(group: LiteGroup, client?: Subscriber): Promise<void> {
    const { clock, store, pop } = this.options;
    const queues = group.isWildcard
      ? this.children.queuesOf(group.parent)
      : (client?.queues ?? group.byQueue).keys();
    await eachSliced(clock, queues, (queue) => {
      try {
        const isEmpty = store.minOffset(queue, 0) >= store.maxOffset(queue, 0);
        if (!isEmpty && !pop.isBlocked(queue, group.name, 0)) this.offer(group, queue);
      } catch (error) {
        logger.debug("{queue} can't be offered to {group}: {error}", { queue, group: group.name, error });
      }
    });
  }

  #offerToAll(parent: string, queue: string): void {
    for (const group of this.subscribers.groupsOf(parent)) this.offer(group, queue);
  }

  #offerTo(name: string, queue: string): void {
    const group = this.subscribers.group(name);
    if (group !== undefined && group.parent === parseLiteQueue(queue)?.parent) this.offer(group, queue);
  }

  /** Drops silent clients, and finds backlogs that no event announced, such as after an offset reset. */
  async #check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    const { clock, settings } = this.options;
    for (const group of this.subscribers.groups()) {
      const oldestMs = clock.monotonicMs() - settings().liteSubscriptionTimeoutMs;
      for (const client of group.clients.values()) {
        if (client.renewedMs < oldestMs) this.subscribers.leave(client);
      }
      if (group.clients.size > 0) await this.offerAll(group);
    }
    this.#isChecking = false;
  }
}

export function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, remark);
}
