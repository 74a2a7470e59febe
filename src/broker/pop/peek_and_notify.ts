// SPDX-License-Identifier: Apache-2.0
/**
 * POP requests that consume nothing: NOTIFICATION (200054) waits for a message, POLLING_INFO (200055) counts
 * held pops, and PEEK_MESSAGE (200052) reads ahead.
 * [RMQ NotificationProcessor, PollingInfoProcessor, PeekMessageProcessor]
 */
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import {
  ALL_QUEUES,
  type NotificationRequest,
  notificationRequest,
  notificationResponse,
  peekRequest,
  pollingInfoRequest,
  pollingInfoResponse,
  withPopExtras,
} from "../../protocol/headers/pop.ts";
import { popRetryTopicV1, popRetryTopicV2 } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { errorResponse } from "../../remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../../remoting/request.ts";
import type { GetResult, MessageFilter, ReadableQueues } from "../../store/types.ts";
import type { ConsumerFilters } from "../filter/consumer_filters.ts";
import { Subscription } from "../filter/subscription.ts";
import type { Groups } from "../groups/groups.ts";
import { isBroadcast, type MemberStartOptions, startMember } from "./broadcast/member_start.ts";
import { type HeldPop, type HoldOutcome, holdTimes } from "./hold.ts";
import { encodePopResult } from "./pop_message.ts";
import { type PopTargetOptions, requirePopTarget, requireReadableBroker } from "./pop_target.ts";
import type { PopReader } from "./reader.ts";

export interface PopLookOptions extends PopTargetOptions, Omit<MemberStartOptions, "groups" | "topics"> {
  groups: Pick<Groups, "find" | "get">;
  store: MemberStartOptions["store"] & ReadableQueues & {
    queueEntry(
      topic: string,
      queueId: number,
      queueOffset: number,
    ): { readonly tagsCode: number } | undefined;
  };
  filters: Pick<ConsumerFilters, "filterOf">;
  reader: Pick<PopReader, "firstFree">;
  pops: { countAt(topic: string, group: string, queueId: number): number };
  notifications: { hold(pop: HeldPop): HoldOutcome };
  settings: () => {
    readonly brokerPermission: number;
    readonly popRetryTopicV2: boolean;
    readonly popReadsRetryTopicV1: boolean;
    readonly notificationsFilter: boolean;
    readonly notificationMaxFiltered: number;
  };
}

const MAX_PEEKED = 32;

export function popLookHandlers(options: PopLookOptions): [number, Handler][] {
  return [
    [RequestCode.NOTIFICATION, (request) => {
      new Notification(options, request, withPopExtras(notificationRequest).decode(request.fields)).wake();
      return LATER;
    }],
    [RequestCode.POLLING_INFO, (request) => handlePollingInfo(options, request)],
    [RequestCode.PEEK_MESSAGE, (request) => handlePeek(options, request)],
  ];
}

/** One request, served again whenever there may be a message. */
class Notification implements HeldPop {
  readonly request: Request;
  readonly deadlineMs: number;
  filter: MessageFilter | undefined;
  #options: PopLookOptions;
  #header: NotificationRequest;
  /** A time of the monotonic clock. */
  #sentMs: number;
  /** The member that asks, if the group broadcasts. */
  #member: string | undefined;

  constructor(options: PopLookOptions, request: Request, header: NotificationRequest) {
    this.request = request;
    this.#options = options;
    this.#header = header;
    const { sentMs, deadlineMs } = holdTimes(options.clock, request.connection, header);
    this.#sentMs = sentMs;
    this.deadlineMs = deadlineMs;
  }

  get topic() {
    return this.#header.topic;
  }

  get group() {
    return this.#member ?? this.#header.consumerGroup;
  }

  get queueId() {
    return Math.max(ALL_QUEUES, this.#header.queueId);
  }

  get connection() {
    return this.request.connection;
  }

  wake(): void {
    try {
      requireReadableBroker(this.#options);
      const config = requirePopTarget(this.#options, this.#header);
      const { consumerGroup, exp, expType } = this.#header;
      this.#member = isBroadcast(this.#options, this.topic, consumerGroup)
        ? startMember(this.#options, config, this.#header, this.#sentMs)
        : undefined;
      if (exp && expType && this.#options.settings().notificationsFilter) {
        this.filter = this.#options.filters.filterOf(
          consumerGroup,
          this.topic,
          Subscription.parse(this.topic, exp, expType),
        );
      }
      if (this.#hasMessage(config)) return this.#answer(true, false);
      const outcome = this.#options.notifications.hold(this);
      if (outcome === "HELD") this.request.release();
      else this.#answer(false, outcome === "FULL");
    } catch (error) {
      this.request.respond(errorResponse(error, this.request));
    }
  }

  #answer(hasMsg: boolean, pollingFull: boolean): void {
    const fields = notificationResponse.encode({ hasMsg, pollingFull });
    this.request.respond({ code: ResponseCode.SUCCESS, fields });
  }

  /** Looks at the tags of a short backlog. For a long one, only a pop can move the group past the mismatches. */
  #mayMatch(topic: string, queueId: number, count: number): boolean {
    const { store, settings } = this.#options;
    if (this.filter === undefined || count >= settings().notificationMaxFiltered) return count > 0;
    const end = store.maxOffset(topic, queueId);
    for (let offset = end - count; offset < end; offset++) {
      const entry = store.queueEntry(topic, queueId, offset);
      if (entry === undefined || this.filter.matchesEntry(entry.tagsCode)) return true;
    }
    return false;
  }

  #hasMessage(config: TopicConfig): boolean {
    const { order, orderByKey, attemptId, queueId } = this.#header;
    const { reader, store } = this.#options;
    const kindOfOrder = orderByKey ? "KEY" : "QUEUE";
    const query = { group: this.group, order: order ? kindOfOrder : "NONE", attemptId } as const;
    const isThere = (topic: string, queueId: number) => {
      const from = reader.firstFree(query, topic, queueId);
      return from !== undefined && this.#mayMatch(topic, queueId, store.maxOffset(topic, queueId) - from);
    };
    const queueIds = queueId < 0 ? idsOf(config) : [queueId];
    return queueIds.some((queueId) => isThere(this.topic, queueId)) ||
      retryConfigsOf(this.#options, this.topic, this.#header.consumerGroup).some((retry) =>
        idsOf(retry).some((queueId) => isThere(retry.topicName, queueId))
      );
  }
}

function handlePollingInfo(options: PopLookOptions, request: Request): Response {
  const target = pollingInfoRequest.decode(request.fields);
  requireReadableBroker(options);
  requirePopTarget(options, target);
  const queueId = Math.max(ALL_QUEUES, target.queueId);
  const pollingNum = options.pops.countAt(target.topic, target.consumerGroup, queueId);
  return { code: ResponseCode.SUCCESS, fields: pollingInfoResponse.encode({ pollingNum }) };
}

/** Returns stored messages from the group's next pop offset on. */
async function handlePeek(options: PopLookOptions, request: Request): Promise<Response> {
  const peek = peekRequest.decode(request.fields);
  requireReadableBroker(options);
  const config = requirePopTarget(options, peek);
  const { topic, consumerGroup: group } = peek;
  const maxCount = Math.min(Math.max(1, peek.maxMsgNums), MAX_PEEKED);
  const queueIds = peek.queueId < 0 ? idsOf(config) : [peek.queueId];
  const queues = [
    ...queueIds.map((queueId) => ({ topic, queueId })),
    ...retryConfigsOf(options, topic, group).flatMap((retry) =>
      idsOf(retry).map((queueId) => ({ topic: retry.topicName, queueId }))
    ),
  ];
  const records: Uint8Array[] = [];
  let count = 0;
  let restNum = 0;
  for (const { topic, queueId } of queues) {
    restNum += unread(options, topic, group, queueId);
    if (count >= maxCount) continue;
    const result = await read(options, topic, group, queueId, maxCount - count);
    records.push(...result.records);
    count += result.messageCount;
  }
  return encodePopResult({
    code: count === 0 ? ResponseCode.PULL_NOT_FOUND : ResponseCode.SUCCESS,
    records,
    popTime: 0,
    invisibleTime: 0,
    reviveQid: 0,
    restNum,
    orderCountInfo: undefined,
  });
}

async function read(
  { store, cursors }: PopLookOptions,
  topic: string,
  group: string,
  queueId: number,
  maxCount: number,
): Promise<GetResult> {
  const from = cursors.nextOf(topic, group, queueId);
  const offset = Math.max(from, store.minOffset(topic, queueId));
  const result = await store.getMessages(topic, queueId, offset, { maxCount });
  const isOutOfRange = result.status === "OFFSET_TOO_SMALL" || result.status === "OFFSET_OVERFLOW_BADLY";
  return isOutOfRange
    ? await store.getMessages(topic, queueId, result.nextBeginOffset, { maxCount })
    : result;
}

/** The group's backlog in a queue; for a new group, the whole queue. */
function unread({ store, cursors }: PopLookOptions, topic: string, group: string, queueId: number): number {
  const next = cursors.nextOf(topic, group, queueId);
  const offset = Math.max(store.minOffset(topic, queueId), next);
  return Math.max(0, store.maxOffset(topic, queueId) - offset);
}

/** The group's existing retry topics that pops read. */
function retryConfigsOf({ topics, settings }: PopLookOptions, topic: string, group: string): TopicConfig[] {
  const { popRetryTopicV2: isV2, popReadsRetryTopicV1 } = settings();
  const names = [popRetryTopicV2(topic, group)];
  if (!isV2 || popReadsRetryTopicV1) names.push(popRetryTopicV1(topic, group));
  return names.map((name) => topics.get(name)).filter((config) => config !== undefined);
}

function idsOf({ readQueueNums }: TopicConfig): number[] {
  return Array.from({ length: readQueueNums }, (_, queueId) => queueId);
}
