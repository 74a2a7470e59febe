// SPDX-License-Identifier: Apache-2.0
/** What is acknowledged survives kills, power cuts, a failing disk and the expiry of log files. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { appendOwn, BACKLOG_TOPIC, STATE_TOPIC } from "../../../src/mqtt/broker_view.ts";
import type { Change, SubscriptionRow } from "../../../src/mqtt/sessions/changes.ts";
import { writeSnapshot } from "../../../src/mqtt/sessions/records.ts";
import { Restoration } from "../../../src/mqtt/sessions/restoration.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { bodyOf } from "../../harness/requests.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { turns, until } from "../../harness/until.ts";
import { KEPT, numbered } from "./client.ts";
import { mqttTest, type World } from "./world.ts";

const SYNC = ["flushDiskType=SYNC_FLUSH"];

async function subscribeAndLeave(world: World, clientId: string, filter: string): Promise<void> {
  const client = await world.connect(clientId, KEPT);
  await client.subscribe(filter);
  await client.disconnect();
}

mqttTest("a PUBREL that a kept session repeats is no error", [], async (world) => {
  const before = await world.connect("publisher", KEPT);
  const messageId = before.sendPublish("meters/1", "x", { qos: 2 });
  await before.next("pubrec");
  before.send({ cmd: "pubrel", messageId });
  await before.next("pubcomp");
  const after = await world.connect("publisher", KEPT);
  after.send({ cmd: "pubrel", messageId });
  assert.equal((await after.next("pubcomp")).reasonCode, 0);
});

/** @returns the log offsets of its packs and of its other records */
function appendSnapshot({ operations }: World, changes: Change[], chunkBytes = 50_000) {
  const offsets = { packs: [] as number[], others: [] as number[] };
  const append = (queueId: number, text: string) => {
    const body = Buffer.from(text);
    const { physicalOffset, endOffset } = appendOwn(operations, { topic: STATE_TOPIC, queueId, body });
    offsets[queueId === 0 ? "others" : "packs"].push(physicalOffset);
    return [physicalOffset, endOffset - physicalOffset] as const;
  };
  Array.from(writeSnapshot(changes, {
    chunkBytes,
    appendChanges: (json) => append(0, json),
    appendPack: (text) => append(2, text),
  }));
  return offsets;
}

function sessionChange(clientId: string, ...filters: string[]): Change {
  const subscriptions = filters.map((filter): SubscriptionRow => [filter, 0, 1, 0, false, false]);
  return ["session", { clientId, expirySeconds: 3600, keepAliveSeconds: 0, subscriptions }];
}

mqttTest(
  "with SYNC_FLUSH, PUBACK, CONNACK and SUBACK wait for the disk, beyond its timeout",
  SYNC,
  async (world) => {
    const [publisher, subscriber] = [await world.connect("p"), await world.connect("s", KEPT)];
    await publisher.publish("t", "first");
    const hold = world.files.holdSyncs();
    const newcomer = world.open();
    publisher.sendPublish("t", "held");
    subscriber.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: "x", qos: 1 }] });
    newcomer.sendConnect("n", KEPT);
    await until(() => world.metric("connections") === 3 && world.metric("subscriptions") === 1);
    await publisher.ping();
    await world.pass(12_000, 1000);
    await publisher.ping();
    assert.deepEqual([subscriber.packets, newcomer.packets], [[], []]);
    hold.release();
    await world.pass(500);
    assert.equal((await publisher.next("puback")).reasonCode, 0);
    await Promise.all([subscriber.next("suback"), newcomer.next("connack")]);
    assert.deepEqual((await world.stored("t")).map(bodyOf), ["first", "held"]);
  },
);

mqttTest("a SYNC_MASTER without a slave acknowledges nothing, and stores a message once", [
  "brokerRole=SYNC_MASTER",
], async (world) => {
  const publisher = await world.connect("p", {}, 4);
  publisher.sendPublish("t", "x");
  await publisher.ping();
  await world.pass(10_000, 1000);
  await publisher.ping();
  assert.equal((await world.stored("t")).length, 1);
});

for (const how of ["stop", "kill", 1] as const) {
  mqttTest(
    `sessions, positions and retained messages survive: ${how === 1 ? "power cut" : how}`,
    SYNC,
    async (world) => {
      const device = await world.connect("device", KEPT);
      await device.subscribe("cmd/#", { nl: true }, 9);
      await device.subscribe("dropped");
      await device.unsubscribe("dropped");
      const publisher = await world.connect("p");
      await publisher.publish("cmd/a", "acknowledged");
      await device.received(1);
      await device.ping();
      await world.pass(1000);
      device.acknowledges = false;
      await publisher.publish("cmd/a", "unacknowledged");
      for (const payload of ["x", ""]) await publisher.publish("state/cleared", payload, { retain: true });
      await publisher.publish("state/kept", "retained", { retain: true });
      await world.restart(how);
      await world.send({ topic: "dropped" });
      await world.send({ topic: "cmd", body: "before it loads" });
      const back = await world.connect("device", KEPT);
      assert.deepEqual(await back.received(2), ["unacknowledged", "before it loads"]);
      assert.equal(back.messages[0].properties?.subscriptionIdentifier, 9);
      await back.subscribe("state/#");
      await back.ping();
      assert.deepEqual(back.payloads.slice(2), ["retained"]);
    },
  );
}

mqttTest("a kill before messages are listed in the backlog loses none of them", [], async (world) => {
  await subscribeAndLeave(world, "device", "cmd");
  const publisher = await world.connect("p");
  await publisher.publish("cmd", "listed");
  await world.pass(2000);
  await publisher.publish("cmd", "not yet");
  assert.equal((await world.stored(BACKLOG_TOPIC)).length, 1);
  await world.restart("kill");
  await world.send({ topic: "cmd", body: "after" });
  assert.deepEqual(await (await world.connect("device", KEPT)).received(3), ["listed", "not yet", "after"]);
});

mqttTest("messages that arrive while MQTT is off reach the kept sessions later", [], async (world) => {
  await subscribeAndLeave(world, "device", "cmd");
  world.pairs = ["mqttPort=-1"];
  await world.restart("stop");
  const bodies = numbered(30).map((index) => index.padEnd(100_000));
  for (const body of bodies) await world.send({ topic: "cmd", body });
  world.pairs = [];
  await world.restart("stop");
  assert.deepEqual(await (await world.connect("device", KEPT)).received(30), bodies);
});

mqttTest("clients are served while sessions are restored, and no session misses a message", [
  "mqttPort=-1",
], async (world) => {
  const count = 1200;
  const position = world.operations.store.maxPhysicalOffset;
  const changes = numbered(count).map((id, index): Change => ["session", {
    clientId: id,
    expirySeconds: 3600,
    keepAliveSeconds: 0,
    subscriptions: [[index === count - 1 ? "$share/g/cmd/all" : `cmd/${id}`, position, 1, 0, false, false]],
  }]);
  appendSnapshot(world, changes);
  await world.send({ topic: "cmd", body: "for the group", properties: { TAGS: "all" } });
  world.pairs = [`mqttMaxSessions=${count}`];
  await world.restart("stop");
  // The background part never gets its turn before the next stop.
  const { restoreAll } = Restoration.prototype;
  Restoration.prototype.restoreAll = () => Promise.resolve(false);
  const early = await world.connect("7", KEPT).finally(() => Restoration.prototype.restoreAll = restoreAll);
  assert.equal(early.connack.sessionPresent, true);
  assert.equal(world.metric("subscriptions"), 2);
  assert.equal((await world.open().connect("one too many", KEPT)).code, 0x97);
  await early.publish("cmd/8", "while it was a row");
  await world.restart("stop");
  const member = await world.connect("member");
  await member.subscribe("$share/g/cmd/all");
  assert.deepEqual(await member.received(1), ["for the group"]);
  assert.deepEqual(await (await world.connect("8", KEPT)).received(1), ["while it was a row"]);
  await world.sessions();
  assert.deepEqual([world.metric("kept_sessions"), world.metric("subscriptions")], [count, count + 1]);
});

const MQTT_OFF = ["mqttPort=-1"];
const FIRST_LOG_FILE = "/store/commitlog/00000000000000000000";

mqttTest("packs and single changes add up in log order", MQTT_OFF, async (world) => {
  const append = (...changes: Change[]) =>
    appendOwn(world.operations, {
      topic: STATE_TOPIC,
      queueId: 0,
      body: Buffer.from(JSON.stringify(changes)),
    });
  const subscribe = (clientId: string, filter: string): Change => [
    "subscribe",
    clientId,
    [filter, 0, 1, 0, false, false],
  ];
  // The last two have the same CRC-32.
  const ids = ["ended", "replaced", "changed", "repacked", "superseded", "plumless", "buckeroo"];
  appendSnapshot(world, ids.map((id) => sessionChange(id, `old/${id}`)), 100);
  append(["end", "ended"], sessionChange("replaced", "new"), subscribe("changed", "more"));
  append(
    subscribe("repacked", "stale"),
    subscribe("unknown", "x"),
    sessionChange("superseded", "$share/g/x"),
  );
  appendSnapshot(world, [sessionChange("repacked", "new", "dropped"), sessionChange("superseded", "new")]);
  append(["unsubscribe", "repacked", "dropped"]);
  world.pairs = [];
  await world.restart("stop");
  const filters = (await world.sessions()).map((
    one,
  ) => [one.clientId, one.subscriptions.map((s) => s.filter)]);
  assert.deepEqual(Object.fromEntries(filters), {
    replaced: ["new"],
    changed: ["old/changed", "more"],
    repacked: ["new"],
    superseded: ["new"],
    plumless: ["old/plumless"],
    buckeroo: ["old/buckeroo"],
  });
  assert.equal(world.metric("kept_sessions"), 6);
});

mqttTest(
  "a damaged pack costs its sessions, and a damaged list of packs nothing",
  MQTT_OFF,
  async (world) => {
    const { packs, others } = appendSnapshot(world, ["a", "b", "c"].map((id) => sessionChange(id, "t")), 1);
    await world.send({ topic: "filler" });
    await world.restart("stop");
    for (const offset of [packs[1], others[0]]) {
      world.files.damage(
        FIRST_LOG_FILE,
        offset + 90,
        Buffer.of(0xff),
      );
    }
    world.pairs = [];
    await world.restart("stop");
    assert.deepEqual((await world.sessions()).map(({ clientId }) => clientId), ["a", "c"]);
    assert.equal(world.metric("kept_sessions"), 2);
  },
);

mqttTest("a client whose pack can't be read is refused, and keeps its session", MQTT_OFF, async (world) => {
  appendSnapshot(world, [sessionChange("device", "cmd")]);
  await world.send({ topic: "cmd", body: "waits" });
  world.pairs = [];
  await world.restart("stop");
  const { store } = world.operations;
  const { readMessage, fetchMessage } = store;
  store.readMessage = store.fetchMessage = () => assert.fail("EIO");
  assert.equal((await world.open().connect("device", KEPT)).code, 0x88);
  await world.connect("another", KEPT);
  await world.pass(2000);
  Object.assign(store, { readMessage, fetchMessage });
  await world.pass(11_000, 1000);
  assert.deepEqual(await (await world.connect("device", KEPT)).received(1), ["waits"]);
});

mqttTest("a damaged record costs a session only that message", [], async (world) => {
  await subscribeAndLeave(world, "device", "cmd");
  world.pairs = ["mqttPort=-1"];
  await world.restart("stop");
  for (const body of ["a", "damaged", "b"]) await world.send({ topic: "cmd", body });
  const [, { physicalOffset }] = await world.stored("cmd");
  world.pairs = [];
  await world.restart("stop");
  world.files.damage("/store/commitlog/00000000000000000000", physicalOffset, Buffer.alloc(40, 0xff));
  assert.deepEqual(await (await world.connect("device", KEPT)).received(2), ["a", "b"]);
});

mqttTest("a damaged record of the state or the backlog costs only what it held", [], async (world) => {
  await subscribeAndLeave(world, "device", "cmd");
  const publisher = await world.connect("p");
  for (const payload of ["a", "unlisted", "b"]) {
    await publisher.publish("cmd", payload);
    await world.pass(250);
  }
  await world.pass(2000);
  await subscribeAndLeave(world, "late", "other");
  const state = await world.stored(STATE_TOPIC);
  const records = [state.at(-1)!, (await world.stored(BACKLOG_TOPIC))[1]];
  await world.send({ topic: "filler" });
  await world.restart("stop");
  for (const { physicalOffset } of records) {
    world.files.damage("/store/commitlog/00000000000000000000", physicalOffset + 90, Buffer.of(0xff));
  }
  const device = await world.connect("device", KEPT);
  assert.deepEqual(await device.received(2), ["a", "b"]);
});

mqttTest("a deleted topic takes its backlog and its retained messages with it", [], async (world) => {
  await subscribeAndLeave(world, "device", "+/x");
  const publisher = await world.connect("p");
  for (const topic of ["gone/x", "gone/y", "kept/x"]) await publisher.publish(topic, topic, { retain: true });
  const response = await world.ask({ code: RequestCode.DELETE_TOPIC_IN_BROKER, fields: { topic: "gone" } });
  assert.equal(response?.code, 0);
  await publisher.publish("gone/x", "recreated", { retain: true });
  await world.restart("kill");
  const device = await world.connect("device", KEPT);
  await device.subscribe("gone/#");
  await device.ping();
  assert.deepEqual(device.payloads.toSorted(), ["kept/x", "recreated", "recreated"]);
  assert.equal(world.metric("retained_messages"), 2);
});

mqttTest(
  "sessions and retained messages outlive the log files that first held them",
  ["fileReservedTime=1"],
  async (world) => {
    await subscribeAndLeave(world, "device", "cmd");
    const publisher = await world.connect("p");
    await publisher.publish("state", "retained", { retain: true });
    await publisher.publish("cmd", "expires");
    for (let count = 0; count < 25; count++) await world.send({ topic: "filler", body: "x".repeat(100_000) });
    await publisher.publish("cmd", "stays");
    await world.pass(2000);
    const { store } = world.operations;
    for (const name of world.files.list("/store/commitlog")) {
      world.files.setModified(
        `/store/commitlog/${name}`,
        1,
      );
    }
    store.deleteExpiredFiles();
    while (store.minPhysicalOffset < 2 << 20) await world.pass(5000, 5000);
    await world.restart("kill");
    const device = await world.connect("device", KEPT);
    await device.received(1);
    await device.subscribe("state");
    assert.deepEqual(await device.received(2), ["stays", "retained"]);
  },
);

mqttTest(
  "what a failing disk rejects is not acknowledged, and is saved once the disk works",
  [],
  async (world) => {
    await subscribeAndLeave(world, "device", "cmd");
    await subscribeAndLeave(world, "leaves", "cmd");
    const publisher = await world.connect("p");
    await publisher.publish("cmd", "first");
    await world.pass(1000);
    // The message is written, and its backlog record is not.
    const fault = world.files.fail({
      operation: "write",
      code: "ENOSPC",
      path: /commitlog/,
      skip: 1,
      times: Infinity,
    });
    assert.equal(await publisher.publish("cmd", "second"), 0);
    await world.pass(250);
    assert.equal(await publisher.publish("cmd", "rejected"), 0x80);
    assert.notEqual((await world.open().connect("new", KEPT)).code, 0);
    assert.notEqual((await world.open().connect("leaves")).code, undefined);
    fault.remove();
    while (await publisher.publish("cmd", "third") !== 0) await world.pass(1000);
    await world.pass(2000);
    await world.restart("kill");
    assert.deepEqual(await (await world.connect("device", KEPT)).received(3), ["first", "second", "third"]);
    assert.equal((await world.connect("leaves", KEPT)).connack.sessionPresent, false);
  },
);

mqttTest("a QoS 2 packet id whose release was lost does not swallow the next message", [], async (world) => {
  const before = await world.connect("p", KEPT);
  before.sendPublish("t", "first", { qos: 2, messageId: 1 });
  await before.next("pubrec");
  await world.restart("kill");
  const after = await world.connect("p", KEPT);
  for (const payload of ["first", "second", "second"]) {
    after.sendPublish("t", payload, { qos: 2, messageId: 1 });
    await after.next("pubrec");
  }
  assert.deepEqual((await world.stored("t")).map(bodyOf), ["first", "second"]);
});

mqttTest(
  "a QoS 2 message that is sent again is retained, even if only its first copy reached the log",
  [],
  async (world) => {
    const publish = async () => {
      const publisher = await world.connect("p", KEPT);
      publisher.sendPublish("t", "x", { qos: 2, messageId: 1, retain: true });
      await publisher.next("pubrec");
      return publisher;
    };
    await publish();
    const [{ physicalOffset, totalBytes }] = await world.stored("t");
    world.files.damage(
      "/store/commitlog/00000000000000000000",
      physicalOffset + totalBytes,
      Buffer.alloc(1000),
    );
    await world.restart("kill");
    await publish();
    assert.deepEqual([(await world.stored("t")).length, world.metric("retained_messages")], [1, 1]);
  },
);

for (const seed of numbered(process.env.RMQ_LONG ? 60 : 3).map(Number)) {
  const pairs = [...SYNC, "mappedFileSizeCommitLog=65536"];
  mqttTest(
    `power cuts under load lose nothing, and store QoS 2 exactly once (seed ${seed})`,
    pairs,
    async (world) => {
      const random = new SeededRandom(seed);
      await subscribeAndLeave(world, "offline", "t/#");
      await subscribeAndLeave(world, "online", "t/+");
      await subscribeAndLeave(world, "member", "$share/g/t/x");
      const got = { online: [] as string[], member: [] as string[] };
      /** By packet id, as a client keeps them. */
      const open = new Map<number, { payload: string; isReceived: boolean }>();
      const sent: string[] = [];
      for (let life = 0, lives = 6; life <= lives; life++) {
        const [publisher, online, member] = await Promise.all(
          ["p", "online", "member"].map((id) => world.connect(id, KEPT)),
        );
        const advance = (messageId: number) => {
          const { payload, isReceived } = open.get(messageId)!;
          if (isReceived) publisher.send({ cmd: "pubrel", messageId });
          else publisher.sendPublish("t/x", payload.padEnd(200), { qos: 2, messageId });
        };
        [...open.keys()].forEach(advance);
        const isLast = life === lives;
        if (!isLast) world.files.dieAt(world.files.changeCount + random.between(1, 120));
        while (isLast ? open.size > 0 : !world.files.isDead) {
          for (const { cmd, messageId, ...rest } of publisher.packets.splice(0)) {
            if (cmd === "pubcomp") open.delete(messageId!);
            if (cmd !== "pubrec" || ("reasonCode" in rest && rest.reasonCode)) continue;
            open.get(messageId!)!.isReceived = true;
            advance(messageId!);
          }
          // Few ids, so that they are reused.
          const messageId = random.between(1, 12);
          if (!isLast && !open.has(messageId)) {
            open.set(messageId, { payload: String(sent.length), isReceived: false });
            sent.push(String(sent.length));
            advance(messageId);
          }
          world.clock.advance(20);
          await turns(1);
        }
        const all = (
          name: keyof typeof got,
          { payloads } = { online, member }[name],
        ) => [...got[name], ...payloads.map((text) => text.trim())];
        if (isLast) {
          await until(() =>
            new Set(all("online")).size >= sent.length && new Set(all("member")).size >= sent.length
          );
        }
        [got.online, got.member] = [all("online"), all("member")];
        if (!isLast) await world.restart(random.between(0, 1 << 30));
      }
      const stored = (await world.stored("t")).map((record) => bodyOf(record).trim());
      assert.deepEqual(stored.toSorted(), sent.toSorted());
      const offline = await (await world.connect("offline", KEPT)).received(sent.length);
      for (const payloads of [offline.map((text) => text.trim()), new Set(got.online), new Set(got.member)]) {
        assert.deepEqual([...payloads], stored);
      }
    },
  );
}
