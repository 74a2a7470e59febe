// SPDX-License-Identifier: Apache-2.0
/** A user's share of what a broker limits. */
import assert from "node:assert/strict";
import { once } from "node:events";
import rhea from "rhea";
import { coordinator } from "../../../../src/amqp/wire/terminus.ts";
import { Code as AmqpCode, describedList } from "../../../../src/amqp/wire/values.ts";
import { putGroup } from "../../../../src/requests/groups.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { LiteAttribute } from "../../../../src/protocol/lite.ts";
import { Code, MessageType } from "../../../../src/grpc/generated/definition_pb.ts";
import { command } from "../../amqp/raw_client.ts";
import { message } from "../../grpc/client.ts";
import { eventually } from "../../../harness/until.ts";
import { KEPT } from "../../mqtt/client.ts";
import { send } from "../closed_broker.ts";
import { quotaTest } from "./world.ts";

const QUOTA_EXCEEDED = 0x97;
const DECLARE = command(describedList(AmqpCode["amqp:declare:list"], []));
const ROUTE = { topic: { name: "t" } };

quotaTest(
  "a user's connections count on all ports together, also those from before the quota",
  async (world) => {
    const [remoting, grpc, amqp] = [world.remoting("alice"), world.grpc("alice"), world.amqp("alice")];
    await remoting.ask(send("t"));
    await grpc.send("t", "hello");
    await amqp.send("t", { body: "hello" });
    await world.mqtt("alice", "device");
    await world.limitAlice({ connections: 4 });
    assert.match(
      (await world.remoting("alice").ask(send("t"))).remark!,
      /alice has reached its quota connections=4/,
    );
    assert.equal(await world.grpc("alice").code("queryRoute", ROUTE), "TOO_MANY_REQUESTS");
    assert.equal((await world.mqtt("alice", "other")).code, QUOTA_EXCEEDED);
    assert.match(await world.amqp("alice").ended, /resource-limit-exceeded .*connections=4/);
    assert.equal((await world.mqtt("bob", "bob")).code, 0);
    assert.equal((await remoting.ask(send("t"))).code, 0);
    const returned = await world.mqtt("alice", "device");
    assert.equal(returned.code, 0);
    await world.usedIs("connections", 4);
    (await remoting.connection()).close();
    grpc.close();
    amqp.drop();
    await returned.disconnect();
    await world.usedIs("connections", 0);
  },
);

quotaTest("a proxy counts its own connections", async (world) => {
  await world.limitAlice({ connections: 1 });
  const connect = await world.proxy();
  const [first, second] = [connect("alice"), connect("alice")];
  assert.equal(await first.code("queryRoute", ROUTE), "OK");
  assert.equal(await second.code("queryRoute", ROUTE), "TOO_MANY_REQUESTS");
  first.close();
  await eventually(async () => await second.code("queryRoute", ROUTE) === "OK");
});

quotaTest(
  "MQTT sessions, subscriptions and retained messages stay counted after a restart",
  async (world) => {
    await world.limitAlice({ sessions: 1, subscriptions: 2, retainedMessages: 1, retainedBytes: 2000 });
    const retain = { retain: true };
    const before = await world.mqtt("alice", "kept", KEPT);
    assert.deepEqual([await before.subscribe("t/1"), await before.subscribe("t/2")], [1, 1]);
    assert.equal(await before.publish("t/r", "x".repeat(2000), retain), QUOTA_EXCEEDED);
    assert.equal(await before.publish("t/r", "first", retain), 0);
    await world.cluster.restartBroker();

    const passing = await world.mqtt("alice", "passing");
    await world.usedIs("sessions", 1);
    assert.equal((await world.mqtt("alice", "second", KEPT)).code, QUOTA_EXCEEDED);
    assert.equal(await passing.subscribe("t/3"), QUOTA_EXCEEDED);
    assert.equal(await passing.publish("t/s", "second", retain), QUOTA_EXCEEDED);
    assert.equal(await passing.publish("t/r", "replaced", retain), 0);
    const bob = await world.mqtt("bob", "bob", KEPT);
    assert.deepEqual([await bob.subscribe("t/3"), await bob.publish("t/r", "taken over", retain)], [1, 0]);
    const resumed = await world.mqtt("alice", "kept", KEPT);
    await resumed.unsubscribe("t/1");
    await world.usedIs("subscriptions", 1);
    await world.mqtt("alice", "kept");
    for (const quota of ["sessions", "subscriptions", "retainedMessages", "retainedBytes"] as const) {
      await world.usedIs(quota, 0);
    }
  },
);

quotaTest("lite topics and lite subscriptions, through a proxy", async (world) => {
  await world.createTopic("parent", "LITE");
  await putGroup(world.admin, {
    ...groupConfig("g"),
    attributes: new Map([[`+${LiteAttribute.BIND_TOPIC}`, "parent"]]),
  });
  await world.limitAlice({ liteTopics: 2, subscriptions: 2 });
  const connect = await world.proxy();
  const [alice, bob] = [connect("alice"), connect("bob")];
  const codes = [];
  for (
    const [client, liteTopic] of [[alice, "a"], [alice, "b"], [alice, "c"], [alice, "a"], [bob, "c"]] as const
  ) {
    codes.push(await client.code("sendMessage", { messages: [message("parent", "hello", { liteTopic })] }));
  }
  assert.deepEqual(codes, ["OK", "OK", "LITE_TOPIC_QUOTA_EXCEEDED", "OK", "OK"]);
  const subscribe = (client: typeof alice, ...liteTopicSet: string[]) =>
    client.code("syncLiteSubscription", {
      action: 0,
      topic: { name: "parent" },
      group: { name: "g" },
      liteTopicSet,
    });
  assert.equal(await subscribe(alice, "a", "b"), "OK");
  assert.equal(await subscribe(alice, "c"), "LITE_SUBSCRIPTION_QUOTA_EXCEEDED");
  assert.equal(await subscribe(bob, "a", "b", "c"), "OK");
});

quotaTest("open transactions of RocketMQ producers and of JMS sessions", async (world) => {
  await world.limitAlice({ openTransactions: 1 });
  const alice = world.grpc("alice");
  const begin = () =>
    alice.call("sendMessage", { messages: [message("t", "half", { messageType: MessageType.TRANSACTION })] });
  const [{ messageId, transactionId }] = (await begin()).entries;
  assert.equal((await begin()).status.code, Code.TOO_MANY_REQUESTS);
  await alice.send("t", "plain");

  const link = world.amqp("alice").connection.open_sender({});
  link.local.attach.target = coordinator();
  await once(link, "sendable");
  link.send(DECLARE, undefined, 0);
  const [{ delivery }] = await once(link, "rejected");
  assert.match(delivery.remote_state.error.description, /openTransactions=1/);

  assert.equal(
    await alice.code("endTransaction", { ...ROUTE, messageId, transactionId, resolution: 1 }),
    "OK",
  );
  await world.usedIs("openTransactions", 0);
  link.send(DECLARE, undefined, 0);
  await world.usedIs("openTransactions", 1);
  link.close();
  await world.usedIs("openTransactions", 0);
});

quotaTest("the selectors of JMS consumers", async (world) => {
  await world.limitAlice({ selectorCharacters: 10 });
  const source = { address: "t", capabilities: ["topic"], filter: rhea.filter.selector("a = 'b'") };
  const alice = world.amqp("alice");
  const { link } = await alice.receive(source);
  await assert.rejects(alice.receive(source), /resource-limit-exceeded .*selectorCharacters=10/);
  await world.amqp("bob").receive(source);
  link.close();
  await world.usedIs("selectorCharacters", 0);
});
