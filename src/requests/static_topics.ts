// SPDX-License-Identifier: Apache-2.0
/**
 * Completes a move of logical queues that `mqadmin remappingStaticTopic` began, in that tool's order: previous
 * leaders stop taking messages, then new leaders learn their offsets. [RMQ MQAdminUtils.remappingStaticTopic]
 */
import { DEFAULT_TOPIC, type TopicConfig, topicConfigFromJson } from "../protocol/bodies/topic_config.ts";
import {
  type MappingItem,
  type TopicQueueMapping,
  topicQueueMappingFromJson,
  topicQueueMappingToJson,
} from "../protocol/bodies/topic_queue_mapping.ts";
import { updateTopicRequest } from "../protocol/headers/admin_topic.ts";
import { offsetResponse } from "../protocol/headers/offset.ts";
import { encodeJson, parseJsonObject } from "../protocol/java_json.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { type AdminPeer, ask, askFor } from "./ask.ts";

/** Offsets continue at a multiple of this, and at least half of it after the previous end. */
const BLOCK = 10_000;

export interface FinishedMove {
  readonly queueId: number;
  readonly broker: string;
  /** The first logical offset on the new broker. */
  readonly offset: number;
}

type Master = AdminPeer & { readonly name: string };

interface Host<M extends Master = Master> {
  readonly broker: M;
  readonly config: TopicConfig;
  mapping: TopicQueueMapping;
}

/** Whether a logical queue's new leader has yet to learn its offset. */
export function isMoving(history: readonly MappingItem[]): boolean {
  return history.length > 1 && history.at(-1)!.logicOffset < 0;
}

/** Every step can be repeated. @throws if a broker of the topic is unavailable */
export async function finishMovesAt(
  hosts: ReadonlyMap<string, Host>,
  topic: string,
): Promise<FinishedMove[]> {
  const histories = newestHistories([...hosts.values()]);
  const hostOf = ({ bname }: MappingItem) => {
    const host = hosts.get(bname);
    if (host === undefined) {
      throw new Error(`${bname} has a queue of ${topic}, but no master is registered for it`);
    }
    return host;
  };
  const undecided = [...histories].filter(([, items]) => isMoving(items));
  for (const [, items] of undecided) items.slice(-2).forEach(hostOf);
  const { epoch: newestEpoch, totalQueues } = [...hosts.values()].map(({ mapping }) => mapping)
    .reduce((newest, one) => one.epoch > newest.epoch ? one : newest);
  if (histories.size < totalQueues) {
    throw new Error(
      `only ${histories.size} of the ${totalQueues} queues of ${topic} are on registered masters`,
    );
  }
  // A previous leader that has the newest epoch, but not the move, accepts that only with another epoch.
  const isEpochUsed = undecided.some(([queueId, items]) => {
    const { mapping } = hostOf(items.at(-2)!);
    return mapping.epoch === newestEpoch &&
      mapping.hostedQueues.get(queueId)?.at(-1)?.gen === items.at(-2)!.gen;
  });
  const epoch = isEpochUsed ? newestEpoch + 1 : newestEpoch;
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

/** The masters that have the static topic, by name. */
export async function staticHostsOf<M extends Master>(
  masters: readonly M[],
  topic: string,
): Promise<Map<string, Host<M>>> {
  const hosts = new Map<string, Host<M>>();
  for (const broker of masters) {
    const { TOPIC_NOT_EXIST } = ResponseCode;
    const answer = await askFor(broker, TOPIC_NOT_EXIST, RequestCode.GET_TOPIC_CONFIG, { topic, lo: "true" });
    const object = answer && parseJsonObject(answer.body);
    if (!object?.mappingDetail) continue;
    const mapping = topicQueueMappingFromJson(object.mappingDetail);
    hosts.set(broker.name, { broker, config: topicConfigFromJson(object, topic), mapping });
  }
  return hosts;
}

/** For each logical queue, the history with the latest move. A former leader never learns the new offset. */
export function newestHistories(hosts: readonly Host[]): Map<number, readonly MappingItem[]> {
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
