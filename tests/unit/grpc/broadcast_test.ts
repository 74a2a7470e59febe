// SPDX-License-Identifier: Apache-2.0
/** Broadcasting groups from end to end. `tests/unit/broker/pop/broadcast_test.ts` has the life of a member. */
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Consumer, PopConsumer, SimpleConsumer } from "../../../src/client/mod.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually, until } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf, leaseOf, sign } from "./client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, grpcTest, ROOT, startWorld } from "./world.ts";

const CLOSED = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
const BROADCAST = { attributes: new Map([["+delivery", "broadcast"]]) };

for (const port of ["a broker", "a proxy"]) {
  grpcTest(
    `members at ${port} get all messages of two closed masters, across a restart`,
    CLOSED,
    async (a) => {
      const namesrvAddr = `namesrvAddr=${a.cluster.nameServer.address}`;
      const b = await startWorld(a.defer, namesrvAddr, "brokerName=broker-b", ...CLOSED);
      // The second master takes the definition from the first.
      await createGroup(a.admin, "g", BROADCAST);
      for (const { admin } of [a, b]) await createTopic(admin, "t");
      const signed = ({ connect }) => sign(connect(), ROOT.accessKey, ROOT.secretKey);
      const entry = port === "a broker" ? a : await openProxy(a, ...CLOSED);
      const members = [signed(entry), signed(entry)];
      for (const member of members) await member.join("t", "g");
      const atA = { messageQueue: { topic: { name: "t" }, broker: { name: "broker-a" } } };
      const take = async (member, count: number) => {
        const messages = [];
        while (messages.length < count) messages.push(...await member.next("t", "g", atA));
        return messages;
      };

      await signed(a).send("t", "a");
      await signed(b).send("t", "b");
      const held = await Promise.all(members.map((member) => take(member, 2)));
      for (const messages of held) assert.deepEqual(messages.map(bodyOf).sort(), ["a", "b"]);

      await b.cluster.restartBroker();
      await signed(b).send("t", "later");
      for (const [at, member] of members.entries()) {
        for (const message of held[at]) await eventually(async () => await member.ack("g", message) === "OK");
        assert.deepEqual((await take(member, 1)).map(bodyOf), ["later"]);
      }
    },
  );
}

grpcTest("a member's failures stay its own, and the commands show each member", [], async (world) => {
  const rmq = new Rmq(world.cluster.nameServer.address);
  await createTopic(world.admin, "t");
  const made = await rmq.json("group", "create", "g", "--delivery", "broadcast", "--retries", "1");
  assert.deepEqual([made.brokers[0].delivery, made.brokers[0].consumeBroadcastEnable], ["broadcast", true]);
  const [good, bad] = [world.connect(), world.connect()];
  good.headers["x-mq-client-id"] = "good@1";
  bad.headers["x-mq-client-id"] = "bad@1";
  await good.join("t", "g");
  const stream = await bad.join("t", "g");
  const pushed = { autoRenew: true };
  const polls = [good, bad].map((member) => member.next("t", "g", pushed));
  const { messageId } = await good.send("t", "m");
  const [[ofGood], [ofBad]] = await Promise.all(polls);
  assert.equal(await good.ack("g", ofGood), "OK");
  await good.send("t", "next");
  assert.equal(await good.ack("g", (await good.next("t", "g"))[0]), "OK");

  const shown = await rmq.json("group", "show", "g");
  assert.deepEqual([shown.ready, shown.unacknowledged], [1, 1]);
  assert.deepEqual(shown.broadcastMembers, [
    { clientId: "bad@1", ready: 1, unacknowledged: 1, retrying: 0, keptUntilMs: null },
    { clientId: "good@1", ready: 0, unacknowledged: 0, retrying: 0, keptUntilMs: null },
  ]);
  assert.match(await rmq.ok("group", "show", "g"), /pop, broadcast[^]*bad@1 +1 +1 +0 +present/);
  assert.equal((await rmq.json("group", "lag", "g")).lag, 2);
  assert.deepEqual((await rmq.json("group", "lag")).groups.map(({ group, lag }) => [group, lag]), [["g", 2]]);
  assert.deepEqual((await rmq.json("group", "pending", "g")).messages.map(({ member }) => member), ["bad@1"]);
  assert.match(await rmq.ok("group", "list"), /g +2 +\w+ +broadcasting/);
  assert.doesNotMatch(await rmq.ok("topic", "show", "t"), /%MEMBER%/);

  const fail = (message) =>
    bad.code("changeInvisibleDuration", { ...leaseOf("g", message), invisibleDuration: durationFromMs(0) });
  await fail(ofBad);
  let again;
  await eventually(async () => {
    again = (await bad.next("t", "g", { batchSize: 1 }))[0];
    return bodyOf(again) === "m";
  });
  assert.equal(again.systemProperties.deliveryAttempt, 2);
  await fail(again);
  await eventually(async () => {
    await bad.receive("t", "g");
    return (await rmq.json("group", "show", "g")).dead === 1;
  });
  assert.deepEqual(await good.receive("t", "g"), []);
  const letters = await rmq.ok("dlq", "show", "g", "--json");
  assert.ok(letters.includes(messageId) && letters.includes("the member bad@1 has failed"), letters);

  await rmq.ok("group", "skip", "g", "t", "0", "1", "--yes");
  assert.equal((await rmq.json("group", "lag", "g")).lag, 0);
  await rmq.ok("offset", "reset", "g", "t", "--to", "earliest", "--yes");
  for (const member of [good, bad]) {
    assert.deepEqual((await member.next("t", "g")).map(bodyOf), ["m", "next"]);
  }

  await rmq.ok("group", "create", "other");
  await rmq.ok("offset", "clone", "g", "other", "--yes");
  await rmq.ok("group", "create", "empty", "--delivery", "broadcast");
  const cloned = await rmq.run(["offset", "clone", "other", "empty", "--yes"]);
  assert.match(cloned.err, /empty broadcasts, so each of its members has its own offsets/);

  stream.cancel();
  await eventually(async () => /bad@1.*left, kept for/.test(await rmq.ok("group", "show", "g")));
  await rmq.ok("group", "delete", "g", "--yes");
  await rmq.ok("group", "create", "g", "--delivery", "broadcast");
  assert.deepEqual((await rmq.json("group", "show", "g")).broadcastMembers, []);
});

grpcTest("TypeScript consumers are members, and one with an id resumes", [], async (world) => {
  const nameServers = world.cluster.nameServer.address;
  await createTopic(world.admin, "t");
  await createGroup(world.admin, "g", BROADCAST);
  const common = { nameServers, group: "g" };
  const popped: string[] = [];
  const onMessages = (messages) => void popped.push(...messages.map(bodyOf));
  await using batches = new PopConsumer({ ...common, topic: "t", onMessages });
  await batches.start();
  const named = { ...common, subscriptions: { t: "*" }, clientId: "cache-1", retryDelaysMs: [0] };
  const got: string[] = [];
  for (const body of ["first", "while away"]) {
    await using consumer = new SimpleConsumer(named);
    await consumer.start();
    if (body === "first") await world.client.send("t", body);
    for await (const message of consumer) {
      got.push(`${message.text()} ${message.attempt}`);
      if (message.attempt === 1) await message.retry();
      else {
        await message.ack();
        break;
      }
    }
    await consumer.stop();
    if (body === "first") await world.client.send("t", "while away");
  }
  assert.deepEqual(got, ["first 1", "first 2", "while away 1", "while away 2"]);
  await until(() => popped.length >= 2);
  assert.deepEqual(popped, ["first", "while away"]);

  await batches.stop();

  // It would share the queues with the others that pull.
  const errors: string[] = [];
  await using pulling = new Consumer({ ...common, subscriptions: { t: "*" }, onMessages });
  pulling.on("error", (error) => errors.push(`${error} ${error.cause}`));
  await pulling.start();
  await until(() => errors.some((text) => text.includes("g broadcasts, so its consumers must pop")));
});

grpcTest("settings that can't broadcast are refused", [], async ({ cluster }) => {
  const rmq = new Rmq(cluster.nameServer.address);
  const create = async (...args: string[]) => (await rmq.run(["group", "create", ...args])).err;
  assert.match(await create("g", "--delivery", "all"), /--delivery takes shared or broadcast/);
  assert.match(await create("g", "--member-timeout", "1s"), /from 10s to 7d/);
  assert.match(await create("JMS_q", "--delivery", "broadcast"), /use a JMS topic/);
  assert.match(
    await create("g", "--delivery", "broadcast", "--attribute", "lite.bind.topic=t"),
    /lite topics/,
  );
});
