// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type AdminPeer, adminPeer, ask } from "../../../src/requests/ask.ts";
import { putGroup } from "../../../src/requests/groups.ts";
import { allConsumeStats, consumeStats } from "../../../src/requests/offsets.ts";
import {
  ClientType,
  Code,
  LiteSubscriptionAction as Action,
} from "../../../src/grpc/generated/definition_pb.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { eventually, until } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf, leaseOf, message, METHODS, type TestClient } from "./client.ts";
import { createLiteGroup, createTopic, grpcTest, LITE_TOPICS } from "./world.ts";

async function prepare(
  admin: AdminPeer,
  attributes: Record<string, string> = {},
  config = {},
): Promise<void> {
  await createTopic(admin, "t", "LITE", 2);
  await createLiteGroup(admin, "g", "t", attributes, config);
}

/** A body such as `a1` goes to the lite topic `a`. */
async function send(client: TestClient, ...bodies: string[]): Promise<void> {
  for (const body of bodies) await client.send("t", body, { liteTopic: body[0] });
}

function sync(client: TestClient, action: Action, liteTopicSet: string[], more = {}): Promise<string> {
  return client.code("syncLiteSubscription", {
    action,
    topic: { name: "t" },
    group: { name: "g" },
    liteTopicSet,
    ...more,
  });
}

async function subscribe(client: TestClient, ...liteTopics: string[]): Promise<void> {
  assert.equal(await sync(client, Action.PARTIAL_ADD, liteTopics), "OK");
}

/** Receives and acknowledges. */
async function consume(client: TestClient, count: number, more = {}): Promise<string[]> {
  const bodies: string[] = [];
  while (bodies.length < count) {
    for (const one of await client.next("t", "g", more)) {
      bodies.push(bodyOf(one));
      assert.equal(await client.ack("g", one), "OK");
    }
  }
  return bodies;
}

async function join(client: TestClient, clientType = ClientType.LITE_PUSH_CONSUMER, group = "g") {
  const call = client.open(METHODS.telemetry);
  const value = { group: { name: group }, subscriptions: [{ topic: { name: "t" } }] };
  call.write({
    command: { case: "settings", value: { clientType, pubSub: { case: "subscription", value } } },
  });
  await until(() => call.responses.length > 0);
  return call.responses;
}

grpcTest(
  "a client gets only its lite topics, each in order",
  LITE_TOPICS,
  async ({ admin, client, connect }) => {
    await prepare(admin);
    const other = connect();
    await send(client, "a1", "b1", "a2", "c1");
    assert.deepEqual(await client.receive("t", "g"), []);
    await subscribe(client, "a", "d");
    await subscribe(other, "b");
    const [first, ...none] = await client.next("t", "g", { batchSize: 1 });
    const { liteTopic, queueOffset, deliveryAttempt } = first.systemProperties;
    assert.deepEqual([bodyOf(first), first.topic.name, liteTopic, queueOffset, deliveryAttempt, none], [
      "a1",
      "t",
      "a",
      0n,
      1,
      [],
    ]);
    assert.deepEqual(await client.receive("t", "g"), []);
    const waiting = consume(client, 2);
    await send(client, "d1");
    await client.ack("g", first);
    assert.deepEqual((await waiting).sort(), ["a2", "d1"]);
    assert.deepEqual(await consume(other, 1), ["b1"]);

    assert.equal(await sync(client, Action.PARTIAL_REMOVE, ["a"]), "OK");
    assert.equal(await other.code("notifyClientTermination", { group: { name: "g" } }), "OK");
    await send(client, "a3", "b2", "d2");
    assert.deepEqual(await consume(client, 1), ["d2"]);
    assert.deepEqual([await client.receive("t", "g"), await other.receive("t", "g")], [[], []]);
  },
);

grpcTest(
  "the lag of a connected group covers its lite topics",
  LITE_TOPICS,
  async ({ admin, client }) => {
    await prepare(admin);
    await join(client);
    await subscribe(client, "a");
    await send(client, "a1");
    await consume(client, 1);
    await send(client, "a2", "a3");
    const ofGroup = await consumeStats(admin, "g");
    const ofAll = new Map((await allConsumeStats(admin)).groups).get("g") ?? [];
    for (const queues of [[...ofGroup.offsetTable], ofAll.flatMap(({ offsetTable }) => [...offsetTable])]) {
      const lags = queues.map(([{ topic }, at]) => [topic, at.brokerOffset - at.consumerOffset]);
      assert.deepEqual(lags, [["%LMQ%$t$a", 2]]);
    }
  },
);

grpcTest(
  "a failing message blocks its lite topic until it is a dead letter",
  LITE_TOPICS,
  async ({ admin, client }) => {
    await prepare(admin, {}, { retryMaxTimes: 1 });
    await subscribe(client, "a");
    await send(client, "a1", "a2");
    const attempts: string[] = [];
    for (const suspend of [true, true, false, false]) {
      const [one] = await client.next("t", "g", { batchSize: 1 });
      attempts.push(`${bodyOf(one)} ${one.systemProperties.deliveryAttempt}`);
      const change = { ...leaseOf("g", one), invisibleDuration: durationFromMs(50), suspend };
      assert.equal(await client.code("changeInvisibleDuration", change), "OK");
    }
    assert.deepEqual(attempts, ["a1 1", "a1 1", "a1 1", "a1 2"]);
    let second;
    await eventually(async () => ([second] = await client.receive("t", "g", { batchSize: 1 })).length > 0);
    assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", second)), "OK");
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a1", "a2"]);
    await send(client, "a3");
    assert.deepEqual(await consume(client, 1), ["a3"]);
  },
);

grpcTest(
  "a repeated attempt gets the messages of its lost response",
  LITE_TOPICS,
  async ({ admin, client }) => {
    await prepare(admin);
    await subscribe(client, "a");
    await send(client, "a1");
    for (const _ of [1, 2]) {
      assert.deepEqual(
        (await client.next("t", "g", { attemptId: "same" })).map(bodyOf),
        ["a1"],
      );
    }
    assert.deepEqual(await client.receive("t", "g", { attemptId: "other" }), []);
  },
);

grpcTest("an attempt id, which is kept with each batch, has a limit", LITE_TOPICS, async ({ admin }) => {
  await prepare(admin);
  const fields = {
    clientId: "c",
    consumerGroup: "g",
    topic: "t",
    queueId: "-1",
    maxMsgNum: "1",
    maxMsgNums: "1",
    invisibleTime: "1000",
    pollTime: "0",
    bornTime: "0",
    initMode: "0",
    attemptId: "x".repeat(1025),
  };
  for (const code of [RequestCode.POP_LITE_MESSAGE, RequestCode.POP_MESSAGE]) {
    await assert.rejects(ask(admin, code, fields), /attemptId is longer than 1024/);
  }
});

grpcTest("a wildcard group gets all lite topics", LITE_TOPICS, async ({ admin, client }) => {
  await prepare(admin, { "lite.sub.wildcard": "true" });
  await send(client, "a1", "b1");
  assert.notEqual(await sync(client, Action.PARTIAL_ADD, ["a"]), "OK");
  assert.equal(await sync(client, Action.COMPLETE_ADD, []), "OK");
  await send(client, "c1");
  assert.deepEqual((await consume(client, 3)).sort(), ["a1", "b1", "c1"]);
});

grpcTest("a subscription can choose where it starts", LITE_TOPICS, async ({ admin, client, connect }) => {
  await prepare(admin);
  await send(client, "a0", "a1", "a2");
  const starts = [
    ["tailN", 1n, "a2"],
    ["offset", 1n, "a1 a2"],
    ["policy", 0, ""],
    ["policy", 1, "a0 a1 a2"],
    ["timestamp", 1n, "a0 a1 a2"],
  ];
  for (const [kind, value, expected] of starts) {
    const one = connect();
    const offsetOption = { offsetType: { case: kind, value } };
    assert.equal(await sync(one, Action.PARTIAL_ADD, ["a"], { offsetOption }), "OK");
    const received = await one.receive("t", "g");
    assert.equal(received.map(bodyOf).join(" "), expected);
    for (const message of received) await one.ack("g", message);
  }
});

grpcTest("quotas and wrong kinds of groups have their codes", [
  ...LITE_TOPICS,
  "maxLmqConsumeQueueNum=2",
  "maxLiteSubscriptionCount=3",
], async ({ admin, client, connect }) => {
  await prepare(admin, { "lite.sub.client.quota": "2" });
  await send(client, "a1", "b1", "a2");
  assert.equal(
    await client.code("sendMessage", { messages: [message("t", "c1", { liteTopic: "c" })] }),
    "LITE_TOPIC_QUOTA_EXCEEDED",
  );
  assert.equal(
    await client.code("sendMessage", { messages: [message("t", "x")] }),
    "MESSAGE_PROPERTY_CONFLICT_WITH_TYPE",
  );
  await subscribe(client, "a", "b");
  assert.equal(await sync(client, Action.PARTIAL_ADD, ["c"]), "LITE_SUBSCRIPTION_QUOTA_EXCEEDED");
  assert.equal(await sync(connect(), Action.COMPLETE_ADD, ["c", "d"]), "LITE_SUBSCRIPTION_QUOTA_EXCEEDED");
  assert.equal(await sync(client, Action.PARTIAL_ADD, ["a$b"]), "ILLEGAL_LITE_TOPIC");
  assert.equal(
    await sync(client, Action.PARTIAL_ADD, ["a"], { group: { name: "none" } }),
    "CONSUMER_GROUP_NOT_FOUND",
  );

  assert.equal((await join(client))[0].command.value.pubSub.value.liteSubscriptionQuota, 2);
  await putGroup(admin, groupConfig("plain"));
  for (
    const [type, group] of [[ClientType.PUSH_CONSUMER, "g"], [
      ClientType.LITE_PUSH_CONSUMER,
      "plain",
    ]] as const
  ) {
    assert.equal(Code[(await join(connect(), type, group))[0].status.code], "ILLEGAL_CONSUMER_GROUP");
  }
  // The rights to one group must not reach the lite topics of another.
  const [one] = await client.next("t", "g");
  assert.notEqual(await client.ack("plain", one), "OK");
});

for (const isProxied of [false, true]) {
  const how = isProxied ? "through a proxy" : "directly";
  grpcTest(
    `an exclusive lite topic moves to its last subscriber on both brokers, ${how}`,
    LITE_TOPICS,
    async (world) => {
      const namesrv = `namesrvAddr=${world.cluster.nameServer.address}`;
      const second = await startTestCluster(
        "brokerName=broker-b",
        "grpcServerPort=0",
        namesrv,
        ...LITE_TOPICS,
      );
      world.defer(() => second.stop());
      const remoting = new RemotingClient();
      world.defer(() => remoting.close());
      for (const admin of [world.admin, adminPeer(remoting, second.broker.address, 60_000)]) {
        await prepare(admin, { "lite.sub.model": "Exclusive" });
      }
      const { connect } = isProxied ? await openProxy(world) : world;
      const [former, latter] = [connect(), connect()];
      const writers = async () => {
        const { messageQueues } = await former.call("queryRoute", { topic: { name: "t" } });
        assert.equal(messageQueues.length, 4);
        return new Set(
          messageQueues.filter(({ permission }) => permission === 4).map(({ broker }) => broker.name),
        ).size;
      };
      assert.equal(await writers(), isProxied ? 2 : 1);
      const commands = await join(former);
      const names = [..."abcdefgh"];
      await subscribe(former, ...names);
      await subscribe(latter, ...names);
      await eventually(() =>
        new Set(commands.slice(1).map(({ command }) => command.value.liteTopic)).size === names.length
      );
      await send(former, ...names.flatMap((name) => [`${name}1`, `${name}2`]));
      const brokers = isProxied ? ["broker-a", "broker-b"] : ["broker-a"];
      const bodies: string[] = [];
      await eventually(async () => {
        for (const name of brokers) {
          const from = { messageQueue: { topic: { name: "t" }, broker: { name } }, autoRenew: true };
          assert.deepEqual(await former.receive("t", "g", from), []);
          for (const one of await latter.receive("t", "g", from)) {
            bodies.push(bodyOf(one));
            assert.equal(await latter.ack("g", one), "OK");
          }
        }
        return bodies.length >= 2 * names.length;
      });
      for (const name of names) {
        assert.deepEqual(bodies.filter((body) => body[0] === name), [`${name}1`, `${name}2`]);
      }
    },
  );
}
