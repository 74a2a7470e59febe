// SPDX-License-Identifier: Apache-2.0
import type { MappingItem } from "../../protocol/bodies/topic_queue_mapping.ts";
import {
  type FinishedMove,
  finishMovesAt,
  newestHistories,
  staticHostsOf,
} from "../../requests/static_topics.ts";
import type { Broker, Cluster } from "../cluster.ts";

/** @throws if a broker of the topic is unavailable */
export async function finishMoves(cluster: Cluster, topic: string): Promise<FinishedMove[]> {
  return await finishMovesAt(await hostsOf(cluster, topic), topic);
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

async function hostsOf(cluster: Cluster, topic: string) {
  await cluster.willChange({});
  const hosts = await staticHostsOf(await cluster.masters(), topic);
  if (hosts.size === 0) {
    throw new Error(cluster.nothing(`no broker has a static topic ${topic}`, `${topic} is a static topic`));
  }
  return hosts;
}
