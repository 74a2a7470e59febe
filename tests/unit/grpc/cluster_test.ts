// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import {
  AddressScheme,
  LiteSubscriptionAction,
  MessageType,
  TransactionResolution,
} from "../../../src/grpc/generated/definition_pb.ts";
import { PopRequests } from "../../harness/pop_requests.ts";
import { bodyOf } from "./client.ts";
import { createGroup, createLiteGroup, createTopic, grpcTest, LITE_TOPICS, startWorld } from "./world.ts";

const topic = { name: "t" };

function describe(
  { id, broker: { name, endpoints: { scheme, addresses: [{ host, port }] } } }: unknown,
): string {
  return `${name} ${id} ${AddressScheme[scheme]} ${host}:${port}`;
}

grpcTest("routes name each master's own gRPC address, and a recall finds its broker", [
  "autoCreateTopicEnable=false",
], async (a) => {
  const join = (...pairs: string[]) =>
    startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, ...pairs);
  const b = await join("brokerName=broker-b", "recallMessageEnable=true");
  const behindNat = await join(
    "brokerName=broker-0",
    "grpcAdvertisedHost=mq.example",
    "grpcAdvertisedPort=443",
  );
  const withoutGrpc = await join("brokerName=broker-d", "grpcServerPort=-1");
  assert.equal(await a.client.code("queryRoute", { topic }), "TOPIC_NOT_FOUND");
  for (const { admin } of [a, b, behindNat, withoutGrpc]) await createTopic(admin, "t", "DELAY", 2);
  const expected = (...ids: number[]) => [
    ...ids.map((id) => `broker-0 ${id} DOMAIN_NAME mq.example:443`),
    ...[a, b].flatMap(({ cluster: { broker } }) =>
      ids.map((id) => `${broker.name} ${id} IPv4 ${broker.grpcAddress}`)
    ),
  ];
  const { messageQueues } = await a.client.call("queryRoute", { topic });
  assert.deepEqual(messageQueues.map(describe), expected(0, 1));
  assert.deepEqual(messageQueues[0].acceptMessageTypes, [MessageType.DELAY]);
  await createGroup(b.admin, "fifo", { consumeMessageOrderly: true });
  for (const [name, ids] of Object.entries({ plain: [-1], fifo: [0, 1] })) {
    const { assignments } = await b.client.call("queryAssignment", { topic, group: { name } });
    const relayed = ids.map((id) => `broker-d ${id} IPv4 ${b.cluster.broker.grpcAddress}`);
    assert.deepEqual(assignments.map((one: unknown) => describe(one.messageQueue)), [
      ...expected(...ids),
      ...relayed,
    ]);
  }

  // Only broker-b allows recalls.
  const { recallHandle, messageId } = await b.client.send("t", "x", {
    deliveryTimestamp: timestampFromMs(Date.now() + 600_000),
  });
  for (const { client } of [a, b]) {
    assert.equal((await client.call("recallMessage", { topic, recallHandle })).messageId, messageId);
  }
  assert.equal(
    await a.client.code("recallMessage", { topic: { name: "other" }, recallHandle }),
    "BAD_REQUEST",
  );
});

grpcTest("a push consumer gets the messages of a master without a gRPC port", [], async (a) => {
  const b = await startWorld(
    a.defer,
    `namesrvAddr=${a.cluster.nameServer.address}`,
    "brokerName=broker-b",
    "grpcServerPort=-1",
  );
  for (const { admin } of [a, b]) await createTopic(admin, "t");
  const producer = new PopRequests(b.cluster.broker.address, "broker-b");
  a.defer(() => producer.close());
  await producer.send("t", ["far"]);
  await a.client.send("t", "near");
  const { assignments } = await a.client.call("queryAssignment", { topic, group: { name: "g" } });
  const bodies: string[] = [];
  for (const { messageQueue } of assignments) {
    const [message] = await a.client.next("t", "g", { messageQueue, autoRenew: true });
    assert.equal(await a.client.ack("g", message), "OK");
    bodies.push(bodyOf(message));
  }
  assert.deepEqual(bodies, ["near", "far"]);
});

grpcTest("a simple lite consumer gets the backlog of another master", LITE_TOPICS, async (a) => {
  const b = await startWorld(
    a.defer,
    `namesrvAddr=${a.cluster.nameServer.address}`,
    "brokerName=broker-b",
    ...LITE_TOPICS,
  );
  for (const { admin } of [a, b]) {
    await createTopic(admin, "t", "LITE");
    await createLiteGroup(admin, "g", "t");
  }
  const subscription = {
    action: LiteSubscriptionAction.PARTIAL_ADD,
    topic,
    group: { name: "g" },
    liteTopicSet: ["child"],
  };
  assert.equal(await a.client.code("syncLiteSubscription", subscription), "OK");
  for (const body of ["1", "2"]) await b.client.send("t", body, { liteTopic: "child" });
  for (const body of ["1", "2"]) {
    const [message] = await a.client.next("t", "g", { batchSize: 1 });
    assert.equal(bodyOf(message), body);
    assert.equal(await a.client.ack("g", message), "OK");
  }
});

grpcTest("a commit finds its broker through another master or a slave", [], async (a) => {
  await createTopic(a.admin, "t", "TRANSACTION");
  await createTopic(a.admin, "other", "TRANSACTION");
  for (const pairs of [["brokerName=broker-b"], ["brokerRole=SLAVE", "brokerId=1"]]) {
    const { client } = await startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, ...pairs);
    const { messageQueues } = await client.call("queryRoute", { topic });
    assert.deepEqual(messageQueues.map(describe), [`broker-a 0 IPv4 ${a.cluster.broker.grpcAddress}`]);
    const { transactionId } = await a.client.send("t", pairs[0], { messageType: MessageType.TRANSACTION });
    const commit = (name: string) =>
      client.code("endTransaction", {
        topic: { name },
        transactionId,
        resolution: TransactionResolution.COMMIT,
      });
    assert.deepEqual([await commit("other"), await commit("t")], ["INVALID_TRANSACTION_ID", "OK"]);
    assert.deepEqual((await a.client.next("t", "g")).map(bodyOf), [pairs[0]]);
  }
});
