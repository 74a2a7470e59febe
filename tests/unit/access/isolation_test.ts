// SPDX-License-Identifier: Apache-2.0
/** A request that is authorized for one topic or group must not reach the data or the rights of others. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { javaHashCode } from "../../../src/protocol/message/java_string.ts";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { SystemTopic } from "../../../src/protocol/topic_name.ts";
import type { Response } from "../../../src/remoting/command.ts";
import { FIRST_BODY_OFFSET, imitatedRecord, overhangingRecord } from "../../harness/imitated_record.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import { eventually } from "../../harness/until.ts";
import { allow, CLOSED, type ClosedBroker, send, signed, withBroker } from "./closed_broker.ts";

const RIGHTS = [allow("Topic:mine", "Pub", "Sub"), allow("Group:g", "Sub")];

const propertiesOf = (properties: Fields) => encodeProperties(new Map(Object.entries(properties)));
const textOf = (answer: Response) => Buffer.from(bodyBytes(answer)).toString();

/** Returns the offset message id. */
async function store(
  broker: ClosedBroker,
  user: string,
  topic: string,
  properties: Fields,
  body = Buffer.from("hush"),
) {
  const answer = await broker.ask(signed(user, send(topic, { i: propertiesOf(properties) }, body)));
  assert.equal(answer.code, 0, answer.remark);
  return answer.fields!.msgId;
}

function query(topic: string, key: string) {
  const fields = { topic, key, maxNum: "9", beginTimestamp: "0", endTimestamp: String(2 ** 52) };
  return { code: RequestCode.QUERY_MESSAGE, fields };
}

function rollback(physicalOffset: number) {
  const fields = {
    producerGroup: "pg",
    tranStateTableOffset: "0",
    commitLogOffset: String(physicalOffset),
    commitOrRollback: String(SysFlag.TRANSACTION_ROLLBACK),
    fromTransactionCheck: "true",
  };
  return { code: RequestCode.END_TRANSACTION, fields };
}

test("a request that is relayed to a consumer does not carry the administrator's signature", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", ...RIGHTS);
    const relayed: Fields[] = [];
    const consumer = new MemoryConnection({
      onRequest: ({ fields }) => (relayed.push(fields!), { code: 0 }),
    });
    const body = encodeJson({ clientID: "c", consumerDataSet: [{ groupName: "g" }] });
    await broker.ask(signed("eve", { code: RequestCode.HEART_BEAT, body }), consumer);
    const msgId = await store(broker, "eve", "mine", {});
    for (const code of [RequestCode.GET_CONSUMER_RUNNING_INFO, RequestCode.CONSUME_MESSAGE_DIRECTLY]) {
      await broker.asRoot(code, { consumerGroup: "g", clientId: "c", msgId, SecurityToken: "t" });
      const fields = relayed.pop()!;
      assert.doesNotMatch(
        textOf(await broker.ask({ code: RequestCode.AUTH_LIST_USERS, fields })),
        /password-of/,
      );
      assert.doesNotMatch(Object.keys(fields).join(), /AccessKey|Signature|SecurityToken/);
    }
  }));

test("a query by key returns no message of another topic with the same hash", () =>
  withBroker(CLOSED, async (broker) => {
    assert.equal(javaHashCode("Aa#order"), javaHashCode("BB#order"));
    await broker.addUser("eve", allow("Topic:Aa", "Sub"));
    await store(broker, "root", "BB", { KEYS: "order" });
    assert.match(textOf(await broker.ask(signed("root", query("BB", "order")))), /hush/);
    assert.equal(textOf(await broker.ask(signed("eve", query("Aa", "order")))), "");
  }));

test("a pattern does not open the waiting messages of a denied topic to queries", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", allow("Topic:*", "All"), {
      ...allow("Topic:secret", "All"),
      decision: "Deny",
    });
    await store(broker, "root", "secret", { KEYS: "order", DELAY: "9" });
    assert.match(textOf(await broker.ask(signed("root", query(SystemTopic.SCHEDULE, "order")))), /hush/);
    assert.equal(await broker.codeOf(signed("eve", query(SystemTopic.SCHEDULE, "order"))), 16);
  }));

test("a body that imitates a record does not open the messages behind it", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", ...RIGHTS);
    await store(broker, "eve", "mine", {}, overhangingRecord("mine"));
    await store(broker, "root", "secret", {}, Buffer.from("hush".repeat(400)));
    const fields = { offset: String(FIRST_BODY_OFFSET), group: "g", delayLevel: "0" };
    for (const code of [RequestCode.VIEW_MESSAGE_BY_ID, RequestCode.CONSUMER_SEND_MSG_BACK]) {
      const answer = await broker.ask(signed("eve", { code, fields }));
      assert.doesNotMatch(textOf(answer), /hush/);
      assert.equal(answer.code, 16);
    }
  }));

test("a body that imitates a half message does not end the transaction of another topic", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", ...RIGHTS);
    await broker.addUser("alice", allow("Topic:secret", "Pub"));
    const properties = propertiesOf({ REAL_TOPIC: "mine", REAL_QID: "0", PGROUP: "pg" });
    await store(broker, "eve", "mine", {}, imitatedRecord(SystemTopic.TRANS_HALF, properties));
    const msgId = await store(broker, "alice", "secret", { TRAN_MSG: "true", PGROUP: "pg" });
    assert.equal(await broker.codeOf(signed("eve", rollback(FIRST_BODY_OFFSET))), 16);
    // Brokers forward the decisions of gRPC clients as a super user.
    assert.equal(await broker.codeOf(signed("root", rollback(FIRST_BODY_OFFSET))), 1);
    assert.equal(
      await broker.codeOf(signed("alice", rollback(parseOffsetMessageId(msgId)!.physicalOffset))),
      0,
    );
  }));

test("a producer may end a transaction whose half message is not flushed yet", () =>
  withBroker([...CLOSED, "flushDiskType=SYNC_FLUSH"], async (broker) => {
    await broker.addUser("alice", ...RIGHTS);
    await broker.asRoot(RequestCode.UPDATE_AND_CREATE_TOPIC, {
      topic: "mine",
      defaultTopic: "TBW102",
      readQueueNums: "1",
      writeQueueNums: "1",
      perm: "6",
      topicFilterType: "SINGLE_TAG",
    });
    await store(broker, "alice", "mine", { TRAN_MSG: "true", PGROUP: "pg", WAIT: "false" });
    assert.equal(await broker.codeOf(signed("alice", rollback(0))), 0);
  }));

test("a recall cancels only messages of its own topic", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await broker.addUser("eve", ...RIGHTS);
    const due = { TIMER_DELIVER_MS: String(broker.clock.nowMs() + 3000) };
    for (const key of ["A", "B"]) await store(broker, "root", "secret", { ...due, UNIQ_KEY: key });
    for (const key of ["A", "secret+B"]) {
      await store(broker, "eve", "mine", { ...due, TIMER_DEL_UNIQKEY: key });
    }
    await store(broker, "root", "later", { TIMER_DELAY_SEC: "5" });
    const countOf = async (topic: string) => {
      const request = { code: RequestCode.GET_MAX_OFFSET, fields: { topic, queueId: "0" } };
      return Number((await broker.ask(signed("root", request))).fields!.offset);
    };
    await eventually(async () => (broker.clock.advance(500), await countOf("later") === 1));
    assert.equal(await countOf("secret"), 2);
  }));

test("a half message can't pose as the copy of another topic's transaction", () =>
  withBroker([...CLOSED, "transactionTimeOut=100", "transactionCheckInterval=1000"], async (broker) => {
    await broker.addUser("eve", ...RIGHTS);
    /** Returns the connection of a producer that has been checked twice. */
    const begin = async (user: string, topic: string, properties: Fields) => {
      const connection = new MemoryConnection();
      const body = encodeJson({ clientID: user, producerDataSet: [{ groupName: properties.PGROUP }] });
      await broker.ask(signed(user, { code: RequestCode.HEART_BEAT, body }), connection);
      await store(broker, user, topic, { TRAN_MSG: "true", ...properties });
      await eventually(async () => (broker.clock.advance(500), connection.notifications.length >= 2));
      return connection;
    };
    const { code, fields } = rollback(0);
    const commit = { code, fields: { ...fields, commitOrRollback: String(SysFlag.TRANSACTION_COMMIT) } };
    await begin("root", "secret", { PGROUP: "pg" });
    const eve = await begin("eve", "mine", { PGROUP: "eve", TRAN_PREPARED_QUEUE_OFFSET: "0" });
    const own = { ...fields, ...eve.notifications.at(-1)!.fields, producerGroup: "eve" };
    assert.equal(await broker.codeOf(signed("eve", { code, fields: own })), 0);
    assert.equal(await broker.codeOf(signed("root", commit)), 0);
    const count = { code: RequestCode.GET_MAX_OFFSET, fields: { topic: "secret", queueId: "0" } };
    assert.equal((await broker.ask(signed("root", count))).fields!.offset, "1");
  }));

test("a reply, which needs no right, is not stored as an inner batch", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve");
    const forged = { f: String(SysFlag.INNER_BATCH), i: propertiesOf({ INNER_NUM: "9", INNER_BASE: "0" }) };
    const reply = { ...send("DefaultCluster_REPLY_TOPIC", forged), code: RequestCode.SEND_REPLY_MESSAGE_V2 };
    const { code, fields } = await broker.ask(signed("eve", reply));
    assert.deepEqual([code, fields!.queueOffset], [13, undefined]);
  }));

test("only a super user names the master to which a slave sends its signed requests", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", allow("*", "All"));
    const code = RequestCode.EXCHANGE_BROKER_HA_INFO;
    const fields = { masterHaAddress: "127.0.0.1:0", masterAddress: "127.0.0.1:0" };
    assert.equal(await broker.codeOf(signed("eve", { code, fields })), 16);
    assert.equal(await broker.codeOf(signed("eve", { code })), 0);
  }));
