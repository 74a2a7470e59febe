// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import {
  MessageType,
  TransactionResolution,
  TransactionSource,
} from "../../../src/grpc/generated/definition_pb.ts";
import { until } from "../../harness/until.ts";
import { bodyOf } from "./client.ts";
import { createTopic, grpcTest, startWorld } from "./world.ts";

const CHECKS_SOON = ["transactionCheckInterval=200", "transactionTimeOut=200", "transactionCheckMax=1000"];

grpcTest(
  "a Rust producer is asked about another master's transaction through its endpoint",
  [],
  async (world) => {
    const { cluster, admin, client, defer } = world;
    const other = await startWorld(
      defer,
      "brokerName=broker-b",
      `namesrvAddr=${cluster.nameServer.address}`,
      ...CHECKS_SOON,
    );
    for (const one of [admin, other.admin]) await createTopic(one, "t", "TRANSACTION");
    const { responses } = await client.join("t");
    await other.client.send("t", "paid", { messageType: MessageType.TRANSACTION });
    const check = () => responses.find(({ command }) => command.case === "recoverOrphanedTransactionCommand");
    await until(() => check() !== undefined);
    const { transactionId, message } = check().command.value;
    const commit = {
      topic: { name: "t" },
      messageId: message.systemProperties.messageId,
      transactionId,
      resolution: TransactionResolution.COMMIT,
      source: TransactionSource.SOURCE_SERVER_CHECK,
    };
    assert.equal(await client.code("endTransaction", commit), "OK");
    const fromOther = { messageQueue: { topic: { name: "t" }, broker: { name: "broker-b" } } };
    assert.deepEqual((await other.client.next("t", "g", fromOther)).map(bodyOf), ["paid"]);
  },
);
