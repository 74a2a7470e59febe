// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ORDER_NAMESPACE } from "../../../../src/protocol/headers/name_server.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { encodeRegisterBroker } from "../../../../src/protocol/bodies/register_broker.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { broker, identity, MemoryNameServer, topics } from "../memory_name_server.ts";

let server: MemoryNameServer;
before(() => {
  server = new MemoryNameServer();
});
after(() => server.remove());

test("a broker receives the order configuration unless that is disabled", async () => {
  const api = server.api();
  assert.equal((await api.registerBroker(broker("a"), topics("T1", "T2"))).orderConfig, undefined);
  await api.putKv(ORDER_NAMESPACE, "T1", "a:4");
  const { orderConfig } = await api.registerBroker(broker("a"), topics("T1", "T2"));
  assert.deepEqual(orderConfig, new Map([["T1", "a:4"]]));
  server.settings = { ...server.settings, orderConfigToBrokers: false };
  assert.equal((await api.registerBroker(broker("a"), topics("T1", "T2"))).orderConfig, undefined);
  server.settings = { ...server.settings, orderConfigToBrokers: true };
});

test("a wrong checksum is rejected and a missing one accepted", async () => {
  const connection = new MemoryConnection();
  const fields = {
    brokerName: "c",
    brokerAddr: "c0:1",
    clusterName: "C",
    brokerId: "0",
    haServerAddr: "c0:2",
  };
  const request = { code: RequestCode.REGISTER_BROKER, body: encodeRegisterBroker(topics("T1", "T2")) };
  const wrong = await connection.ask(server.dispatch, { ...request, fields: { ...fields, bodyCrc32: "1" } });
  assert.deepEqual([wrong.code, wrong.remark], [1, "crc32 not match"]);
  assert.equal(server.routes.members("c").size, 0);
  const unchecked = await connection.ask(server.dispatch, { ...request, fields });
  assert.equal(unchecked.code, ResponseCode.SUCCESS);
  assert.equal(server.routes.members("c").size, 1);
});

test("version queries and heartbeats keep a broker alive but don't register it", async () => {
  const api = server.api();
  const { dataVersion } = topics();
  await api.registerBroker({ ...broker("d"), heartbeatTimeoutMillis: 10_000 }, topics("T1", "T2"));
  server.clock.advance(10_000);
  assert.deepEqual(await api.queryDataVersion(identity("d"), dataVersion!), { changed: false, dataVersion });
  server.clock.advance(10_000);
  const fields = { clusterName: "C", brokerName: "d", brokerAddr: "d0:1" };
  new MemoryConnection().tell(server.dispatch, { code: RequestCode.BROKER_HEARTBEAT, fields });
  server.clock.advance(10_000);
  server.routes.expire();
  assert.equal(server.routes.members("d").size, 1);
  server.clock.advance(1);
  server.routes.expire();
  assert.equal(server.routes.members("d").size, 0);
  const unknown = await server.api().queryDataVersion(identity("d"), dataVersion!);
  assert.deepEqual(unknown, { changed: true, dataVersion: undefined });
});

test("a query with a different version returns the registered one", async () => {
  const api = server.api();
  await api.registerBroker(broker("e"), topics("T1", "T2"));
  const answer = await api.queryDataVersion(identity("e"), new DataVersion(0, 1, 99));
  assert.deepEqual(answer, { changed: true, dataVersion: topics().dataVersion });
});

test("a repeated registration is a heartbeat, and is parsed only after a change", async () => {
  const server = new MemoryNameServer();
  const { routes } = server;
  let readCount = 0;
  const register = routes.register.bind(routes);
  routes.register = (...given) => (readCount++, register(...given));
  const api = server.api();
  const say = () =>
    api.registerBroker({ ...broker("f"), heartbeatTimeoutMillis: 10_000 }, topics("T1", "T2"));
  for (let time = 0; time < 5; time++) {
    await say();
    server.clock.advance(9_000);
    routes.expire();
  }
  assert.equal(routes.members("f").size, 1);
  assert.equal(readCount, 1);
  routes.removeTopic("T1");
  await say();
  assert.deepEqual(routes.topics().sort(), ["T1", "T2"]);
  server.settings = { ...server.settings, deleteTopicsByRegistration: true };
  await say();
  assert.equal(readCount, 3);
  server.clock.advance(10_001);
  routes.expire();
  assert.equal(routes.members("f").size, 0);
  server.remove();
});
