// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import rhea from "rhea";
import { ACCEPTED, inTransaction } from "../../../src/amqp/wire/states.ts";
import { deleteGroup, groupConfigs, putGroup } from "../../../src/requests/groups.ts";
import { PopConsumer, Producer } from "../../../src/client/mod.ts";
import { createGroup, createTopic } from "../grpc/world.ts";
import { eventually, settled, until } from "../../harness/until.ts";
import { WINDOWS } from "./raw_client.ts";
import { amqpTest, withBodies } from "./world.ts";

const DURABLE = { address: "news", durable: 2, expiry_policy: "never", capabilities: ["topic"] };

amqpTest(
  "a message that a commit has consumed is neither browsed nor delivered when its master repeats it",
  ["defaultTopicQueueNums=1"],
  async ({ cluster, connect, raw }) => {
    await connect().send("in", ...withBodies("consumed"));
    const client = raw().begin();
    await client.producer(0);
    const id = await client.declare(0);
    const { fields } = await client.consumer(1, "in", 1).next("transfer");
    const state = inTransaction(id, ACCEPTED);
    client.write("disposition", { role: true, first: fields.delivery_id, settled: true, state });
    assert.equal(await client.outcome(client.commit(0, id)), "accepted");
    await connect().send("in", ...withBodies("due"));
    // As after a crash, the group's offsets are not saved.
    await cluster.broker.stop();
    const store = join(cluster.directory, "store");
    for (const path of readdirSync(store, { recursive: true, encoding: "utf8" })) {
      if (path.includes("consumerOffset")) rmSync(join(store, path));
    }
    await cluster.restartBroker();
    await connect().send("in", ...withBodies("last"));
    for (const source of [{ address: "in", distribution_mode: "copy" }, "in"]) {
      assert.deepEqual((await (await connect().receive(source)).bodies(2)).sort(), ["due", "last"]);
    }
  },
);

amqpTest(
  "a lost connection counts as an attempt, and only the oldest message becomes a dead letter",
  [],
  async ({ admin, connect }) => {
    await createGroup(admin, "JMS_q", { retryMaxTimes: 1 });
    await connect().send("q", ...withBodies("poison", "innocent"));
    for (const count of [undefined, 1]) {
      const client = connect();
      const { bodies, got } = await client.receive("q");
      assert.deepEqual([await bodies(2), got[0].message.delivery_count], [["poison", "innocent"], count]);
      client.drop();
    }
    const { bodies, got } = await connect().receive("q");
    assert.deepEqual(await bodies(1), ["innocent"]);
    got[0].delivery.reject();
    const letters = await connect().receive("%DLQ%JMS_q");
    assert.deepEqual(await letters.bodies(2), ["poison", "innocent"]);
  },
);

amqpTest(
  "a crash in a transaction is blamed on the last message that it has received",
  [],
  async ({ admin, connect, raw, metricIs }) => {
    await createGroup(admin, "JMS_q", { retryMaxTimes: 0 });
    await connect().send("q", ...withBodies("earlier", "poison", "prefetched"));
    const client = raw().begin();
    await client.producer(0);
    const state = inTransaction(await client.declare(0), ACCEPTED);
    client.consumer(1, "q", 3);
    for (let count = 0; count < 3; count++) await client.next("transfer");
    client.write("disposition", { role: true, first: 0, last: 1, settled: true, state });
    // The response to this shows that the disposition has arrived.
    await client.declare(0);
    client.socket.destroy();
    await metricIs(3, "messages_out_total", { event: "failed" });
    assert.deepEqual(await (await connect().receive("q")).bodies(2), ["earlier", "prefetched"]);
    assert.deepEqual(await (await connect().receive("%DLQ%JMS_q")).bodies(1), ["poison"]);
  },
);

amqpTest("a dead letter says why it is one, also in a group without retry queues", [], async (world) => {
  await createGroup(world.admin, "JMS_q", { retryQueueNums: 0, retryMaxTimes: 0 });
  const client = world.connect();
  await client.send("q", ...withBodies("rejected", "failed"));
  const { bodies, got } = await client.receive("q");
  await bodies(2);
  got[0].delivery.reject({ condition: "app:invalid", description: "no such customer" });
  await world.metricIs(1, "messages_out_total", { event: "dead_letter" });
  got[1].delivery.modified({ delivery_failed: true });
  const letters = await client.receive("%DLQ%JMS_q");
  assert.deepEqual(await letters.bodies(2), ["rejected", "failed"]);
  assert.deepEqual(letters.got.map(({ message }) => message.application_properties.dlqDeliveryFailureCause), [
    "the consumer rejected it: app:invalid: no such customer",
    "delivery 1 failed, and the group allows 0 retries (retryMaxTimes)",
  ]);
});

amqpTest(
  "a stop hands back only what is unacknowledged",
  [],
  async ({ cluster, connect }) => {
    const client = connect();
    await client.send("q", ...withBodies("acknowledged", "held"));
    const { bodies, got } = await client.receive("q", { rcv_settle_mode: 1 });
    await bodies(2);
    got[0].delivery.accept();
    await until(() => got[0].delivery.remote_settled);
    await cluster.restartBroker();
    assert.match(await client.ended, /amqp:connection:forced the broker is stopping/);
    const again = await connect().receive("q");
    assert.deepEqual(await again.bodies(1), ["held"]);
    assert.equal(again.got[0].message.delivery_count, 1);
  },
);

amqpTest("a RocketMQ member of the group gets what a closed consumer had prefetched", [], async (world) => {
  const client = world.connect();
  await client.send("q", ...withBodies("a", "b"));
  const { link, bodies } = await client.receive("q");
  await bodies(2);
  link.close();
  const popped: string[] = [];
  const consumer = new PopConsumer({
    nameServers: world.cluster.nameServer.address,
    group: "JMS_q",
    topic: "q",
    onMessages: (messages) => void popped.push(...messages.map(({ body }) => new TextDecoder().decode(body))),
  });
  world.defer(() => consumer.stop());
  await consumer.start();
  await until(() => popped.length === 2);
  assert.deepEqual(popped.sort(), ["a", "b"]);
});

amqpTest(
  "a durable subscription keeps its messages if its first offsets are lost",
  [],
  async ({ admin, connect, cluster }) => {
    const client = connect({ container_id: "app" });
    await client.send("news", { body: "before" });
    await setTimeout(2);
    const { link } = await client.receive(DURABLE, { name: "all", credit_window: 0 });
    link.detach();
    await once(link, "receiver_close");
    await client.send("news", { body: "after" });
    // As after a crash: the group is stored, and its offsets are not.
    const config = (await groupConfigs(admin)).get("JMS|app|all")!;
    await deleteGroup(admin, config.groupName, true);
    await putGroup(admin, {
      ...config,
      attributes: new Map([...config.attributes].map(([name, value]) => [`+${name}`, value])),
    });
    await cluster.restartBroker();
    const resumed = await connect({ container_id: "app" }).receive(DURABLE, { name: "all" });
    assert.deepEqual(await resumed.bodies(1), ["after"]);
  },
);

amqpTest(
  "a subscriber follows queues that are added to its topic",
  [],
  async ({ admin, connect, cluster, defer }) => {
    await createTopic(admin, "news");
    const { bodies } = await connect().receive({ address: "news", capabilities: ["topic"] });
    await createTopic(admin, "news", "NORMAL", 2);
    const producer = new Producer({ nameServers: cluster.nameServer.address, group: "p", timeoutMs: 60_000 });
    defer(() => producer.stop());
    await producer.send({ topic: "news", body: "in the new queue", queueId: 1 });
    assert.deepEqual(await bodies(1), ["in the new queue"]);
  },
);

amqpTest(
  "a consumer that settles nothing holds its share of memory, and others go on",
  ["amqpMaxBufferedBytes=1048576"],
  async ({ connect, metric }) => {
    const client = connect();
    for (let count = 0; count < 10; count++) {
      await client.send("stuck", ...withBodies(...Array(20).fill("x".repeat(10_000))));
    }
    const stuck = await client.receive("stuck");
    await stuck.bodies(23);
    await client.send("other", { body: "served" });
    assert.deepEqual(await (await client.receive("other")).bodies(1), ["served"]);
    await eventually(async () => await metric("buffered_bytes", { direction: "out" }) > 0);
    assert.ok(await metric("buffered_bytes", { direction: "out" }) < 1 << 20);
    assert.ok(stuck.got.length < 25, `${stuck.got.length} messages`);
    stuck.link.on("message", ({ delivery }) => delivery.accept());
    for (const { delivery } of stuck.got) delivery.accept();
    await stuck.bodies(200);
  },
);

amqpTest(
  "a large message for many subscribers is not held for all at once",
  ["amqpMaxBufferedBytes=1048576"],
  async (world) => {
    const client = world.connect();
    const subscribers = await Promise.all(
      Array.from({ length: 20 }, () => client.receive({ address: "news", capabilities: ["topic"] })),
    );
    await client.send("news", { body: "x".repeat(400_000) });
    const served = () => subscribers.flatMap(({ got }) => got);
    await until(() => served().length >= 3);
    await settled(() => served().length, 500);
    assert.equal(served().length, 3);
    for (const { link } of subscribers) link.on("message", ({ delivery }) => delivery.accept());
    for (const { delivery } of served()) delivery.accept();
    await Promise.all(subscribers.map(({ bodies }) => bodies(1)));
  },
);

amqpTest("a changed subscription starts anew and keeps its group's settings", [
  "autoCreateSubscriptionGroup=false",
], async (world) => {
  await createGroup(world.admin, "JMS|app|all", { retryMaxTimes: 3 });
  const client = world.connect({ container_id: "app" });
  const { link } = await client.receive(DURABLE, { name: "all", credit_window: 0 });
  link.detach();
  await once(link, "receiver_close");
  await client.send("news", { body: "for the old selector" });
  const changed = await world.connect({ container_id: "app" }).receive({
    ...DURABLE,
    filter: rhea.filter.selector("TRUE"),
  }, { name: "all" });
  await client.send("news", { body: "new" });
  assert.deepEqual(await changed.bodies(1), ["new"]);
  assert.equal((await groupConfigs(world.admin)).get("JMS|app|all")!.retryMaxTimes, 3);
});

amqpTest("transfers keep to the client's frame size and session window", [], async ({ connect, raw }) => {
  await connect().send("q", { body: "x".repeat(2000) });
  const narrow = { ...WINDOWS, incoming_window: 2, next_incoming_id: 0 };
  const client = raw().begin({ max_frame_size: 512 }, { incoming_window: 2 }).consumer(0, "q", 1, narrow);
  const frames = [await client.next("transfer"), await client.next("transfer")];
  await client.write("flow", { ...narrow, echo: true }).next("flow");
  assert.deepEqual(client.frames.filter(({ name }) => name === "transfer"), []);
  client.write("flow", { ...WINDOWS, next_incoming_id: 2 });
  while (frames.at(-1)!.fields.more) frames.push(await client.next("transfer"));
  assert.ok(frames.length >= 5 && frames.every(({ payload }) => payload.length <= 512 - 40));
});

amqpTest(
  "a drain finds the last message of a queue while its lease is being flushed",
  ["flushDiskType=SYNC_FLUSH"],
  async ({ connect }) => {
    const client = connect();
    const { link, got } = await client.receive("q", { credit_window: 0 });
    let drainedCount = 0;
    link.on("receiver_drained", () => drainedCount++);
    for (let count = 1; count <= 20; count++) {
      await client.send("q", ...withBodies(count));
      link.drain = true;
      link.add_credit(1);
      await until(() => drainedCount === count);
      assert.equal(got.length, count);
    }
  },
);
