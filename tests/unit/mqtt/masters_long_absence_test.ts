// SPDX-License-Identifier: Apache-2.0
/** Wills and kept sessions after a master was absent for longer than `mqttMasterWaitSeconds`. */
import assert from "node:assert/strict";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import type { Member } from "../../harness/broker_set.ts";
import { until } from "../../harness/until.ts";
import { type Client, KEPT, will } from "./client.ts";
import { connect, mastersTest, metric, type Network, networkTest, retainedAt } from "./masters.ts";

const NO_WAIT = ["mqttMasterWaitSeconds=0"];
const KEEP_ALIVE_SECONDS = 300;
const TAKEN_OVER = 0x8e;

async function heal(network: Network, masters: readonly Member[]): Promise<void> {
  await until(() => masters.every((master) => metric(master, "absent_masters") === 1));
  network.heal();
  await until(() => masters.every((master) => metric(master, "absent_masters") === 0));
}

/** The device has a kept session on `a`, which collects "before", and then begins one on `b` across the partition. */
async function splitSession(network: Network, qos: 1 | 2 = 1, ...olderFilters: string[]) {
  const [a, b] = [await network.add("a"), await network.add("b")];
  const publisher = await connect(b, "p");
  const first = await connect(a, "device", KEPT);
  for (const filter of ["t", ...olderFilters]) await first.subscribe(filter, { qos });
  await first.disconnect();
  await publisher.publish("t", "before");
  network.isolate(a);
  await publisher.publish("t", "between");
  const device = await connect(b, "device", { ...KEPT, ...will("wills", "gone") });
  assert.equal(device.connack.sessionPresent, false);
  await device.subscribe("t", { qos });
  return { a, b, publisher, device };
}

async function untilOneSession(...masters: Member[]): Promise<void> {
  await until(() => masters.reduce((sum, master) => sum + metric(master, "kept_sessions"), 0) === 1);
}

networkTest("a device returns to the session that it had beyond a partition", NO_WAIT, async (network) => {
  const { a, b, publisher, device } = await splitSession(network);
  const watcher = await connect(b, "watcher");
  await watcher.subscribe("wills");
  await publisher.publish("t", "meanwhile");
  await device.received(1);
  await heal(network, [a, b]);
  await untilOneSession(a, b);
  assert.equal(metric(a, "kept_sessions"), 1);
  assert.equal(await device.closed(), TAKEN_OVER);
  assert.deepEqual(await watcher.received(1), ["gone"]);
  const returned = await connect(b, "device", KEPT);
  assert.deepEqual(await returned.received(3), ["before", "between", "meanwhile"]);
});

networkTest("a device returns to a session that it has begun during the partition", [], async (network) => {
  const [a, b] = [await network.add("a"), await network.add("b")];
  const publisher = await connect(b, "p");
  await (await connect(a, "loads")).subscribe("unrelated");
  await publisher.subscribe("unrelated");
  network.isolate(a);
  await until(() => [a, b].every((master) => metric(master, "absent_masters") === 1));
  const first = await connect(a, "device", KEPT);
  await first.subscribe("t");
  await first.disconnect();
  await publisher.publish("t", "between");
  await (await connect(b, "device", KEPT)).subscribe("t");
  await heal(network, [a, b]);
  await untilOneSession(a, b);
  assert.equal(metric(a, "kept_sessions"), 1);
  assert.deepEqual(await (await connect(b, "device", KEPT)).received(1), ["between"]);
});

networkTest("a device returns from a master that has joined during the outage", [], async (network) => {
  const [a, b] = [await network.add("a"), await network.add("b")];
  const first = await connect(a, "device", KEPT);
  await first.subscribe("t");
  await first.disconnect();
  const publisher = await connect(b, "p");
  await publisher.publish("t", "before");
  await a.stop();
  await publisher.publish("t", "between");
  const c = await network.add("c");
  const device = await connect(c, "device", KEPT);
  await device.subscribe("t");
  await network.restart(a);
  assert.equal(await device.closed(), TAKEN_OVER);
  assert.deepEqual(await (await connect(c, "device", KEPT)).received(2), ["before", "between"]);
});

/** The master `a` has stopped with a waiting message for the device, before `b` has started. */
async function strangers(network) {
  const a = await network.add("a");
  const first = await connect(a, "device", KEPT);
  await first.subscribe("t");
  await first.disconnect();
  await (await connect(a, "p")).publish("t", "before");
  await a.stop();
  const b = await network.add("b");
  return { a, b };
}

networkTest("a device returns from a master that has never heard of the absent one", [], async (network) => {
  const { a, b } = await strangers(network);
  const device = await connect(b, "device", KEPT);
  await device.subscribe("t");
  await network.restart(a);
  assert.equal(await device.closed(), TAKEN_OVER);
  assert.deepEqual(await (await connect(b, "device", KEPT)).received(1), ["before"]);
});

networkTest("a master that restarts still asks an unknown one for older sessions", [], async (network) => {
  const { a, b } = await strangers(network);
  await (await connect(b, "device", KEPT)).subscribe("t");
  await network.restart(b);
  const device = await connect(b, "device", KEPT);
  await network.restart(a);
  assert.equal(await device.closed(), TAKEN_OVER);
  assert.deepEqual(await (await connect(b, "device", KEPT)).received(1), ["before"]);
});

networkTest("a provisional session stays one across a restart", NO_WAIT, async (network) => {
  const { a, b, device } = await splitSession(network);
  await device.disconnect();
  await network.restart(b);
  await connect(b, "loads");
  await heal(network, [a, b]);
  await untilOneSession(a, b);
  assert.equal(metric(a, "kept_sessions"), 1);
  assert.deepEqual(await (await connect(b, "device", KEPT)).received(2), ["before", "between"]);
});

const REASONS_TO_STAY: Record<string, [qos: 1 | 2, change: (device: Client) => unknown]> = {
  "a further filter": [1, (device) => device.subscribe("other")],
  "QoS 2": [2, () => {}],
};

for (const [reason, [qos, change]] of Object.entries(REASONS_TO_STAY)) {
  networkTest(`a provisional session with ${reason} gets the older backlog`, NO_WAIT, async (network) => {
    const { a, b, publisher, device } = await splitSession(network, qos);
    await change(device);
    await publisher.publishOnce("t", "meanwhile");
    await device.received(1);
    await heal(network, [a, b]);
    await untilOneSession(a, b);
    await publisher.publish("t", "after");
    assert.deepEqual(await device.received(4), ["meanwhile", "before", "between", "after"]);
  });
}

networkTest(
  "a merge after a restart repeats no QoS 2, and adds the older filters",
  NO_WAIT,
  async (network) => {
    const { a, b, publisher, device } = await splitSession(network, 2, "old");
    await publisher.publishOnce("t", "meanwhile");
    await publisher.publish("old", "for the old filter");
    await device.received(1);
    await device.ping();
    await until(() => metric(b, "unacknowledged_messages") === 0);
    await network.restart(b);
    const returned = await connect(b, "device", KEPT);
    await heal(network, [a, b]);
    await untilOneSession(a, b);
    await returned.publish("old", "after");
    assert.deepEqual(await returned.received(4), ["before", "between", "for the old filter", "after"]);
  },
);

networkTest("a clean start ends the older session with its backlog", NO_WAIT, async (network) => {
  const { a, b, publisher } = await splitSession(network);
  const device = await connect(b, "device", { ...KEPT, clean: true });
  await device.subscribe("t");
  await heal(network, [a, b]);
  await untilOneSession(a, b);
  await publisher.publish("t", "after");
  assert.deepEqual(await device.received(1), ["after"]);
});

/** The device leaves its connection to `a` behind, and retains "moved" on `b`. */
async function movedDevice(network: Network, withWill: ReturnType<typeof will>) {
  const options = { ...withWill, keepalive: KEEP_ALIVE_SECONDS };
  const [a, b] = [await network.add("a"), await network.add("b")];
  await connect(b, "loads");
  const abandoned = await connect(a, "device", options);
  await abandoned.publish("status", "online", { retain: true });
  network.isolate(a);
  const moved = await connect(b, "device", options);
  await moved.publish("status", "moved", { retain: true });
  return { a, b, abandoned, moved };
}

async function untilWill(master: Member, cause: () => unknown): Promise<void> {
  const watcher = await connect(master, "watcher");
  await watcher.subscribe("status", { rh: 2 });
  await cause();
  assert.deepEqual(await watcher.received(1), ["offline"]);
}

networkTest("a stale will that expires is not retained", NO_WAIT, async (network) => {
  const expiring = will("status", "offline", { retain: true, properties: { messageExpiryInterval: 3600 } });
  const { a, b, abandoned } = await movedDevice(network, expiring);
  await untilWill(a, () => abandoned.socket.destroy());
  await heal(network, [a, b]);
  for (const master of [a, b]) assert.deepEqual(await retainedAt(master, "status"), ["moved"]);
});

networkTest("a will stays stale when its master restarts in the partition", NO_WAIT, async (network) => {
  const { a, b } = await movedDevice(network, will("status", "offline", { retain: true }));
  // The journal's last change is then later than the device's move.
  await connect(a, "bystander", KEPT);
  let shiftMs = 0;
  await network.restart(a, { clock: { ...systemClock, nowMs: () => Date.now() + shiftMs } });
  await untilWill(a, () => shiftMs = KEEP_ALIVE_SECONDS * 2000);
  await heal(network, [a, b]);
  for (const master of [a, b]) assert.deepEqual(await retainedAt(master, "status"), ["moved"]);
});

networkTest("a device whose stale will was published must connect again", NO_WAIT, async (network) => {
  const { a, b, abandoned, moved } = await movedDevice(network, will("status", "offline"));
  await untilWill(a, () => abandoned.socket.destroy());
  await heal(network, [a, b]);
  // Subscribers wait for the copies, and none has asked for the will.
  const watcher = await connect(b, "watcher-b");
  await watcher.subscribe("unrelated");
  await assert.rejects(moved.ping());
  await watcher.subscribe("status", { rh: 2 });
  await (await connect(b, "device", will("status", "offline"))).publish("status", "again");
  assert.deepEqual(await watcher.received(1), ["again"]);
});

mastersTest(
  "a producer's message that looks like a stale will disconnects no device",
  [],
  async ({ set, a, b }) => {
    const device = await connect(b, "device", will("status", "offline"));
    await device.subscribe("status");
    await set.send(a, "status", { properties: { clientId: "device", INNER_MQTT_CONNECTED_TIME: "1" } });
    await device.received(1);
    await device.ping();
  },
);
