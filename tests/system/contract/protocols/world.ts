// SPDX-License-Identifier: Apache-2.0
/** The servers that a case runs on, and the admin requests that the cases need. */
import { Cluster, type ClusterOptions } from "../../../../src/admin/cluster.ts";
import type { AdminPeer } from "../../../../src/requests/ask.ts";
import { updateBrokerConfig } from "../../../../src/requests/brokers.ts";
import { pull } from "../../../../src/requests/messages.ts";
import { putTopic, topicStats } from "../../../../src/requests/topics.ts";
import { type TopicConfig, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { Rmq } from "../../../unit/cli/admin/rmq.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually } from "../../../harness/until.ts";
import { openProxy } from "../../../unit/proxy/open_proxy.ts";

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

export type Defer = (cleanUp: () => unknown) => void;
export type Port = "grpc" | "proxy" | "mqtt" | "amqp";
export type Side = "sender" | "receiver";
type Connection = Omit<ClusterOptions, "timeoutMs">;

export interface Servers {
  /** For the senders and receivers. */
  readonly connection: Connection;
  readonly adminConnection: Connection;
  /** As the administrator. */
  readonly rmq: Rmq;
  readonly topicPrefix: string;
  /** The remoting address of broker-a, which has the topics. */
  readonly master: string;
  addressOf(port: Port, side: Side): string;
  /** Provides broker-b. @returns its remoting address */
  secondMaster(): Promise<string>;
}

export type World = ReturnType<typeof worldOf>;

/** An open broker with every port, and a proxy in front of it. */
export async function startWorld(defer: Defer): Promise<World> {
  const cluster = await startTestCluster(...BROKER_PAIRS);
  defer(() => cluster.stop());
  const { proxy } = await openProxy({ cluster, defer });
  const { broker, nameServer: { address: nameServers } } = cluster;
  return worldOf({
    connection: { nameServers },
    adminConnection: { nameServers },
    rmq: new Rmq(nameServers),
    topicPrefix: "",
    master: broker.address,
    addressOf(port) {
      if (port === "proxy") return `127.0.0.1:${proxy.port}`;
      return port === "grpc" ? broker.grpcAddress : broker.protocols.get(port)!.address;
    },
    async secondMaster() {
      const other = await startTestCluster(
        ...BROKER_PAIRS,
        "brokerName=broker-b",
        `namesrvAddr=${nameServers}`,
      );
      defer(() => other.stop());
      return other.broker.address;
    },
  }, defer);
}

export function worldOf(servers: Servers, defer: Defer) {
  const cluster = new Cluster({ ...servers.adminConnection, timeoutMs: TIMEOUT_MS });
  defer(() => cluster.close());
  const admin = cluster.at(servers.master);

  /** Waits until the topic's route shows this permission on broker-a. */
  const routed = (topic: string, perm: number) =>
    eventually(async () => {
      const routes = await cluster.eachNameServer((nameServer) => nameServer.topicRoute(topic));
      return routes.every(([, route]) =>
        route?.queueDatas.find(({ brokerName }) => brokerName === "broker-a")?.perm === perm
      );
    });

  return {
    ...servers,
    cluster,
    admin,
    defer,
    routed,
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
