// SPDX-License-Identifier: Apache-2.0
/** What the keys for gRPC clients do. */
import assert from "node:assert/strict";
import { connect as connectHttp2 } from "node:http2";
import { durationFromMs, durationMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { grpcServers } from "../../../src/cli/server/grpc.ts";
import {
  type ExponentialBackoff,
  MessageType,
  type Settings,
  type Subscription,
} from "../../../src/grpc/generated/definition_pb.ts";
import type { TelemetryCommand } from "../../../src/grpc/generated/service_pb.ts";
import { brokerTest } from "../../harness/configured_broker.ts";
import { until } from "../../harness/until.ts";
import { message, receiveRequest, TestClient } from "./client.ts";
import { createTopic, grpcTest, LITE_TOPICS } from "./world.ts";

const codeOfSend = (client: TestClient, system: object) =>
  client.code("sendMessage", { messages: [message("t", "x", system)] });

grpcTest("clients are told their retry policy and batch size", [
  "grpcClientProducerMaxAttempts=7",
  "grpcClientProducerBackoffInitialMillis=30",
  "grpcClientProducerBackoffMaxMillis=4000",
  "grpcClientProducerBackoffMultiplier=3",
  "grpcClientConsumerLongPollingBatchSize=5",
], async ({ admin, client, connect }) => {
  await createTopic(admin, "t");
  const settingsIn = ({ responses: [first] }: { responses: unknown[] }) =>
    (first as TelemetryCommand).command.value as Settings;
  const { maxAttempts, strategy } = settingsIn(await client.join("t")).backoffPolicy!;
  const { initial, max, multiplier } = strategy.value as ExponentialBackoff;
  assert.deepEqual([maxAttempts, durationMs(initial!), durationMs(max!), multiplier], [7, 30, 4000, 3]);
  const subscription = settingsIn(await connect().join("t", "g")).pubSub.value as Subscription;
  assert.equal(subscription.receiveBatchSize, 5);
});

grpcTest("without the type check, a topic takes any type of message", [
  "enableTopicMessageTypeCheck=false",
], async ({ admin, client }) => {
  await createTopic(admin, "t", "NORMAL");
  assert.equal(await codeOfSend(client, { messageGroup: "order-1" }), "OK");
});

grpcTest("a delay is limited", ["maxDelayTimeMills=600000"], async ({ admin, client }) => {
  await createTopic(admin, "t", "DELAY");
  const delayed = (ms: number) => codeOfSend(client, { deliveryTimestamp: timestampFromMs(Date.now() + ms) });
  assert.deepEqual([await delayed(500_000), await delayed(900_000)], ["OK", "ILLEGAL_DELIVERY_TIME"]);
});

grpcTest("the time before a transaction's first check is limited", [
  "maxTransactionRecoverySecond=60",
], async ({ admin, client }) => {
  await createTopic(admin, "t", "TRANSACTION");
  const checkedAfter = (ms: number) =>
    codeOfSend(client, {
      messageType: MessageType.TRANSACTION,
      orphanedTransactionRecoveryDuration: durationFromMs(ms),
    });
  assert.deepEqual([await checkedAfter(60_000), await checkedAfter(61_000)], ["OK", "BAD_REQUEST"]);
});

grpcTest("the invisible duration is limited", ["maxInvisibleTimeMills=60000"], async ({ admin, client }) => {
  await createTopic(admin, "t");
  const invisibleFor = (ms: number) =>
    client.code("receiveMessage", receiveRequest("t", "g", { invisibleDuration: durationFromMs(ms) }));
  assert.deepEqual([await invisibleFor(60_000), await invisibleFor(60_001)], [
    "MESSAGE_NOT_FOUND",
    "ILLEGAL_INVISIBLE_TIME",
  ]);
});

grpcTest(
  "the name of a lite topic is limited",
  [...LITE_TOPICS, "maxLiteTopicSize=3"],
  async ({ admin, client }) => {
    await createTopic(admin, "t", "LITE");
    assert.equal(await codeOfSend(client, { liteTopic: "abc" }), "OK");
    assert.equal(await codeOfSend(client, { liteTopic: "abcd" }), "ILLEGAL_LITE_TOPIC");
  },
);

grpcTest(
  "a connection without calls is closed",
  ["grpcClientIdleTimeMills=1000"],
  async ({ cluster, defer }) => {
    const session = connectHttp2(`http://${cluster.broker.grpcAddress}`).on("error", () => {});
    defer(() => session.destroy());
    let isSentAway = false;
    session.on("goaway", () => isSentAway = true);
    // The default is longer than `until` waits.
    await until(() => isSentAway);
  },
);

brokerTest("a push consumer's message is renewed for a limited time", [
  "grpcServerPort=0",
  "grpcClientConsumerMinLongPollingTimeoutMillis=0",
  "defaultInvisibleTimeMills=12000",
  "renewMaxTimeMillis=20000",
], async (broker) => {
  const client = new TestClient(`http://${broker.running.grpcAddress}`);
  try {
    await createTopic(broker.admin, "t");
    await client.send("t", "x");
    await client.join("t", "g");
    assert.equal((await client.receive("t", "g", { autoRenew: true })).length, 1);
    await broker.pass(18_000);
    assert.deepEqual(await client.receive("t", "g"), []);
    await broker.pass(22_000);
    assert.equal((await client.receive("t", "g")).length, 1);
  } finally {
    client.close();
  }
}, (settings) => ({ servers: grpcServers(settings) }));
