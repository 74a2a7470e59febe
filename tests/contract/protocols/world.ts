// SPDX-License-Identifier: Apache-2.0
/** A broker with every port, a proxy in front of it, and the admin requests that the cases need. */
import { type AdminPeer, adminPeer } from "../../../src/requests/ask.ts";
import { updateBrokerConfig } from "../../../src/requests/brokers.ts";
import { pull } from "../../../src/requests/messages.ts";
import { putTopic, topicStats } from "../../../src/requests/topics.ts";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { type TopicConfig, topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { eventually } from "../../harness/until.ts";
import { openProxy } from "../../proxy/open_proxy.ts";

const TIMEOUT_MS = 60_000;
export const MAX_MESSAGE_BYTES = 65_536;
export const BROKER_PAIRS = [
  "grpcServerPort=0",
  "mqttPort=0",
  "amqpPort=0",
  "grpcClientConsumerMinLongPollingTimeoutMillis=0",
  "timerPrecisionMs=100",
  "enableMixedMessageType=true",
  `maxMessageSize=${MAX_MESSAGE_BYTES}`,
];

export type World = Awaited<ReturnType<typeof startWorld>>;

export async function startWorld(defer: (cleanUp: () => unknown) => void) {
  const cluster = await startTestCluster(...BROKER_PAIRS);
  defer(() => cluster.stop());
  const { proxy } = await openProxy({ cluster, defer });
  const remoting = new RemotingClient();
  defer(() => remoting.close());
  const peerAt = (address: string) => adminPeer(remoting, address, TIMEOUT_MS);
  const admin = peerAt(cluster.broker.address);
  const nameServer = NameServerApi.at(remoting, cluster.nameServer.address);

  /** Waits until the topic's route shows this permission on broker-a. */
  const routed = (topic: string, perm: number) =>
    eventually(async () => {
      const route = await nameServer.topicRoute(topic);
      return route?.queueDatas.find(({ brokerName }) => brokerName === "broker-a")?.perm === perm;
    });

  return {
    cluster,
    proxy,
    admin,
    nameServer,
    defer,
    peerAt,
    routed,
    nameServers: cluster.nameServer.address,
    addressOf: (protocol: string) => cluster.broker.protocols.get(protocol)!.address,
    /** One queue, for messages of every type. */
    async putTopic(topic: string, more: Partial<TopicConfig> = {}, broker: AdminPeer = admin) {
      const config = topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1, ...more });
      await putTopic(broker, config, new Map([["+message.type", "MIXED"]]));
      await routed(topic, config.perm);
    },
    setBrokerPermission: (perm: number) => updateBrokerConfig(admin, `brokerPermission=${perm}`),
    /** Of the first queue. */
    async storedBodies(topic: string): Promise<string[]> {
      const { messages } = await pull(admin, { topic, queueId: 0, offset: 0, maxCount: 32 });
      return messages.map(({ body }) => new TextDecoder().decode(body));
    },
    async storedCount(topic: string, broker: AdminPeer = admin): Promise<number> {
      const stats = await topicStats(broker, topic);
      return [...stats?.offsetTable ?? []].reduce((sum, [, { maxOffset }]) => sum + maxOffset, 0);
    },
  };
}
