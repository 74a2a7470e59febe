// SPDX-License-Identifier: Apache-2.0
/** Delivery with QoS 2. */
import assert from "node:assert/strict";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { turns, until } from "../../harness/until.ts";
import { type Client, KEPT, numbered } from "./client.ts";
import { mqttTest } from "./world.ts";

const BY_HAND = { ...KEPT, acknowledges: false };
const SYNC = ["flushDiskType=SYNC_FLUSH"];

for (const how of ["stop", "kill", 7] as const) {
  mqttTest(`each QoS 2 delivery goes on from its step after a restart: ${how}`, SYNC, async (world) => {
    const before = await world.connect("device", BY_HAND);
    assert.equal(await before.subscribe("t/#", { qos: 2 }, 9), 2);
    const publisher = await world.connect("p");
    for (const payload of ["open", "received", "complete"]) await publisher.publishOnce("t/a", payload);
    await before.received(3);
    const [open, received, complete] = before.messages;
    for (const message of [received, complete]) before.acknowledge(message);
    for (const _ of [received, complete]) await before.next("pubrel");
    before.send({ cmd: "pubcomp", messageId: complete.messageId! });
    await before.ping();
    await publisher.publish("other", "flushes the log");

    await world.restart(how);
    const after = await world.connect("device", BY_HAND);
    assert.equal((await after.next("pubrel")).messageId, received.messageId);
    await (await world.connect("p")).publishOnce("t/a", "new");
    assert.deepEqual(await after.received(2), ["open", "new"]);
    const [again, fresh] = after.messages;
    assert.deepEqual(
      [again.messageId, again.dup, again.qos, again.properties?.subscriptionIdentifier, fresh.qos],
      [open.messageId, true, 2, 9, 2],
    );
    assert.equal(world.metric("unacknowledged_messages"), 3);
  });
}

mqttTest("a subscriber has each QoS 2 message once, wherever the power fails", SYNC, async (world) => {
  const random = new SeededRandom(39);
  const payloads = numbered(120);
  const options = {
    clean: false,
    properties: { ...KEPT.properties, receiveMaximum: 4 },
    acknowledges: false,
  };
  const first = await world.connect("device", options);
  await first.subscribe("t/#", { qos: 2 });
  await first.subscribe("+/a", { qos: 2 });
  await first.disconnect();
  const publisher = await world.connect("p");
  for (const payload of payloads) await publisher.publishOnce("t/a", payload);

  const [held, delivered] = [new Set<number>(), [] as string[]];
  const answer = (client: Client) => {
    for (const { messageId } of client.packets.splice(0).filter(({ cmd }) => cmd === "pubrel")) {
      held.delete(messageId!);
      client.send({ cmd: "pubcomp", messageId: messageId! });
    }
    for (const message of client.messages.splice(0)) {
      if (!held.has(message.messageId!)) delivered.push(String(message.payload));
      held.add(message.messageId!);
      client.acknowledge(message);
    }
  };
  while (delivered.length < payloads.length) {
    const client = await world.connect("device", options);
    const enough = Math.min(delivered.length + 1 + random.between(0, 12), payloads.length);
    await until(() => (answer(client), delivered.length >= enough));
    if (random.between(0, 3) === 0) await world.pass(1000);
    await turns(random.between(0, 4));
    await world.restart(random.between(0, 1000));
    answer(client);
  }
  const last = await world.connect("device", options);
  await (await world.connect("p")).publishOnce("t/a", "end");
  await until(() => (answer(last), delivered.includes("end")));
  assert.deepEqual(delivered, [...payloads, "end"]);
});

mqttTest("a retained message has QoS 2, also when it is sent again after a crash", [], async (world) => {
  await (await world.connect("p")).publishOnce("t/a", "kept", { retain: true });
  const before = await world.connect("device", BY_HAND);
  await before.subscribe("t/#", { qos: 2 });
  await before.received(1);
  await world.restart("kill");
  const after = await world.connect("device", BY_HAND);
  assert.deepEqual(await after.received(1), ["kept"]);
  const [{ qos, retain, messageId }] = after.messages;
  assert.deepEqual([qos, retain, messageId], [2, true, before.messages[0].messageId]);
});

mqttTest("a refused message is not released, and one that is gone is", [], async (world) => {
  const before = await world.connect("device", BY_HAND);
  await before.subscribe("t", { qos: 2 });
  const publisher = await world.connect("p");
  for (const payload of ["refused", "deleted"]) await publisher.publishOnce("t", payload);
  await before.received(2);
  before.send({ cmd: "pubrec", messageId: before.messages[0].messageId!, reasonCode: 0x80 });
  await before.ping();
  await world.deleteTopic("t");
  const after = await world.connect("device", BY_HAND);
  assert.equal((await after.next("pubrel")).messageId, before.messages[1].messageId);
  await after.ping();
  assert.deepEqual(after.payloads, []);
});

mqttTest("a shared subscription is granted QoS 1", [], async (world) => {
  assert.equal(await (await world.connect("worker")).subscribe("$share/g/t", { qos: 2 }), 1);
});
