// SPDX-License-Identifier: Apache-2.0
import type { NameServerApi } from "../../requests/name_server_api.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { ORDER_NAMESPACE } from "../../protocol/headers/name_server.ts";
import type { Cluster } from "../cluster.ts";
import { byName } from "../names.ts";

/**
 * Updates an ordered topic's write queue counts (`broker-a:8;broker-b:8`) on all name servers. With
 * `orderMessageEnable`, clients use this list, so a message maps to the same queue while a broker is offline.
 * [RMQ DefaultMQAdminExtImpl.createOrUpdateOrderConf]
 * @param change mutates the map from broker name to queue count
 */
export async function changeOrder(
  cluster: Cluster,
  topic: string,
  change: (queues: Map<string, string>, nameServer: NameServerApi) => void | Promise<void>,
): Promise<void> {
  await cluster.eachNameServer(async (nameServer) => {
    const before = await nameServer.getKv(ORDER_NAMESPACE, topic) ?? "";
    const queues = new Map(
      before.split(";").filter((item) => item !== "").map((item) => {
        const [broker, count = ""] = item.split(":");
        return [broker, count];
      }),
    );
    await change(queues, nameServer);
    const after = [...queues].map(([broker, count]) => `${broker}:${count}`).join(";");
    if (after === before) return;
    if (after === "") await nameServer.deleteKv(ORDER_NAMESPACE, topic);
    else await nameServer.putKv(ORDER_NAMESPACE, topic, after);
  });
}

/**
 * Stores the write queue counts of an ordered topic. Adds the topic's other brokers too, because producers
 * use only the listed ones.
 */
export async function keepOrder(
  cluster: Cluster,
  topic: string,
  counts: readonly (readonly [broker: string, count: number])[],
): Promise<void> {
  await changeOrder(cluster, topic, async (queues, nameServer) => {
    const listed = (await nameServer.topicRoute(topic))?.queueDatas ?? [];
    const others = listed.filter(({ brokerName, perm }) => isWritable(perm) && !queues.has(brokerName));
    const wished = new Map([
      ...others.map(({ brokerName, writeQueueNums }) => [brokerName, writeQueueNums] as const),
      ...counts,
    ]);
    // Producers select a queue by index, so all name servers need the same order.
    for (const name of [...wished.keys()].sort(byName)) queues.set(name, String(wished.get(name)));
  });
}
