// SPDX-License-Identifier: Apache-2.0
/** Every call against the real handlers of a name server. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { MalformedError } from "../../../src/protocol/header.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { broker, identity, MemoryConfig, MemoryNameServer, topics } from "../namesrv/memory_name_server.ts";

let server: MemoryNameServer;
let api: NameServerApi;

beforeEach(() => {
  server = new MemoryNameServer({}, new MemoryConfig({ a: "1" }));
  api = server.api();
});
afterEach(() => server.remove());

test("a slave is told its master when it registers", async () => {
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  const answer = await api.registerBroker(broker("a", 1), topics("T1", "T2"));
  assert.deepEqual(answer, { masterAddr: "a0:1", haServerAddr: "a0:2", orderConfig: undefined });
});

test("register, query the data version and unregister", async () => {
  const body = topics("T1", "T2");
  await api.registerBroker(broker("a"), body);
  assert.equal((await api.queryDataVersion(identity("a"), body.dataVersion!)).changed, false);
  await api.unregisterBroker(identity("a"));
  assert.equal((await api.queryDataVersion(identity("a"), body.dataVersion!)).changed, true);
});

test("routes, clusters and members", async () => {
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  assert.deepEqual((await api.topicRoute("T1"))!.brokerDatas[0].brokerAddrs, new Map([[0, "a0:1"]]));
  assert.equal(await api.topicRoute("T9"), undefined);
  assert.deepEqual([...(await api.clusterInfo()).clusterAddrTable], [["C", ["a"]]]);
  assert.deepEqual(await api.memberGroup("C", "a"), {
    cluster: "C",
    brokerName: "a",
    brokerAddrs: new Map([[0, "a0:1"]]),
  });
});

test("lists of topics", async () => {
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  assert.deepEqual(await api.topics(), ["T1", "T2"]);
  assert.deepEqual(await api.topicsByCluster("C"), ["T1", "T2"]);
  assert.deepEqual(await api.topicsByCluster("D"), []);
  assert.deepEqual(await api.systemTopics(), { topicList: ["C", "a"], brokerAddr: "a0:1" });
});

test("a topic is registered and deleted", async () => {
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  const queues = {
    brokerName: "a",
    perm: Perm.READ | Perm.WRITE,
    readQueueNums: 1,
    writeQueueNums: 2,
    topicSysFlag: 0,
  };
  await api.registerTopic("T3", [queues]);
  assert.deepEqual((await api.topicRoute("T3"))!.queueDatas, [queues]);
  await api.deleteTopic("T3", "D");
  assert.ok(await api.topicRoute("T3"));
  await api.deleteTopic("T3", "C");
  assert.equal(await api.topicRoute("T3"), undefined);
  await api.deleteTopic("T1");
  assert.equal(await api.topicRoute("T1"), undefined);
});

test("write permission is wiped and restored", async () => {
  await api.registerBroker(broker("a"), topics("T1", "T2"));
  assert.equal(await api.wipeWritePerm("a"), 2);
  assert.equal((await api.topicRoute("T1"))!.queueDatas[0].perm, Perm.READ);
  assert.equal(await api.addWritePerm("a"), 2);
  assert.equal((await api.topicRoute("T1"))!.queueDatas[0].perm, Perm.READ | Perm.WRITE);
});

test("keys and values", async () => {
  assert.equal(await api.getKv("N", "k"), undefined);
  assert.equal(await api.listKv("N"), undefined);
  await api.putKv("N", "k", "v");
  assert.equal(await api.getKv("N", "k"), "v");
  assert.deepEqual(await api.listKv("N"), new Map([["k", "v"]]));
  await api.deleteKv("N", "k");
  assert.deepEqual(await api.listKv("N"), new Map());
});

test("the configuration is read and changed as text", async () => {
  assert.equal(await api.config(), "a=1\n");
  await api.updateConfig("a=2\n");
  assert.equal(await api.config(), "a=2\n");
});

test("an unsuccessful response throws with its code and remark", async () => {
  await assert.rejects(api.registerBroker(broker("a"), topics("T1")), {
    name: "RemotingError",
    code: ResponseCode.SYSTEM_ERROR,
    remark: "register broker failed",
  });
});

test("a response without the expected body is malformed", async () => {
  const connection = new MemoryConnection({ onRequest: () => ({ code: ResponseCode.SUCCESS }) });
  await assert.rejects(new NameServerApi(connection).clusterInfo(), MalformedError);
});
