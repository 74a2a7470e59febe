// SPDX-License-Identifier: Apache-2.0
/** Admin requests that query and clone consumer offsets. [RMQ AdminBrokerProcessor, Broker2Client] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import {
  consumeStatsListPieces,
  consumeStatsPieces,
  type ConsumeStatsSource,
  type GroupQueueOffsets,
} from "../../protocol/bodies/consume_stats.ts";
import { encodeConsumeTimeSpans, type QueueTimeSpan } from "../../protocol/bodies/consume_time_span.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { type SubscriptionData, subscriptionDataToJson } from "../../protocol/bodies/subscription_data.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeTopicList } from "../../protocol/bodies/topic_list.ts";
import { broadcasts, groupOfName } from "../../protocol/broadcast.ts";
import { groupRequest } from "../../protocol/headers/admin_group.ts";
import {
  brokerConsumeStatsRequest,
  cloneOffsetRequest,
  consumeStatsRequest,
  topicAndGroupRequest,
} from "../../protocol/headers/admin_offset.ts";
import { retryCountRequest, topicRequest } from "../../protocol/headers/admin_topic.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { boundTopicOf, parseLiteQueue } from "../../protocol/lite.ts";
import { isServiceReader } from "../../protocol/keep.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { isRetryTopicOf } from "../../protocol/message/copies.ts";
import { normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { slicedBody, withinFrame } from "../state/text_parts.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { ConsumerOffsets } from "./consumer_offsets.ts";
import type { PopProgress } from "./offset_table.ts";

const logger = getLogger(["rmq", "broker"]);

export interface AdminOffsetOptions {
  clock: Clock;
  brokerName: string;
  /** The `host:port` advertised to clients. */
  brokerAddress: () => string;
  topics: {
    get(topic: string): TopicConfig | undefined;
    /** The queue mappings of static topics. */
    readonly mappings?: { isContinuation(topic: string, queueId: number): boolean };
  };
  groups?: { get(group: string): GroupConfig | undefined };
  groupNames: () => Iterable<string>;
  offsets: Pick<ConsumerOffsets, "query" | "pulled" | "pulledTopicsOf" | "topicsOf" | "groupsOf" | "clone">;
  clients: {
    groupsSubscribedTo(topic: string): Iterable<string>;
    subscription(group: string, topic: string): SubscriptionData | undefined;
    consumerGroup(group: string): { readonly isBroadcast: boolean } | undefined;
  };
  queues: Pick<MessageStore, "minOffset" | "maxOffset" | "storeTimestampOf" | "earliestTimestampOf">;
  /** Gives a group another's unfinished retries of these topics. */
  cloneCopies: (from: string, to: string, topics: ReadonlySet<string>) => Promise<void>;
  /** Counts the retries that would end with the topic. */
  countRetries: (topic: string) => Promise<{ retries: number; mayHaveMore: boolean }>;
  /** Undefined unless the group pops from the queue. */
  popProgressOf: (topic: string, group: string, queueId: number) => PopProgress | undefined;
  /** Messages per second that a group gets from a topic. */
  getTps: (topic: string, group: string) => number;
  deliveredCount?: (topic: string, group: string) => number;
}

export function adminOffsetHandlers(options: AdminOffsetOptions): [number, ReturningHandler][] {
  const admin = new OffsetAdmin(options);
  return [
    [RequestCode.GET_CONSUME_STATS, (request) => admin.consumeStats(request)],
    [RequestCode.GET_BROKER_CONSUME_STATS, (request) => admin.allConsumeStats(request)],
    [RequestCode.QUERY_TOPIC_CONSUME_BY_WHO, (request) => admin.groupsOfTopic(request)],
    [RequestCode.QUERY_TOPICS_BY_CONSUMER, (request) => admin.topicsOfGroup(request)],
    [RequestCode.QUERY_SUBSCRIPTION_BY_CONSUMER, (request) => admin.subscription(request)],
    [RequestCode.QUERY_CONSUME_TIME_SPAN, (request) => admin.timeSpan(request)],
    [RequestCode.CLONE_GROUP_OFFSET, (request) => admin.cloneOffset(request)],
  ];
}

class OffsetAdmin {
  readonly #options: AdminOffsetOptions;

  constructor(options: AdminOffsetOptions) {
    this.#options = options;
  }

  /** Shows every topic in `topicList`; without that list, only topics that the group still subscribes to. */
  consumeStats(request: Request): Promise<Response> {
    const { consumerGroup, topic, topicList } = consumeStatsRequest.decode(request.fields);
    const named = topicList.split(";").filter((name) => name !== "");
    const topics = named.length > 0
      ? new Set(named)
      : [...topic === "" ? consumedTopicsOf(this.#options, consumerGroup) : [topic]]
        .filter((name) => isStillSubscribed(this.#options.clients, consumerGroup, name));
    let consumeTps = 0;
    const queueCounts = new Map<string, number>();
    for (const name of topics) {
      const config = this.#options.topics.get(name);
      if (config === undefined) continue;
      queueCounts.set(name, queueCountOf(config));
      consumeTps += this.#options.getTps(name, consumerGroup);
    }
    const offsetTable = this.#markingNotBegun(this.#positions(consumerGroup, queueCounts));
    return this.#answerSliced(consumeStatsPieces({ consumeTps, offsetTable }), "topic");
  }

  /**
   * For a logical queue, mqadmin shows the offset in the newest physical queue that has one. So a continuation
   * that the group has not begun to read reports -1. [RMQ MQAdminUtils.convertPhysicalConsumeStats]
   */
  *#markingNotBegun(
    positions: Iterable<[MessageQueue, GroupQueueOffsets]>,
  ): Iterable<[MessageQueue, GroupQueueOffsets]> {
    for (const [queue, position] of positions) {
      const isNotBegun = position.consumerOffset === 0 &&
        this.#options.topics.mappings?.isContinuation(queue.topic, queue.queueId);
      yield [queue, isNotBegun ? { ...position, consumerOffset: -1 } : position];
    }
  }

  allConsumeStats(request: Request): Promise<Response> {
    const { isOrder } = brokerConsumeStatsRequest.decode(request.fields);
    const sums = { totalDiff: 0, totalInflightDiff: 0 };
    const add = (
      { brokerOffset, consumerOffset, shownOffset = consumerOffset, pullOffset }: GroupQueueOffsets,
    ) => {
      sums.totalDiff += brokerOffset - shownOffset;
      sums.totalInflightDiff += pullOffset - shownOffset;
    };
    const groups = [...this.#options.groupNames()].filter(request.visibility.showsGroup).map((group) =>
      [group, this.#consumeStatsByTopic(group, isOrder, add)] as const
    );
    const list = Object.assign(sums, { brokerAddr: this.#options.brokerAddress(), groups });
    return this.#answerSliced(consumeStatsListPieces(list), "group");
  }

  /** Yields to other work: there may be many queues, and each may need a disk read. */
  async #answerSliced(pieces: Iterable<string>, part: "topic" | "group"): Promise<Response> {
    const text = withinFrame(pieces, `ask for one ${part} at a time, or use \`rmq group lag\``);
    return { code: ResponseCode.SUCCESS, body: await slicedBody(this.#options.clock, text) };
  }

  groupsOfTopic(request: Request): Response | Promise<Response> {
    const { topic } = topicRequest.decode(request.fields);
    const { clients, offsets } = this.#options;
    const all = [...clients.groupsSubscribedTo(topic), ...offsets.groupsOf(topic).map(groupOfName)]
      .filter((group) => !isServiceReader(group));
    const groupList = new Set(all.filter(request.visibility.showsGroup));
    // Only in rmq: the topic's owner must know of other teams before it removes queues.
    const hidesGroups = !request.visibility.isWhole &&
        [...all, ...this.#groupsBoundTo(topic)].some((group) => !request.visibility.showsGroup(group)) ||
      undefined;
    const respond = (counts = {}) => ({
      code: ResponseCode.SUCCESS,
      body: encodeJson({ groupList, hidesGroups, ...counts }),
    });
    const { countsRetries } = retryCountRequest.decode(request.fields);
    return countsRetries ? this.#options.countRetries(topic).then(respond) : respond();
  }

  #groupsBoundTo(topic: string): string[] {
    const { groups, groupNames } = this.#options;
    return [...groupNames()].filter((group) => boundTopicOf(groups?.get(group)) === topic);
  }

  topicsOfGroup(request: Request): Response {
    const { group } = groupRequest.decode(request.fields);
    const { offsets, brokerAddress } = this.#options;
    const body = encodeTopicList({ brokerAddr: brokerAddress(), topicList: offsets.topicsOf(group) });
    return { code: ResponseCode.SUCCESS, body };
  }

  subscription(request: Request): Response {
    const { group, topic } = topicAndGroupRequest.decode(request.fields);
    const data = this.#options.clients.subscription(group, topic);
    const subscriptionData = data && subscriptionDataToJson(data);
    return { code: ResponseCode.SUCCESS, body: encodeJson({ group, subscriptionData, topic }) };
  }

  timeSpan(request: Request): Response {
    const { topic, group } = topicAndGroupRequest.decode(request.fields);
    const config = this.#options.topics.get(topic);
    if (config === undefined) {
      throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `topic[${topic}] not exist`);
    }
    const spans: QueueTimeSpan[] = [];
    for (let queueId = 0; queueId < config.writeQueueNums; queueId++) {
      spans.push(this.#timeSpanOf(topic, group, queueId));
    }
    return { code: ResponseCode.SUCCESS, body: encodeConsumeTimeSpans(spans) };
  }

  async cloneOffset(request: Request): Promise<Response> {
    const { srcGroup, destGroup, topic, offline } = cloneOffsetRequest.decode(request.fields);
    const { offsets, groups } = this.#options;
    if (broadcasts(groups?.get(destGroup))) {
      throw refused(`${destGroup} broadcasts, so each of its members has its own offsets`);
    }
    const consumed = offsets.topicsOf(srcGroup).filter((name) => !isRetryTopicOf(name, srcGroup));
    const cloned = new Set<string>();
    for (const name of topic === "" ? consumed : [topic]) {
      if (this.#options.topics.get(name) === undefined) continue;
      if (!offline && !isStillSubscribed(this.#options.clients, srcGroup, name)) continue;
      offsets.clone(srcGroup, destGroup, name);
      cloned.add(name);
      logger.info("cloned offsets in {name} from {srcGroup} to {destGroup}", { name, srcGroup, destGroup });
    }
    await this.#options.cloneCopies(srcGroup, destGroup, cloned);
    return { code: ResponseCode.SUCCESS };
  }

  *#consumeStatsByTopic(
    group: string,
    isOrder: boolean,
    onPosition: (position: GroupQueueOffsets) => void,
  ): Iterable<ConsumeStatsSource> {
    for (const topic of consumedTopicsOf(this.#options, group)) {
      const config = this.#options.topics.get(topic);
      if (config === undefined || (isOrder && !config.order)) continue;
      if (!isStillSubscribed(this.#options.clients, group, topic)) continue;
      const offsetTable = this.#positions(group, new Map([[topic, queueCountOf(config)]]), onPosition);
      const deliveredCount = this.#options.deliveredCount?.(topic, group);
      yield { consumeTps: this.#options.getTps(topic, group), deliveredCount, offsetTable };
    }
  }

  /** A group's progress in each queue of the given topics. */
  *#positions(
    group: string,
    queueCounts: ReadonlyMap<string, number>,
    onPosition?: (position: GroupQueueOffsets) => void,
  ): Iterable<[MessageQueue, GroupQueueOffsets]> {
    for (const [topic, queueCount] of queueCounts) {
      for (let queueId = 0; queueId < queueCount; queueId++) {
        const position = this.#position(group, topic, queueId);
        onPosition?.(position);
        yield [this.#queue(topic, queueId), position];
      }
    }
  }

  #position(group: string, topic: string, queueId: number): GroupQueueOffsets {
    const { queues, offsets } = this.#options;
    const popped = this.#options.popProgressOf(topic, group, queueId);
    // Tools derive the lag from this offset, and expired messages are no lag.
    const consumerOffset = Math.max(
      0,
      queues.minOffset(topic, queueId),
      popped?.floor ?? offsets.query(group, topic, queueId),
    );
    const lastTimestamp = consumerOffset > 0
      ? queues.storeTimestampOf(topic, queueId, consumerOffset - 1)
      : 0;
    const brokerOffset = Math.max(0, queues.maxOffset(topic, queueId));
    const nextTimestamp = consumerOffset < brokerOffset
      ? queues.storeTimestampOf(topic, queueId, consumerOffset)
      : 0;
    return {
      brokerOffset,
      consumerOffset,
      lastTimestamp: Math.max(0, lastTimestamp),
      pullOffset: Math.max(consumerOffset, popped?.next ?? 0, offsets.pulled(group, topic, queueId)),
      ...nextTimestamp > 0 && { nextTimestamp },
      ...popped && popped.pendingCount > 0 &&
        { pendingCount: popped.pendingCount, leasedCount: popped.leasedCount },
      ...popped && shownOffsetOf(popped, consumerOffset),
    };
  }

  #timeSpanOf(topic: string, group: string, queueId: number): QueueTimeSpan {
    const { queues, offsets, clock } = this.#options;
    const minTimestampMs = queues.earliestTimestampOf(topic, queueId);
    const maxOffset = queues.maxOffset(topic, queueId);
    const consumerOffset = offsets.query(group, topic, queueId);
    const at = (offset: number) => queues.storeTimestampOf(topic, queueId, offset);
    // A group without an offset is at the first message.
    const nextOffset = Math.max(consumerOffset, queues.minOffset(topic, queueId));
    return {
      queue: this.#queue(topic, queueId),
      minTimestampMs,
      maxTimestampMs: at(maxOffset - 1),
      consumeTimestampMs: consumerOffset > 0 ? at(consumerOffset - 1) : minTimestampMs,
      delayMs: nextOffset < maxOffset ? clock.nowMs() - at(nextOffset) : 0,
    };
  }

  #queue(topic: string, queueId: number): MessageQueue {
    return { brokerName: this.#options.brokerName, queueId, topic };
  }
}

/** Messages in queues that are written and not read are lag too. */
function queueCountOf({ readQueueNums, writeQueueNums }: TopicConfig): number {
  return Math.max(readQueueNums, writeQueueNums);
}

/**
 * Behind a message that is held for long, Apache's tools would count all acknowledged ones as lag. So they see the
 * offset that gives the true lag. `copies/mqadmin_sequences.ts` lowers it again when `mqadmin cloneGroupOffset`
 * commits it. An ordered group does not rely on that.
 */
function shownOffsetOf({ next, pendingCount, isOrdered }: PopProgress, consumerOffset: number) {
  const shownOffset = next - pendingCount;
  return isOrdered || shownOffset <= consumerOffset ? undefined : { shownOffset };
}

/** A consumer that is stuck at its first message has pulled, but may have committed nothing. */
export function consumedTopicsOf(
  { offsets, clients }: Pick<AdminOffsetOptions, "offsets" | "clients">,
  group: string,
): string[] {
  const committed = offsets.topicsOf(group);
  const online = clients.consumerGroup(group);
  if (online === undefined || online.isBroadcast) return committed;
  const pulled = offsets.pulledTopicsOf(group).filter((topic) =>
    clients.subscription(group, topic) !== undefined
  );
  return [...new Set([...committed, ...pulled])];
}

/**
 * An offline group counts as subscribed to every topic; a pop consumer, to its retry topics too; a lite
 * consumer, to the children of its parent.
 */
export function isStillSubscribed(
  clients: Pick<AdminOffsetOptions["clients"], "consumerGroup" | "subscription">,
  group: string,
  topic: string,
): boolean {
  return clients.consumerGroup(group) === undefined ||
    clients.subscription(group, parseLiteQueue(topic)?.parent ?? topic) !== undefined ||
    clients.subscription(group, normalTopicOf(topic, group)) !== undefined;
}
