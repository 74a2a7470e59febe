// SPDX-License-Identifier: Apache-2.0
/** Admin requests for the broker's status, statistics, files and metadata. [RMQ AdminBrokerProcessor] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { encodeBrokerStats } from "../../protocol/bodies/broker_stats.ts";
import { encodeKvTable } from "../../protocol/bodies/kv_table.ts";
import { type SubscriptionData, subscriptionDataToJson } from "../../protocol/bodies/subscription_data.ts";
import { brokerStatsRequest, queryConsumeQueueRequest } from "../../protocol/headers/admin_broker.ts";
import { LOG_EXTENT_FIELD } from "../../protocol/headers/member.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Visibility } from "../../protocol/visibility.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { GROUPS_AT_PENDING_LIMIT } from "../../requests/master_api.ts";
import { slicedJson } from "../state/text_parts.ts";
import type { Statistics } from "../stats/statistics.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import type { MessageStore } from "../../store/message_store.ts";

const logger = getLogger(["rmq", "broker"]);

export type AdminStore = Pick<
  MessageStore,
  | "topics"
  | "deleteExpiredFiles"
  | "queueIdsOf"
  | "minOffset"
  | "maxOffset"
  | "queueEntry"
  | "minPhysicalOffset"
  | "maxPhysicalOffset"
>;

export interface AdminBrokerOptions {
  clock: Clock;
  store: AdminStore;
  topics: { get(topic: string): unknown; isSystemTopic(topic: string): boolean };
  /** Deletes a topic's consumer offsets, queues and statistics. */
  forgetTopic: (topic: string) => void;
  clients: { subscription(group: string, topic: string): AskedSubscription | undefined };
  statistics: Pick<Statistics, "view">;
  runtimeInfo: () => ReadonlyMap<string, string>;
  haStatus: () => Uint8Array;
  /** The tables that slaves copy, as values for `stringifyJson`. */
  consumerOffsets: (request: Request) => Promise<unknown>;
  delayOffsets: () => unknown;
}

export interface AskedSubscription extends SubscriptionData {
  matches(tagsCode: number): boolean;
}

export function adminBrokerHandlers(options: AdminBrokerOptions): [number, ReturningHandler][] {
  return [
    [RequestCode.GET_BROKER_RUNTIME_INFO, (request) => runtimeInfo(options, request)],
    [RequestCode.VIEW_BROKER_STATS_DATA, (request) => viewStats(options, request)],
    [RequestCode.CLEAN_UNUSED_TOPIC, (request) => cleanUnusedTopics(options, request)],
    [RequestCode.DELETE_EXPIRED_COMMITLOG, (request) => deleteExpiredLog(options, request)],
    [RequestCode.CLEAN_EXPIRED_CONSUMEQUEUE, () => ALREADY_CLEAN],
    [RequestCode.QUERY_CONSUME_QUEUE, (request) => queryConsumeQueue(options, request)],
    [RequestCode.GET_BROKER_HA_STATUS, () => success(options.haStatus())],
    [RequestCode.GET_BROKER_EPOCH_CACHE, () => NO_CONTROLLER],
    [RequestCode.NOTIFY_BROKER_ROLE_CHANGED, () => NO_CONTROLLER],
    [RequestCode.RESET_MASTER_FLUSH_OFFSET, () => SUCCESS],
    [RequestCode.GET_ALL_CONSUMER_OFFSET, (request) => allConsumerOffsets(options, request)],
    [RequestCode.GET_ALL_DELAY_OFFSET, () => success(encodeJson(options.delayOffsets()))],
  ];
}

/** Also the response to RESET_MASTER_FLUSH_OFFSET, which a master ignores. */
const SUCCESS: Response = { code: ResponseCode.SUCCESS };

const ALREADY_CLEAN: Response = {
  code: ResponseCode.SUCCESS,
  remark: "queues are cleaned whenever a file of the CommitLog is deleted",
};

/** The trailing space is Apache's. */
const NO_CONTROLLER: Response = {
  code: ResponseCode.SYSTEM_ERROR,
  remark: "this request only for controllerMode ",
};

const VERSION_KEYS = ["rmqVersion", "rmqCommit", "brokerVersion", "brokerVersionDesc"];

/** Limits one QUERY_CONSUME_QUEUE response. */
const MAX_QUEUE_ENTRIES = 10_000;

async function allConsumerOffsets(
  { clock, consumerOffsets }: AdminBrokerOptions,
  request: Request,
): Promise<Response> {
  return { code: ResponseCode.SUCCESS, body: await slicedJson(clock, await consumerOffsets(request)) };
}

/** The figures of a broker sum up all teams. A team learns its version, and which of its own groups are held. */
function shownInfo(info: ReadonlyMap<string, string>, visibility: Visibility): ReadonlyMap<string, string> {
  if (visibility.isWhole) return info;
  const shown = new Map(info.entries().filter(([key]) => VERSION_KEYS.includes(key)));
  const heldGroups = info.get(GROUPS_AT_PENDING_LIMIT)?.split(";").filter(visibility.showsGroup) ?? [];
  if (heldGroups.length > 0) shown.set(GROUPS_AT_PENDING_LIMIT, heldGroups.join(";"));
  return shown;
}

/** Each slave asks for the extent of the log every second, and the whole table takes several system calls. */
function runtimeInfo(options: AdminBrokerOptions, { fields, visibility }: Request): Response {
  const info = fields?.[LOG_EXTENT_FIELD] === undefined ? options.runtimeInfo() : logExtent(options.store);
  return success(encodeKvTable(shownInfo(info, visibility)));
}

function logExtent({ minPhysicalOffset, maxPhysicalOffset }: AdminStore): Map<string, string> {
  return new Map([["commitLogMinOffset", `${minPhysicalOffset}`], [
    "commitLogMaxOffset",
    `${maxPhysicalOffset}`,
  ]]);
}

function success(body: Uint8Array): Response {
  return { code: ResponseCode.SUCCESS, body };
}

/** Tools and the exporter read SYSTEM_ERROR as "no such statistic". */
function viewStats({ statistics }: AdminBrokerOptions, request: Request): Response {
  const { statsName, statsKey } = brokerStatsRequest.decode(request.fields);
  const stats = statistics.view(statsName, statsKey);
  if (stats === undefined) throw refused(`The stats <${statsName}> <${statsKey}> not exist`);
  return success(encodeBrokerStats(stats));
}

/** Removes leftovers of unknown topics, including offsets that would skip messages of a recreated topic. */
function cleanUnusedTopics({ store, topics, forgetTopic }: AdminBrokerOptions, request: Request): Response {
  const unused = store.topics()
    .filter((topic) =>
      topics.get(topic) === undefined && !topics.isSystemTopic(topic) && !isLightName(topic)
    );
  for (const topic of unused) forgetTopic(topic);
  logger.info("queues of {count} unused topics deleted by {peer}: {unused}", {
    count: unused.length,
    peer: formatAddress(request.connection.remote),
    unused,
  });
  return SUCCESS;
}

function deleteExpiredLog({ store }: AdminBrokerOptions, request: Request): Response {
  store.deleteExpiredFiles();
  const peer = formatAddress(request.connection.remote);
  logger.info("deleting expired files at the request of {peer}", { peer });
  return SUCCESS;
}

/** A queue's entries from `index` on; with a group, also whether each matches its subscription. */
function queryConsumeQueue({ store, clients }: AdminBrokerOptions, request: Request): Response {
  const { topic, queueId, index, count, consumerGroup } = queryConsumeQueueRequest.decode(request.fields);
  if (!store.queueIdsOf(topic).includes(queueId)) throw refused(`${queueId}@${topic} is not exist!`);
  const minQueueIndex = store.minOffset(topic, queueId);
  const maxQueueIndex = store.maxOffset(topic, queueId);
  const subscription = consumerGroup === "" ? undefined : clients.subscription(consumerGroup, topic);
  const queueData: { eval: boolean; physicOffset: number; physicSize: number; tagsCode: number }[] = [];
  const end = Math.min(maxQueueIndex, index + Math.min(Math.max(0, count), MAX_QUEUE_ENTRIES));
  for (let at = Math.max(index, minQueueIndex); at < end; at++) {
    const entry = store.queueEntry(topic, queueId, at);
    if (entry === undefined) break;
    // Show a batch entry only once.
    if (entry.physicalOffset === queueData.at(-1)?.physicOffset) continue;
    queueData.push({
      eval: subscription?.matches(entry.tagsCode) ?? false,
      physicOffset: entry.physicalOffset,
      physicSize: entry.size,
      tagsCode: entry.tagsCode,
    });
  }
  const subscriptionData = subscription && subscriptionDataToJson(subscription);
  const filterData = subscription && "null";
  return success(encodeJson({ filterData, maxQueueIndex, minQueueIndex, queueData, subscriptionData }));
}
