// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Durability } from "../../../src/broker/durability/durability.ts";
import { adminPeer } from "../../../src/requests/ask.ts";
import { onlineGroup } from "../../../src/requests/groups.ts";
import { createUser, deleteUser, putRules } from "../../../src/admin/users.ts";
import { Code, MessageType, TransactionResolution } from "../../../src/grpc/generated/definition_pb.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { bodyOf, leaseOf, message, METHODS, receiveRequest, sign } from "../grpc/client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, grpcTest, ROOT } from "../grpc/world.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { FIRST_BODY_OFFSET, overhangingRecord } from "../../harness/imitated_record.ts";
import { eventually, until } from "../../harness/until.ts";
import { openProxy } from "./open_proxy.ts";

/** Gives the world a second broker, and both the topic `t` with two queues. */
async function twoBrokers({ cluster, admin, defer }, type = "NORMAL") {
  const second = await startTestCluster("brokerName=broker-b", `namesrvAddr=${cluster.nameServer.address}`);
  defer(() => second.stop());
  const remoting = new RemotingClient();
  defer(() => remoting.close());
  for (const one of [admin, adminPeer(remoting, second.broker.address, 60_000)]) {
    await createTopic(one, "t", type, 2);
  }
  return second;
}

const from = (name) => ({ messageQueue: { topic: { name: "t" }, broker: { name } } });

grpcTest(
  "routes name the endpoints that the client has used, for the queues of all brokers",
  [],
  async (world) => {
    await twoBrokers(world);
    const client = (await openProxy(world, "autoCreateTopicEnable=false")).connect();
    const endpoints = { scheme: 3, addresses: [{ host: "mq.example.com", port: 443 }] };
    const { messageQueues } = await client.call("queryRoute", { topic: { name: "t" }, endpoints });
    assert.deepEqual(
      messageQueues.map(({ id, broker: { name, endpoints: { addresses: [{ host, port }] } } }) =>
        `${name} ${id} ${host}:${port}`
      ),
      ["broker-a 0", "broker-a 1", "broker-b 0", "broker-b 1"].map((queue) => `${queue} mq.example.com:443`),
    );
    assert.equal(await client.code("queryRoute", { topic: { name: "none" } }), "TOPIC_NOT_FOUND");
    assert.equal(await client.code("sendMessage", { messages: [message("none", "x")] }), "TOPIC_NOT_FOUND");
  },
);

grpcTest(
  "a message group keeps its queue, and another proxy can acknowledge its messages",
  [],
  async (world) => {
    await twoBrokers(world, "FIFO");
    const [first, second] = [(await openProxy(world)).connect(), (await openProxy(world)).connect()];
    for (const client of [first, second]) {
      for (let group = 0; group < 12; group++) {
        await client.send("t", `${group}`, {
          messageGroup: `group-${group}`,
        });
      }
    }
    const places = new Map();
    for (const name of ["broker-a", "broker-b"]) {
      for (const one of await first.next("t", "g", from(name))) {
        places.set(bodyOf(one), [
          ...places.get(bodyOf(one)) ?? [],
          `${name} ${one.systemProperties.queueId}`,
        ]);
        assert.equal(await second.ack("g", one), "OK");
      }
    }
    assert.equal(places.size, 12);
    for (const [one, other] of places.values()) assert.equal(one, other);
  },
);

grpcTest("a postponed message returns, and can become a dead letter", [], async (world) => {
  await createTopic(world.admin, "t");
  await createTopic(world.admin, "other");
  const client = (await openProxy(world)).connect();
  await client.send("t", "x");
  const [first] = await client.next("t", "g");
  const postponed = { ...leaseOf("g", first), invisibleDuration: durationFromMs(100) };
  assert.equal(await client.code("changeInvisibleDuration", postponed), "OK");
  const [again] = await client.next("t", "g");
  assert.equal(again.systemProperties.deliveryAttempt, 2);
  const stolen = { ...leaseOf("g", again), topic: { name: "other" } };
  assert.equal(await client.code("forwardMessageToDeadLetterQueue", stolen), "INVALID_RECEIPT_HANDLE");
  assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", again)), "OK");
  assert.deepEqual((await world.client.next("%DLQ%g", "reader")).map(bodyOf), ["x"]);
});

grpcTest("a body that imitates a record can't become a dead letter", [], async (world) => {
  for (const topic of ["t", "secret"]) await createTopic(world.admin, topic);
  const client = (await openProxy(world)).connect();
  await client.call("sendMessage", { messages: [{ ...message("t", ""), body: overhangingRecord("t") }] });
  await client.send("secret", "hush".repeat(400));
  const lease = leaseOf("g", (await client.next("t", "g"))[0]);
  assert.match(lease.receiptHandle, / 0$/);
  const receiptHandle = lease.receiptHandle.replace(/0$/, `${FIRST_BODY_OFFSET}`);
  const forged = { ...lease, receiptHandle, messageId: "" };
  assert.equal(await client.code("forwardMessageToDeadLetterQueue", forged), "INVALID_RECEIPT_HANDLE");
});

grpcTest("an open transaction is checked with a producer behind the proxy", [
  "transactionTimeOut=100",
  "transactionCheckInterval=100",
  "transactionCheckMax=1000",
], async (world) => {
  await createTopic(world.admin, "t", "TRANSACTION");
  const client = (await openProxy(world)).connect();
  const { responses } = await client.join("t");
  await client.send("t", "x", { messageType: MessageType.TRANSACTION });
  await until(() => responses.length > 1);
  const { transactionId } = responses[1].command.value;
  const commit = { topic: { name: "t" }, transactionId, resolution: TransactionResolution.COMMIT };
  assert.equal(await client.code("endTransaction", commit), "OK");
  assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["x"]);
});

grpcTest("a forwarded commit that is not replicated in time is not reported as OK", [], async (world) => {
  await createTopic(world.admin, "t", "TRANSACTION");
  const client = (await openProxy(world)).connect();
  const { transactionId } = await client.send("t", "x", { messageType: MessageType.TRANSACTION });
  const { when } = Durability.prototype;
  Durability.prototype.when = function (endOffset, mayWait, settle) {
    when.call(this, endOffset, mayWait, () => settle("SLAVE_TIMEOUT"));
  };
  world.defer(() => Durability.prototype.when = when);
  const commit = { topic: { name: "t" }, transactionId, resolution: TransactionResolution.COMMIT };
  assert.equal(await client.code("endTransaction", commit), "SLAVE_PERSISTENCE_TIMEOUT");
});

grpcTest("a group is online while it has a consumer behind the proxy", [], async (world) => {
  await createTopic(world.admin, "t");
  const call = await (await openProxy(world)).connect().join("t", "g");
  await eventually(async () => await onlineGroup(world.admin, "g") !== undefined);
  call.cancel();
  await eventually(async () => await onlineGroup(world.admin, "g") === undefined);
});

grpcTest(
  "sends go on when a broker stops, and a stop of the proxy ends the long polls",
  [],
  async (world) => {
    const second = await twoBrokers(world);
    const { proxy, connect } = await openProxy(world);
    const client = connect();
    await client.send("t", "first");
    await second.broker.stop();
    const codes = [];
    for (let count = 0; count < 20; count++) {
      codes.push(
        await client.code("sendMessage", { messages: [message("t", "x")] }),
      );
    }
    assert.ok(codes.filter((code) => code !== "OK").length <= 1, `${codes}`);

    await createTopic(world.admin, "idle");
    await client.receive("idle", "g");
    const poll = client.stream(
      METHODS.receiveMessage,
      receiveRequest("idle", "g", { longPollingTimeout: durationFromMs(20_000) }),
    );
    await client.receive("idle", "g");
    await proxy.stop();
    assert.equal((await poll)[0].content.value.code, Code.MESSAGE_NOT_FOUND);
  },
);

for (const consumeMessageOrderly of [false, true]) {
  const kind = consumeMessageOrderly ? "ordered" : "unordered";
  grpcTest(`the poll of a consumer that has left costs an ${kind} message no attempt`, [], async (world) => {
    await createTopic(world.admin, "t");
    await createGroup(world.admin, "g", { retryMaxTimes: 0, consumeMessageOrderly });
    const client = (await openProxy(world)).connect();
    await client.receive("t", "g");
    const poll = client.open(METHODS.receiveMessage);
    poll.write(receiveRequest("t", "g", { longPollingTimeout: durationFromMs(20_000) }));
    poll.stream.end();
    await client.receive("t", "g");
    // The broker still holds the poll, and answers it with the next message.
    poll.cancel();
    await poll.ended;
    await client.send("t", "x");
    const [one] = await client.next("t", "g");
    assert.deepEqual([bodyOf(one), one.systemProperties.deliveryAttempt], ["x", 1]);
  });
}

const CLOSED = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));

grpcTest(
  "the proxy enforces the cluster's users and rules, and follows their changes",
  CLOSED,
  async (world) => {
    const { admin } = world;
    for (const topic of ["t", "secret"]) await createTopic(admin, topic);
    await createUser(admin, { username: "app", password: "the password" });
    const rule = {
      policyType: "Custom",
      resource: "Topic:t",
      actions: ["Pub"],
      sourceIps: [],
      decision: "Allow",
    };
    await putRules(admin, { username: "app", rules: [rule] });
    const { connect } = await openProxy(world, ...CLOSED);
    const send = (client, topic) => client.code("sendMessage", { messages: [message(topic, "x")] });
    const app = sign(connect(), "app", "the password");
    assert.equal(await send(app, "t"), "OK");
    assert.equal(await send(app, "secret"), "UNAUTHORIZED");
    assert.equal(await app.code("receiveMessage", receiveRequest("t", "g")), "UNAUTHORIZED");
    assert.equal(await send(connect(), "t"), "UNAUTHORIZED");
    assert.equal(await send(sign(connect(), "app", "wrong"), "t"), "UNAUTHORIZED");
    await deleteUser(admin, "app");
    await eventually(async () => await send(app, "t") === "UNAUTHORIZED");
  },
);

grpcTest("a proxy in a dry run lends its user to no call that it would refuse", CLOSED, async (world) => {
  const { admin } = world;
  await createTopic(admin, "t");
  const { connect } = await openProxy(world, ...CLOSED, "accessDryRun=true");
  const user = sign(connect(), ROOT.accessKey, ROOT.secretKey);
  await user.send("t", "secret");

  const stranger = connect();
  assert.notEqual(await stranger.code("sendMessage", { messages: [message("t", "forged")] }), "OK");
  const request = receiveRequest("t", "g", { longPollingTimeout: durationFromMs(500) });
  await stranger.code("receiveMessage", request);
  const direct = sign(world.connect(), ROOT.accessKey, ROOT.secretKey);
  assert.deepEqual((await direct.next("t", "g")).map(bodyOf), ["secret"]);
});
