// SPDX-License-Identifier: Apache-2.0
import type { Json } from "../java_json.ts";
import type { DataVersion } from "./data_version.ts";
import { asArray, asBoolean, asInteger, asObject, asText } from "./json_fields.ts";

/** Which logical queues of a static topic one broker leads at present. [RMQ TopicQueueMappingInfo] */
export interface TopicQueueMappingInfo {
  readonly topic: string;
  readonly scope: string;
  /** Logical queues that the topic has on all brokers together. */
  readonly totalQueues: number;
  /** The broker's name. */
  readonly bname: string;
  /** Grows with each remapping. */
  readonly epoch: number;
  readonly dirty: boolean;
  /** Logical queue id to the broker's own queue id. */
  readonly currIdMap: ReadonlyMap<number, number>;
}

export const GLOBAL_SCOPE = "__global__";

/** The broker name that clients give to logical queues. [RMQ TopicQueueMappingUtils.getMockBrokerName] */
export function logicalBrokerName(scope: string): string {
  return `__syslo__${scope === GLOBAL_SCOPE ? scope.slice(2) : scope}`;
}

export function isLogicalBrokerName(brokerName: string): boolean {
  return brokerName.startsWith("__syslo__");
}

/** The value for `stringifyJson`. */
export function topicQueueMappingInfoToJson(info: TopicQueueMappingInfo): Record<string, unknown> {
  const { bname, currIdMap, dirty, epoch, scope, topic, totalQueues } = info;
  return { bname, currIdMap, dirty, epoch, scope, topic, totalQueues };
}

export function topicQueueMappingInfoFromJson(value: Json | undefined): TopicQueueMappingInfo {
  const object = asObject(value);
  const currIdMap = new Map<number, number>();
  for (const [logicalId, queueId] of Object.entries(asObject(object.currIdMap))) {
    currIdMap.set(asInteger(logicalId, -1), asInteger(queueId, -1));
  }
  return {
    topic: asText(object.topic, ""),
    scope: asText(object.scope, GLOBAL_SCOPE),
    totalQueues: asInteger(object.totalQueues, 0),
    bname: asText(object.bname, ""),
    epoch: asInteger(object.epoch, 0),
    dirty: asBoolean(object.dirty, false),
    currIdMap,
  };
}

/** A physical queue that holds one range of a logical queue. [RMQ LogicQueueMappingItem] */
export interface MappingItem {
  /** Grows by one each time the logical queue moves. */
  readonly gen: number;
  readonly queueId: number;
  readonly bname: string;
  /** The logical offset of the physical `startOffset`; -1 until the previous broker has stopped taking messages. */
  readonly logicOffset: number;
  readonly startOffset: number;
  /** Apache reserves this field and the next two, which are always -1. */
  readonly endOffset: number;
  readonly timeOfStart: number;
  readonly timeOfEnd: number;
}

/** What one broker knows of a static topic. [RMQ TopicQueueMappingDetail] */
export interface TopicQueueMapping extends Omit<TopicQueueMappingInfo, "currIdMap"> {
  /** The history of each logical queue that is or was here, oldest first. The last item takes new messages. */
  readonly hostedQueues: ReadonlyMap<number, readonly MappingItem[]>;
}

/** The mappings of a broker, by topic. */
export interface MappingTable {
  readonly dataVersion: DataVersion;
  readonly mappings: ReadonlyMap<string, TopicQueueMapping>;
}

/** The value for `stringifyJson`. */
export function topicQueueMappingToJson(mapping: TopicQueueMapping): Record<string, unknown> {
  return {
    ...topicQueueMappingInfoToJson({ ...mapping, currIdMap: new Map() }),
    hostedQueues: mapping.hostedQueues,
  };
}

export function topicQueueMappingFromJson(value: Json | undefined): TopicQueueMapping {
  const { currIdMap: _, ...info } = topicQueueMappingInfoFromJson(value);
  const hosted = Object.entries(asObject(asObject(value).hostedQueues));
  return {
    ...info,
    hostedQueues: new Map(hosted.map(([id, items]) => [asInteger(id, -1), asArray(items).map(itemFromJson)])),
  };
}

export function mappingsFromJson(value: Json | undefined): Map<string, TopicQueueMapping> {
  return new Map(
    Object.entries(asObject(value)).map(([topic, one]) => [topic, topicQueueMappingFromJson(one)]),
  );
}

/** What a broker registers: the logical queues that it leads. */
export function mappingInfoOf({ hostedQueues, ...info }: TopicQueueMapping): TopicQueueMappingInfo {
  const led = [...hostedQueues].filter(([, items]) => items.at(-1)?.bname === info.bname);
  return { ...info, currIdMap: new Map(led.map(([logicalId, items]) => [logicalId, items.at(-1)!.queueId])) };
}

function itemFromJson(value: Json): MappingItem {
  const object = asObject(value);
  return {
    bname: asText(object.bname, ""),
    endOffset: asInteger(object.endOffset, -1),
    gen: asInteger(object.gen, 0),
    logicOffset: asInteger(object.logicOffset, 0),
    queueId: asInteger(object.queueId, 0),
    startOffset: asInteger(object.startOffset, 0),
    timeOfEnd: asInteger(object.timeOfEnd, -1),
    timeOfStart: asInteger(object.timeOfStart, -1),
  };
}
