// SPDX-License-Identifier: Apache-2.0
/** A broker with access control and every port, a proxy in front of it, and clients of the users alice and bob. */
import { test } from "node:test";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { changeQuota, quotaUses } from "../../../../src/admin/quotas.ts";
import { putTopic } from "../../../../src/requests/topics.ts";
import { createUser, putRules } from "../../../../src/admin/users.ts";
import { NameServerApi } from "../../../../src/requests/name_server_api.ts";
import type { Limit, QuotaChange } from "../../../../src/protocol/bodies/quotas.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { Client as AmqpClient } from "../../amqp/world.ts";
import { sign, TestClient } from "../../grpc/client.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually } from "../../../harness/until.ts";
import { Client as MqttClient, type ConnectOptions } from "../../mqtt/client.ts";
import { openProxy } from "../../proxy/open_proxy.ts";
import { allow, CLOSED, passwordOf } from "../closed_broker.ts";

const TIMEOUT_MS = 120_000;
const keysOf = (accessKey: string) => ({ accessKey, secretKey: passwordOf(accessKey) });
const ACCESS = [...CLOSED, `innerClientAuthenticationCredentials=${JSON.stringify(keysOf("inner"))}`];
const PAIRS = [
  "grpcServerPort=0",
  "mqttPort=0",
  "amqpPort=0",
  "grpcClientConsumerMinLongPollingTimeoutMillis=0",
  "enableLmq=true",
  "enableMultiDispatch=true",
  "enableMixedMessageType=true",
  "metricsExporterType=PROM",
  "metricsPromExporterHost=127.0.0.1",
  "metricsPromExporterPort=0",
];

export type World = Awaited<ReturnType<typeof startWorld>>;

async function startWorld(defer: (cleanUp: () => unknown) => void) {
  const cluster = await startTestCluster(...ACCESS, ...PAIRS);
  defer(() => cluster.stop());
  const clientOf = (user: string) => {
    const client = new RemotingClient({ credentials: keysOf(user) });
    defer(() => client.close());
    return client;
  };
  const root = clientOf("root");
  const admin = adminPeer(root, cluster.broker.address, TIMEOUT_MS);
  for (const username of ["alice", "bob"]) {
    await createUser(admin, { username, password: passwordOf(username) });
    await putRules(admin, { username, rules: [allow("*", "Pub", "Sub")] });
  }
  const createTopic = async (topic: string, type: string) => {
    const config = topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 });
    await putTopic(admin, config, new Map([["+message.type", type]]));
    await eventually(async () =>
      !!await NameServerApi.at(root, cluster.nameServer.address).topicRoute(topic)
    );
  };
  await createTopic("t", "MIXED");
  const addressOf = (protocol: string) => cluster.broker.protocols.get(protocol)!.address;
  const useOf = async (quota: Limit) => (await quotaUses(admin)).find((use) => use.quota === quota)!;
  return {
    cluster,
    admin,
    createTopic,
    useOf,
    usedIs: (quota: Limit, used: number) => eventually(async () => (await useOf(quota)).used === used),
    limitAlice: (limits: QuotaChange["limits"]) =>
      changeQuota(admin, { type: "User", name: "alice", limits }),
    remoting(user: string) {
      const client = clientOf(user);
      return {
        ask: (request: OutgoingRequest) => client.request(cluster.broker.address, request, TIMEOUT_MS),
        connection: () => client.connection(cluster.broker.address),
      };
    },
    grpc(user: string) {
      const client = new TestClient(`http://${cluster.broker.grpcAddress}`);
      defer(() => client.close());
      return sign(client, user, passwordOf(user));
    },
    /** A new proxy, which has the quotas that are set now. @returns a function that connects a client to it */
    async proxy() {
      const { connect } = await openProxy({ cluster, defer }, ...ACCESS);
      return (user: string) => sign(connect(), user, passwordOf(user));
    },
    mqtt(username: string, clientId: string, options: ConnectOptions = {}) {
      const client = MqttClient.to(addressOf("mqtt"));
      defer(() => client.socket.destroy());
      return client.connect(clientId, { username, password: passwordOf(username) as never, ...options });
    },
    amqp(username: string) {
      const client = new AmqpClient(addressOf("amqp"), { username, password: passwordOf(username) });
      defer(() => client.drop());
      return client;
    },
  };
}

export function quotaTest(name: string, run: (world: World) => Promise<void>): void {
  test(name, { timeout: TIMEOUT_MS }, async () => {
    const cleanUps: (() => unknown)[] = [];
    try {
      await run(await startWorld((cleanUp) => cleanUps.unshift(cleanUp)));
    } finally {
      for (const cleanUp of cleanUps) await cleanUp();
    }
  });
}
