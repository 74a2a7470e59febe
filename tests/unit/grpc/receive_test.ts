// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { hash } from "node:crypto";
import { crc32, deflateSync } from "node:zlib";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { allSteps } from "../../../src/base/loop/steps.ts";
import { Durability } from "../../../src/broker/durability/durability.ts";
import { type AdminPeer, ask } from "../../../src/requests/ask.ts";
import { Cluster } from "../../../src/admin/cluster.ts";
import { applyResend, previewResend } from "../../../src/admin/messages/dead_letter_resend.ts";
import { consumerRunningInfo, onlineGroup } from "../../../src/requests/groups.ts";
import { Consumer, type ReceivedMessage } from "../../../src/client/mod.ts";
import { DigestType, FilterType } from "../../../src/grpc/generated/definition_pb.ts";
import { checksumOf } from "../../../src/grpc/messaging/body_digest.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { send } from "../access/closed_broker.ts";
import { eventually, until } from "../../harness/until.ts";
import { bodyOf, leaseOf, METHODS, receiveRequest, type TestClient } from "./client.ts";
import { createGroup, createTopic, grpcTest } from "./world.ts";

const LONG = { longPollingTimeout: durationFromMs(300_000) };
const LONG_POLLS = "grpcClientConsumerMaxLongPollingTimeoutMillis=300000";
const attemptOf = (message: unknown) => `${bodyOf(message)} ${message.systemProperties.deliveryAttempt}`;

function change(client: TestClient, message: unknown, ms: number) {
  return client.call("changeInvisibleDuration", {
    ...leaseOf("g", message),
    invisibleDuration: durationFromMs(ms),
  });
}

function untilPolling(admin: AdminPeer, count = 1): Promise<void> {
  const fields = { consumerGroup: "g", topic: "t", queueId: "-1" };
  return eventually(async () =>
    (await ask(admin, RequestCode.POLLING_INFO, fields)).fields!.pollingNum === String(count)
  );
}

grpcTest("messages pass between gRPC and remoting clients", [], async ({ admin, client, cluster, defer }) => {
  await createTopic(admin, "t");
  const got: ReceivedMessage[] = [];
  const consumer = new Consumer({
    nameServers: cluster.nameServer.address,
    group: "old",
    subscriptions: { t: "new" },
    from: "first",
    onMessages: (all) => void got.push(...all),
  });
  defer(() => consumer.stop());
  await consumer.start();
  await client.send("t", "from gRPC", { messageId: "id-1", tag: "new", keys: ["a", "b"] }, {
    userProperties: { p: "1" },
  });
  await until(() => got.length > 0);
  assert.deepEqual(
    [bodyOf(got[0]), ...["UNIQ_KEY", "KEYS", "p"].map((name) => got[0].properties.get(name))],
    ["from gRPC", "id-1", "a b", "1"],
  );

  const properties = "UNIQ_KEY\x01id-2\x02TAGS\x01old\x02q\x012\x02";
  const fields = {
    a: "p",
    b: "t",
    c: "TBW102",
    d: "1",
    e: "0",
    f: String(SysFlag.COMPRESSED),
    g: "-1",
    h: "0",
    i: properties,
  };
  await ask(admin, RequestCode.SEND_MESSAGE_V2, fields, new TextEncoder().encode("not zlib"));
  await ask(admin, RequestCode.SEND_MESSAGE_V2, fields, deflateSync("from remoting"));
  const received = await client.next("t", "g", { filterExpression: { expression: "old" } });
  assert.deepEqual(received.map((one) => [bodyOf(one), one.systemProperties.messageId, one.userProperties]), [
    ["from remoting", "id-2", { q: "2" }],
  ]);
  assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["not zlib"]);
});

grpcTest(
  "filters select exactly, and invalid requests get their codes",
  ["enablePropertyFilter=true"],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    // The two tags have the same hash.
    for (const tag of ["Aa", "BB"]) await client.send("t", tag, { tag }, { userProperties: { p: tag } });
    const sql = (expression: string) => ({ filterExpression: { type: FilterType.SQL, expression } });
    assert.deepEqual(
      (await client.next("t", "tags", { filterExpression: { expression: "BB || x" } })).map(bodyOf),
      ["BB"],
    );
    assert.deepEqual((await client.next("t", "sql", sql("p = 'Aa'"))).map(bodyOf), ["Aa"]);
    for (
      const [code, more] of Object.entries({
        ILLEGAL_FILTER_EXPRESSION: sql("p = "),
        ILLEGAL_INVISIBLE_TIME: { invisibleDuration: durationFromMs(5) },
        ILLEGAL_CONSUMER_GROUP: { group: { name: "CID_RMQ_SYS_TRANS" } },
        TOPIC_NOT_FOUND: { messageQueue: { topic: { name: "%DLQ%missing" } } },
        BAD_REQUEST: { batchSize: 0 },
      })
    ) assert.equal(await client.code("receiveMessage", receiveRequest("t", "g", more)), code);
  },
);

grpcTest(
  "a long poll ends before its deadline, and a cancelled one takes no message",
  [LONG_POLLS],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    client.headers["grpc-timeout"] = "200m";
    assert.deepEqual(await client.receive("t", "g", LONG), []);
    client.headers["grpc-timeout"] = "31535999M";
    const cancelled = client.open(METHODS.receiveMessage);
    cancelled.write(receiveRequest("t", "g", LONG));
    cancelled.stream.end();
    await untilPolling(admin);
    const waiting = client.receive("t", "g", LONG);
    await untilPolling(admin, 2);
    cancelled.cancel();
    await cancelled.ended;
    await client.send("t", "x");
    assert.deepEqual((await waiting).map(attemptOf), ["x 1"]);
  },
);

grpcTest(
  "a message is retried as often as its group allows, then becomes a dead letter",
  ["autoCreateSubscriptionGroup=false"],
  async ({ admin, client, cluster, defer }) => {
    await createTopic(admin, "t");
    await createGroup(admin, "g", { retryMaxTimes: 1 });
    await createGroup(admin, "reader", { retryMaxTimes: 0 });
    await client.send("t", "x", { messageId: "id-1" });
    for (const expected of ["x 1", "x 2"]) {
      const [message] = await client.next("t", "g");
      assert.deepEqual([attemptOf(message), message.topic.name], [expected, "t"]);
      await change(client, message, 0);
    }
    assert.deepEqual(await client.receive("t", "g", LONG), []);
    const { topic, messageId } = (await client.next("%DLQ%g", "reader"))[0].systemProperties.deadLetterQueue;
    assert.deepEqual([topic, messageId], ["t", "id-1"]);

    const view = new Cluster({ nameServers: cluster.nameServer.address, timeoutMs: admin.timeoutMs });
    defer(() => view.close());
    for (const isToTopic of [false, true]) {
      const { resent } = await applyResend(
        view,
        await previewResend(view, { group: "g", ids: ["id-1"], isToTopic }),
      );
      assert.deepEqual(resent.map((one) => one.topic), [isToTopic ? "t" : "%RETRY%g_t"]);
      assert.deepEqual((await client.next("t", "g")).map(attemptOf), ["x 1"]);
    }
  },
);

grpcTest(
  "a FIFO group gets a message only after the one before is settled",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t", "FIFO", 4);
    await createGroup(admin, "g", { consumeMessageOrderly: true });
    for (const body of ["a", "b", "c"]) await client.send("t", body, { messageGroup: "order-1" });
    const next = async (expected: string, attemptId?: string) => {
      const messages = await client.next("t", "g", { batchSize: 1, attemptId });
      assert.deepEqual(messages.map(attemptOf), [expected]);
      return messages[0];
    };
    await next("a 1", "lost");
    assert.deepEqual(await client.receive("t", "g"), []);
    await change(client, await next("a 1", "lost"), 0);
    assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", await next("a 2"))), "OK");
    const second = await next("b 1");
    second.systemProperties.receiptHandle = (await change(client, second, 600_000)).receiptHandle;
    assert.equal(await client.ack("g", second), "OK");
    await next("c 1");
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a"]);
  },
);

grpcTest(
  "a dead letter is the message that the client names, also without retry queues",
  [],
  async (world) => {
    const { admin, client } = world;
    await createTopic(admin, "t");
    await createGroup(admin, "g", { retryQueueNums: 0 });
    await client.send("t", "a");
    const [message] = await client.next("t", "g");
    const forward = (messageId: string) =>
      client.code("forwardMessageToDeadLetterQueue", { ...leaseOf("g", message), messageId });
    // As after a failover, when another message has taken the place of the client's.
    assert.notEqual(await forward("lost"), "OK");
    assert.equal(await forward(message.systemProperties.messageId), "OK");
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a"]);
  },
);

grpcTest("a handle that can never work gets INVALID_RECEIPT_HANDLE", [], async ({ admin, client }) => {
  for (const topic of ["secret", "t"]) {
    await createTopic(admin, topic);
    await client.send(topic, topic);
  }
  const lease = leaseOf("g", (await client.next("t", "g"))[0]);
  const altered = (at: number, word: string) => lease.receiptHandle.split(" ").with(at, word).join(" ");
  for (
    const receiptHandle of ["", altered(1, "5"), altered(4, "1"), altered(5, "broker-z"), altered(7, "99")]
  ) {
    const request = {
      ...lease,
      receiptHandle,
      entries: [{ receiptHandle }],
      invisibleDuration: durationFromMs(1),
    };
    for (
      const method of ["ackMessage", "changeInvisibleDuration", "forwardMessageToDeadLetterQueue"] as const
    ) {
      assert.equal(
        await client.code(method, request),
        "INVALID_RECEIPT_HANDLE",
        `${method} ${receiptHandle}`,
      );
    }
  }
  const ofOtherTopic = { ...lease, receiptHandle: altered(8, "0") };
  assert.equal(await client.code("forwardMessageToDeadLetterQueue", ofOtherTopic), "INVALID_RECEIPT_HANDLE");
  assert.equal(await client.code("ackMessage", { ...lease, entries: [lease, {}] }), "MULTIPLE_RESULTS");
});

grpcTest(
  "a client that terminates leaves its group and returns its messages, at no attempt",
  [LONG_POLLS],
  async ({ admin, client, connect }) => {
    await createTopic(admin, "t");
    assert.equal(await client.code("heartbeat", {}), "UNRECOGNIZED_CLIENT_TYPE");
    const { responses } = await client.join("t", "g");
    await createGroup(admin, "g", { retryMaxTimes: 3, groupRetryPolicy: { type: "EXPONENTIAL" } });
    assert.equal(await client.code("heartbeat", {}), "OK");
    await until(() => responses.length === 2);
    const policies = responses.map(({ command }) => command.value.backoffPolicy);
    assert.deepEqual(policies.map((one) => [one.maxAttempts, one.strategy.case]), [
      [17, "customizedBackoff"],
      [4, "exponentialBackoff"],
    ]);
    const info = await consumerRunningInfo(admin, "g", client.headers["x-mq-client-id"], false);
    assert.equal(info.properties.get("PROP_CONSUME_TYPE"), "CONSUME_PASSIVELY");

    await client.send("t", "x");
    await client.next("t", "g", { autoRenew: true });
    const waiting = client.receive("t", "g", LONG);
    await untilPolling(admin);
    assert.equal(await client.code("notifyClientTermination", { group: { name: "g" } }), "OK");
    assert.deepEqual(await waiting, []);
    assert.equal(await onlineGroup(admin, "g"), undefined);
    assert.deepEqual((await connect().next("t", "g")).map(attemptOf), ["x 1"]);
  },
);

grpcTest(
  "a stop answers long polls and ends telemetry streams",
  [LONG_POLLS],
  async ({ admin, client, cluster }) => {
    await createTopic(admin, "t");
    const telemetry = await client.join("t", "g");
    const waiting = client.receive("t", "g", LONG);
    await untilPolling(admin);
    await cluster.broker.stop();
    assert.deepEqual(await waiting, []);
    assert.equal(await telemetry.ended, "14 the broker is stopping");
  },
);

grpcTest(
  "a FIFO consumer that repeats its attempt id does not duplicate a dead letter",
  [],
  async ({ admin, client, defer }) => {
    // A slow disk, so that the second receive could overtake the dead letter.
    const { when } = Durability.prototype;
    Durability.prototype.when = function (...args) {
      setTimeout(() => when.apply(this, args), 100);
    };
    defer(() => Durability.prototype.when = when);
    await createTopic(admin, "t", "FIFO");
    await createGroup(admin, "g", { consumeMessageOrderly: true, retryMaxTimes: 1 });
    for (const body of ["a", "b"]) await client.send("t", body, { messageGroup: "order-1" });
    await change(client, (await client.next("t", "g", { batchSize: 1, autoRenew: true }))[0], 0);
    // The broker stores the dead letter of a last attempt itself, so only a lower limit leaves one to a receive.
    await createGroup(admin, "g", { consumeMessageOrderly: true, retryMaxTimes: 0 });
    const repeated = { batchSize: 1, attemptId: "same" };
    assert.deepEqual(await client.receive("t", "g", repeated), []);
    assert.deepEqual((await client.receive("t", "g", repeated)).map(attemptOf), ["b 1"]);
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a"]);
  },
);

grpcTest(
  "a new group reads all dead letters, however old",
  ["initPopOffsetByCheckMsgInMem=false"],
  async ({ admin, client }) => {
    await createTopic(admin, "%DLQ%g");
    for (const body of ["a", "b"]) await client.send("%DLQ%g", body);
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), ["a", "b"]);
  },
);

grpcTest(
  "bodies that expand to megabytes arrive once, with their digest, however many receives ask at once",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    await client.receive("t", "g");
    const bodies = Array.from({ length: 7 }, (_, at) => Buffer.alloc((4 << 20) + 1, at));
    for (const one of bodies) {
      const { code, fields, body } = send("t", { f: String(SysFlag.COMPRESSED) }, deflateSync(one));
      await ask(admin, code, fields!, body);
    }
    // A receive that finds too many before it is empty, and its message comes again.
    const next = async (): ReturnType<TestClient["receive"]> => {
      const messages = await client.receive("t", "g", { ...LONG, batchSize: 1 });
      return messages.length > 0 ? messages : next();
    };
    const received = await Promise.all(bodies.map(next));
    const md5Of = (body: Uint8Array) => hash("md5", body).toUpperCase();
    assert.deepEqual(
      received.flat().map((
        { body, systemProperties },
      ) => [md5Of(body), systemProperties!.bodyDigest!.checksum]).sort(),
      bodies.map((body) => [md5Of(body), md5Of(body)]).sort(),
    );
    assert.equal(
      allSteps(checksumOf(DigestType.CRC32, bodies[1])),
      crc32(bodies[1]).toString(16).toUpperCase(),
    );
  },
);

grpcTest(
  "a receive ends at 16 MiB of decompressed bodies, and the rest follows",
  [],
  async ({ admin, client }) => {
    await createTopic(admin, "t");
    await client.receive("t", "g");
    const { code, fields, body } = send(
      "t",
      { f: String(SysFlag.COMPRESSED) },
      deflateSync(new Uint8Array(16 << 20)),
    );
    for (let count = 0; count < 2; count++) await ask(admin, code, fields!, body);
    assert.equal((await client.next("t", "g")).length, 1);
    assert.equal((await client.next("t", "g")).length, 1);
  },
);
