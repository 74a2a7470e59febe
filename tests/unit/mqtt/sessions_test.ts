// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { Broker } from "../../../src/mqtt/broker_view.ts";
import type { SessionRow } from "../../../src/mqtt/sessions/changes.ts";
import { type RecordSink, writeChanges, writeSnapshot } from "../../../src/mqtt/sessions/records.ts";
import { Replay } from "../../../src/mqtt/sessions/replay.ts";
import { ACCESS_CONTROL, ROOT } from "../grpc/world.ts";
import { bodyOf } from "../../harness/requests.ts";
import { KEPT, numbered, will } from "./client.ts";
import { mqttTest, type World } from "./world.ts";

const willsIn = async (world: World) => (await world.stored("wills")).map(bodyOf);

for (const version of [4, 5]) {
  mqttTest(
    `protocol level ${version}: a kept session gets unacknowledged messages again, then its backlog`,
    [],
    async (world) => {
      const first = await world.connect("device", { ...KEPT, acknowledges: false }, version);
      await first.subscribe("cmd/device/#");
      await first.subscribe("news", { qos: 0 });
      const publisher = await world.connect("p");
      await publisher.publishAll("cmd/device/led", ["0", "1", "2"]);
      await first.received(3);
      first.acknowledge(first.messages[1]);
      await first.disconnect();
      await publisher.publishAll("cmd/other/led", ["other"]);
      await publisher.publishAll("news", ["missed"]);
      await publisher.publishAll("cmd/device/led", ["3"]);
      const second = await world.connect("device", KEPT, version);
      assert.deepEqual([first.connack.sessionPresent, second.connack.sessionPresent], [false, true]);
      await publisher.publishAll("news", ["4"]);
      assert.deepEqual(await second.received(4), ["0", "2", "3", "4"]);
      assert.deepEqual(second.messages.map(({ dup }) => dup), [true, true, false, false]);
      assert.equal(second.messages[1].messageId, first.messages[2].messageId);
      await second.unsubscribe("news");
      const third = await world.connect("device", {}, version);
      assert.equal(await second.closed(), version === 5 ? 0x8e : undefined);
      assert.equal(third.connack.sessionPresent, false);
      assert.deepEqual(
        ["kept_sessions", "subscriptions", "unacknowledged_messages"].map((name) => world.metric(name)),
        [0, 0, 0],
      );
    },
  );
}

mqttTest(
  "a session that is resumed without expiry still gets its backlog, and then ends",
  [],
  async (world) => {
    const first = await world.connect("c", KEPT);
    await first.subscribe("t");
    await first.disconnect();
    await world.send({ topic: "t" });
    const second = await world.connect("c", { clean: false });
    assert.deepEqual(await second.received(1), ["hello"]);
    await second.disconnect();
    await world.restart("kill");
    assert.deepEqual(await world.sessions(), []);
  },
);

mqttTest(
  "many sessions share the backlog's queues, and each gets only its own messages",
  [],
  async (world) => {
    const device = await world.connect("device", KEPT);
    // These two have the same hash, and so the same queue entries.
    for (const filter of [...numbered(300, "cmd/"), "cmd/Aa"]) await device.subscribe(filter);
    await device.disconnect();
    const other = await world.connect("other", KEPT);
    await other.subscribe("cmd/BB");
    await other.disconnect();
    const publisher = await world.connect("p");
    const topics = ["cmd/Aa", "cmd/BB", ...numbered(300, "cmd/")];
    for (const topic of topics) publisher.sendPublish(topic, topic, { qos: 0 });
    await publisher.ping();
    assert.ok(world.operations.store.queueIdsOf("rmq_sys_mqtt~backlog").length <= 256);
    assert.deepEqual(await (await world.connect("device", KEPT)).received(301), topics.toSpliced(1, 1));
    assert.deepEqual(await (await world.connect("other", KEPT)).received(1), ["cmd/BB"]);
  },
);

mqttTest(
  "a session ends after its expiry, which the broker limits",
  ["mqttMaxSessionExpirySeconds=200"],
  async (world) => {
    const long = await world.connect("long", KEPT);
    assert.equal(long.connack.properties?.sessionExpiryInterval, 200);
    await long.disconnect();
    await (await world.connect("short", KEPT)).disconnect({ properties: { sessionExpiryInterval: 2 } });
    const ids = async () => (await world.sessions()).map(({ clientId }) => clientId);
    await world.pass(1750);
    assert.deepEqual(await ids(), ["long", "short"]);
    await world.pass(500);
    assert.deepEqual(await ids(), ["long"]);
    await world.restart("kill");
    assert.deepEqual(await ids(), ["long"]);
    await world.pass(199_000, 5000);
    assert.deepEqual(await ids(), []);
  },
);

mqttTest("a will is published unless the client disconnects normally", [], async (world) => {
  const watcher = await world.connect("watcher");
  await watcher.subscribe("wills/#");
  await (await world.connect("a", will("wills/a", "normal"))).disconnect();
  await (await world.connect("b", will("wills/b", "asked for"))).disconnect({ reasonCode: 4 });
  await world.drop(
    await world.connect(
      "c",
      will("wills/c", "lost", { retain: true, properties: { userProperties: { a: "b" } } }),
    ),
  );
  await world.connect("d", will("wills/d", "taken over"), 4);
  await world.connect("d");
  const silent = await world.connect("e", { keepalive: 2, ...will("wills/e", "silent") });
  await world.pass(3000);
  assert.equal(silent.isClosed, false);
  await world.pass(1000);
  assert.equal(await silent.closed(), 0x8d);
  assert.deepEqual(await watcher.received(4), ["asked for", "lost", "taken over", "silent"]);
  assert.equal(watcher.messages[1].properties?.userProperties?.a, "b");
  assert.equal(world.metric("retained_messages"), 1);
});

mqttTest("a delayed will waits for its client, but not beyond the session", [], async (world) => {
  const delayed = (id: string, sessionExpiryInterval: number) =>
    world.connect(id, {
      clean: false,
      properties: { sessionExpiryInterval },
      ...will("wills", id, { properties: { willDelayInterval: 10 } }),
    });
  for (
    const [id, expiry] of [["gone", 100], ["returns", 100], ["expires", 3], ["starts anew", 100]] as const
  ) {
    await world.drop(await delayed(id, expiry));
  }
  await world.connect("returns", KEPT);
  await world.connect("starts anew");
  await world.pass(4000);
  assert.deepEqual(await willsIn(world), ["starts anew", "expires"]);
  await world.pass(7000);
  await world.restart("kill");
  await world.sessions();
  await world.pass(40_000, 5000);
  assert.deepEqual(await willsIn(world), ["starts anew", "expires", "gone"]);
});

for (const how of ["stop", "kill"] as const) {
  mqttTest(
    `after a ${how}, only the clients that do not return have their wills published`,
    [],
    async (world) => {
      const [gone] = await Promise.all(["gone", "returns"].map((id) => world.connect(id, will("wills", id))));
      await world.restart(how);
      if (how === "stop") assert.equal(await gone.closed(), 0x8b);
      assert.equal((await world.connect("returns", { clean: false })).connack.sessionPresent, false);
      await world.pass(29_000, 5000);
      assert.deepEqual(await willsIn(world), []);
      await world.pass(2000);
      assert.deepEqual(await willsIn(world), ["gone"]);
    },
  );
}

mqttTest(
  "a fenced master sends its clients away, and their sessions expire as usual if it recovers",
  [],
  async (world) => {
    const { store } = world.operations;
    const clients = [await world.connect("clean"), await world.connect("gone", will("wills", "gone"))];
    store.fence("its slave is stalled");
    await world.pass(1000);
    await clients[0].ping();
    assert.equal((await world.open().connect("new")).code, 0x88);
    await world.pass(3000);
    for (const client of clients) assert.equal(await client.closed(), 0x8b);
    store.unfence();
    await world.pass(31_000, 1000);
    assert.deepEqual([await world.sessions(), await willsIn(world)], [[], ["gone"]]);
  },
);

mqttTest(
  "a user name that was never checked does not own a session once access control is on",
  [],
  async (world) => {
    await (await world.connect("device", { ...KEPT, username: "anything" })).disconnect();
    world.pairs = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
    await world.restart("stop");
    const back = await world.connect("device", {
      ...KEPT,
      username: ROOT.accessKey,
      password: Buffer.from(ROOT.secretKey),
    });
    assert.equal(back.connack.sessionPresent, true);
  },
);

test("a snapshot gives back its rows, and later changes apply to them", () => {
  const rows = numbered(40, 'a\n"é').map((clientId, index): SessionRow => ({
    clientId,
    username: index % 2 ? "user\n" : undefined,
    expirySeconds: index % 5,
    keepAliveSeconds: index,
    offlineSinceMs: index % 3 ? index : undefined,
    will: index % 4
      ? undefined
      : { topic: "w", properties: "", payloadBase64: "", retain: true, delaySeconds: 1, host: "::1" },
    subscriptions: [[index % 7 ? "t/é" : "$share/g/t", 99 - index, 1, index, true, false]],
    received: index % 6 ? undefined : [[1, 2]],
  }));
  const log: string[] = [];
  const store = { readMessage: (offset: number) => ({ body: Buffer.from(log[offset]) }) };
  const replay = new Replay(store as unknown as Broker["store"]);
  const sink: RecordSink = {
    chunkBytes: 500,
    appendChanges: (json) => replay.apply(JSON.parse(json), log.push(json)),
    appendPack: (text) => [log.push(text) - 1, 1],
  };
  Array.from(writeSnapshot(rows.map((row) => ["session", row]), sink));
  writeChanges([["position", rows[1].clientId, "t/é", 100]], sink);
  rows[1].subscriptions[0][1] = 100;
  const plain = (value: unknown) => JSON.parse(JSON.stringify(value));
  assert.deepEqual(plain(rows.map(({ clientId }) => replay.rowOf(clientId))), plain(rows));
  assert.deepEqual([replay.firstPosition, replay.sharedPositions.get("$share/g/t")], [60, 99]);
});
