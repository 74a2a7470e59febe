// SPDX-License-Identifier: Apache-2.0
/**
 * POP_MESSAGE (200050): gives any member of a group messages from any queue. A popped message is hidden from
 * the group until it is acknowledged or its invisible time ends. [RMQ PopMessageProcessor]
 */
import { nextTurn } from "../../base/loop/slices.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import {
  ALL_QUEUES,
  PopInitMode,
  type PopRequest,
  popRequest,
  popResponse,
  withPopExtras,
} from "../../protocol/headers/pop.ts";
import { isRetryTopic, popRetryTopicV1, popRetryTopicV2 } from "../../protocol/message/retry_topic.ts";
import {
  CURSOR_REVIVE_QUEUE,
  encodeOrderCounts,
  encodePoppedQueues,
  type PoppedQueue,
} from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { isCongested } from "../../remoting/connection.ts";
import type { Handler } from "../../remoting/request.ts";
import type { MessageFilter } from "../../store/types.ts";
import { allowedCount, type Call, handlerOf, type Operation, resume } from "../call.ts";
import type { Clients } from "../clients/clients.ts";
import type { RequestModes } from "../clients/request_modes.ts";
import type { ConsumerFilters } from "../filter/consumer_filters.ts";
import { Subscription } from "../filter/subscription.ts";
import { popsByPriority } from "../send/priority.ts";
import { isCompacted } from "../topics/compaction.ts";
import { isBroadcast, type MemberStartOptions, startMember } from "./broadcast/member_start.ts";
import { type Holder, holderOf, leaseMsOf } from "./cursors/lease.ts";
import type { GroupDefinitions } from "../groups/group_definitions.ts";
import type { Groups } from "../groups/groups.ts";
import { answerAfterDeliveries, deliverWhenStored } from "./deliver.ts";
import type { GroupStarts } from "./group_starts.ts";
import { GrowthFence, type GrowthFenceParts } from "./growth_fence.ts";
import { type HeldPop, type HoldOutcome, holdTimes } from "./hold.ts";
import {
  type PopTargetOptions,
  requirePopTarget,
  requireReadableBroker,
  statedLimitOf,
} from "./pop_target.ts";
import type { LoneDeliveries } from "./lone_deliveries.ts";
import { MixedPop } from "./mixed_pop.ts";
import { Popped, type PopQuery } from "./popped.ts";
import type { PopReader } from "./reader.ts";

export interface PopOptions extends PopTargetOptions, Omit<MemberStartOptions, "groups" | "topics"> {
  groups: Pick<Groups, "find" | "get">;
  store: MemberStartOptions["store"] & GrowthFenceParts["store"];
  reader: Pick<PopReader, "read" | "isBehind" | "busyKeysTest">;
  lone: Pick<LoneDeliveries, "note">;
  modes: Pick<RequestModes, "isUnordered" | "noteUnordered">;
  starts: Pick<GroupStarts, "start">;
  definitions: Pick<GroupDefinitions, "load">;
  hold: {
    hold(pop: HeldPop): HoldOutcome;
    wakeOne(topic: string, group: string, queueId: number): void;
    wakeFor(topic: string, group: string, properties: ReadonlyMap<string, string>): void;
    countAt(topic: string, group: string, queueId: number): number;
    readonly arrivalCount: number;
  };
  clients: Pick<Clients, "wanted" | "isGuarded">;
  filters: Pick<ConsumerFilters, "filterOf">;
  /** True on a former acting master whose master has returned. */
  isPaused: () => boolean;
  settings: () => PopSettings;
}

export interface PopSettings {
  readonly brokerPermission: number;
  readonly advertisedHost: string;
  /** Checkpoints of other brokers are timed messages, so POP needs timers. */
  readonly timersEnabled: boolean;
  /** Share of pops that read the retry topic first; the rest read it last, if the batch is not full. */
  readonly popFromRetryPercent: number;
  /** `popFromRetryPercent` for pops by priority. */
  readonly popFromRetryPercentByPriority: number;
  /** Whether the last queue has the highest priority. */
  readonly popsLastQueueFirst: boolean;
  /** Whether retry topics get V2 names. */
  readonly popRetryTopicV2: boolean;
  /** Whether retry topics with V1 names are still read. */
  readonly popReadsRetryTopicV1: boolean;
}

const MAX_COUNT = 32;
/** A pop that arrives this long after its poll time is rejected: the client has given up. */
const LATE_MS = 500;
/** A client without a poll time does not say how long it waits, and takes a rejection for an empty queue. */
const NO_POLL_PATIENCE_MS = 30_000;

/** Clients expect these fields in an error response too. */
const NOTHING = { popTime: "0", invisibleTime: "0", reviveQid: "0", restNum: "0" };

/** A queue to read. */
interface SourceQueue {
  readonly topic: string;
  readonly queueId: number;
  /** Skip the queue once the batch is full. */
  readonly ifRoom: boolean;
}

export interface PopResult extends Omit<HeaderOf<typeof popResponse>, "startOffsetInfo" | "msgOffsetInfo"> {
  /** SUCCESS with messages; otherwise POLLING_TIMEOUT, or POLLING_FULL if too many pops are held. */
  code: number;
  /** The stored records; one element may hold several. */
  records: readonly Uint8Array[];
  /** Where `records` came from, in their order. Peeks and lite pops name no queues. */
  queues?: readonly PoppedQueue[] | undefined;
  /** Lets the store reuse the memory of `records`. Optional; call it at most once. */
  giveBack?(): void;
}

export function popOperation(options: PopOptions): Operation<PopRequest, PopResult> {
  return (query, call) => new Pop(options, call, query).serve();
}

export function popHandlers(pop: Operation<PopRequest, PopResult>): [number, Handler][] {
  return [[
    RequestCode.POP_MESSAGE,
    handlerOf(withPopExtras(popRequest), pop, encodePopResult, () => NOTHING),
  ]];
}

export function encodePopResult(result: PopResult): Response {
  const { code, records, popTime, invisibleTime, reviveQid, restNum, orderCountInfo } = result;
  const infos = encodePoppedQueues(result.queues);
  const fields = popResponse.encode({ popTime, invisibleTime, reviveQid, restNum, orderCountInfo, ...infos });
  return code === ResponseCode.SUCCESS
    ? { code, remark: "FOUND", fields, body: records, onBodyCopied: result.giveBack }
    : { code, remark: "NO_MESSAGE_IN_QUEUE", fields };
}

/** One pop, served again each time that it is woken. */
class Pop implements HeldPop {
  #call: Call<PopResult>;
  #options: PopOptions;
  #header: PopRequest;
  /** A time of the monotonic clock. */
  #sentMs: number;
  readonly deadlineMs: number;
  subscription: Subscription | undefined;
  #filter: MessageFilter | undefined;
  /** The member that pops, if the group broadcasts. */
  #member: string | undefined;

  constructor(options: PopOptions, call: Call<PopResult>, header: PopRequest) {
    this.#call = call;
    this.#options = options;
    this.#header = header;
    const { sentMs, deadlineMs } = holdTimes(options.clock, call.connection, header);
    this.#sentMs = sentMs;
    this.deadlineMs = deadlineMs;
  }

  get topic() {
    return this.#header.topic;
  }

  /** The name of the cursors that it reads. */
  get group() {
    return this.#member ?? this.#header.consumerGroup;
  }

  get queueId() {
    return Math.max(ALL_QUEUES, this.#header.queueId);
  }

  get connection() {
    return this.#call.connection;
  }

  get filter() {
    return this.#filter;
  }

  get #isLongPoll(): boolean {
    return this.#header.pollTime > 0;
  }

  get #hasOthersWaiting(): boolean {
    return this.#options.hold.countAt(this.topic, this.group, this.queueId) > 0;
  }

  wake(): void {
    resume(this.#call, () => {
      // Messages popped for a closed connection would stay invisible.
      if (!this.connection.closed) this.serve();
    });
  }

  serve(): void {
    const { undelivered } = this.#options.cursors;
    if (undelivered.isClosed) return undelivered.whenOpen(() => this.wake());
    try {
      const config = this.#check();
      const { consumerGroup, topic, exp, expType } = this.#header;
      this.subscription = Subscription.parse(topic, exp, exp ? expType : undefined);
      this.#filter = this.#options.filters.filterOf(consumerGroup, topic, this.subscription);
      const popped = new Popped();
      const mayRead = !isCongested(this.connection) && this.#call.pace?.maxCount !== 0;
      if (!mayRead) return this.#answerUnread(this.#query(config), popped);
      const isStarted = this.#start(config);
      const query = this.#query(config);
      if (isStarted === false) return this.#answer(query, popped);
      if (isStarted !== true) return void this.#serveAfter(isStarted);
      const arrivals = this.#options.hold.arrivalCount;
      const reading = this.#read(query, this.#queues(config, query), popped, 0);
      if (reading === undefined) return this.#answer(query, popped);
      reading.then(() => {
        // Messages that arrived and queues that were freed during the read woke no pop.
        if (popped.sawBusy || this.#options.hold.arrivalCount !== arrivals) popped.hasMore = true;
        this.#answer(query, popped);
      }).catch((error) => this.#call.fail(error));
    } catch (error) {
      this.#call.fail(error);
    }
  }

  async #serveAfter(start: Promise<void>): Promise<void> {
    this.#call.pace?.count([]);
    await start;
    // The wait of a few seconds at most is the broker's, and does not make the request late.
    this.#sentMs = this.#options.clock.monotonicMs();
    this.wake();
  }

  #check(): TopicConfig {
    const { pollTime, maxMsgNums } = this.#header;
    const { clock, settings } = this.#options;
    const patienceMs = this.#isLongPoll ? pollTime : NO_POLL_PATIENCE_MS;
    if (clock.monotonicMs() - this.#sentMs - patienceMs > LATE_MS) {
      throw new ResponseError(
        ResponseCode.POLLING_TIMEOUT,
        `the broker[${settings().advertisedHost}] pop message is timeout too much`,
      );
    }
    if (this.#options.isPaused()) {
      throw new ResponseError(
        ResponseCode.SERVICE_NOT_AVAILABLE,
        "this broker is a slave: its master is back",
      );
    }
    requireReadableBroker(this.#options);
    if (maxMsgNums > MAX_COUNT) {
      throw new ResponseError(
        ResponseCode.INVALID_PARAMETER,
        `the broker[${settings().advertisedHost}] pop message's num is greater than ${MAX_COUNT}`,
      );
    }
    if (!settings().timersEnabled) {
      throw new ResponseError(
        ResponseCode.SYSTEM_ERROR,
        `the broker[${settings().advertisedHost}] pop message is forbidden because timerWheelEnable is false`,
      );
    }
    this.#options.cursors.requireDisk();
    return requirePopTarget(this.#options, this.#header);
  }

  /** See `GroupStarts.start`. Without it, the reader starts a group at the first message of each queue. */
  #start(config: TopicConfig): boolean | Promise<void> {
    const { topic, consumerGroup } = this.#header;
    this.#member = undefined;
    const loading = this.#options.definitions.load(topic, consumerGroup);
    if (loading !== undefined) return loading;
    if (isBroadcast(this.#options, topic, consumerGroup)) {
      this.#member = startMember(this.#options, config, this.#header, this.#sentMs);
      return this.#member !== undefined;
    }
    this.#options.members.onSharedPop(consumerGroup);
    // The newest message of a compacted topic is only one of its keys.
    const isFromFirst = this.#header.initMode === PopInitMode.MIN || isRetryTopic(this.topic) ||
      isCompacted(config);
    return isFromFirst || this.#options.starts.start(config, this.group);
  }

  #query(config: TopicConfig): PopQuery {
    const { topic, consumerGroup, maxMsgNums, invisibleTime, order, orderByKey, attemptId, renewed } =
      this.#header;
    const holder = holderOf(this.connection.remote, this.#header.receiver, renewed);
    // A gRPC server may have asked before it knew that the group is orderly.
    const isOrdered = order ||
      (orderByKey && this.#options.groups.find(consumerGroup)?.consumeMessageOrderly);
    const kindOfOrder = orderByKey ? "KEY" : "QUEUE";
    const mixed = MixedPop.of(this.#options.clients, consumerGroup, this.subscription!);
    return {
      topic,
      group: this.group,
      maxCount: allowedCount(this.#call, isOrdered && this.#needsSingles(holder) ? 1 : maxMsgNums),
      invisibleMs: leaseMsOf(invisibleTime),
      order: isOrdered ? kindOfOrder : "NONE",
      attemptId,
      isRenewed: renewed ?? false,
      filter: mixed === undefined ? this.#filter : mixed.filter,
      mixed,
      fence: isOrdered ? GrowthFence.of(this.#options, config, this.group) : undefined,
      popTimeMs: this.#options.cursors.newToken(),
      holder,
      maxAttempts: statedLimitOf(this.#options, this.#header),
      isOneKey: this.#header.oneKey ?? false,
    };
  }

  /** Whether the client keeps the order only if it gets one message at a time. */
  #needsSingles({ clientId }: Holder): boolean {
    const { consumerGroup, oneMessage = false } = this.#header;
    const { modes, clock } = this.#options;
    if (clientId === undefined) return oneMessage;
    if (oneMessage) modes.noteUnordered(consumerGroup, clientId, clock.nowMs());
    return oneMessage || modes.isUnordered(consumerGroup, clientId);
  }

  /** Never a queue twice, nor both retry topics: the client could not tell their messages apart. */
  #queues(config: TopicConfig, query: PopQuery): SourceQueue[] {
    const { topic, consumerGroup } = this.#header;
    const { groups, settings } = this.#options;
    const { popFromRetryPercent, popFromRetryPercentByPriority, popsLastQueueFirst } = settings();
    const isByPriority = query.order === "NONE" && popsByPriority(config, groups.find(consumerGroup));
    const normal = this.#header.queueId < 0
      ? queuesOf(config, false)
      : [{ topic, queueId: this.#header.queueId, ifRoom: false }];
    if (isByPriority) {
      normal.sort((a, b) => popsLastQueueFirst ? b.queueId - a.queueId : a.queueId - b.queueId);
    }
    // The old queues may free the new ones, by passing messages that the filter rejects.
    const { fence } = query;
    if (fence !== undefined) {
      normal.sort((a, b) => Number(fence.holds(a.queueId)) - Number(fence.holds(b.queueId)));
    }
    const percent = isByPriority ? popFromRetryPercentByPriority : popFromRetryPercent;
    // An ordered group has retries only from before it became ordered, and from resends.
    const isFirst = query.order !== "NONE" || Math.random() * 100 < percent;
    const retryConfig = this.#retryTopic(query);
    if (retryConfig === undefined) return normal;
    const retry = queuesOf(retryConfig, !isFirst);
    return isFirst ? [...retry, ...normal] : [...normal, ...retry];
  }

  /** The retry topic that has a backlog; a random one if both have. */
  #retryTopic(query: PopQuery): TopicConfig | undefined {
    const { topic, consumerGroup: group } = this.#header;
    const { topics, reader, settings } = this.#options;
    const { popRetryTopicV2: isV2, popReadsRetryTopicV1 } = settings();
    const old = topics.get(popRetryTopicV1(topic, group));
    // Read the V2 topic even if V2 names are turned off: it may still hold messages.
    const config = topics.get(popRetryTopicV2(topic, group));
    if (!isV2 && config === undefined) return old;
    const readsOld = !isV2 || popReadsRetryTopicV1;
    if (!readsOld || old === undefined || !reader.isBehind(query, old)) return config;
    return config !== undefined && reader.isBehind(query, config) && Math.random() < 0.5 ? config : old;
  }

  /** Reads the queues from index `from` on. Returns a promise only if a read waits for the disk. */
  #read(
    query: PopQuery,
    queues: readonly SourceQueue[],
    popped: Popped,
    from: number,
  ): Promise<void> | undefined {
    const hasOnlyBusyKeys = this.#options.reader.busyKeysTest(query);
    for (let index = from; index < queues.length; index++) {
      const { topic, queueId, ifRoom } = queues[index];
      const isFull = popped.roomFor(query) <= 0;
      // Only rmq's own clients pop by key, and the rest count only decides whether another pop is woken.
      if (isFull && query.order === "KEY" && (popped.restCount > 0 || !this.#hasOthersWaiting)) break;
      if (isFull && ifRoom) continue;
      if (hasOnlyBusyKeys?.(queueId) && topic === query.topic) {
        popped.sawBusy = true;
        continue;
      }
      let reading: void | Promise<void>;
      try {
        reading = this.#options.reader.read(query, topic, queueId, popped);
      } catch (error) {
        return endWith(popped, error);
      }
      if (reading === undefined) continue;
      return reading.then(
        () => this.#read(query, queues, popped, index + 1),
        (error) => endWith(popped, error),
      );
    }
    return undefined;
  }

  #answer(query: PopQuery, popped: Popped): void {
    const { hold, cursors } = this.#options;
    query.mixed?.left.forEach((properties) => hold.wakeFor(this.topic, this.group, properties));
    if (popped.messageCount > 0) {
      if (popped.restCount > 0) hold.wakeOne(this.topic, this.group, this.queueId);
      this.#options.lone.note(query, popped);
      const result = this.#result(ResponseCode.SUCCESS, query, popped);
      return deliverWhenStored(cursors, query, popped, this.#call, result);
    }
    if (!this.#isLongPoll && popped.otherRead !== undefined) {
      // The turn lets the other pop be answered first.
      return void this.#serveAfter(popped.otherRead.then(nextTurn, nextTurn));
    }
    if (!this.#isLongPoll && popped.isLookingAhead) return void this.#serveAfter(nextTurn());
    const outcome = hold.hold(this);
    if (outcome === "HELD") {
      this.#call.release();
      if (popped.hasMore && !popped.isRefused) hold.wakeOne(this.topic, this.group, this.queueId);
      return;
    }
    const code = outcome === "FULL" ? ResponseCode.POLLING_FULL : ResponseCode.POLLING_TIMEOUT;
    const result = this.#result(code, query, popped);
    if (this.#isLongPoll) this.#call.answer(result);
    else answerAfterDeliveries(cursors, this.#call, result);
  }

  /** The connection is congested or the quota used up: leave the messages to another pop. */
  #answerUnread(query: PopQuery, popped: Popped): void {
    this.#options.hold.wakeOne(this.topic, this.group, this.queueId);
    this.#call.answer(this.#result(ResponseCode.POLLING_TIMEOUT, query, popped));
  }

  #result(code: number, query: PopQuery, popped: Popped): PopResult {
    return {
      code,
      records: popped.records,
      giveBack: () => popped.reads.forEach((read) => read.giveBack?.()),
      popTime: query.popTimeMs,
      invisibleTime: query.invisibleMs,
      reviveQid: CURSOR_REVIVE_QUEUE,
      restNum: popped.restCount,
      queues: popped.queues,
      orderCountInfo: query.order === "NONE" ? undefined : encodeOrderCounts(popped.queues, popped.attempts),
    };
  }
}

/** Messages read before a queue failed are already popped and must be delivered. Rethrows if there are none. */
function endWith(popped: Popped, error: unknown): undefined {
  if (popped.records.length === 0) throw error;
  return undefined;
}

/** All queues of a topic from a random start, so that none is always last. */
function queuesOf({ topicName, readQueueNums }: TopicConfig, ifRoom: boolean): SourceQueue[] {
  const first = Math.floor(Math.random() * readQueueNums);
  const queues: SourceQueue[] = [];
  // `Array.from` takes several times as long.
  for (let index = 0; index < readQueueNums; index++) {
    queues.push({ topic: topicName, queueId: (first + index) % readQueueNums, ifRoom });
  }
  return queues;
}
