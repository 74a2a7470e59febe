// SPDX-License-Identifier: Apache-2.0
/** Per-request views of a route. The route table is not modified. */
import { isWritable } from "../protocol/bodies/topic_config.ts";
import { type BrokerData, MASTER_ID, type TopicRouteData } from "../protocol/bodies/topic_route.ts";

/** Brokers discover their replica set through this topic, so it must show the real ids. */
const MEMBER_TOPIC_PREFIX = "rmq_sys_SYNC_BROKER_MEMBER_";

/**
 * Shows the slave with the lowest id as master if its group allows that, has no master, and the topic is
 * read-only. Clients can then still pull and commit offsets.
 */
export function withActingMasters(topic: string, route: TopicRouteData): TopicRouteData {
  if (topic.startsWith(MEMBER_TOPIC_PREFIX)) return route;
  const readOnly = new Set(
    route.queueDatas.filter(({ perm }) => !isWritable(perm)).map((data) => data.brokerName),
  );
  return {
    ...route,
    brokerDatas: route.brokerDatas.map((group) => {
      const lacksMaster = group.enableActingMaster && !group.brokerAddrs.has(MASTER_ID);
      return lacksMaster && readOnly.has(group.brokerName) ? withActingMaster(group) : group;
    }),
  };
}

function withActingMaster(group: BrokerData): BrokerData {
  const brokerAddrs = new Map(group.brokerAddrs);
  const actingId = [...brokerAddrs.keys()].reduce((a, b) => Math.min(a, b));
  const address = brokerAddrs.get(actingId)!;
  brokerAddrs.delete(actingId);
  return { ...group, brokerAddrs: new Map([[MASTER_ID, address], ...brokerAddrs]) };
}

/** Drops groups in other zones, except those without a master: their messages are readable nowhere else. */
export function withinZone(route: TopicRouteData, zoneName: string): TopicRouteData {
  const isNear = (group: BrokerData) =>
    !group.brokerAddrs.has(MASTER_ID) || group.zoneName?.toLowerCase() === zoneName.toLowerCase();
  const brokerDatas = route.brokerDatas.filter(isNear);
  const names = new Set(brokerDatas.map((group) => group.brokerName));
  const addresses = new Set(brokerDatas.flatMap((group) => [...group.brokerAddrs.values()]));
  return {
    ...route,
    brokerDatas,
    queueDatas: route.queueDatas.filter((queueData) => names.has(queueData.brokerName)),
    filterServerTable: new Map([...route.filterServerTable].filter(([address]) => addresses.has(address))),
  };
}
