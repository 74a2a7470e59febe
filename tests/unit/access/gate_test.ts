// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { brokerNeeds } from "../../../src/access/gate/broker_needs.ts";
import { GUESS_WINDOW_MS, MAX_GUESSES } from "../../../src/access/guess_limit.ts";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { logged } from "../../harness/logged.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import { until } from "../../harness/until.ts";
import {
  allow,
  CLOSED,
  passwordOf,
  PROPERTIES,
  ROOT_USER,
  send,
  signed,
  withBroker,
} from "./closed_broker.ts";

const NAMES = { topic: "orders", consumerGroup: "g", group: "g", groupName: "g" };
/** Names a topic and a group in the way of every kind of body. */
const BODY = encodeJson({
  ...NAMES,
  clientID: "c",
  consumerDataSet: [NAMES],
  acks: [NAMES],
  subscriptionSet: [{ ...NAMES, action: "PARTIAL_ADD" }],
  topicConfigList: [{ topicName: "orders" }],
  groupConfigList: [NAMES],
  topicList: ["other", "orders"],
  groupNameList: ["other", "g"],
});
const UNLISTED_CODE = 7777;

test("every code on both ports is refused without a signature, with a wrong one, and without rights", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("alice", allow("Topic:other", "All"), allow("Group:other", "All"));
    const { msgId } = (await broker.ask(signed("root", send("orders")))).fields!;
    const { fields } = send("orders", { ...NAMES, msgId, offset: "0", commitLogOffset: "0" });
    const table = brokerNeeds("DefaultCluster", () => undefined);
    assert.deepEqual(broker.ports[0].codes.filter((code) => !table.has(code)), []);
    assert.equal(broker.ports.length, 2);
    for (const port of broker.ports) {
      port.override([[UNLISTED_CODE, () => ({ code: 0 })]]);
      const connection = new MemoryConnection();
      const assertRefused = async (request: OutgoingRequest, remark: RegExp) => {
        const answer = await connection.ask(port, request);
        assert.match(`${request.code}: ${answer.code} ${answer.remark}`, new RegExp(`: 16 ${remark.source}`));
      };
      broker.clock.holdUp(GUESS_WINDOW_MS);
      for (const code of [...Object.values(RequestCode), UNLISTED_CODE]) {
        const request = { code, fields, body: BODY };
        await assertRefused(request, /username cannot be null\.$/);
        await assertRefused(signed("nobody", request), /User:nobody is not found\.$/);
        await assertRefused(signed("alice", request, "wrong"), /check signature failed\.$/);
        // Traces are checked event by event.
        if (code !== RequestCode.CHECK_CLIENT_CONFIG && code !== RequestCode.FIND_TRACE_EVENTS) {
          await assertRefused(signed("alice", request), /User:alice has no permission/);
        }
      }
    }
  }));

test("signed sends and batches take the fast path of both ports, and each of them is checked", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("alice", allow("Topic:orders", "Pub"));
    await broker.ask(signed("root", send("secret")));
    const parts = encodeBatch([{ flag: 0, body: Buffer.from("hello"), properties: PROPERTIES }]);
    const batch = (topic: string) => ({
      ...send(topic, { m: "true" }, parts),
      code: RequestCode.SEND_BATCH_MESSAGE,
    });
    for (const port of broker.ports) {
      for (const make of [send, batch]) {
        const connection = new MemoryConnection();
        const good = signed("alice", make("orders"));
        const changed = (fields: object) => ({ ...good, fields: { ...good.fields, ...fields } });
        const bad = [
          make("orders"),
          signed("alice", make("orders"), "wrong"),
          signed("alice", make("secret")),
          signed("alice", changed({ i: `${PROPERTIES}INNER_MULTI_DISPATCH\x01%LMQ%x\x02` })),
          {
            ...good,
            body: Buffer.from(Buffer.from(good.body!).toString("latin1").replace("hello", "jello"), "latin1"),
          },
          ...[{ e: "1" }, { g: "1700000000001" }, { AccessKey: "root" }, { extra: "1" }].map(changed),
          ...Array.from(
            good.fields!.Signature,
            (_, at) => changed({ Signature: [...good.fields!.Signature].with(at, "-").join("") }),
          ),
        ];
        broker.clock.holdUp(GUESS_WINDOW_MS);
        for (const request of bad) {
          assert.equal((await connection.ask(port, good)).code, 0);
          assert.equal((await connection.ask(port, request)).code, 16, JSON.stringify(request.fields));
        }
        assert.equal(connection.shortCount, bad.length - 1);
      }
    }
  }));

test("the fast path verifies any size of body and password, and the fields of other hooks", () =>
  withBroker(CLOSED, async (broker) => {
    for (const password of ["p", "ü".repeat(32), "x".repeat(65)]) {
      await broker.asRoot(RequestCode.AUTH_CREATE_USER, { username: `u${password.length}` }, {
        password,
        userType: "Super",
      });
      const connection = new MemoryConnection();
      for (const bytes of [1, 1, 55, 16_000, 16_400, 100_000]) {
        const request = send("orders", { ReqT: "0", SecurityToken: "t" }, Buffer.alloc(bytes, 200));
        assert.equal(await broker.codeOf(signed(`u${password.length}`, request, password), connection), 0);
      }
      assert.equal(connection.shortCount, 5);
    }
    const connection = new MemoryConnection();
    for (const text of ["a", '"', "\\", "\n", "订单"]) {
      assert.equal(
        await broker.codeOf(signed("root", send("orders", { i: `${PROPERTIES}k\x01${text}` })), connection),
        0,
      );
    }
  }));

test("a header that one connection may send is checked anew for another address", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("alice", { ...allow("Topic:orders", "Pub"), sourceIps: ["10.0.0.1"] });
    const request = { ...signed("alice", send("orders")), opaque: 1 };
    for (const [remote, code] of [["10.0.0.1:1", 0], ["10.0.0.2:1", 16]] as const) {
      const connection = new MemoryConnection({ remote });
      for (let count = 0; count < 3; count++) assert.equal(await broker.codeOf(request, connection), code);
    }
  }));

test("a header without an opaque is not cached", () =>
  withBroker([], async (broker) => {
    const { code, fields } = send("orders");
    await broker.ask(send("orders"));
    const header = JSON.stringify({ code, extFields: fields, flag: 0 });
    const frame = Buffer.from(`00000000${header}hello`);
    frame.writeInt32BE(frame.length - 4);
    frame.writeInt32BE(header.length, 4);
    assert.equal(broker.ports[0].handleFast(frame, 0, frame.length, new MemoryConnection()), false);
  }));

test("a change of rules, password or status applies to the next send of an open connection", () =>
  withBroker(CLOSED, async (broker) => {
    const sending = async (username: string) => {
      await broker.addUser(username, allow("Topic:orders", "Pub"));
      const connection = new MemoryConnection();
      const again = () => broker.codeOf(signed(username, send("orders")), connection);
      assert.deepEqual([await again(), await again(), connection.shortCount], [0, 0, 1]);
      return { connection, again };
    };
    const alice = await sending("alice");
    await broker.asRoot(RequestCode.AUTH_DELETE_ACL, { subject: "User:alice", resource: "Topic:orders" });
    assert.equal(await alice.again(), 16);
    const bob = await sending("bob");
    await broker.asRoot(RequestCode.AUTH_UPDATE_USER, { username: "bob" }, { password: "another" });
    assert.equal(await bob.again(), 16);
    const carol = await sending("carol");
    await broker.asRoot(RequestCode.AUTH_UPDATE_USER, { username: "carol" }, { userStatus: "disable" });
    assert.deepEqual([carol.connection.closed, alice.connection.closed], [true, false]);
    assert.equal((await broker.ask(signed("carol", send("orders")))).remark, "User:carol is disabled.");
  }));

test("requests for a place in the log need the right to the topic stored there", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("alice", allow("Topic:mine", "All"), allow("Group:g", "Sub"));
    await broker.addUser("bob", allow("Topic:secret", "Sub"), allow("Group:g", "Sub"));
    await broker.ask(signed("root", send("secret")));
    const fields = { topic: "mine", originTopic: "mine", group: "g", offset: "0", delayLevel: "0" };
    for (const code of [RequestCode.VIEW_MESSAGE_BY_ID, RequestCode.CONSUMER_SEND_MSG_BACK]) {
      assert.equal(await broker.codeOf(signed("alice", { code, fields })), 16);
      assert.equal(await broker.codeOf(signed("bob", { code, fields })), 0);
    }
    const queue = { topic: "secret", queueId: "0", timestamp: "0" };
    for (const code of [29, 30, 31]) {
      assert.equal(await broker.codeOf(signed("bob", { code, fields: queue })), 0);
    }
  }));

test("Sub on topic and group is enough to pop, and to acknowledge the group's own retries", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("bob", allow("Topic:orders", "Sub"), allow("Group:g", "Sub"));
    const { QUERY_ASSIGNMENT, POP_MESSAGE, NOTIFICATION, ACK_MESSAGE, BATCH_ACK_MESSAGE } = RequestCode;
    const codes = [QUERY_ASSIGNMENT, POP_MESSAGE, NOTIFICATION, ACK_MESSAGE, BATCH_ACK_MESSAGE];
    broker.ports[0].override(codes.map((code) => [code, () => ({ code: 0 })]));
    const ask = (code: number, topic: string) =>
      broker.codeOf(signed("bob", { code, fields: { ...NAMES, topic }, body: BODY }));
    for (const code of codes) assert.equal(await ask(code, "orders"), 0);
    for (const topic of ["%RETRY%g_orders", "%RETRY%g+orders"]) {
      assert.equal(await ask(ACK_MESSAGE, topic), 0);
    }
    for (const topic of ["%RETRY%h", "%RETRY%g_secret"]) assert.equal(await ask(ACK_MESSAGE, topic), 16);
  }));

test("transaction checks go only to producers that may send to the topic", () =>
  withBroker([...CLOSED, "transactionTimeOut=100", "transactionCheckInterval=1000"], async (broker) => {
    await broker.addUser("alice", allow("Topic:orders", "Pub"));
    await broker.addUser("eve");
    const producers = { alice: new MemoryConnection(), eve: new MemoryConnection() };
    for (const [name, connection] of Object.entries(producers)) {
      const body = encodeJson({ clientID: name, producerDataSet: [{ groupName: "pg" }] });
      assert.equal(await broker.codeOf(signed(name, { code: RequestCode.HEART_BEAT, body }), connection), 0);
    }
    const half = send("orders", { f: "4", i: `${PROPERTIES}TRAN_MSG\x01true\x02PGROUP\x01pg\x02` });
    assert.equal(await broker.codeOf(signed("alice", half)), 0);
    await until(() => (broker.clock.advance(500), producers.alice.notifications.length >= 2));
    assert.deepEqual(producers.eve.notifications, []);
  }));

test("guessing is limited, without locking out open connections or other addresses", () =>
  withBroker(CLOSED, async (broker) => {
    const good = signed("root", { code: RequestCode.CHECK_CLIENT_CONFIG });
    const open = new MemoryConnection({ remote: "10.0.0.1:1" });
    await broker.ask(good, open);
    const lines = await logged(async () => {
      for (let count = 0; count < MAX_GUESSES; count++) {
        await broker.ask(signed("root", good, `guess${count}`));
      }
      for (let count = 0; count < 200; count++) await broker.ask(signed(`user\n${count}`, good));
    }, "info");
    assert.equal(lines.length, 101);
    assert.doesNotMatch(lines.join(), /\n/);
    assert.match((await broker.ask(good)).remark!, /too many wrong signatures/);
    assert.equal(await broker.codeOf(good, open), 0);
    assert.equal(await broker.codeOf(good, new MemoryConnection({ remote: "10.0.0.2:1" })), 0);
    broker.clock.holdUp(GUESS_WINDOW_MS);
    assert.equal(await broker.codeOf(good), 0);
  }));

test("only the signature of a super user reads passwords and changes users, in every mode", async () => {
  const lists = ["authenticationWhitelist=3001,3004,3005", "authorizationWhitelist=3001,3004,3005"];
  for (const pairs of [CLOSED, [...CLOSED, "accessDryRun=true"], [...CLOSED, ...lists], [ROOT_USER]]) {
    const lines = await logged(() =>
      withBroker(pairs, async (broker) => {
        await broker.addUser("alice", allow("*", "All"));
        const textOf = async (request: OutgoingRequest) =>
          Buffer.from(bodyBytes(await broker.ask(request))).toString();
        const fields = { username: "root" };
        const create = {
          code: RequestCode.AUTH_CREATE_USER,
          fields: { username: "x" },
          body: encodeJson({ password: "x" }),
        };
        for (const name of ["alice", "root"]) {
          const sign = (request: OutgoingRequest) => signed(name, request, passwordOf("alice"));
          for (const code of [26, 3004, 3005]) {
            assert.doesNotMatch(await textOf(sign({ code, fields })), /password-of/);
          }
          assert.equal(await broker.codeOf(sign(create)), 16);
        }
        assert.match(await textOf(signed("root", { code: 3004, fields })), /"password":"password-of-root"/);
      }), "debug");
    assert.match(lines.join(), /\[CHANGE\] User:root from sourceIp = 10.0.0.1 created .*alice/);
    assert.doesNotMatch(lines.join(), /password-of/);
  }
});

test("white lists open their codes, but a right always needs a signature", () =>
  withBroker(
    [...CLOSED, "authenticationWhitelist=21, 310,25", "authorizationWhitelist=21,25"],
    async (broker) => {
      assert.equal(await broker.codeOf({ code: 21 }), 0);
      assert.equal(await broker.codeOf(signed("root", send("orders"), "wrong")), 16);
      assert.equal(await broker.codeOf({ code: 25, body: Buffer.from("accessDryRun=true") }), 16);
    },
  ));

test("settings that can't be kept stop the start", async () => {
  const start = (...pairs: string[]) => withBroker(pairs, () => {});
  await assert.rejects(start("authenticationEnabled=true"), /needs a super user/);
  await assert.rejects(start("aclEnable=true", "rocketmqHome="), /rocketmqHome/);
  await assert.rejects(start("aclEnable=true", "authenticationEnabled=true"), /can't be combined/);
  await assert.rejects(start(...CLOSED, "passwordKeyFile=/nowhere/key"), /passwordKeyFile can't be read/);
  await assert.rejects(
    start(...CLOSED, 'initAuthenticationUser={"password":"hush"}'),
    ({ message }: Error) => /must be/.test(message) && !/hush/.test(message),
  );
});
