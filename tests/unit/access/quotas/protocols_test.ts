// SPDX-License-Identifier: Apache-2.0
/** Rates on every port. At one byte a second, the first message leaves a debt that outlasts the test. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { clientBuffers } from "../../../../src/base/memory/client_buffers.ts";
import { changeQuota } from "../../../../src/admin/quotas.ts";
import { topicStats } from "../../../../src/requests/topics.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { withBodies } from "../../amqp/world.ts";
import { message, receiveRequest, type TestClient } from "../../grpc/client.ts";
import { page, sample } from "../../../harness/metrics.ts";
import { eventually, until } from "../../../harness/until.ts";
import { send } from "../closed_broker.ts";
import { quotaTest, type World } from "./world.ts";

const BODY = "x".repeat(1000);

async function storedCount({ admin }: World): Promise<number> {
  return [...(await topicStats(admin, "t"))!.offsetTable][0][1].maxOffset;
}

const GRPC_PORTS: [string, (world: World) => Promise<(user: string) => TestClient>][] = [
  ["gRPC", (world) => Promise.resolve(world.grpc)],
  ["a proxy", (world) => world.proxy()],
];

for (const [name, open] of GRPC_PORTS) {
  quotaTest(
    `${name} rejects a user far above its rates with TOO_MANY_REQUESTS, and serves another`,
    async (world) => {
      await world.limitAlice({ sendBytes: 1, consumeBytes: 1 });
      const connect = await open(world);
      const [alice, bob] = [connect("alice"), connect("bob")];
      for (const client of [alice, bob]) await client.receive("t", client === alice ? "a" : "b");
      await alice.send("t", BODY);
      for (const count of [1, 3]) {
        const messages = Array.from({ length: count }, () => message("t", BODY));
        assert.equal(await alice.code("sendMessage", { messages }), "TOO_MANY_REQUESTS");
      }
      // The broker has one count for all ports.
      assert.equal((await world.remoting("alice").ask(send("t"))).code, 2);
      assert.equal((await alice.next("t", "a")).length, 1);
      await bob.send("t", BODY);
      assert.equal(await storedCount(world), 2);
      assert.equal(await alice.code("receiveMessage", receiveRequest("t", "a")), "TOO_MANY_REQUESTS");
      assert.equal((await bob.next("t", "b")).length, 2);
      await world.limitAlice({ sendBytes: null, consumeBytes: null });
      assert.equal((await alice.next("t", "a")).length, 1);
    },
  );
}

quotaTest("sends whose answers wait hold none of the buffers that all producers share", async (world) => {
  await world.limitAlice({ sendBytes: 1 });
  const alice = world.remoting("alice");
  await alice.ask(send("t", {}, Buffer.from(BODY)));
  const large = Buffer.alloc(1_000_000);
  // The second takes the ordinary path.
  for (const [at, more] of ([{}, { unknown: "x" }] as Fields[]).entries()) {
    const answer = alice.ask(send("t", more, large));
    await eventually(async () => (await world.useOf("sendBytes")).rejected > at);
    assert.ok(clientBuffers.storingBytes < large.length);
    assert.equal((await answer).code, 2);
  }
  await until(() => clientBuffers.storingBytes === 0);
});

quotaTest("the messages of one gRPC call are admitted together", async (world) => {
  await world.limitAlice({ sendBytes: 1 });
  const messages = Array.from({ length: 3 }, () => message("t", BODY));
  assert.equal(await world.grpc("alice").code("sendMessage", { messages }), "OK");
});

quotaTest(
  "a connection that sends one-way is not read while it is above its rate, and loses nothing",
  async (world) => {
    await world.limitAlice({ sendBytes: 1 });
    const connection = await world.remoting("alice").connection();
    for (let count = 0; count < 20; count++) connection.notify(send("t", {}, Buffer.from(BODY)));
    await world.usedIs("sendBytes", 1000);
    await world.remoting("bob").ask(send("t"));
    assert.equal(await storedCount(world), 2);
    await world.limitAlice({ sendBytes: null });
    await eventually(async () => await storedCount(world) === 21);
  },
);

quotaTest(
  "MQTT stops reading from a publisher and sending to a subscriber, and loses nothing",
  async (world) => {
    await world.limitAlice({ sendBytes: 1, consumeBytes: 1 });
    const [reader, bob] = [await world.mqtt("alice", "reader"), await world.mqtt("bob", "bob")];
    for (const client of [reader, bob]) await client.subscribe("t/#");
    const writer = await world.mqtt("alice", "writer");
    for (let count = 0; count < 5; count++) writer.sendPublish("t/a", BODY, { qos: count % 2 as 0 | 1 });
    await bob.received(1);
    // A new connection does not get around it.
    (await world.mqtt("alice", "again")).sendPublish("t/a", BODY);
    await bob.publishAll("t/b", ["1", "2"]);
    await Promise.all([bob.ping(), reader.ping()]);
    assert.deepEqual([bob.messages.length, reader.messages.length], [3, 1]);
    const labels = { type: "user", name: "alice", quota: "sendBytes" };
    assert.equal(Number(sample(await page(world.cluster), "rmq_quota_used_total", labels).value), 1000);
    await world.limitAlice({ sendBytes: null, consumeBytes: null });
    assert.deepEqual(await reader.received(8), await bob.received(8));
  },
);

quotaTest(
  "JMS delays a producer's outcomes and a consumer's deliveries, and loses nothing",
  async (world) => {
    const source = { address: "t", capabilities: ["topic"] };
    const [alice, bob] = [world.amqp("alice"), world.amqp("bob")];
    const [reader, other] = [await alice.receive(source), await bob.receive(source)];
    await world.limitAlice({ sendBytes: 1, consumeBytes: 1 });
    const sending = alice.send("t", ...withBodies(BODY, BODY, BODY));
    await eventually(async () => (await world.useOf("sendBytes")).delayed === 1);
    await other.bodies(1);
    await bob.send("t", ...withBodies("1", "2"));
    await other.bodies(3);
    await reader.bodies(1);
    assert.deepEqual([await storedCount(world), reader.got.length], [3, 1]);
    await world.limitAlice({ sendBytes: null, consumeBytes: null });
    assert.deepEqual(await sending, Array(3).fill("accepted"));
    assert.deepEqual(await reader.bodies(5), await other.bodies(5));
  },
);

quotaTest("a topic's rates count each message once, on whichever port", async (world) => {
  await changeQuota(world.admin, {
    type: "Topic",
    name: "t",
    limits: { sendMessages: 1e6, consumeMessages: 1e6 },
  });
  const proxied = (await world.proxy())("alice");
  const [mqtt, amqp] = [await world.mqtt("bob", "bob"), world.amqp("bob")];
  await proxied.receive("t", "g");
  await mqtt.subscribe("t/#");
  const subscriber = await amqp.receive({ address: "t", capabilities: ["topic"] });
  await world.remoting("alice").ask(send("t"));
  await world.grpc("alice").send("t", "2");
  await proxied.send("t", "3");
  await mqtt.publish("t", "4");
  await amqp.send("t", { body: "5" });
  assert.equal((await proxied.next("t", "g")).length, 5);
  await until(() => subscriber.got.length === 5 && mqtt.messages.length === 5);
  await world.usedIs("sendMessages", 5);
  await world.usedIs("consumeMessages", 15);
});

quotaTest("JMS sends that wait are given up with their connection", async (world) => {
  await world.limitAlice({ sendBytes: 1 });
  const alice = world.amqp("alice");
  const sender = alice.connection.open_sender({ target: { address: "t" } });
  await once(sender, "sendable");
  for (const message of withBodies(BODY, BODY, BODY)) sender.send(message);
  await eventually(async () => (await world.useOf("sendBytes")).delayed === 1);
  alice.drop();
  const rejected = async () =>
    sample(await page(world.cluster), "rmq_amqp_messages_in_total", { outcome: "rejected" });
  await eventually(async () => Number((await rejected()).value) === 2);
  assert.equal(await storedCount(world), 1);
});
