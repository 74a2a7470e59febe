// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { groupConfigs } from "../../../src/requests/groups.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf } from "./client.ts";
import { createGroup, createTopic, grpcTest, startWorld } from "./world.ts";

const FROM_ADDED = { messageQueue: { topic: { name: "t" }, broker: { name: "broker-b" } } };
const ONE = { ...FROM_ADDED, batchSize: 1 };

/** The orderly group `g` exists only on the first broker. The added one has two messages of one message group. */
async function addBroker({ cluster, admin, defer }) {
  await createTopic(admin, "t", "FIFO");
  await createGroup(admin, "g", { consumeMessageOrderly: true, retryMaxTimes: 3 });
  const added = await startWorld(defer, "brokerName=broker-b", `namesrvAddr=${cluster.nameServer.address}`);
  await createTopic(added.admin, "t", "FIFO");
  for (const body of ["first", "second"]) await added.client.send("t", body, { messageGroup: "key" });
  return added;
}

async function assertOrderly(client, added) {
  const [first] = await client.next("t", "g", ONE);
  assert.equal(bodyOf(first), "first");
  assert.deepEqual(await client.receive("t", "g", ONE), []);
  assert.equal(await client.ack("g", first), "OK");
  assert.deepEqual((await client.next("t", "g", ONE)).map(bodyOf), ["second"]);
  const { consumeMessageOrderly, retryMaxTimes } = (await groupConfigs(added.admin)).get("g")!;
  assert.deepEqual([consumeMessageOrderly, retryMaxTimes], [true, 3]);
}

async function isToldFifo(client): Promise<boolean> {
  const { responses } = await client.join("t", "g");
  return responses[0].command.value.pubSub.value.fifo;
}

grpcTest("a broker that is added later delivers an orderly group in order", [], async (world) => {
  const added = await addBroker(world);
  await assertOrderly(added.client, added);
});

grpcTest(
  "a broker that is added later tells a push consumer that its group is orderly",
  [],
  async (world) => {
    const added = await addBroker(world);
    assert.equal(await isToldFifo(added.client), true);
  },
);

grpcTest("a proxy finds a group's definition although its first master has none", [], async (world) => {
  const { cluster, admin, defer } = world;
  const older = await startWorld(defer, "brokerName=broker-b", `namesrvAddr=${cluster.nameServer.address}`);
  for (const one of [admin, older.admin]) await createTopic(one, "t", "FIFO");
  await createGroup(older.admin, "g", { consumeMessageOrderly: true });
  assert.equal(await isToldFifo((await openProxy(world)).connect()), true);
});

grpcTest("a broker that is added later takes the definition at a proxy's pop", [], async (world) => {
  const added = await addBroker(world);
  await assertOrderly((await openProxy(world)).connect(), added);
});

grpcTest("a group that an administrator has created keeps its own definition", [], async (world) => {
  const added = await addBroker(world);
  await createGroup(added.admin, "g", {});
  assert.equal(await isToldFifo(added.client), false);
  await added.client.next("t", "g", ONE);
  assert.equal((await groupConfigs(added.admin)).get("g")!.consumeMessageOrderly, false);
});
