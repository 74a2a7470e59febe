// SPDX-License-Identifier: Apache-2.0
/** Admin requests for topics. [RMQ AdminBrokerProcessor] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { decodeTopicDeletions } from "../../protocol/bodies/deletions.ts";
import { asArray } from "../../protocol/bodies/json_fields.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import {
  isValidPerm,
  type TopicConfig,
  topicConfig,
  topicConfigFromJson,
  topicConfigTableToJson,
  topicConfigToJson,
} from "../../protocol/bodies/topic_config.ts";
import { encodeTopicList } from "../../protocol/bodies/topic_list.ts";
import {
  topicQueueMappingFromJson,
  topicQueueMappingToJson,
} from "../../protocol/bodies/topic_queue_mapping.ts";
import { encodeTopicStats, type TopicOffset } from "../../protocol/bodies/topic_stats.ts";
import {
  allTopicConfigRequest,
  allTopicConfigResponse,
  staticTopicFields,
  topicRequest,
  updateTopicRequest,
} from "../../protocol/headers/admin_topic.ts";
import { tableChangesRequest } from "../../protocol/headers/member.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { metadataPage } from "../state/metadata_page.ts";
import { rowsNamed } from "../state/recent_changes.ts";
import { slicedJsonResponse } from "../state/text_parts.ts";
import { isSharedRetryTopic, popRetryTopicsOf } from "../../protocol/message/copies.ts";
import { requireTopicName } from "../../protocol/topic_name.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { isCompacted } from "./compaction.ts";
import type { DeletedTopics } from "./deleted_topics.ts";
import { changedMapping, requireValidMapping } from "./static/mapping_rules.ts";
import type { Topics } from "./topics.ts";

const logger = getLogger(["rmq", "broker"]);

/** Per-topic state outside the topic table. */
export interface TopicDependents {
  /** Groups that have consumed the topic. */
  groupsOf(topic: string): Iterable<string>;
  hasGroup(group: string): boolean;
  /** Deletes a topic's consumer offsets, queues and statistics. */
  forget(topic: string): void;
  /** Makes it durable that the forgotten topics' messages are deleted. @throws ResponseError */
  keepDeletions?(): void;
  /** Starts the topic's existing groups at the first message of the new queues `fromId` to `endId`. */
  addQueues(topic: string, fromId: number, endId: number): void;
}

/** The catalog's part in the changes of topics. Both reject with ResponseError. */
export interface SharedTopics {
  /** Makes the part of a change that all sets share. @returns the part that is left to this set */
  putTopics(request: Request, configs: readonly TopicConfig[]): Promise<TopicConfig[]>;
  /** Takes the topics out of the catalog, and then calls `deleteHere`. */
  dropTopics(request: Request, topics: readonly string[], deleteHere: () => void): Promise<void>;
}

type Outcome = Response | Promise<Response>;

export interface AdminTopicOptions {
  clock: Clock;
  brokerName: string;
  topics: Topics;
  shared?: SharedTopics | undefined;
  belongings: TopicDependents;
  queues: Pick<MessageStore, "minOffset" | "maxOffset" | "storeTimestampOf">;
  /** Messages per second put into a topic. */
  putTps: (topic: string) => number;
  /** Whether changes to system topics are rejected. */
  protectSystemTopics: () => boolean;
  /** Whether topics may be of the type MIXED. */
  mixedMessageType: () => boolean;
  deletedTopics: Pick<DeletedTopics, "ends" | "cursor">;
  /** Topics per page of a paged response; undefined disables paging. */
  metadataPageCount: () => number | undefined;
}

export function adminTopicHandlers(options: AdminTopicOptions): [number, ReturningHandler][] {
  return [
    [RequestCode.UPDATE_AND_CREATE_TOPIC, (request) => updateTopic(options, request)],
    [RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, (request) => updateTopicList(options, request)],
    [RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC, (request) => updateStaticTopic(options, request)],
    [
      RequestCode.DELETE_TOPIC_IN_BROKER,
      (request) => deleteTopics(options, request, [topicRequest.decode(request.fields).topic]),
    ],
    [
      RequestCode.DELETE_TOPIC_IN_BROKER_LIST,
      (request) => deleteTopics(options, request, decodeTopicDeletions(request.body)),
    ],
    [RequestCode.GET_ALL_TOPIC_CONFIG, (request) => allTopicConfig(options, request)],
    [RequestCode.GET_TOPIC_CONFIG, (request) => getTopicConfig(options, request)],
    [RequestCode.GET_TOPIC_STATS_INFO, (request) => topicStats(options, request)],
    [RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_BROKER, () => systemTopicList(options)],
  ];
}

const SUCCESS: Response = { code: ResponseCode.SUCCESS };

/** The statistics of more queues would not fit in one frame. */
export const MAX_QUEUE_COUNT = 65_536;

function configOf(request: Request): TopicConfig {
  const header = updateTopicRequest.decode(request.fields);
  if (header.topicFilterType !== "SINGLE_TAG" && header.topicFilterType !== "MULTI_TAG") {
    throw refused(`topicFilterType = [${header.topicFilterType.slice(0, 64)}] value invalid`);
  }
  return topicConfig(header.topic, {
    readQueueNums: header.readQueueNums,
    writeQueueNums: header.writeQueueNums,
    perm: header.perm,
    topicFilterType: header.topicFilterType,
    topicSysFlag: header.topicSysFlag,
    order: header.order,
    attributes: parseAttributeChanges(header.attributes),
  });
}

function updateTopic(options: AdminTopicOptions, request: Request): Outcome {
  const config = configOf(request);
  return update(options, request, [config], (peer) => {
    logger.info("topic {topic} updated by {peer}", { topic: config.topicName, peer });
  });
}

function update(
  options: AdminTopicOptions,
  request: Request,
  configs: readonly TopicConfig[],
  log: (peer: string) => void,
): Outcome {
  for (const config of configs) requireChangeable(options, config);
  const changeHere = (own: readonly TopicConfig[]) => {
    change(options, ...own);
    log(formatAddress(request.connection.remote));
    return SUCCESS;
  };
  return options.shared?.putTopics(request, configs).then(changeHere) ?? changeHere(configs);
}

function updateStaticTopic(options: AdminTopicOptions, request: Request): Response {
  const { topics, brokerName, belongings } = options;
  const config = { ...configOf(request), attributes: new Map() };
  requireChangeable(options, config);
  const { topicName: topic, readQueueNums, writeQueueNums } = config;
  if (isCompacted(topics.get(topic) ?? config)) {
    throw invalid(`The topic ${topic} is compacted and can't be static: compaction does not span brokers.`);
  }
  const wanted = topicQueueMappingFromJson(parseJsonObject(request.body));
  const queueCount = Math.min(readQueueNums, writeQueueNums);
  const expected = { topic, brokerName, queueCount, maxQueueCount: MAX_QUEUE_COUNT };
  requireValidMapping(wanted, expected);
  const { force } = staticTopicFields.decode(request.fields);
  const mapping = changedMapping(topics.mappings.get(topic), wanted, force);
  // Queues that the request omits stay, and must fit too.
  requireValidMapping(mapping, expected);
  const countBefore = topics.get(topic)?.readQueueNums ?? 0;
  topics.updateStatic(config, mapping);
  // Groups start at the first message of a new logical queue. In one that has moved here, they have an offset.
  for (const [{ gen, queueId }] of [...mapping.hostedQueues.values()].filter(({ length }) => length === 1)) {
    if (gen === 0 && queueId >= countBefore) belongings.addQueues(topic, queueId, queueId + 1);
  }
  const peer = formatAddress(request.connection.remote);
  logger.info("static topic {topic} updated to epoch {epoch} by {peer}", {
    topic,
    epoch: mapping.epoch,
    peer,
  });
  return SUCCESS;
}

function updateTopicList(options: AdminTopicOptions, request: Request): Outcome {
  const configs = asArray(parseJsonObject(request.body).topicConfigList)
    .map((item) => topicConfigFromJson(item));
  return update(options, request, configs, (peer) => {
    logger.info("{count} topics updated by {peer}", { count: configs.length, peer });
  });
}

/** Atomic. @throws ResponseError */
function change({ topics, belongings }: AdminTopicOptions, ...configs: readonly TopicConfig[]): void {
  const readBefore = configs.map(({ topicName }) => topics.get(topicName)?.readQueueNums ?? 0);
  for (const { topicName, readQueueNums, writeQueueNums } of configs) {
    const current = topics.mappings.get(topicName) && topics.get(topicName);
    if (current && (current.readQueueNums !== readQueueNums || current.writeQueueNums !== writeQueueNums)) {
      throw invalid(`The topic ${topicName} is static: change its queues with mqadmin updateStaticTopic.`);
    }
  }
  topics.update(...configs);
  for (const [i, { topicName, readQueueNums, writeQueueNums }] of configs.entries()) {
    belongings.addQueues(topicName, readBefore[i], Math.max(readQueueNums, writeQueueNums));
  }
}

/** Succeeds for an unknown topic too, and removes the leftovers of an earlier attempt. */
function deleteTopics(options: AdminTopicOptions, request: Request, topics: readonly string[]): Outcome {
  for (const topic of topics) {
    if (topic.trim() === "") throw invalid("The specified topic is blank.");
    if (options.protectSystemTopics() && options.topics.isSystemTopic(topic)) throw conflict(topic);
  }
  const here = () => deleteHere(options, request, topics);
  return options.shared?.dropTopics(request, topics, here).then(() => SUCCESS) ?? here();
}

function deleteHere(options: AdminTopicOptions, request: Request, topics: readonly string[]): Response {
  const names = topics.flatMap((topic) => [topic, ...ownRetryTopics(options, topic)]);
  // The table last: after a crash, a recreated topic must find neither old offsets nor old messages.
  for (const name of names) options.belongings.forget(name);
  options.belongings.keepDeletions?.();
  for (const name of names) options.topics.delete(name);
  for (const topic of topics) {
    logger.info("topic {topic} deleted by {peer}", { topic, peer: formatAddress(request.connection.remote) });
  }
  return SUCCESS;
}

/** The retry topics that hold this topic's popped but unacknowledged messages, and no others. */
function ownRetryTopics({ topics, belongings }: AdminTopicOptions, topic: string): string[] {
  return [...belongings.groupsOf(topic)].flatMap((group) =>
    popRetryTopicsOf(topic, group).filter((name) =>
      topics.get(name) !== undefined && !isSharedRetryTopic(name, group, belongings)
    )
  );
}

async function allTopicConfig(options: AdminTopicOptions, request: Request): Promise<Response> {
  const { clock, topics, metadataPageCount, deletedTopics } = options;
  const { topicSeq, dataVersion, maxTopicNum } = allTopicConfigRequest.decode(request.fields);
  const asked = { from: topicSeq, dataVersion, maxCount: maxTopicNum };
  const { isWhole, showsTopic } = request.visibility;
  const shows = isWhole ? undefined : showsTopic;
  const changes = tableChangesRequest.decode(request.fields);
  const changedNames = isWhole ? topics.recentChanges.askedBy(changes) : undefined;
  const { page, totalCount } = changedNames
    ? { page: rowsNamed(topics.table, changedNames), totalCount: topics.table.size }
    : metadataPage(topics.table, topics.dataVersion, asked, metadataPageCount(), shows);
  return {
    code: ResponseCode.SUCCESS,
    fields: allTopicConfigResponse.encode({ totalTopicNum: totalCount }),
    body: await slicedJsonResponse(clock, {
      dataVersion: topics.dataVersion.toJson(),
      ...isWhole && changes.changeCursor !== undefined &&
        { changeCursor: topics.recentChanges.cursor, changedNames, deletionCursor: deletedTopics.cursor },
      deletedTopics: isWhole && changes.deletionCursor !== deletedTopics.cursor
        ? deletedTopics.ends
        : undefined,
      mappingDataVersion: topics.mappings.dataVersion.toJson(),
      topicConfigTable: topicConfigTableToJson(page),
      topicQueueMappingDetailMap: topics.mappings.toJson((topic) => page.has(topic)),
      topicQueueMappingInfoMap: {},
    }),
  };
}

function getTopicConfig({ topics }: AdminTopicOptions, request: Request): Response {
  const { topic } = topicRequest.decode(request.fields);
  const config = topics.get(topic);
  if (config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `No topic in this broker. topic: ${topic}`);
  }
  const mapping = staticTopicFields.decode(request.fields).lo ? topics.mappings.get(topic) : undefined;
  const mappingDetail = mapping && topicQueueMappingToJson(mapping);
  return { code: ResponseCode.SUCCESS, body: encodeJson({ ...topicConfigToJson(config), mappingDetail }) };
}

function topicStats({ brokerName, topics, queues, putTps }: AdminTopicOptions, request: Request): Response {
  const { topic } = topicRequest.decode(request.fields);
  const config = topics.get(topic);
  if (config === undefined) {
    throw new ResponseError(ResponseCode.TOPIC_NOT_EXIST, `topic[${topic}] not exist`);
  }
  const offsetTable: [MessageQueue, TopicOffset][] = [];
  const queueCount = Math.max(config.readQueueNums, config.writeQueueNums);
  for (let queueId = 0; queueId < queueCount; queueId++) {
    const minOffset = Math.max(0, queues.minOffset(topic, queueId));
    const maxOffset = Math.max(0, queues.maxOffset(topic, queueId));
    const lastUpdateTimestamp = maxOffset > 0 ? queues.storeTimestampOf(topic, queueId, maxOffset - 1) : 0;
    offsetTable.push([{ brokerName, queueId, topic }, { minOffset, maxOffset, lastUpdateTimestamp }]);
  }
  const body = encodeTopicStats({ offsetTable, topicPutTps: putTps(topic) });
  return { code: ResponseCode.SUCCESS, body };
}

function systemTopicList({ topics }: AdminTopicOptions): Response {
  return { code: ResponseCode.SUCCESS, body: encodeTopicList({ topicList: topics.systemTopicNames() }) };
}

function requireChangeable(
  { topics, protectSystemTopics, mixedMessageType }: AdminTopicOptions,
  config: TopicConfig,
): void {
  const { topicName, readQueueNums, writeQueueNums, perm } = config;
  requireTopicName(topicName);
  if (protectSystemTopics() && topics.isSystemTopic(topicName)) throw conflict(topicName);
  if (config.attributes.get("+message.type") === "MIXED" && !mixedMessageType()) {
    throw invalid("MIXED message type is not supported.");
  }
  const { attributes } = config;
  if (attributes.get("+cleanup.policy") === "COMPACTION" && attributes.get("+queue.type") === "BatchCQ") {
    throw invalid("A topic with queue.type=BatchCQ can't be compacted: its batches have no key.");
  }
  if (!isValidPerm(perm)) {
    throw invalid(`The permission ${perm} of the topic ${topicName} is not one of 0 to 7.`);
  }
  for (const count of [readQueueNums, writeQueueNums]) {
    if (count < 0 || count > MAX_QUEUE_COUNT) {
      throw invalid(`The topic ${topicName} can't have ${count} queues, at most ${MAX_QUEUE_COUNT}.`);
    }
  }
}

/** Parses `+name=value,-name`; keys keep their sign. [RMQ AttributeParser] @throws ResponseError */
export function parseAttributeChanges(text: string): Map<string, string> {
  const changes = new Map<string, string>();
  if (text === "") return changes;
  for (const item of text.split(",")) {
    const equals = item.indexOf("=");
    const name = equals < 0 ? item : item.slice(0, equals);
    const sign = equals < 0 ? "-" : "+";
    if (!name.startsWith(sign)) {
      const kind = equals < 0 ? "delete" : "add/alter";
      throw refused(`${kind} attribute format is wrong: ${name.slice(0, 128)}`);
    }
    if (changes.has(name)) throw refused(`key duplication: ${name.slice(0, 128)}`);
    changes.set(name, equals < 0 ? "" : item.slice(equals + 1));
  }
  return changes;
}

function invalid(remark: string): ResponseError {
  return new ResponseError(ResponseCode.INVALID_PARAMETER, remark);
}

function conflict(topic: string): ResponseError {
  return invalid(`The topic[${topic}] is conflict with system topic.`);
}
