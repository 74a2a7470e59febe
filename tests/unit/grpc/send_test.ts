// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { deflateSync, gzipSync } from "node:zlib";
import { durationFromMs, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { Durability } from "../../../src/broker/durability/durability.ts";
import {
  Code,
  Encoding,
  MessageType,
  TransactionResolution,
} from "../../../src/grpc/generated/definition_pb.ts";
import { until } from "../../harness/until.ts";
import { bodyOf, message } from "./client.ts";
import { createTopic, grpcTest } from "./world.ts";

grpcTest(
  "a message keeps its fields, and each message of a call gets a result",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    const system = {
      messageId: "id-1",
      tag: "标签",
      keys: ["a", "b"],
      bornHost: "shop",
      traceContext: "00-ab",
    };
    const body = "ü".repeat(200_000);
    const messages = [
      message("t", body, { ...system, bornTimestamp: timestampFromMs(1_700_000_000_123) }, {
        userProperties: { 名: "值" },
      }),
      ...[gzipSync, deflateSync].map((pack) =>
        message("t", "", { bodyEncoding: Encoding.GZIP }, { body: pack("packed") })
      ),
    ];
    const { entries } = await client.call("sendMessage", { messages });
    assert.deepEqual(
      entries.map(({ messageId, offset }: unknown) => [messageId, Number(offset)]),
      messages.map((one, at) => [one.systemProperties.messageId, at]),
    );

    const [first] = await client.next("t", "g", { batchSize: 1 });
    const { systemProperties } = first;
    assert.equal(bodyOf(first), body);
    // Apache also shows the trace context as a property.
    assert.deepEqual(first.userProperties, { 名: "值", TRACE_CONTEXT: "00-ab" });
    assert.deepEqual(systemProperties, {
      ...systemProperties,
      ...system,
      deliveryAttempt: 1,
      storeHost: admin.address,
    });
    assert.equal(timestampMs(systemProperties.bornTimestamp), 1_700_000_000_123);
    assert.equal(
      systemProperties.bodyDigest.checksum,
      createHash("md5").update(body).digest("hex").toUpperCase(),
    );
    assert.equal(await client.ack("g", first), "OK");
    assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["packed", "packed"]);
  },
);

grpcTest(
  "an invalid message gets its code, and nothing of its call is stored",
  ["maxMessageSize=4096"],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    const injected = "x\x02DELAY\x013";
    const cases: [code: string, system: object, more?: object][] = [
      ["MESSAGE_CORRUPTED", {}, { topic: { name: "other" } }],
      ["MESSAGE_CORRUPTED", { bodyEncoding: Encoding.GZIP }],
      ["MESSAGE_BODY_EMPTY", {}, { body: Buffer.alloc(0) }],
      ["MESSAGE_BODY_TOO_LARGE", {}, { body: Buffer.alloc(4097) }],
      ["MESSAGE_BODY_TOO_LARGE", { bodyEncoding: Encoding.GZIP }, { body: gzipSync(Buffer.alloc(100_000)) }],
      ["MESSAGE_PROPERTIES_TOO_LARGE", {}, { userProperties: { a: "x".repeat(16384) } }],
      ["ILLEGAL_MESSAGE_PROPERTY_KEY", {}, { userProperties: { REAL_TOPIC: "x" } }],
      ["ILLEGAL_MESSAGE_PROPERTY_KEY", {}, { userProperties: { a: injected } }],
      ["ILLEGAL_MESSAGE_PROPERTY_KEY", {}, { userProperties: { INNER_MULTI_DISPATCH: "%LMQ%other" } }],
      ["ILLEGAL_MESSAGE_TAG", { tag: "a|b" }],
      ["ILLEGAL_MESSAGE_KEY", { keys: [" "] }],
      ["ILLEGAL_MESSAGE_ID", { messageId: injected }],
      ["ILLEGAL_MESSAGE_GROUP", { messageGroup: "x".repeat(65) }],
      ["ILLEGAL_DELIVERY_TIME", { deliveryTimestamp: timestampFromMs(Date.now() + 2 * 86_400_000) }],
      ["BAD_REQUEST", { bornHost: injected }],
      ["BAD_REQUEST", { traceContext: injected }],
      ["BAD_REQUEST", { priority: -1 }],
      ["BAD_REQUEST", { orphanedTransactionRecoveryDuration: durationFromMs(3_601_000) }],
      ["MESSAGE_PROPERTY_CONFLICT_WITH_TYPE", { messageGroup: "x" }],
      ["MESSAGE_PROPERTY_CONFLICT_WITH_TYPE", { liteTopic: "x" }],
      ["ILLEGAL_LITE_TOPIC", { liteTopic: "a$b" }],
    ];
    const codeOf = (...messages: object[]) => client.code("sendMessage", { messages });
    for (const [code, system, more] of cases) {
      assert.equal(
        await codeOf(message("t", "valid"), message("t", "x", system, more)),
        code,
      );
    }
    assert.equal(await codeOf(), "MESSAGE_CORRUPTED");
    assert.equal(await codeOf(message("%DLQ%missing", "x")), "TOPIC_NOT_FOUND");
    assert.equal(await codeOf(message("rmq_sys_wheel_timer", "x")), "ILLEGAL_TOPIC");
    assert.equal((await client.send("t", "first")).offset, 0n);
    delete client.headers["x-mq-client-id"];
    assert.equal(await codeOf(message("t", "x")), "CLIENT_ID_REQUIRED");
  },
);

grpcTest(
  "a send that lacks its replica is not reported as OK",
  ["brokerRole=SYNC_MASTER"],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    assert.equal(await client.code("sendMessage", { messages: [message("t", "x")] }), "HA_NOT_AVAILABLE");
  },
);

grpcTest(
  "higher priorities come first, and a past delivery time means now",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t", "PRIORITY", 3);
    for (const priority of [1, 0, 2]) await client.send("t", "x", { priority });
    assert.deepEqual((await client.next("t", "g")).map((one) => one.systemProperties.priority), [2, 1, 0]);
    await createTopic(admin, "d", "DELAY");
    await client.send("d", "late", { deliveryTimestamp: timestampFromMs(-5) });
    assert.deepEqual((await client.next("d", "g")).map(bodyOf), ["late"]);
  },
);

const TRANSACTIONAL = { messageType: MessageType.TRANSACTION };
const { COMMIT, ROLLBACK } = TransactionResolution;

grpcTest(
  "a transaction ends once, in its own topic, also after a restart",
  [],
  async ({ admin, client, cluster, connect }) => {
    await createTopic(admin, "t", "TRANSACTION");
    const dropped = (await client.send("t", "dropped", TRANSACTIONAL)).transactionId;
    const kept = (await client.send("t", "kept", TRANSACTIONAL)).transactionId;
    assert.deepEqual(await client.receive("t", "g"), []);
    await cluster.restartBroker();
    client = connect();
    const end = (transactionId: string, resolution: number, name = "t") =>
      client.code("endTransaction", { topic: { name }, transactionId, resolution });
    assert.equal(await end(dropped, COMMIT, "other"), "INVALID_TRANSACTION_ID");
    for (const id of ["", `${dropped}x`, "0-7-broker-a x", "0-9999999999999999-broker-a x"]) {
      assert.equal(
        await end(id, COMMIT),
        "INVALID_TRANSACTION_ID",
      );
    }
    assert.deepEqual([await end(dropped, ROLLBACK), await end(kept, COMMIT), await end(kept, COMMIT)], [
      "OK",
      "OK",
      "OK",
    ]);
    assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["kept"]);
  },
);

grpcTest("a producer is asked about a transaction in a topic that it did not declare", [
  "transactionTimeOut=100",
  "transactionCheckInterval=1000",
], async ({ admin, client }) => {
  await createTopic(admin, "t", "TRANSACTION");
  const { responses } = await client.join("declared");
  await client.send("t", "open", TRANSACTIONAL);
  await until(() => responses.length > 1);
  const { message: asked, transactionId } = responses[1].command.value;
  assert.equal(bodyOf(asked), "open");
  const { status } = await client.call("endTransaction", {
    topic: asked.topic,
    transactionId,
    resolution: COMMIT,
  });
  assert.equal(status.code, Code.OK);
  assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["open"]);
});

grpcTest(
  "properties copied from a received message do not steer a new one",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t", "TRANSACTION");
    const userProperties = { TRANSACTION_CHECK_TIMES: "15", __SHARDINGKEY: "old", p: "1" };
    const { transactionId, messageId } = await client.send("t", "x", TRANSACTIONAL, { userProperties });
    await client.call("endTransaction", { topic: { name: "t" }, transactionId, resolution: COMMIT });
    assert.deepEqual((await client.next("t", "g"))[0].userProperties, {
      p: "1",
      __transactionId__: messageId,
    });
  },
);

grpcTest(
  "a commit that is not replicated in time is not reported as OK",
  [],
  async ({ admin, client, defer }) => {
    await createTopic(admin, "t", "TRANSACTION");
    const { transactionId } = await client.send("t", "x", TRANSACTIONAL);
    const { when } = Durability.prototype;
    Durability.prototype.when = function (endOffset, mayWait, settle) {
      when.call(this, endOffset, mayWait, () => settle("SLAVE_TIMEOUT"));
    };
    defer(() => Durability.prototype.when = when);
    const commit = { topic: { name: "t" }, transactionId, resolution: COMMIT };
    assert.equal(await client.code("endTransaction", commit), "SLAVE_PERSISTENCE_TIMEOUT");
  },
);

grpcTest("no message of a call overtakes one that the store rejects", [], async ({ admin, client }) => {
  await createTopic(admin, "t", "FIFO");
  const messages = ["a", "b".repeat(40_000), "c"].map((text) =>
    message("t", text, { messageGroup: "order-1", traceContext: text })
  );
  const { entries } = await client.call("sendMessage", { messages });
  assert.deepEqual(entries.map(({ status }) => Code[status.code]), [
    "OK",
    "BAD_REQUEST",
    "BAD_REQUEST",
  ]);
  assert.deepEqual((await client.next("t", "g")).map(bodyOf), ["a"]);
});
