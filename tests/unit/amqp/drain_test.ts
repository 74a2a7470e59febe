// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { connectAsync } from "mqtt";
import type { ServiceCall, WorkerSettings } from "../../../src/amqp/channel.ts";
import { AmqpCluster } from "../../../src/amqp/cluster/cluster.ts";
import { adminPeer } from "../../../src/requests/ask.ts";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { createTopic } from "../grpc/world.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { eventually } from "../../harness/until.ts";
import { amqpTest } from "./world.ts";

/** Long enough for the two polls after which a broker without producers is empty. */
const DRAIN = ["broker", "drain", "broker-a", "--yes", "--wait-time", "1500ms"];

amqpTest("JMS producers leave a drained broker, and the drain waits for them", [], async (world) => {
  const { address } = world.cluster.nameServer;
  const rmq = new Rmq(address);
  const other = await startTestCluster("brokerName=broker-b", `namesrvAddr=${address}`);
  world.defer(() => other.stop());
  const remoting = new RemotingClient();
  world.defer(() => remoting.close());
  const [a, b] = [world.admin, adminPeer(remoting, other.broker.address, 60_000)];
  for (const master of [a, b]) await createTopic(master, "q");
  await eventually(async () => (await rmq.json("topic", "route", "q")).brokers.length === 2);
  const client = world.connect();
  const send = async (topic: string) => (await client.send(topic, { body: "x" }))[0];
  await send("q");

  const { status, err } = await rmq.run(DRAIN);
  assert.deepEqual([status, /broker-a is not empty yet/.test(err)], [1, true]);
  await eventually(async () => await send("q") === "accepted" && await maxOffset(b, "q", 0) > 0);
  const endOnA = await maxOffset(a, "q", 0);
  assert.deepEqual([await send("q"), await send("new")], ["accepted", "accepted"]);
  assert.equal(await maxOffset(a, "q", 0), endOnA);
  const { brokers } = await rmq.json("topic", "route", "new");
  assert.deepEqual(brokers.map(({ broker }: { broker: string }) => broker), ["broker-b"]);

  await rmq.ok("broker", "resume", "broker-a");
  await eventually(async () => await send("q") === "accepted" && await maxOffset(a, "q", 0) > endOnA);
});

amqpTest(
  "a drain waits for MQTT clients, and says that they stay",
  ["mqttPort=0"],
  async ({ cluster, defer }) => {
    const client = await connectAsync(`mqtt://${cluster.broker.protocols.get("mqtt")!.address}`);
    defer(() => client.endAsync(true));
    const { status, err } = await new Rmq(cluster.nameServer.address).run(DRAIN);
    assert.equal(status, 1);
    assert.match(err, /broker-a has 1 MQTT client, which a drain does not move/);
  },
);

test("a producer that was idle waits for a new route, but not for a silent name server", async () => {
  const clock = new ManualClock();
  const routeWith = (writeQueueCount: number) => Promise.resolve({ masters: [{ writeQueueCount }] });
  let route = routeWith(1);
  const cluster = new AmqpCluster(clock, (() => route) as ServiceCall, () => ({}) as WorkerSettings);
  const writeQueueCount = async () => (await cluster.require("q")).masters[0].writeQueueCount;
  assert.equal(await writeQueueCount(), 1);
  route = routeWith(0);
  clock.advance(10_000);
  assert.equal(await writeQueueCount(), 0);
  route = new Promise(() => {});
  clock.advance(10_000);
  const waiting = writeQueueCount();
  clock.advance(1000);
  assert.equal(await waiting, 0);
});
