// SPDX-License-Identifier: Apache-2.0
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { isReadable } from "../../protocol/bodies/topic_config.ts";
import { logicalBrokerName } from "../../protocol/bodies/topic_queue_mapping.ts";
import type { TopicRouteData } from "../../protocol/bodies/topic_route.ts";
import type { RouteCache } from "../../requests/route_cache.ts";

/** A topic's readable queues on all brokers, in Java's sort order; undefined if unknown. */
export type TopicQueueList = readonly MessageQueue[] | undefined;

/** Never rejects: the registration reports name servers that fail. */
export async function clusterQueuesOf(routes: RouteCache, topic: string): Promise<TopicQueueList> {
  const route = await routes.read(topic).catch(() => undefined);
  return route && queuesOf(topic, route);
}

function queuesOf(topic: string, route: TopicRouteData): MessageQueue[] {
  const mappings = [...route.topicQueueMappingByBroker?.values() ?? []];
  if (mappings.length > 0) {
    const brokerName = logicalBrokerName(mappings[0].scope);
    const length = Math.max(...mappings.map(({ totalQueues }) => totalQueues));
    return Array.from({ length }, (_, queueId) => ({ brokerName, queueId, topic }));
  }
  return route.queueDatas.filter(({ perm }) => isReadable(perm))
    .sort((a, b) => (a.brokerName < b.brokerName ? -1 : a.brokerName > b.brokerName ? 1 : 0))
    .flatMap(({ brokerName, readQueueNums }) =>
      Array.from({ length: readQueueNums }, (_, queueId) => ({ brokerName, queueId, topic }))
    );
}
