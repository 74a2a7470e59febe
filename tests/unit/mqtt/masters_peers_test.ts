// SPDX-License-Identifier: Apache-2.0
/** How a master finds the others, and what it does when they are not who or where they were. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { cpSync } from "node:fs";
import type { Operations } from "../../../src/broker/operations.ts";
import { STATE_TOPIC } from "../../../src/mqtt/broker_view.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { Command } from "../../../src/remoting/command.ts";
import type { MessageStore } from "../../../src/store/message_store.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { until } from "../../harness/until.ts";
import { KEPT } from "./client.ts";
import {
  connect,
  type Interceptor,
  mastersTest,
  metric,
  retainedAt,
  startIntercepted,
  startWith,
} from "./masters.ts";
import { mqttTest, type World } from "./world.ts";

async function read(world: World, more: object = {}) {
  const { clusterName: cluster, brokerName: to } = world.operations.settings();
  const question = {
    ask: "read",
    cluster,
    to,
    from: "other",
    sinceMs: 0,
    ignored: [],
    unreadable: [],
    ...more,
  };
  return (await world.ask({
    code: RequestCode.ASK_MQTT_MASTER,
    body: Buffer.from(JSON.stringify(question)),
  }))!;
}

mastersTest(
  "a new master that gets a client before it has registered finds its session",
  [],
  async ({ set, a }) => {
    await connect(a, "device", KEPT);
    const added = await set.member("c", "brokerName=broker-c");
    await startWith(
      added,
      ({ protocols }) => protocols.get("mqtt")!.administer!(RequestCode.LIST_MQTT_SESSIONS, null),
    );
    assert.equal((await connect(added, "device", KEPT)).connack.sessionPresent, true);
  },
);

/** Starts a master whose questions to the others pass through `ask`. */
async function addAsking(set: BrokerSet, name: string, ask: Interceptor): Promise<Member> {
  const master = await set.member(name, `brokerName=broker-${name}`);
  await startIntercepted(master, ask);
  return master;
}

/** As if the master were looking for all the keys itself. */
function seeking(response: Command): Command {
  const holdings = JSON.parse(Buffer.from(response.body!).toString()).map(() => "seeks");
  return { ...response, body: Buffer.from(JSON.stringify(holdings)) };
}

mastersTest("a new master finds a session while its first read is slow", [], async ({ set, a }) => {
  await connect(a, "device", KEPT);
  const added = await addAsking(set, "c", ({ ask }, pass) => ask === "read" ? new Promise(() => {}) : pass());
  assert.equal((await connect(added, "device", KEPT)).connack.sessionPresent, true);
});

mastersTest(
  "members that wait for their absent share don't begin it on each other's master",
  [],
  async ({ set, a, b }) => {
    let searchCount = -1;
    const c = await addAsking(set, "c", async ({ ask, to }, pass) => {
      if (ask !== "find" || to !== "broker-b" || searchCount < 0) return await pass();
      searchCount++;
      return seeking(await pass());
    });
    await (await connect(a, "founder", KEPT)).subscribe("$share/g/t");
    await (await connect(c, "member")).subscribe("$share/g/t");
    searchCount = 0;
    await a.stop();
    await until(() => searchCount >= 2 || metric(b, "subscriptions") > 0);
    assert.equal(metric(b, "subscriptions"), 0);
  },
);

mastersTest("a share that a misled member begins is merged with the real one", [], async ({ set, a, b }) => {
  let isMisled = false;
  const c = await addAsking(set, "c", async ({ ask, to }, pass) => {
    if (ask !== "find" || !isMisled) return await pass();
    const response = await pass();
    return to === "broker-b" ? seeking(response) : { ...response, body: Buffer.from('["none"]') };
  });
  await (await connect(a, "founder")).subscribe("$share/g/t");
  await (await connect(b, "loads")).subscribe("unrelated");
  const member = await connect(c, "member");
  isMisled = true;
  await member.subscribe("$share/g/t");
  isMisled = false;
  await until(() => metric(a, "subscriptions") === 2 && metric(b, "subscriptions") === 1);
});

mastersTest("a master that gets the address of an absent one keeps its sessions", [], async ({ a, b }) => {
  const device = await connect(b, "device", KEPT);
  await device.subscribe("t");
  await device.disconnect();
  await b.stop();
  await a.stop();
  await b.start({}, `listenPort=${a.port}`);
  const publisher = await connect(b, "p");
  await publisher.publish("t", "once");
  const back = await connect(b, "device", KEPT);
  assert.equal(back.connack.sessionPresent, true);
  await back.subscribe("unrelated");
  assert.deepEqual(await back.received(1), ["once"]);
});

mqttTest("a master answers no question that is meant for another", [], async (world) => {
  assert.equal((await read(world)).code, ResponseCode.SUCCESS);
  for (const other of [{ to: "former" }, { cluster: "former" }]) {
    assert.match((await read(world, other)).remark ?? "", /this is .* of the cluster/);
  }
});

mastersTest("a copy of a store leaves the cluster of its original alone", [], async ({ a, b }) => {
  const device = await connect(a, "device", KEPT);
  await connect(b, "other");
  await b.stop();
  const drill = await newBrokerSet("mqttPort=0", "brokerName=broker-b", "mqttMasterWaitSeconds=0");
  try {
    cpSync(b.store, drill.master.store, { recursive: true });
    await drill.master.start();
    assert.equal((await connect(drill.master, "device", KEPT)).connack.sessionPresent, false);
    await device.ping();
  } finally {
    await drill.stop();
  }
});

mqttTest("a replaced master gives no messages to one that has read its successor", [], async (world) => {
  await world.send({ topic: "t", body: "copied long ago" });
  const { runMs, nextOffset: offset } = JSON.parse((await read(world)).fields!.answer);
  (world.operations.store as MessageStore).fence("another broker is master");
  assert.equal((await read(world, { position: { runMs, offset } })).code, ResponseCode.SUCCESS);
  const { remark } = await read(world, { position: { runMs: runMs + 1, offset } });
  assert.match(remark ?? "", /another broker is master/);
});

mqttTest("a master that repeats its first read does not fill the log", [], async (world) => {
  await (await world.connect("p")).publish("t", "kept", { retain: true });
  const sinceMs = world.clock.nowMs() + 1;
  const first = await read(world, { sinceMs });
  const count = world.operations.store.maxOffset(STATE_TOPIC, 0);
  await world.send({ topic: "t", body: "meanwhile" });
  const again = await read(world, { sinceMs });
  assert.equal(world.operations.store.maxOffset(STATE_TOPIC, 0), count);
  assert.equal(JSON.parse(again.fields!.answer).fromOffset, JSON.parse(first.fields!.answer).fromOffset);
});

mastersTest("a master that can't store relays to one that has returned", [], async ({ set, a }) => {
  await connect(a, "device", KEPT);
  const full = await set.member("c", "brokerName=broker-c");
  let store!: Operations["store"];
  await startWith(full, (operations) => store = operations.store);
  await connect(full, "loads");
  await a.stop();
  await until(() => metric(full, "absent_masters") === 1);
  Object.defineProperty(store, "refusal", {
    value: { reason: "DISK_FULL", message: "full" },
    configurable: true,
  });
  await a.start();
  await until(() => metric(full, "absent_masters") === 0);
  assert.equal((await connect(full, "device", KEPT)).connack.sessionPresent, true);
  Reflect.deleteProperty(store, "refusal");
});

mastersTest(
  "a master without room for a retained message does not remove it from the others",
  [],
  async ({ a, add }) => {
    const small = await add("c", "mqttMaxRetainedMessages=1");
    const publisher = await connect(a, "p");
    for (const name of ["one", "two"]) await publisher.publish(`t/${name}`, name, { retain: true });
    assert.deepEqual(await retainedAt(small, "t/#"), ["one"]);
    assert.deepEqual(await retainedAt(await add("d"), "t/#"), ["one", "two"]);
    assert.deepEqual(await retainedAt(a, "t/#"), ["one", "two"]);
  },
);
