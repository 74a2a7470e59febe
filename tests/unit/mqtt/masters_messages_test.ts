// SPDX-License-Identifier: Apache-2.0
/** Messages and retained messages across masters. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { TIMEOUT_MS, withSet } from "../broker/replication/controlled/set_steps.ts";
import { eventually, until } from "../../harness/until.ts";
import { Client, KEPT, numbered } from "./client.ts";
import { connect, mastersTest, metric, mqttAddressOf, networkTest, retainedAt } from "./masters.ts";

mastersTest("a subscriber gets every master's messages once and in order", [], async ({ set, a, b, add }) => {
  const plain = await add("c", "mqttPort=-1");
  const subscribers = [await connect(a, "s1"), await connect(b, "s2")];
  for (const subscriber of subscribers) await subscriber.subscribe("t/#");
  const [fromA, fromB] = [numbered(900, "a"), numbered(900, "b")];
  const [pa, pb] = [await connect(a, "pa"), await connect(b, "pb")];
  await Promise.all([pa.publishAll("t/x", fromA), pb.publishAll("t/y", fromB)]);
  await set.send(plain, "t", { body: "produced" });
  for (const subscriber of subscribers) {
    const payloads = await subscriber.received(1801);
    assert.deepEqual(payloads.filter((text) => text[0] === "a"), fromA);
    assert.deepEqual(payloads.filter((text) => text[0] === "b"), fromB);
  }
  await pa.publish("other", "has no subscriber");
  await pa.publish("t", "x".repeat(300_000));
  assert.equal((await subscribers[1].received(1802))[1801].length, 300_000);
  assert.equal(metric(b, "messages_copied_total"), 902);
  let queued = 0;
  for (const master of [a, b]) {
    for (const queueId of [0, 1, 2, 3]) queued += await master.admin.maxOffset("t", queueId);
  }
  assert.equal(queued, 1801, "RocketMQ's consumers see no copy");
});

mastersTest("a subscription gets what follows it, and nothing earlier", [], async ({ a, b }) => {
  const [publisher, subscriber] = [await connect(a, "p"), await connect(b, "s")];
  for (const topic of numbered(10, "t")) {
    await publisher.publish(topic, "before");
    await subscriber.subscribe("unrelated");
    await publisher.publish(topic, "before");
    await subscriber.subscribe(topic);
    await publisher.publish(topic, topic);
  }
  assert.deepEqual(await subscriber.received(10), numbered(10, "t"));
});

mastersTest("a publisher keeps its order when it changes masters", [], async ({ a, b, add }) => {
  const subscriber = await connect(await add("c"), "s");
  await subscriber.subscribe("t");
  const payloads = numbered(600);
  for (let round = 0; round < 6; round++) {
    const publisher = await connect(round % 2 === 0 ? a : b, "p");
    await publisher.publishAll("t", payloads.slice(round * 100, round * 100 + 100));
    await publisher.disconnect();
  }
  assert.deepEqual(await subscriber.received(600), payloads);
});

mastersTest(
  "an offline session misses nothing while masters restart or join",
  [],
  async ({ set, a, b, add }) => {
    const first = await connect(b, "device", KEPT);
    await first.subscribe("t/#", { qos: 2 });
    await first.disconnect();
    await (await connect(a, "p")).publishOnce("t", "1");
    await until(() => metric(b, "messages_copied_total") === 1);
    await b.stop();
    await set.send(a, "t", { body: "2" });
    await a.stop();
    await a.start();
    await set.send(a, "t", { body: "3" });
    await set.send(await add("c", "mqttPort=-1"), "t", { body: "joined" });
    await b.start();
    const device = await connect(b, "device", KEPT);
    await device.received(4);
    await set.send(a, "t", { body: "4" });
    assert.deepEqual((await device.received(5)).filter((text) => text !== "joined"), ["1", "2", "3", "4"]);
    assert.equal(device.messages[0].qos, 2);
  },
);

mastersTest("a master that joins and restarts unread is read from its start", [], async ({ set, b, add }) => {
  const first = await connect(b, "device", KEPT);
  await first.subscribe("t");
  await first.disconnect();
  await b.stop();
  const joiner = await add("c");
  await set.send(joiner, "t", { body: "1" });
  await joiner.stop();
  await joiner.start();
  await set.send(joiner, "t", { body: "2" });
  await b.start();
  const device = await connect(b, "device", KEPT);
  await until(() => device.payloads.includes("2"));
  assert.deepEqual(device.payloads, ["1", "2"]);
});

networkTest("a subscriber misses nothing of a master that is reached late", [], async (network) => {
  const a = await network.add("a");
  const publisher = await connect(a, "p");
  await publisher.publish("t", "before b");
  network.isolate(a);
  const subscriber = await connect(await network.add("b"), "s");
  await subscriber.subscribe("t");
  await publisher.publish("t", "unreached");
  network.heal();
  await eventually(async () => {
    await publisher.publish("t", "reached");
    return subscriber.payloads.includes("reached");
  });
  assert.equal(subscriber.payloads[0], "unreached");
});

mastersTest("a master that has lost its store is read from its new start", [], async ({ set, a, b }) => {
  const subscriber = await connect(b, "s");
  await subscriber.subscribe("t");
  await set.send(a, "t", { body: "x".repeat(500) });
  await subscriber.received(1);
  await a.stop();
  a.loseStore();
  await a.start();
  for (const body of numbered(10)) await set.send(a, "t", { body });
  assert.deepEqual((await subscriber.received(11)).slice(1), numbered(10));
});

mastersTest("retained messages are the cluster's", [], async ({ a, b, add }) => {
  const [pa, pb] = [await connect(a, "pa"), await connect(b, "pb")];
  for (const name of ["one", "two", "three"]) await pa.publish(`t/${name}`, name, { retain: true });
  assert.deepEqual(await retainedAt(b, "t/#"), ["one", "three", "two"]);
  await pb.publish("t/one", "newer", { retain: true });
  await pb.publish("t/two", "", { retain: true });
  assert.deepEqual(await retainedAt(a, "t/#"), ["newer", "three"]);

  await a.stop();
  await pb.publish("t/three", "", { retain: true });
  await b.stop();
  await b.start();
  const added = await add("c");
  assert.deepEqual(await retainedAt(added, "t/#"), ["newer"]);
  await b.stop();
  await a.start();
  // The only master that it reaches has learned of the removal from a third one.
  await eventually(async () =>
    (await retainedAt(added, "t/#")).join() === "newer" && metric(added, "absent_masters") === 1
  );
  await b.start();
  await eventually(async () => (await retainedAt(a, "t/#")).join() === "newer");
  assert.deepEqual(await retainedAt(added, "t/#"), ["newer"]);
});

mastersTest("a topic's permission and deletion hold on masters that lack it", [], async ({ a, b }) => {
  const [publisher, subscriber] = [await connect(a, "p"), await connect(b, "s")];
  await subscriber.subscribe("t");
  await a.admin.createTopic("t", 1, Perm.WRITE);
  await publisher.publish("t", "waits", { retain: true });
  assert.equal(await subscriber.subscribe("t/more"), 0x87);
  await subscriber.ping();
  assert.deepEqual(subscriber.payloads, []);
  await a.admin.createTopic("t", 1);
  await subscriber.subscribe("unrelated");
  assert.deepEqual(await subscriber.received(1), ["waits"]);
  await a.admin.deleteTopic("t");
  await until(() => metric(b, "retained_messages") === 0);
});

mastersTest("a permission that is removed later holds for retained messages too", [], async ({ a, b }) => {
  await (await connect(a, "p")).publish("t/x", "kept", { retain: true });
  assert.deepEqual(await retainedAt(b, "t/#"), ["kept"]);
  await a.admin.createTopic("t", 1, Perm.WRITE);
  assert.equal(await (await connect(b, "s")).subscribe("t/#"), 0x87);
  assert.deepEqual(await retainedAt(b, "#"), []);
});

mastersTest("a master that has gone back in time fetches its own retained messages", [], async ({ a, b }) => {
  const retain = async (topic: string, payload: string) =>
    await (await connect(b, "")).publish(topic, payload, { retain: true });
  await retain("t/changed", "old");
  await retain("t/removed", "removed");
  for (const master of [a, b]) assert.deepEqual(await retainedAt(master, "t/#"), ["old", "removed"]);
  await b.stop();
  const backup = `${b.store}.backup`;
  execFileSync("cp", ["-a", "--sparse=always", b.store, backup]);
  await b.start();
  await retain("t/changed", "new");
  await retain("t/removed", "");
  await eventually(async () => (await retainedAt(a, "t/#")).join() === "new");
  await b.stop();
  b.loseStore();
  renameSync(backup, b.store);
  // A restore leaves this mark too.
  writeFileSync(join(b.store, "abort"), "");
  await b.start();
  await eventually(async () => (await retainedAt(b, "t/#")).join() === "new");
});

mastersTest("a master with mqttClusterEnable=false stays by itself", [], async ({ a, add }) => {
  const alone = await add("c", "mqttClusterEnable=false");
  const clients = [await connect(alone, "same"), await connect(a, "same")];
  for (const client of clients) await client.subscribe("t");
  for (const [index, client] of clients.entries()) await client.publish("t", String(index));
  for (const client of clients) await client.subscribe("unrelated");
  assert.deepEqual(clients.map(({ payloads }) => payloads), [["0"], ["1"]]);
});

test(
  "a failover neither loses nor repeats messages between masters, and keeps the session",
  { timeout: TIMEOUT_MS },
  withSet(
    { pairs: ["mqttPort=0", "slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"] },
    async (steps) => {
      const { members: [one, two], set, settled } = steps;
      await steps.startAll();
      const other = await set.member("b", "brokerName=broker-b");
      await other.start();
      const device = await connect(one.member, "device", KEPT);
      await device.subscribe("down", { qos: 2 });
      await device.disconnect();
      const app = await connect(other, "app");
      await app.subscribe("up");
      const sensor = await connect(one.member, "sensor");
      await sensor.publish("up", "before");
      await app.publishOnce("down", "1");
      await until(() => metric(one.member, "messages_copied_total") === 1);

      one.cutLog();
      one.cutController();
      sensor.sendPublish("up", "unconfirmed");
      await app.publishOnce("down", "2");
      await settled(2, [2]);
      await until(() => two.member.broker?.protocols.has("mqtt") === true);
      await (await connect(two.member, "sensor")).publish("up", "after");
      await app.publishOnce("down", "3");
      assert.deepEqual(await app.received(2), ["before", "after"]);
      const back = await Client.to(mqttAddressOf(other)).connect("device", KEPT);
      assert.equal(back.connack.sessionPresent, true);
      assert.deepEqual(await back.received(3), ["1", "2", "3"]);
      one.heal();
    },
  ),
);

const LONG_MESSAGES = [
  "mqttMaxPacketSize=20000000",
  "maxMessageSize=20000000",
  "mappedFileSizeCommitLog=67108864",
];

mastersTest(
  "a message that fits no frame reaches the other masters",
  LONG_MESSAGES,
  async ({ a, b, add }) => {
    const long = "0123456789".repeat(1_700_000);
    const subscriber = await connect(b, "s");
    await subscriber.subscribe("t");
    const publisher = await connect(a, "p");
    assert.equal(await publisher.publish("t", long, { retain: true }), 0);
    await publisher.publish("t", "next");
    assert.ok((await subscriber.received(1))[0] === long);
    const late = await connect(await add("c"), "late");
    await late.subscribe("t");
    assert.ok((await late.received(1))[0] === long);
  },
);
