// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { Routes } from "../../../src/requests/routes.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { eventually } from "../../harness/until.ts";
import { FakeNameServer, serve } from "../client/fake_name_server.ts";

const queue = { topic: "T", brokerName: "a", queueId: 0, address: "127.0.0.1:1" };

let nameServer: FakeNameServer;
let client: RemotingClient;
let clock: ManualClock;
let routes: Routes;

beforeEach(async () => {
  nameServer = await FakeNameServer.serve({ a: "127.0.0.1:1" });
  client = new RemotingClient();
  clock = new ManualClock();
  routes = new Routes(client, nameServer.address, clock);
});

afterEach(async () => {
  client.close();
  await nameServer.server.close();
});

test("concurrent lookups share one request", async () => {
  const found = await Promise.all(Array.from({ length: 100 }, () => routes.writableQueues("T")));
  assert.deepEqual([found[0], found[99]], [[queue], [queue]]);
  assert.equal(nameServer.askedCount, 1);
  routes.invalidate("T");
  await routes.writableQueues("T");
  assert.equal(nameServer.askedCount, 2);
});

test("an aging route is refreshed in the background, an expired one before use", async () => {
  const address = async () => (await routes.writableQueues("T"))[0].address;
  await address();
  nameServer.brokers = { a: "127.0.0.1:2" };
  clock.advance(31_000);
  assert.equal(await address(), "127.0.0.1:1");
  await eventually(async () => await address() === "127.0.0.1:2");
  nameServer.brokers = { a: "127.0.0.1:3" };
  clock.advance(61_000);
  assert.equal(await address(), "127.0.0.1:3");
});

test("a route stays cached while the name server is offline", async () => {
  await routes.writableQueues("T");
  await nameServer.server.close();
  routes.invalidate("T");
  assert.deepEqual(await routes.writableQueues("T"), [queue]);
  await assert.rejects(routes.writableQueues("other"), /can't connect/);
});

test("a route stays cached while a restarted name server has no brokers", async () => {
  await routes.writableQueues("T");
  nameServer.isKnown = false;
  routes.invalidate("T");
  assert.deepEqual(await routes.writableQueues("T"), [queue]);
  assert.deepEqual(await routes.writableQueues("other"), []);
});

test("concurrent lookups all fail over to the next name server", async () => {
  const gone = await serve();
  routes = new Routes(client, `127.0.0.1:${gone.port};${nameServer.address}`);
  await gone.close();
  const found = await Promise.all(["T", "U"].map((topic) => routes.writableQueues(topic)));
  assert.deepEqual(found, [[queue], [{ ...queue, topic: "U" }]]);
});
