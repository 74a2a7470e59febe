// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import {
  AddressScheme,
  MessageType,
  TransactionResolution,
} from "../../../src/grpc/generated/definition_pb.ts";
import { bodyOf } from "./client.ts";
import { createGroup, createTopic, grpcTest, startWorld } from "./world.ts";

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
    assert.deepEqual(assignments.map((one: unknown) => describe(one.messageQueue)), expected(...ids));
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
