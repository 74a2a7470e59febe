// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import type { NameServerSettings } from "../../../../src/config/name_server_settings.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ORDER_NAMESPACE } from "../../../../src/protocol/headers/name_server.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Version } from "../../../../src/protocol/version.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import { broker, identity, MemoryNameServer, topics } from "../memory_name_server.ts";

const servers: MemoryNameServer[] = [];

function start(settings: Partial<NameServerSettings> = {}): MemoryNameServer {
  const server = new MemoryNameServer(settings);
  servers.push(server);
  return server;
}
afterEach(() => servers.splice(0).forEach((server) => server.remove()));

/** The body of a route as it is on the wire. */
async function routeBody(
  server: MemoryNameServer,
  topic: string,
  fields = {},
  version?: number,
): Promise<Uint8Array> {
  const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic, ...fields }, version };
  return bodyBytes(await new MemoryConnection().ask(server.dispatch, request));
}

test("route requests are rejected during the startup wait", async () => {
  const server = start({ routeHoldMs: 45_000 });
  const api = server.api();
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  const notReady = { code: ResponseCode.SYSTEM_ERROR, remark: "name server not ready" };
  await assert.rejects(api.topicRoute("T1"), notReady);
  server.clock.advance(44_999);
  await assert.rejects(api.topicRoute("T1"), notReady);
  server.clock.advance(1);
  assert.ok(await api.topicRoute("T1"));
});

test("a route is encoded once while nothing changes", async () => {
  const server = start();
  await server.api().registerBroker(broker("a"), topics("T1", "T2"));
  const first = await routeBody(server, "T1");
  assert.equal(await routeBody(server, "T1"), first);
  assert.notEqual(await routeBody(server, "T1", { __ZONE_MODE: "true", __ZONE_NAME: "z" }), first);
  assert.equal(await routeBody(server, "T1"), first);
});

test("the next request sees every change", async () => {
  const server = start();
  const api = server.api();
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  assert.equal((await api.topicRoute("T1"))!.queueDatas[0].perm, Perm.READ | Perm.WRITE);
  await api.wipeWritePerm("a");
  assert.equal((await api.topicRoute("T1"))!.queueDatas[0].perm, Perm.READ);
  await server.api().registerBroker(broker("b"), topics("T1", "T3"));
  assert.equal((await api.topicRoute("T1"))!.brokerDatas.length, 2);
  await api.deleteTopic("T1");
  assert.equal(await api.topicRoute("T1"), undefined);
});

test("the order configuration is in routes while the setting says so", async () => {
  const server = start();
  const api = server.api();
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  await api.putKv(ORDER_NAMESPACE, "T1", "a:4");
  assert.equal((await api.topicRoute("T1"))!.orderTopicConf, undefined);
  server.settings = { ...server.settings, orderConfigInRoutes: true };
  assert.equal((await api.topicRoute("T1"))!.orderTopicConf, "a:4");
  await api.putKv(ORDER_NAMESPACE, "T1", "a:8");
  assert.equal((await api.topicRoute("T1"))!.orderTopicConf, "a:8");
  await api.deleteKv(ORDER_NAMESPACE, "T1");
  assert.equal((await api.topicRoute("T1"))!.orderTopicConf, undefined);
});

test("clients older than 4.9.4 find the ids of brokers without quotes, as Go clients up to 2.1.1 need them", async () => {
  const server = start();
  await server.api().registerBroker(broker("a"), topics("T1", "T2"));
  await server.api().registerBroker(broker("a", 1), topics("T1", "T2"));
  const addresses = async (fields: object, version: number) =>
    /"brokerAddrs":(\{.*?\})/.exec(
      new TextDecoder().decode(await routeBody(server, "T1", fields, version)),
    )![1];
  const goClient = 317;
  const bare = '{0:"a0:1",1:"a1:1"}';
  const quoted = '{"0":"a0:1","1":"a1:1"}';
  assert.equal(await addresses({}, goClient), bare);
  assert.equal(await addresses({}, Version.V4_9_4), quoted);
  assert.equal(await addresses({}, Version.V4_9_4 - 1), bare);
  assert.equal(await addresses({ acceptStandardJsonOnly: "true" }, goClient), quoted);
});

test("a route waits a moment for the successor of an elected master", async () => {
  const server = start();
  const api = server.api();
  const inEpoch = (epoch: number) => ({ ...topics("T", "U"), dataVersion: new DataVersion(epoch, 1, 1) });
  const masterOf = async () => (await api.topicRoute("T"))!.brokerDatas[0].brokerAddrs.get(0);
  await api.registerBroker(broker("a"), inEpoch(1));
  await api.registerBroker(broker("a", 3), inEpoch(0));
  await api.unregisterBroker(identity("a"));
  const during = masterOf();
  await api.registerBroker({ ...broker("a"), brokerAddr: "next:1" }, inEpoch(2));
  server.clock.advance(100);
  assert.equal(await during, "next:1");

  await api.unregisterBroker({ ...identity("a"), brokerAddr: "next:1" });
  const inVain = masterOf();
  server.clock.advance(2000);
  assert.equal(await inVain, undefined);
});
