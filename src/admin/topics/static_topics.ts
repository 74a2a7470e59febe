// SPDX-License-Identifier: Apache-2.0
/**
 * Completes a move of logical queues that `mqadmin remappingStaticTopic` began, in that tool's order: previous
 * leaders stop taking messages, then new leaders learn their offsets. [RMQ MQAdminUtils.remappingStaticTopic]
 */
import { DEFAULT_TOPIC, type TopicConfig, topicConfigFromJson } from "../../protocol/bodies/topic_config.ts";
import {
  type MappingItem,
  type TopicQueueMapping,
  topicQueueMappingFromJson,
  topicQueueMappingToJson,
} from "../../protocol/bodies/topic_queue_mapping.ts";
import { updateTopicRequest } from "../../protocol/headers/admin_topic.ts";
import { offsetResponse } from "../../protocol/headers/offset.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ask, askFor } from "../../requests/ask.ts";
import type { Broker, Cluster } from "../cluster.ts";

/** Offsets continue at a multiple of this, and at least half of it after the previous end. */
const BLOCK = 10_000;

export interface FinishedMove {
  readonly queueId: number;
  readonly broker: string;
  /** The first logical offset on the new broker. */
  readonly offset: number;
}

interface Host {
  readonly broker: Broker;
  readonly config: TopicConfig;
  mapping: TopicQueueMapping;
}

/** Every step can be repeated. @throws if a broker of the topic is unavailable */
export async function finishMoves(cluster: Cluster, topic: string): Promise<FinishedMove[]> {
  const hosts = await hostsOf(cluster, topic);
  const histories = newestHistories([...hosts.values()]);
  const hostOf = ({ bname }: MappingItem) => {
    const host = hosts.get(bname);
    if (host === undefined) {
      throw new Error(`${bname} has a queue of ${topic}, but no master is registered for it`);
    }
    return host;
  };
  const undecided = [...histories].filter(([, items]) => items.length > 1 && items.at(-1)!.logicOffset < 0);
  for (const [, items] of undecided) items.slice(-2).forEach(hostOf);
  const { epoch, totalQueues } = [...hosts.values()].map(({ mapping }) => mapping)
    .reduce((newest, one) => one.epoch > newest.epoch ? one : newest);
  if (histories.size < totalQueues) {
    throw new Error(
      `only ${histories.size} of the ${totalQueues} queues of ${topic} are on registered masters`,
    );
  }
  for (const host of hosts.values()) {
    if (host.mapping.epoch === epoch) continue;
    const hostedQueues = new Map([...host.mapping.hostedQueues.keys()].map((id) => [id, histories.get(id)!]));
    await put(host, { ...host.mapping, epoch, totalQueues, hostedQueues });
  }
  const finished: FinishedMove[] = [];
  for (const [queueId, items] of undecided) {
    const [previous, leader] = items.slice(-2);
    const fields = { topic, queueId: String(previous.queueId), lo: "false" };
    const answer = await ask(hostOf(previous).broker, RequestCode.GET_MAX_OFFSET, fields);
    const end = previous.logicOffset + offsetResponse.decode(answer.fields).offset - previous.startOffset;
    const logicOffset = (Math.round(end / BLOCK) + 1) * BLOCK;
    const { mapping } = hostOf(leader);
    const hostedQueues = new Map(mapping.hostedQueues).set(queueId, [...items.slice(0, -1), {
      ...leader,
      logicOffset,
    }]);
    await put(hostOf(leader), { ...mapping, hostedQueues });
    finished.push({ queueId, broker: leader.bname, offset: logicOffset });
  }
  return finished;
}

/** The physical queues that can be read of a logical queue, oldest first. @throws Error if there is no such queue */
export async function physicalQueuesOf(
  cluster: Cluster,
  topic: string,
  logicalId: number,
): Promise<{ broker: Broker; item: MappingItem }[]> {
  const hosts = await hostsOf(cluster, topic);
  const history = newestHistories([...hosts.values()]).get(logicalId);
  if (history === undefined) throw new Error(`${topic} has no logical queue ${logicalId}`);
  return history.filter(({ logicOffset }) => logicOffset >= 0).map((item) => {
    const broker = hosts.get(item.bname)?.broker;
    if (broker === undefined) {
      throw new Error(`a part of queue ${logicalId} is on ${item.bname}, which is offline`);
    }
    return { broker, item };
  });
}

async function hostsOf(cluster: Cluster, topic: string): Promise<Map<string, Host>> {
  const hosts = new Map<string, Host>();
  await cluster.willChange({});
  for (const broker of await cluster.masters()) {
    const { TOPIC_NOT_EXIST } = ResponseCode;
    const answer = await askFor(broker, TOPIC_NOT_EXIST, RequestCode.GET_TOPIC_CONFIG, { topic, lo: "true" });
    const object = answer && parseJsonObject(answer.body);
    if (!object?.mappingDetail) continue;
    const mapping = topicQueueMappingFromJson(object.mappingDetail);
    hosts.set(broker.name, { broker, config: topicConfigFromJson(object, topic), mapping });
  }
  if (hosts.size === 0) {
    throw new Error(cluster.nothing(`no broker has a static topic ${topic}`, `${topic} is a static topic`));
  }
  return hosts;
}

/** For each logical queue, the history with the latest move. A former leader never learns the new offset. */
function newestHistories(hosts: readonly Host[]): Map<number, readonly MappingItem[]> {
  const histories = new Map<number, readonly MappingItem[]>();
  for (const [id, items] of hosts.flatMap(({ mapping }) => [...mapping.hostedQueues])) {
    const known = histories.get(id)?.at(-1);
    const last = items.at(-1);
    if (last === undefined) continue;
    const isNewer = known === undefined || last.gen > known.gen ||
      (last.gen === known.gen && last.logicOffset > known.logicOffset);
    if (isNewer) histories.set(id, items);
  }
  return histories;
}

async function put(host: Host, mapping: TopicQueueMapping): Promise<void> {
  const { config, broker } = host;
  const fields = updateTopicRequest.encode({
    ...config,
    topic: config.topicName,
    defaultTopic: DEFAULT_TOPIC,
    attributes: "",
  });
  await ask(
    broker,
    RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC,
    fields,
    encodeJson(topicQueueMappingToJson(mapping)),
  );
  host.mapping = mapping;
}
