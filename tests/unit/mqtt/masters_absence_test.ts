// SPDX-License-Identifier: Apache-2.0
/** Shares, wills and new sessions while a master restarts or is cut off. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { aheadClock } from "../broker/retention/steps.ts";
import type { Member } from "../../harness/broker_set.ts";
import { eventually, until } from "../../harness/until.ts";
import { Client, KEPT, numbered, will } from "./client.ts";
import {
  connect,
  mastersTest,
  metric,
  mqttAddressOf,
  type Network,
  networkTest,
  retainedAt,
} from "./masters.ts";

const SHARE = "$share/g/t";
const NO_WAIT = ["mqttMasterWaitSeconds=0"];
const OFFLINE = will("status", "offline", { retain: true });

/** Begins a share on `home`, which then has a member with a clean session on `other` and no member of its own. */
async function remoteWorker(home: Member, other: Member): Promise<Client> {
  const founder = await connect(home, "founder");
  await founder.subscribe(SHARE);
  const worker = await connect(other, "worker");
  await worker.subscribe(SHARE);
  await founder.disconnect();
  return worker;
}

async function receivesAll(client: Client, payloads: readonly string[]): Promise<void> {
  await until(() => payloads.every((payload) => client.payloads.includes(payload)));
}

mastersTest("a member with a clean session misses nothing while its share restarts", [], async ({ a, b }) => {
  const worker = await remoteWorker(a, b);
  const publisher = await connect(b, "p");
  await a.stop();
  await publisher.publishAll("t", numbered(10));
  await a.start();
  await receivesAll(worker, numbered(10));
  assert.deepEqual(worker.payloads, numbered(10));
  await worker.disconnect();
  await until(() => metric(a, "kept_sessions") + metric(a, "subscriptions") === 0);
});

mastersTest("a share that gives way to another first delivers its backlog", [], async ({ a, b }) => {
  const worker = await remoteWorker(b, a);
  const publisher = await connect(a, "p");
  await b.stop();
  await publisher.publishAll("t", numbered(10));
  // It begins the share anew, on the master whose name wins.
  const young = await connect(a, "young");
  await young.subscribe(SHARE);
  await until(() => metric(a, "subscriptions") === 2);
  await young.disconnect();
  await b.start();
  await receivesAll(worker, numbered(10));
  await until(() => metric(a, "subscriptions") === 0);
  await publisher.publish("t", "merged");
  await receivesAll(worker, ["merged"]);
});

mastersTest("a share gives way only once it has the messages of every master", [], async ({ a, b, add }) => {
  const c = await add("c");
  const worker = await connect(b, "worker", KEPT);
  await worker.subscribe(SHARE);
  await worker.disconnect();
  await b.stop();
  await (await connect(c, "p")).publishAll("t", numbered(10));
  const young = await connect(a, "young", KEPT);
  await young.subscribe(SHARE);
  await c.stop();
  await b.start();
  const back = await connect(b, "worker", KEPT);
  // Time for a merge, which takes a step each second.
  await setTimeout(3000);
  await c.start();
  await until(() => numbered(10).every((payload) => [...back.payloads, ...young.payloads].includes(payload)));
});

mastersTest("a member's stand-in gets the expiry that its DISCONNECT sets", [], async ({ a, b }) => {
  const clock = aheadClock();
  await a.stop();
  await a.start({ clock });
  const founder = await connect(a, "founder");
  await founder.subscribe(SHARE);
  const worker = await connect(b, "worker", { clean: false, properties: { sessionExpiryInterval: 600 } });
  await worker.subscribe(SHARE);
  await founder.disconnect();
  await worker.disconnect({ properties: { sessionExpiryInterval: 7200 } });
  await until(() => metric(a, "connections") === 0);
  await (await connect(a, "p")).publish("t", "kept");
  clock.aheadMs = 3_600_000;
  // Time for the sweep of expired sessions.
  await setTimeout(2000);
  assert.equal(metric(a, "kept_sessions"), 1);
  await receivesAll(await connect(b, "worker", KEPT), ["kept"]);
});

networkTest("a member that can't reach its share gets a failing SUBACK", [], async ({ add }) => {
  const a = await add("a");
  const b = await add("b", ({ ask }, pass) => ask === "admit" ? Promise.reject(new Error("no")) : pass());
  await (await connect(a, "founder")).subscribe(SHARE);
  assert.equal(await (await connect(b, "worker")).subscribe(SHARE), 0x80);
});

/** A device is online on `a`, and each master has a subscriber to its status. */
async function watchedDevice({ add }: Network, ...names: string[]) {
  const masters = [];
  for (const name of names) masters.push(await add(name));
  const watchers = [];
  for (const master of masters) watchers.push(await connect(master, `watcher-${master.name}`));
  for (const watcher of watchers) await watcher.subscribe("status");
  const device = await connect(masters[0], "device", OFFLINE);
  await device.publish("status", "online", { retain: true });
  for (const watcher of watchers) await watcher.received(1);
  return { masters, watchers, device };
}

async function moveDevice(to: Member): Promise<Client> {
  const device = await connect(to, "device", OFFLINE);
  await device.publish("status", "moved", { retain: true });
  return device;
}

async function healed(network: Network, masters: readonly Member[], watchers: readonly Client[]) {
  network.heal();
  await until(() => masters.every((master) => metric(master, "absent_masters") === 0));
  for (const watcher of watchers) await watcher.subscribe("unrelated");
}

networkTest(
  "a will waits for a silent master, and is dropped if its client has moved there",
  [],
  async (network) => {
    const { masters: [a, b], watchers, device } = await watchedDevice(network, "a", "b");
    network.isolate(a);
    const moved = await moveDevice(b);
    device.socket.destroy();
    await until(() => metric(a, "connections") === 1);
    await healed(network, [a, b], watchers);
    for (const master of [a, b]) assert.deepEqual(await retainedAt(master, "status"), ["moved"]);
    moved.socket.destroy();
    for (const watcher of watchers) {
      assert.deepEqual(await watcher.received(3), [
        "online",
        "moved",
        "offline",
      ]);
    }
  },
);

networkTest("a will that has waited is published if its client has not moved", [], async (network) => {
  const { masters: [a, b], watchers, device } = await watchedDevice(network, "a", "b");
  network.isolate(a);
  device.socket.destroy();
  await until(() => metric(a, "connections") === 1);
  network.heal();
  for (const watcher of watchers) assert.deepEqual(await watcher.received(2), ["online", "offline"]);
  assert.deepEqual(await retainedAt(b, "status"), ["offline"]);
});

networkTest("a will does not wait for a master that has stopped", [], async (network) => {
  const { masters: [, b], watchers: [watcher], device } = await watchedDevice(network, "a", "b");
  await b.stop();
  device.socket.destroy();
  assert.deepEqual(await watcher.received(2), ["online", "offline"]);
});

for (const hasMoved of [true, false]) {
  networkTest(
    `a will from a long partition ${hasMoved ? "gives way to the moved client" : "reaches all masters"}`,
    NO_WAIT,
    async (network) => {
      const { masters, watchers, device } = await watchedDevice(network, "a", "b", "c");
      network.isolate(masters[0]);
      if (hasMoved) await moveDevice(masters[1]);
      device.socket.destroy();
      assert.deepEqual(await watchers[0].received(2), ["online", "offline"]);
      await healed(network, masters, watchers);
      const last = hasMoved ? "moved" : "offline";
      for (const master of masters) assert.deepEqual(await retainedAt(master, "status"), [last]);
      assert.equal(watchers[0].payloads.at(-1), last);
      for (const watcher of watchers.slice(1)) assert.deepEqual(watcher.payloads, ["online", last]);
      assert.equal(watchers[0].messages[1].properties?.userProperties, undefined);
    },
  );
}

networkTest(
  "a connection that its client has left behind is closed without its will",
  [],
  async (network) => {
    const { masters: [a, b], watchers, device } = await watchedDevice(network, "a", "b");
    network.isolate(a);
    await moveDevice(b);
    await until(() => metric(a, "absent_masters") === 1);
    await healed(network, [a, b], watchers);
    assert.equal(await device.closed(), 0x8e);
    for (const watcher of watchers) await watcher.subscribe("unrelated");
    for (const watcher of watchers) assert.deepEqual(watcher.payloads, ["online", "moved"]);
  },
);

networkTest(
  "a session that has moved beats its abandoned connection, also while it is offline",
  [],
  async (network) => {
    const [a, b] = [await network.add("a"), await network.add("b")];
    const abandoned = await connect(a, "device", KEPT);
    const publisher = await connect(b, "p");
    network.isolate(a);
    const moved = await connect(b, "device", { ...KEPT, clean: true });
    await moved.subscribe("t");
    await moved.disconnect();
    await publisher.publish("t", "kept");
    await healed(network, [a, b], []);
    await until(() => metric(a, "kept_sessions") + metric(b, "kept_sessions") === 1);
    assert.equal(metric(b, "kept_sessions"), 1);
    await abandoned.closed();
    assert.deepEqual(await (await connect(a, "device", KEPT)).received(1), ["kept"]);
  },
);

mastersTest("a device that was never seen keeps a session while a master is absent", [], async ({ a, b }) => {
  const isTurnedAway = async (clientId: string) => {
    const client = Client.to(mqttAddressOf(b));
    client.sendConnect(clientId, KEPT);
    await until(() => client.isClosed || client.packets.length > 0);
    return client.packets.length === 0;
  };
  await b.stop();
  await connect(a, "before", KEPT);
  await b.start();
  await (await connect(b, "loads")).subscribe("unrelated");
  await eventually(async () => !await isTurnedAway("before"));
  await (await connect(a, "after", KEPT)).subscribe("t");
  const assigned = (await connect(a, "", { ...KEPT, clean: true })).connack.properties!
    .assignedClientIdentifier!;
  await a.stop();
  await until(() => metric(b, "absent_masters") === 1);
  for (const round of ["first", "restarted"]) {
    assert.equal(await isTurnedAway(`new-${round}`), false);
    for (const known of ["before", "after", assigned]) assert.equal(await isTurnedAway(known), true, known);
    await b.stop();
    await b.start();
  }
});

networkTest("a ticket admits one connection", [], async ({ add }) => {
  const a = await add("a");
  let ticket = "";
  const b = await add("b", async ({ ask }, pass) => {
    const response = await pass();
    if (ask === "admit") ({ ticket } = JSON.parse(Buffer.from(response.body!).toString()));
    return response;
  });
  await connect(a, "device", KEPT);
  await connect(b, "device", KEPT);
  assert.equal(ticket.length, 32);
  const second = Client.to(mqttAddressOf(a), 4);
  second.socket.write(Buffer.concat([Buffer.of(0, 16), Buffer.from(ticket, "hex")]));
  second.sendConnect("second");
  await until(() => second.isClosed || second.packets.length > 0);
  assert.ok(second.packets.every((packet) => packet.cmd === "connack" && packet.returnCode !== 0));
});
