// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeGroupConfig, groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { aclToJson } from "../../../../src/protocol/bodies/users.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { pullRequest } from "../../../../src/protocol/headers/pull.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ByteWriter } from "../../../../src/remoting/byte_writer.ts";
import { readFrame, writeResponse } from "../../../../src/remoting/codec.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { commandOf } from "../../../../src/remoting/fast_path.ts";
import { PullScan } from "../../../../src/remoting/pull_scan.ts";
import { isSignedWith } from "../../../../src/remoting/signature.ts";
import {
  allow,
  CLOSED,
  type ClosedBroker,
  deny,
  passwordOf,
  PROPERTIES,
  pull,
  send,
  signed,
  withBroker,
} from "../../access/closed_broker.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { turns, until } from "../../../harness/until.ts";

/** The fields that Java 5 adds. */
const JAVA = { bname: "broker-a", ReqT: "0", maxMsgBytes: "2147483647", expressionType: "TAG" };
const orders = (more: Fields = {}) => signed("alice", pull("billing", "orders", { ...JAVA, ...more }));

/** A broker with three messages, and a connection that has proven its user. */
function withOrders(use: (broker: ClosedBroker, connection: MemoryConnection) => Promise<void>) {
  return withBroker(CLOSED, async (broker) => {
    await broker.addUser("alice", allow("Topic:orders", "Sub"), allow("Group:billing", "Sub"));
    for (const topic of ["orders", "secret"]) {
      for (const tag of "aba") {
        await broker.ask(signed("root", send(topic, { i: `${PROPERTIES}TAGS\x01${tag}\x02` })));
      }
    }
    const connection = new MemoryConnection({ remote: "10.0.0.2:5000" });
    assert.equal(await broker.codeOf(orders(), connection), ResponseCode.SUCCESS);
    assert.equal(connection.shortCount, 0, "the first request proves the user");
    await use(broker, connection);
  });
}

async function responseBytes(broker: ClosedBroker, request: OutgoingRequest, connection: MemoryConnection) {
  const writer = new ByteWriter();
  writeResponse(writer, commandOf(request.code, 1), await broker.ask(request, connection));
  return Buffer.concat(writer.take().pieces).toString("latin1");
}

/** Sends the steps to two brokers, one without fast paths. @returns whether the last step took the fast path */
async function endsFast(...steps: OutgoingRequest[]): Promise<boolean> {
  let isFast = false;
  await withOrders((fast, fastPeer) =>
    withOrders(async (ordinary, ordinaryPeer) => {
      ordinary.ports[0].useFastPaths();
      for (const step of [orders(), ...steps]) {
        const { shortCount } = fastPeer;
        // An administrator's request has a connection of its own, and a response with the time of day.
        if (step.fields?.AccessKey === "root") {
          for (const broker of [fast, ordinary]) {
            assert.equal(await broker.codeOf(step), ResponseCode.SUCCESS);
          }
          continue;
        }
        assert.equal(
          await responseBytes(fast, step, fastPeer),
          await responseBytes(ordinary, step, ordinaryPeer),
        );
        isFast = fastPeer.shortCount > shortCount;
      }
      const fields = { consumerGroup: "billing", topic: "orders", queueId: "0" };
      const query = signed("root", { code: RequestCode.QUERY_CONSUMER_OFFSET, fields });
      assert.deepEqual(await fast.ask(query), await ordinary.ask(query));
      assert.equal(fastPeer.releasedCount, ordinaryPeer.releasedCount);
      assert.equal(ordinaryPeer.shortCount, 0);
    })
  );
  return isFast;
}

function asRoot(code: number, fields: Fields, body?: Uint8Array): OutgoingRequest {
  return signed("root", { code, fields, body });
}

function rules(...given: ReturnType<typeof allow>[]): OutgoingRequest {
  return asRoot(RequestCode.AUTH_UPDATE_ACL, {}, encodeJson(aclToJson({ username: "alice", rules: given })));
}

const user = (json: object) => asRoot(RequestCode.AUTH_UPDATE_USER, { username: "alice" }, encodeJson(json));
const topic = (more: Fields) =>
  asRoot(RequestCode.UPDATE_AND_CREATE_TOPIC, {
    ...{ topic: "orders", defaultTopic: "TBW102", readQueueNums: "4", writeQueueNums: "4", perm: "6" },
    ...{ topicFilterType: "SINGLE_TAG", order: "false", ...more },
  });
const RESET = asRoot(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, {
  ...{ topic: "orders", group: "billing", queueId: "0", offset: "2", timestamp: "0", isForce: "true" },
});
const DISABLED = encodeGroupConfig({ ...groupConfig("billing"), consumeEnable: false });

const FAST: Record<string, OutgoingRequest[]> = {
  "a plain pull": [orders()],
  "a lite pull": [{ ...orders(), code: RequestCode.LITE_PULL_MESSAGE }],
  "a part of the queue": [orders({ queueOffset: "1", maxMsgNums: "1" })],
  "a commit": [orders({ sysFlag: "7", commitOffset: "2", queueOffset: "2", suspendTimeoutMillis: "15000" })],
  "a tag": [orders({ subscription: "b" })],
  "a tag that no message has": [orders({ subscription: "c" })],
  "a pull after a reset": [RESET, orders()],
  "a pull after a change of the topic": [topic({ topicSysFlag: "1" }), orders()],
};
const ORDINARY: Record<string, OutgoingRequest[]> = {
  "the end of the queue": [orders({ queueOffset: "3" })],
  "a negative offset": [orders({ queueOffset: "-1" })],
  "a number that is too large": [orders({ maxMsgNums: "2147483648" })],
  "an unknown field": [orders({ liteTopic: "child" })],
  "an escape": [orders({ subscription: 'a"' })],
  "an expression that is not served": [orders({ expressionType: "SQL92", subscription: "a = 1" })],
  "a group without a subscription": [orders({ sysFlag: "0" })],
  "another topic": [orders({ topic: "secret" })],
  "another group": [orders({ consumerGroup: "shipping" })],
  "a tool's commit": [
    orders({ consumerGroup: "TOOLS_CONSUMER" }),
    orders({ consumerGroup: "TOOLS_CONSUMER", sysFlag: "5" }),
  ],
  "no signature": [pull("billing", "orders")],
  "a wrong password": [signed("alice", pull("billing", "orders", JAVA), "guess")],
  "a revoked topic": [rules(deny("Topic:orders", "Sub")), orders()],
  "a revoked group": [rules(deny("Group:billing", "Sub")), orders()],
  "a changed password": [user({ password: "another-password" }), orders()],
  "a topic that is not readable": [topic({ perm: "2" }), orders()],
  "a deleted topic": [asRoot(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "orders" }), orders()],
  "a disabled group": [asRoot(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, DISABLED), orders()],
};

for (const [name, steps] of Object.entries(FAST)) {
  test(`the fast path answers like the ordinary path: ${name}`, async () =>
    assert.ok(await endsFast(...steps)));
}

for (const [name, steps] of Object.entries(ORDINARY)) {
  test(`the ordinary path answers: ${name}`, async () => assert.ok(!await endsFast(...steps)));
}

test("a pull that waits for its quota is handed over, and so ends when its right is revoked", () =>
  withOrders(async (broker, connection) => {
    const limits = { consumeMessages: 1 };
    await broker.asRoot(RequestCode.UPDATE_QUOTA, {}, { type: "User", name: "alice", limits });
    const codes: number[] = [];
    const waiting = orders({ sysFlag: "6", suspendTimeoutMillis: "15000" });
    for (let count = 0; count < 4; count++) {
      void broker.codeOf(waiting, connection).then((code) => codes.push(code));
    }
    await turns(3);
    assert.ok(connection.shortCount > 0);
    assert.deepEqual(codes, Array(connection.shortCount).fill(ResponseCode.SUCCESS));
    broker.clock.advance(1500);
    await until(() => codes.length > connection.shortCount);
    assert.equal(codes.at(-1), ResponseCode.SUCCESS);
    await broker.ask(rules(deny("Topic:orders", "Sub")));
    await until(() => codes.length === 4);
    assert.equal(codes.at(-1), ResponseCode.NO_PERMISSION);
    assert.ok(connection.closed);
  }));

test("a handler that replaces that of pulls ends their fast path", () =>
  withOrders(async (broker, connection) => {
    broker.ports[0].wrap([RequestCode.PULL_MESSAGE], () => () => ({ code: ResponseCode.SYSTEM_BUSY }));
    assert.equal(await broker.codeOf(orders(), connection), ResponseCode.SYSTEM_BUSY);
  }));

const PIECES = [
  '"',
  "\\",
  "1",
  "-",
  "\\u0041",
  "é",
  '","topic":"secret',
  '","z":"',
  ',"flag":2',
  ',"code":10',
];

test("an altered header is read as the parser reads it, and admitted only if its signature holds", () =>
  withOrders(async (broker, connection) => {
    const code = RequestCode.PULL_MESSAGE;
    const good = JSON.stringify({ code, extFields: orders().fields, flag: 0, opaque: 1_000_000_000 });
    const scan = new PullScan();
    connection.beginOrdinary = (command) => connection.incoming({ code, fields: command.fields! });
    let servedCount = 0;
    for (let at = 0; at < good.length; at++) {
      for (const piece of PIECES) {
        for (const end of [at, at + piece.length]) {
          const header = good.slice(0, at) + piece + good.slice(end);
          const frame = Buffer.concat([Buffer.alloc(8), Buffer.from(header)]);
          frame.writeInt32BE(frame.length - 4);
          frame.writeInt32BE(frame.length - 8, 4);
          const isServed = broker.ports[0].handleFast(frame, 0, frame.length, connection);
          if (!scan.read(code, frame, 8, frame.length)) {
            assert.ok(!isServed, header);
            continue;
          }
          const command = readFrame(frame, 0, frame.length);
          assert.deepEqual(scan.query, pullRequest.decode(command.fields), header);
          assert.deepEqual([code, 0, scan.opaque], [command.code, command.flag, command.opaque], header);
          if (!isServed) continue;
          servedCount++;
          assert.ok(isSignedWith(command, passwordOf("alice")), header);
        }
      }
    }
    assert.ok(servedCount > 0);
  }));
