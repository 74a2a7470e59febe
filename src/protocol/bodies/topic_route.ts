// SPDX-License-Identifier: Apache-2.0
/**
 * A topic's route: the body of GET_ROUTEINFO_BY_TOPIC and REGISTER_TOPIC_IN_NAMESRV.
 *
 * `brokerAddrs` must contain no whitespace, because Go clients parse it by hand. An absent `orderTopicConf`
 * must be omitted, because an empty one changes the behaviour of Java clients.
 */
import { encodeJson, type Json, ObjectKeyedMap, parseJsonObject } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asObject, asText, asTextList, isObject } from "./json_fields.ts";
import {
  type TopicQueueMappingInfo,
  topicQueueMappingInfoFromJson,
  topicQueueMappingInfoToJson,
} from "./topic_queue_mapping.ts";

/** The id under which a broker group's master is registered. */
export const MASTER_ID = 0;

/** A topic's queues on one broker group. */
export interface QueueData {
  readonly brokerName: string;
  readonly readQueueNums: number;
  readonly writeQueueNums: number;
  readonly perm: number;
  readonly topicSysFlag: number;
}

/** One broker group: the master and its slaves. */
export interface BrokerData {
  readonly cluster: string;
  readonly brokerName: string;
  /** brokerId to `host:port`. */
  readonly brokerAddrs: ReadonlyMap<number, string>;
  readonly zoneName?: string | undefined;
  readonly enableActingMaster: boolean;
}

export interface TopicRouteData {
  /** `brokerName:queues;…` of an order topic. */
  readonly orderTopicConf?: string | undefined;
  readonly queueDatas: readonly QueueData[];
  readonly brokerDatas: readonly BrokerData[];
  /** Broker address to the addresses of its filter servers. */
  readonly filterServerTable: ReadonlyMap<string, readonly string[]>;
  /** Keyed by broker name; only for static topics. */
  readonly topicQueueMappingByBroker?: ReadonlyMap<string, TopicQueueMappingInfo> | undefined;
}

/** A topic's queues on a broker group that has a master. */
export interface RouteMaster extends QueueData {
  readonly cluster: string;
  /** The master's remoting address. */
  readonly address: string;
}

/** The masters in the order of the route's queues. */
export function mastersOf({ queueDatas, brokerDatas }: TopicRouteData): RouteMaster[] {
  const groups = new Map(brokerDatas.map((group) => [group.brokerName, group]));
  return queueDatas.flatMap((queues) => {
    const group = groups.get(queues.brokerName);
    const address = group?.brokerAddrs.get(MASTER_ID);
    return address === undefined ? [] : [{ ...queues, cluster: group!.cluster, address }];
  });
}

/**
 * @param bareIds leave broker ids unquoted. Go clients up to 2.1.1 read every quoted id as 0 and mistake a
 * slave for the master.
 */
export function encodeTopicRoute(route: TopicRouteData, bareIds = false): Uint8Array {
  const mappings = route.topicQueueMappingByBroker;
  return encodeJson({
    brokerDatas: route.brokerDatas.map((data) => ({
      ...brokerDataToJson(data),
      ...(bareIds && { brokerAddrs: new ObjectKeyedMap([...data.brokerAddrs]) }),
    })),
    filterServerTable: route.filterServerTable,
    orderTopicConf: route.orderTopicConf,
    queueDatas: route.queueDatas.map(queueDataToJson),
    topicQueueMappingByBroker: mappings &&
      new Map([...mappings].map(([name, info]) => [name, topicQueueMappingInfoToJson(info)])),
  });
}

/** @throws MalformedError if it is not a JSON object; absent members are empty. */
export function decodeTopicRoute(body: Uint8Array | null): TopicRouteData {
  const object = parseJsonObject(body);
  const filterServerTable = new Map<string, string[]>();
  for (const [address, servers] of Object.entries(asObject(object.filterServerTable))) {
    filterServerTable.set(address, asTextList(servers));
  }
  return {
    orderTopicConf: asText(object.orderTopicConf),
    queueDatas: asArray(object.queueDatas).filter(isObject).map(queueDataFromJson),
    brokerDatas: asArray(object.brokerDatas).filter(isObject).map(brokerDataFromJson),
    filterServerTable,
    topicQueueMappingByBroker: isObject(object.topicQueueMappingByBroker)
      ? new Map(
        Object.entries(object.topicQueueMappingByBroker)
          .map(([name, info]) => [name, topicQueueMappingInfoFromJson(info)]),
      )
      : undefined,
  };
}

function queueDataToJson({ brokerName, perm, readQueueNums, topicSysFlag, writeQueueNums }: QueueData) {
  return { brokerName, perm, readQueueNums, topicSysFlag, writeQueueNums };
}

/** Releases before 4.9 spell the flag `topicSynFlag`. */
function queueDataFromJson(value: Json): QueueData {
  const object = asObject(value);
  return {
    brokerName: asText(object.brokerName, ""),
    readQueueNums: asInteger(object.readQueueNums, 0),
    writeQueueNums: asInteger(object.writeQueueNums, 0),
    perm: asInteger(object.perm, 0),
    topicSysFlag: asInteger(object.topicSysFlag ?? object.topicSynFlag, 0),
  };
}

/** The value for `stringifyJson`. */
export function brokerDataToJson(brokerData: BrokerData): Record<string, unknown> {
  const { brokerAddrs, brokerName, cluster, enableActingMaster, zoneName } = brokerData;
  return { brokerAddrs, brokerName, cluster, enableActingMaster, zoneName };
}

export function brokerDataFromJson(value: Json | undefined): BrokerData {
  const object = asObject(value);
  return {
    cluster: asText(object.cluster, ""),
    brokerName: asText(object.brokerName, ""),
    brokerAddrs: brokerAddrsFromJson(object.brokerAddrs),
    zoneName: asText(object.zoneName),
    enableActingMaster: asBoolean(object.enableActingMaster, false),
  };
}

/** Skips entries without a numeric key and a string address. */
export function brokerAddrsFromJson(value: Json | undefined): Map<number, string> {
  const addrs = new Map<number, string>();
  for (const [id, addr] of Object.entries(asObject(value))) {
    const brokerId = asInteger(id, NaN);
    if (!Number.isNaN(brokerId) && typeof addr === "string") addrs.set(brokerId, addr);
  }
  return addrs;
}
