// SPDX-License-Identifier: Apache-2.0
/** The retained messages of a new subscription, across a restart. */
import assert from "node:assert/strict";
import { KEPT } from "./client.ts";
import { mqttTest, type World } from "./world.ts";

/** The device has got the first of two retained messages, and has not acknowledged it. */
async function interruptedDevice(world: World, qos: 1 | 2) {
  const publisher = await world.connect("p");
  for (const name of ["a", "b"]) await publisher.publishOnce(`t/${name}`, name, { retain: true });
  const properties = { ...KEPT.properties, receiveMaximum: 1 };
  const device = await world.connect("device", { ...KEPT, properties, acknowledges: false });
  await device.subscribe("t/#", { qos });
  await device.received(1);
  return device;
}

async function payloadsAfterRestart(world: World, how: "stop" | "kill"): Promise<string[]> {
  await world.restart(how);
  const device = await world.connect("device", KEPT);
  await device.ping();
  await device.ping();
  assert.ok(device.messages.every(({ retain }) => retain));
  await world.pass(2000);
  return device.payloads.sort();
}

for (const how of ["stop", "kill"] as const) {
  for (const hasSnapshot of [false, true]) {
    const name = `unacknowledged retained messages outlast a ${how}${hasSnapshot ? " after a snapshot" : ""}`;
    mqttTest(name, [], async (world) => {
      await interruptedDevice(world, 1);
      if (hasSnapshot) await world.pass(2000);
      assert.deepEqual(await payloadsAfterRestart(world, how), ["a", "b"]);
      assert.deepEqual(await payloadsAfterRestart(world, how), []);
    });
  }
}

mqttTest("a restart sends no retained message with QoS 2 twice", [], async (world) => {
  const { payloads: [first] } = await interruptedDevice(world, 2);
  assert.deepEqual((await payloadsAfterRestart(world, "kill")).filter((one) => one === first), [first]);
});

for (const how of ["stop", "kill"] as const) {
  mqttTest(`each retained message with QoS 2 arrives once, with a ${how} after each`, [], async (world) => {
    const names = ["a", "b", "c", "d"];
    const publisher = await world.connect("p");
    for (const name of names) await publisher.publishOnce(`t/${name}`, name, { retain: true });
    const properties = { ...KEPT.properties, receiveMaximum: 1 };
    const completed: string[] = [];
    for (const isFirst of [true, false]) {
      const device = await world.connect("device", { ...KEPT, properties, acknowledges: false });
      if (isFirst) await device.subscribe("t/#", { qos: 2 });
      await device.received(1);
      const [{ messageId }] = device.messages;
      completed.push(device.payloads[0]);
      device.send({ cmd: "pubrec", messageId });
      device.send({ cmd: "pubcomp", messageId });
      await device.received(2);
      await world.restart(how);
    }
    const device = await world.connect("device", KEPT);
    await device.received(2);
    await device.ping();
    assert.deepEqual([...completed, ...device.payloads].sort(), names);
  });
}
