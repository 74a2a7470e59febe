// SPDX-License-Identifier: Apache-2.0
/** What `mqadmin` asks about lite topics: requests 200074 to 200079. [RMQ LiteManagerProcessor] */
import { eachSliced } from "../../base/loop/slices.ts";
import { topicRequest } from "../../protocol/headers/admin_topic.ts";
import {
  liteClientInfoRequest,
  liteDispatchRequest,
  liteGroupInfoRequest,
  liteTopicInfoRequest,
} from "../../protocol/headers/lite.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import {
  boundTopicOf,
  expirationMinutesOf,
  isLiteParent,
  liteQueueOf,
  parseLiteQueue,
} from "../../protocol/lite.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { LiteTopics } from "./lite_topics.ts";

const MAX_LISTED = 10_000;

export function adminLiteHandlers(lite: LiteTopics): [number, Handler][] {
  const json = (answer: (lite: LiteTopics, request: Request) => unknown): Handler => async (request) => ({
    code: ResponseCode.SUCCESS,
    body: encodeJson(await answer(lite, request)),
  });
  return [
    [RequestCode.GET_BROKER_LITE_INFO, json(brokerInfo)],
    [RequestCode.GET_PARENT_TOPIC_INFO, json(parentInfo)],
    [RequestCode.GET_LITE_TOPIC_INFO, json(childInfo)],
    [RequestCode.GET_LITE_CLIENT_INFO, json(clientInfo)],
    [RequestCode.GET_LITE_GROUP_INFO, json(groupInfo)],
    [RequestCode.TRIGGER_LITE_DISPATCH, async ({ fields }) => {
      const { group: name, clientId } = liteDispatchRequest.decode(fields);
      lite.requireGroup(name);
      const group = lite.subscribers.group(name);
      if (group !== undefined) await lite.offerAll(group, group.clients.get(clientId ?? ""));
      return { code: ResponseCode.SUCCESS };
    }],
  ];
}

function brokerInfo({ options, subscribers }: LiteTopics) {
  const { store, topics, offsets, settings, pop } = options;
  const parents = [...topics.table.values()].filter(isLiteParent);
  return {
    storeType: "default",
    maxLmqNum: settings().maxLightQueueCount,
    currentLmqNum: store.topics().filter(isLightName).length,
    liteSubscriptionCount: subscribers.subscriptionCount,
    orderInfoCount:
      [...pop.cursors.all()].filter(({ isOrdered, pending }) => isOrdered && pending.size > 0).length,
    cqTableSize: store.topics().length,
    offsetTableSize: offsets.groups().reduce((sum, group) => sum + offsets.topicsOf(group).length, 0),
    eventMapSize: subscribers.clientCount,
    topicMeta: new Map(parents.map((config) => [config.topicName, expirationMinutesOf(config)])),
    groupMeta: groupsByParent(options.groups),
  };
}

function groupsByParent({ table }: LiteTopics["options"]["groups"]): Map<string, string[]> {
  const byParent = new Map<string, string[]>();
  for (const [name, config] of table.groups) {
    const parent = boundTopicOf(config);
    if (parent === undefined) continue;
    if (!byParent.has(parent)) byParent.set(parent, []);
    byParent.get(parent)!.push(name);
  }
  return byParent;
}

function parentInfo(lite: LiteTopics, { fields, visibility }: Request) {
  const { topic } = topicRequest.decode(fields);
  const { store, topics, groups } = lite.options;
  lite.requireParent(topic);
  return {
    topic,
    ttl: expirationMinutesOf(topics.get(topic)),
    groups: groupsByParent(groups).get(topic)?.filter(visibility.showsGroup) ?? [],
    lmqNum: store.topics().filter(isLightName).length,
    liteTopicCount: lite.children.countOf(topic),
  };
}

function childInfo(lite: LiteTopics, { fields, visibility }: Request) {
  const { parentTopic, liteTopic } = liteTopicInfoRequest.decode(fields);
  lite.requireParent(parentTopic);
  const queue = liteQueueOf(parentTopic, liteTopic);
  const maxOffset = lite.options.store.maxOffset(queue, 0);
  const shown = [...lite.subscribers.groupsOf(parentTopic)].filter(({ name }) => visibility.showsGroup(name));
  const subscriber = shown.flatMap((
    { name: group, isWildcard, byQueue },
  ) =>
    (isWildcard ? [{ clientId: "*" }] : [...byQueue.get(queue) ?? []]).map(({ clientId }) => ({
      clientId,
      group,
    }))
  );
  const topicOffset = {
    minOffset: lite.children.firstOffset(parentTopic, queue),
    maxOffset,
    lastUpdateTimestamp: maxOffset > 0 ? lite.children.lastStoredMs(parentTopic, queue) : 0,
  };
  // Every broker of the parent serves every child.
  return { parentTopic, liteTopic, subscriber, topicOffset, shardingToBroker: true };
}

function clientInfo(lite: LiteTopics, { fields }: Request) {
  const { parentTopic, group, clientId, maxCount } = liteClientInfoRequest.decode(fields);
  lite.requireParent(parentTopic);
  lite.requireGroup(group, parentTopic);
  const client = lite.subscribers.group(group)?.clients.get(clientId);
  return {
    parentTopic,
    group,
    clientId,
    liteTopicCount: client?.queues.size ?? -1,
    liteTopicSet: client && [...client.queues.keys()].slice(0, Math.min(Math.max(0, maxCount), MAX_LISTED)),
    lastAccessTime: client?.polledMs ?? -1,
    lastConsumeTime: client?.consumedMs ?? -1,
  };
}

async function groupInfo(lite: LiteTopics, { fields }: Request) {
  const { group, liteTopic, topK } = liteGroupInfoRequest.decode(fields);
  const { store, offsets, clock } = lite.options;
  const parentTopic = boundTopicOf(lite.requireGroup(group))!;
  const lagOf = (queue: string) => {
    const position = lite.positionOf(group, parentTopic, queue);
    const lagCount = Math.max(0, store.maxOffset(queue, 0) - position);
    const earliestUnconsumedTimestamp = lagCount > 0 ? store.storeTimestampOf(queue, 0, position) : -1;
    return { liteTopic: parseLiteQueue(queue)?.liteTopic, lagCount, earliestUnconsumedTimestamp };
  };
  if (liteTopic) {
    const queue = liteQueueOf(parentTopic, liteTopic);
    const [brokerOffset, consumerOffset] = [store.maxOffset(queue, 0), offsets.query(group, queue, 0)];
    const { lagCount, earliestUnconsumedTimestamp } = lagOf(queue);
    const lastTimestamp = consumerOffset > 0 ? store.storeTimestampOf(queue, 0, consumerOffset - 1) : 0;
    return {
      group,
      parentTopic,
      liteTopic,
      earliestUnconsumedTimestamp,
      totalLagCount: brokerOffset > 0 ? lagCount : -1,
      liteTopicOffsetWrapper: consumerOffset < 0
        ? undefined
        : { brokerOffset, consumerOffset, lastTimestamp },
    };
  }
  const lags: ReturnType<typeof lagOf>[] = [];
  await eachSliced(clock, lite.children.queuesOf(parentTopic), (queue) => {
    const isConsumed = offsets.query(group, queue, 0) >= 0 ||
      lite.subscribers.group(group)?.linesOf(queue).length;
    const lag = isConsumed ? lagOf(queue) : undefined;
    if (lag !== undefined && lag.lagCount > 0) lags.push(lag);
  });
  const count = Math.min(Math.max(0, topK), MAX_LISTED);
  const byAge = lags.toSorted((a, b) => a.earliestUnconsumedTimestamp - b.earliestUnconsumedTimestamp);
  return {
    group,
    parentTopic,
    totalLagCount: lags.reduce((sum, { lagCount }) => sum + lagCount, 0),
    earliestUnconsumedTimestamp: byAge[0]?.earliestUnconsumedTimestamp ?? -1,
    lagCountTopK: lags.sort((a, b) => b.lagCount - a.lagCount).slice(0, count),
    lagTimestampTopK: byAge.slice(0, count),
  };
}
