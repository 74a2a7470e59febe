// SPDX-License-Identifier: Apache-2.0
/** PULL_MESSAGE (11) and LITE_PULL_MESSAGE (361). [RMQ PullMessageProcessor, DefaultPullMessageResultHandler] */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { ALL_TAGS, isTagExpression } from "../../protocol/bodies/subscription_data.ts";
import { isReadable, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { type PullRequest, pullRequest, pullResponse } from "../../protocol/headers/pull.ts";
import { PullSysFlag } from "../../protocol/message/sys_flag.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { isSystemGroup, SystemTopic } from "../../protocol/topic_name.ts";
import type { Response } from "../../remoting/command.ts";
import { isCongested } from "../../remoting/connection.ts";
import type { Handler } from "../../remoting/request.ts";
import type { GetLimits, GetResult, GetStatus, MessageFilter, ReadableQueues } from "../../store/types.ts";
import { allowedCount, type Call, handlerOf, resume } from "../call.ts";
import type { Clients, OnlineGroup } from "../clients/clients.ts";
import type { Standby } from "../clients/shared_ids.ts";
import { requireServedExpression, type Subscription } from "../filter/subscription.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { FormerOffsets } from "../offsets/former_offsets.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import type { ColdReads } from "./cold_reads.ts";
import { withoutDeletedRetries } from "./deleted_retries.ts";
import { MixedPull } from "./mixed_pull.ts";
import type { HeldPull } from "./pull_hold.ts";
import type { ReadRules } from "./read_rules.ts";

export interface PullOptions {
  store: ReadableQueues;
  topics: Pick<Topics, "get">;
  groups: Pick<Groups, "find" | "isReadForbidden">;
  clients: Pick<Clients, "consumerGroup" | "wanted" | "hasGuard" | "isGuarded">;
  /** A subscription that comes with the request. @throws ResponseError SUBSCRIPTION_PARSE_FAILED */
  parseSubscription: (
    topic: string,
    expression: string | undefined,
    type: string | undefined,
  ) => Subscription;
  /** The filter of a subscription. @throws ResponseError SUBSCRIPTION_PARSE_FAILED */
  filterOf: (group: string, topic: string, subscription: Subscription) => MessageFilter | undefined;
  offsets: Pick<ConsumerOffsets, "commit" | "query" | "notePulled" | "resetForPull">;
  former?: Pick<FormerOffsets, "onUse">;
  deletedTopics?: Pick<DeletedTopics, "ends">;
  hold: { hold(pull: HeldPull): void; readonly count: number };
  /** Whether this broker serves reads now, and which broker the client should read next. */
  rules: Pick<ReadRules, "requireReadable" | "suggestedBroker" | "leavesOffset">;
  coldReads?: Pick<ColdReads, "isCold" | "isOverLimit" | "wait" | "onRead">;
  statistics: Pick<Statistics, "onDelivered" | "onGetMiss" | "onGetTime">;
  clock: Clock;
  settings: () => PullSettings;
}

export type PullSettings = Pick<
  BrokerSettings,
  | "brokerPermission"
  | "litePull"
  | "rejectPullConsumers"
  | "propertyFilter"
  | "longPolling"
  | "memory"
  | "shortPollingMs"
>;

/** Caps the hold time that a client asks for; its own timeout comes much earlier. */
const MAX_SUSPEND_MS = 120_000;
/**
 * Up to this many held pulls, over all connections, are exempt from a connection's limit of requests in
 * flight. Clients decide how many there are.
 */
const MAX_FREE_PULLS = 200_000;
const HELD_PULL_BYTES = 700;
/** Delays the response to a pull that can't be served yet, so that the client does not spin. */
const PAUSE_MS = 1000;
/** Caps the batch size that a client asks for, because that many queue entries are read. */
const MAX_MESSAGES = 10_000;

/** The reason for a NO_PERMISSION. [RMQ ForbiddenType] */
const Forbidden = { BROKER: 1, GROUP: 2, TOPIC: 3, BROADCAST: 4, SUBSCRIPTION: 5 } as const;

export interface PullResult {
  /** SUCCESS, PULL_NOT_FOUND, PULL_RETRY_IMMEDIATELY or PULL_OFFSET_MOVED. */
  code: number;
  status: GetStatus | "OFFSET_RESET";
  suggestWhichBrokerId: number;
  nextBeginOffset: number;
  minOffset: number;
  maxOffset: number;
  topicSysFlag: number;
  groupSysFlag: number | undefined;
  /** The stored records; one element may hold several. */
  records: readonly Uint8Array[];
  /** Lets the store reuse the memory of `records`. Optional; call it only after copying them. */
  onCopied: (() => void) | undefined;
}

/** @param isLite whether the client is a lite pull consumer, which a broker can be set to reject */
export type PullOperation = (query: PullRequest, call: Call<PullResult>, isLite?: boolean) => void;

const NO_RECORDS: readonly Uint8Array[] = [];

export function pullOperation(options: PullOptions): PullOperation {
  const { clock, statistics } = options;
  return (query, call, isLite = false) => {
    const startMs = clock.monotonicMs();
    new Pull(options, call, query, isLite).serve();
    statistics.onGetTime(clock.monotonicMs() - startMs);
  };
}

export function pullHandlers(pull: PullOperation): [number, Handler][] {
  const litePull: PullOperation = (query, call) => pull(query, call, true);
  return [
    [RequestCode.PULL_MESSAGE, handlerOf(pullRequest, pull, encodePullResult)],
    [RequestCode.LITE_PULL_MESSAGE, handlerOf(pullRequest, litePull, encodePullResult)],
  ];
}

export function encodePullResult(result: PullResult): Response {
  const { code, status: remark, records, onCopied } = result;
  // Only errors have a `forbiddenType`.
  const fields = pullResponse.encode(result as PullResult & { forbiddenType: undefined });
  if (records.length === 0) return { code, remark, fields };
  return { code, remark, fields, body: records, onBodyCopied: onCopied };
}

/** One pull, which may be served twice: at once, and after it was held. */
class Pull implements HeldPull {
  #call: Call<PullResult>;
  #isLite: boolean;
  #options: PullOptions;
  #header: PullRequest;
  #mayBeHeld: boolean;
  #hasWaited = false;
  #isCold = false;
  #wasThrottled = false;
  #deadlineMs = 0;
  #filter: MessageFilter | undefined;
  #mixed: MixedPull | undefined;

  constructor(options: PullOptions, call: Call<PullResult>, header: PullRequest, isLite: boolean) {
    this.#options = options;
    this.#call = call;
    this.#isLite = isLite;
    this.#header = header;
    this.#mayBeHeld = (header.sysFlag & PullSysFlag.SUSPEND) !== 0;
  }

  get topic() {
    return this.#header.topic;
  }

  get queueId() {
    return this.#header.queueId;
  }

  get queueOffset() {
    return this.#header.queueOffset;
  }

  get connection() {
    return this.#call.connection;
  }

  get filter() {
    return this.#filter;
  }

  get deadlineMs() {
    return this.#deadlineMs;
  }

  /** Answers the call or holds it. */
  serve(): void {
    try {
      this.#options.rules.requireReadable();
      const config = this.#checkTarget();
      const { consumerGroup, topic, queueId, queueOffset, maxMsgNums } = this.#header;
      const group = this.#options.clients.consumerGroup(consumerGroup);
      this.#chooseFilter(group);
      const standby = group?.standbyOf(this.connection.id, topic, queueId);
      if (standby !== undefined) return this.#answerStandby(config, standby);
      const id = this.#hasWaited ? undefined : this.connection.id;
      this.#options.former?.onUse(consumerGroup, topic, queueId, queueOffset);
      const reset = this.#options.offsets.resetForPull(consumerGroup, topic, queueId, queueOffset, id) ??
        group?.takeBroadcastReset(this.connection, topic, queueId, queueOffset);
      if (reset !== undefined) return this.#answerReset(config, reset);
      // Commit before the read: the offset may be reset while the read waits for the disk.
      if (!this.#hasWaited && (this.#header.sysFlag & PullSysFlag.COMMIT_OFFSET) !== 0) {
        this.#options.offsets.commit(consumerGroup, topic, queueId, this.#header.commitOffset);
      }
      const { coldReads } = this.#options;
      this.#isCold = coldReads?.isCold(consumerGroup, topic, queueId, queueOffset) ?? false;
      if (this.#isCold && coldReads!.isOverLimit(consumerGroup)) return this.#throttle(config);
      const maxCount = Math.min(allowedCount(this.#call, maxMsgNums), MAX_MESSAGES);
      if (maxCount === 0) return this.#answerUnread(config);
      const isBulk = (this.#header.sysFlag & PullSysFlag.BULK) !== 0;
      const limits: GetLimits = { maxCount, filter: this.#filter, isBulk };
      if (isCongested(this.connection) && this.#hasMessages) return this.#answerUnread(config);
      const result = this.#options.store.getMessages(topic, queueId, queueOffset, limits);
      if (result instanceof Promise) {
        result.then((result) => this.#answer(config, result)).catch((error) => this.#call.fail(error));
      } else {
        this.#answer(config, result);
      }
    } catch (error) {
      this.#call.fail(error);
    }
  }

  /** Serves the pull again; it is not held a second time, and does not commit again. */
  wake(): void {
    this.#mayBeHeld = false;
    this.#hasWaited = true;
    resume(this.#call, () => this.serve());
  }

  /** Waits for the next allowance of cold reads. A second wait could outlast the client's timeout. */
  #throttle(config: TopicConfig): void {
    if (!this.#wasThrottled && this.#options.coldReads!.wait(this)) {
      this.#wasThrottled = true;
      return this.#call.release();
    }
    const range = this.#rangeFrom(this.#header.queueOffset);
    this.#call.answer(this.#result(ResponseCode.PULL_RETRY_IMMEDIATELY, config, "NO_MATCHED_MESSAGE", range));
  }

  /** Checks that the group and the queue exist and may be read. */
  #checkTarget(): TopicConfig {
    const { consumerGroup, topic, queueId } = this.#header;
    const settings = this.#options.settings();
    if (!isReadable(settings.brokerPermission)) {
      throw this.#forbidden(Forbidden.BROKER, "the broker is not readable (brokerPermission)");
    }
    if (this.#isLite && !settings.litePull) {
      throw this.#forbidden(Forbidden.BROKER, "the broker for lite pull consumers is forbidden");
    }
    const group = this.#options.groups.find(consumerGroup);
    if (group === undefined) {
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
        `subscription group [${consumerGroup}] does not exist`,
      );
    }
    if (!group.consumeEnable) {
      throw this.#forbidden(Forbidden.GROUP, `subscription group no permission, ${consumerGroup}`);
    }
    if (broadcasts(group) && !this.#options.clients.consumerGroup(consumerGroup)?.isBroadcast) {
      throw this.#forbidden(
        Forbidden.GROUP,
        `the group ${consumerGroup} broadcasts, so its consumers must pop, or use the message model BROADCASTING`,
      );
    }
    const config = this.#options.topics.get(topic);
    if (config === undefined) {
      throw new ResponseError(
        ResponseCode.TOPIC_NOT_EXIST,
        `topic[${topic}] not exist, apply first please! See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.`,
      );
    }
    if (!isReadable(config.perm)) {
      throw this.#forbidden(Forbidden.TOPIC, `the topic[${topic}] pulling message is forbidden`);
    }
    // The topic of delay levels lists 18 queues, however many levels there are.
    if (queueId < 0 || (queueId >= config.readQueueNums && topic !== SystemTopic.SCHEDULE)) {
      throw new ResponseError(
        ResponseCode.INVALID_PARAMETER,
        `queueId[${queueId}] is illegal, topic:[${topic}] topicConfig.readQueueNums:[${config.readQueueNums}]`,
      );
    }
    return config;
  }

  #chooseFilter(group: OnlineGroup | undefined): void {
    const { consumerGroup, topic, sysFlag } = this.#header;
    const { clients, filterOf } = this.#options;
    const subscription = this.#subscription();
    const filter = filterOf(consumerGroup, topic, subscription);
    const wanted = group?.wanted ?? clients.wanted.get(consumerGroup);
    this.#mixed = wanted?.isMixed && clients.isGuarded(consumerGroup)
      ? MixedPull.of(wanted, this.connection.id, subscription, (sysFlag & PullSysFlag.SUBSCRIPTION) !== 0)
      : undefined;
    if (this.#mixed !== undefined && group?.keepsQueues(this.connection.id)) this.#mixed.neverBlock();
    this.#filter = this.#mixed === undefined ? filter : this.#mixed.widen(filter);
  }

  /** The subscription in the request, or else the one from the member's heartbeats. */
  #subscription(): Subscription {
    const { consumerGroup, topic, sysFlag, expressionType } = this.#header;
    const subscription = (sysFlag & PullSysFlag.SUBSCRIPTION) !== 0
      ? this.#options.parseSubscription(topic, this.#header.subscription, expressionType)
      : this.#registeredSubscription();
    requireServedExpression(subscription.expressionType, this.#options.settings().propertyFilter);
    if (this.#options.settings().rejectPullConsumers && !isSystemGroup(consumerGroup)) {
      const group = this.#options.clients.consumerGroup(consumerGroup);
      if ((group === undefined || group.isActive) && !group?.hasConnection(this.connection.id)) {
        throw new ResponseError(
          ResponseCode.SUBSCRIPTION_NOT_EXIST,
          `the group ${consumerGroup} uses pull consumers, which this broker rejects`,
        );
      }
    }
    return subscription;
  }

  #registeredSubscription(): Subscription {
    const { consumerGroup, topic, subVersion, expressionType } = this.#header;
    const group = this.#options.clients.consumerGroup(consumerGroup);
    if (group === undefined) {
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_NOT_EXIST,
        `the consumer's group info not exist: ${consumerGroup}`,
      );
    }
    if (group.isBroadcast && this.#options.groups.find(consumerGroup)?.consumeBroadcastEnable === false) {
      throw this.#forbidden(
        Forbidden.BROADCAST,
        `the consumer group[${consumerGroup}] can not consume by broadcast way`,
      );
    }
    if (this.#options.groups.isReadForbidden(consumerGroup, topic)) {
      throw this.#forbidden(
        Forbidden.SUBSCRIPTION,
        `the consumer group[${consumerGroup}] is forbidden for topic[${topic}]`,
      );
    }
    const subscription = group.subscription(topic);
    if (subscription === undefined) {
      throw new ResponseError(
        ResponseCode.SUBSCRIPTION_NOT_EXIST,
        `the consumer's subscription not exist: group ${consumerGroup}, topic ${topic}`,
      );
    }
    const isMixed = group.wanted.isMixed && this.#options.clients.hasGuard(consumerGroup);
    const own = isMixed ? group.wanted.filterOf(this.connection.id, topic) : subscription;
    if (own !== undefined && subscription.subVersion >= subVersion) return own;
    // A Java member raises the version at each rebalance, and may not report that for 30 s. The old filter could
    // skip a message, so none applies: the clients that change a subscription after joining compare tags themselves.
    if (own !== undefined && isTagExpression(expressionType) && group.hasConnection(this.connection.id)) {
      return this.#options.parseSubscription(topic, ALL_TAGS, expressionType);
    }
    throw new ResponseError(ResponseCode.SUBSCRIPTION_NOT_LATEST, "the consumer's subscription not latest");
  }

  #answer(config: TopicConfig, read: GetResult): void {
    const { consumerGroup, topic, queueId, queueOffset } = this.#header;
    const { clients, offsets, statistics, deletedTopics } = this.#options;
    const kept = deletedTopics === undefined ? read : withoutDeletedRetries(topic, read, deletedTopics.ends);
    const result = this.#mixed?.select(
      kept,
      (record) => clients.consumerGroup(consumerGroup)?.noteSkipped(this.connection.id, record),
    ) ?? kept;
    if (this.#mixed?.isBlocked && result.nextBeginOffset <= queueOffset) {
      clients.consumerGroup(consumerGroup)?.noteBlocked(this.connection.id);
      return this.#answerAfterPause(config, () => queueOffset);
    }
    if (this.#options.rules.leavesOffset(result.status)) return this.#answerLacking(config, result);
    if (this.#isCold) this.#options.coldReads!.onRead(consumerGroup, result.byteCount);
    const code = codeOf(result.status, queueOffset);
    if (code === ResponseCode.PULL_NOT_FOUND && this.#mayBeHeld && this.#hold()) return;
    if (result.status === "FOUND" && isCongested(this.connection)) return this.#answerUnread(config);
    offsets.notePulled(consumerGroup, topic, queueId, result.nextBeginOffset);
    if (result.status === "FOUND") {
      statistics.onDelivered(topic, consumerGroup, result.messageCount, result.byteCount);
    } else {
      statistics.onGetMiss();
    }
    const pulled = this.#result(code, config, result.status, result);
    pulled.records = result.records;
    pulled.onCopied = result.giveBack;
    this.#call.answer(pulled);
  }

  /** This slave lacks the offset. The pull waits, and the client then repeats it unchanged. */
  #answerLacking(config: TopicConfig, result: GetResult): void {
    const { queueOffset } = this.#header;
    const isBeyond = queueOffset >= result.maxOffset;
    const mayWait = this.#mayBeHeld;
    if (mayWait && isBeyond && this.#hold()) return;
    this.#options.statistics.onGetMiss();
    const isAtEnd = codeOf(result.status, queueOffset) === ResponseCode.PULL_NOT_FOUND;
    const code = isAtEnd ? ResponseCode.PULL_NOT_FOUND : ResponseCode.PULL_RETRY_IMMEDIATELY;
    const range = { ...result, nextBeginOffset: queueOffset };
    const respond = () => this.#call.answer(this.#result(code, config, result.status, range));
    if (!mayWait || isBeyond) return respond();
    this.#call.release();
    this.#options.clock.after(PAUSE_MS, respond);
  }

  /** A member that stands by follows the group's offset, so that it can take over there. */
  #answerStandby(config: TopicConfig, standby: Standby): void {
    const { consumerGroup, topic, queueId, queueOffset } = this.#header;
    this.#answerAfterPause(config, () => {
      const committed = this.#options.offsets.query(consumerGroup, topic, queueId);
      return standby.isConfirmed && committed >= 0 ? committed : queueOffset;
    });
  }

  /** The queue's next message is for another member. */
  #answerAfterPause(config: TopicConfig, nextOffset: () => number): void {
    const respond = () =>
      this.#call.answer(
        this.#result(
          ResponseCode.PULL_NOT_FOUND,
          config,
          "NO_MATCHED_MESSAGE",
          this.#rangeFrom(nextOffset()),
        ),
      );
    if (!this.#mayBeHeld) return respond();
    this.#call.release();
    this.#options.clock.after(PAUSE_MS, respond);
  }

  /** The connection is congested. The client repeats the pull once it has read the earlier responses. */
  #answerUnread(config: TopicConfig): void {
    const range = this.#rangeFrom(this.#header.queueOffset);
    this.#call.answer(this.#result(ResponseCode.PULL_RETRY_IMMEDIATELY, config, "FOUND", range));
  }

  get #hasMessages(): boolean {
    const { nextBeginOffset, minOffset, maxOffset } = this.#rangeFrom(this.#header.queueOffset);
    return nextBeginOffset >= minOffset && nextBeginOffset < maxOffset;
  }

  #answerReset(config: TopicConfig, offset: number): void {
    this.#call.answer(
      this.#result(ResponseCode.PULL_OFFSET_MOVED, config, "OFFSET_RESET", this.#rangeFrom(offset)),
    );
  }

  #rangeFrom(nextBeginOffset: number) {
    const { topic, queueId } = this.#header;
    const { store } = this.#options;
    return {
      nextBeginOffset,
      minOffset: store.minOffset(topic, queueId),
      maxOffset: store.maxOffset(topic, queueId),
    };
  }

  /** @returns whether the pull waits now */
  #hold(): boolean {
    const { longPolling, shortPollingMs, memory } = this.#options.settings();
    const suspendMs = longPolling ? this.#header.suspendTimeoutMillis : shortPollingMs;
    const { hold } = this.#options;
    const fittingCount = memory.bytesFor.heldRequests / HELD_PULL_BYTES;
    if (suspendMs <= 0 || hold.count >= fittingCount) return false;
    this.#mayBeHeld = false;
    this.#deadlineMs = this.#options.clock.monotonicMs() + Math.min(suspendMs, MAX_SUSPEND_MS);
    if (hold.count < Math.min(MAX_FREE_PULLS, fittingCount / 2)) this.#call.release();
    else this.#call.unwatch?.();
    hold.hold(this);
    return true;
  }

  #result(
    code: number,
    config: TopicConfig,
    status: PullResult["status"],
    range: { nextBeginOffset: number; minOffset: number; maxOffset: number },
  ): PullResult {
    const { consumerGroup, topic, queueId } = this.#header;
    const group = this.#options.groups.find(consumerGroup);
    const isInside = status === "FOUND" || status === "NO_MATCHED_MESSAGE";
    const lastOffset = isInside ? range.nextBeginOffset - 1 : -1;
    return {
      code,
      status,
      suggestWhichBrokerId: this.#options.rules.suggestedBroker(group, topic, queueId, lastOffset),
      nextBeginOffset: range.nextBeginOffset,
      minOffset: range.minOffset,
      maxOffset: range.maxOffset,
      topicSysFlag: config.topicSysFlag,
      groupSysFlag: group?.groupSysFlag,
      records: NO_RECORDS,
      onCopied: undefined,
    };
  }

  #forbidden(forbiddenType: number, remark: string): ResponseError {
    return new ResponseError(ResponseCode.NO_PERMISSION, remark, {
      fields: { forbiddenType: String(forbiddenType) },
    });
  }
}

function codeOf(status: GetStatus, queueOffset: number): number {
  switch (status) {
    case "FOUND":
      return ResponseCode.SUCCESS;
    case "NO_MATCHED_MESSAGE":
    case "MESSAGE_WAS_REMOVING":
      return ResponseCode.PULL_RETRY_IMMEDIATELY;
    case "NO_MATCHED_LOGIC_QUEUE":
    case "NO_MESSAGE_IN_QUEUE":
      return queueOffset === 0 ? ResponseCode.PULL_NOT_FOUND : ResponseCode.PULL_OFFSET_MOVED;
    case "OFFSET_FOUND_NULL":
    case "OFFSET_OVERFLOW_ONE":
      return ResponseCode.PULL_NOT_FOUND;
    case "OFFSET_OVERFLOW_BADLY":
    case "OFFSET_TOO_SMALL":
      return ResponseCode.PULL_OFFSET_MOVED;
  }
}
