// SPDX-License-Identifier: Apache-2.0
/** Retries, dead letters and the broker's own records are guarded like the messages that they hold. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { MAY_CONSUME, onMessage } from "../../../src/access/copies.ts";
import { RuleSet } from "../../../src/access/users/rules.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { encodeProperties, parseProperties } from "../../../src/protocol/message/properties.ts";
import { decodeRecords } from "../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import {
  allow,
  CLOSED,
  type ClosedBroker,
  deny,
  pop,
  pull,
  send,
  signed,
  withBroker,
} from "./closed_broker.ts";

const TEAM_A = [allow("Topic:qa", "Pub", "Sub"), allow("Group:JMS*", "Sub")];
const ALL_BUT_B = [allow("*", "Get", "Sub"), deny("Topic:b", "All")];
const RETRIES_OF_QB = "%RETRY%JMS_qb_qb";

const propertiesOf = (properties: Fields) => encodeProperties(new Map(Object.entries(properties)));
const copyTo = (topic: string, properties: Fields) =>
  send(topic, { i: propertiesOf({ KEYS: "k", ...properties }) }, Buffer.from("hush"));
const view = (offset: string) => ({ code: RequestCode.VIEW_MESSAGE_BY_ID, fields: { offset } });
const sendBack = (group: string, offset: string) => ({
  code: RequestCode.CONSUMER_SEND_MSG_BACK,
  fields: { group, offset, delayLevel: "-1" },
});

function query(topic: string) {
  const fields = { topic, key: "k", maxNum: "9", beginTimestamp: "0", endTimestamp: String(2 ** 52) };
  return { code: RequestCode.QUERY_MESSAGE, fields };
}

/** @returns the offset in the log */
async function store(broker: ClosedBroker, topic: string, properties: Fields = {}): Promise<string> {
  const answer = await broker.ask(signed("root", copyTo(topic, properties)));
  assert.equal(answer.code, 0, answer.remark);
  return String(parseOffsetMessageId(answer.fields!.msgId)!.physicalOffset);
}

async function shows(broker: ClosedBroker, user: string, request: OutgoingRequest): Promise<boolean> {
  const answer = await broker.ask(signed(user, request));
  const isShown = Buffer.from(bodyBytes(answer)).includes("hush");
  assert.equal(answer.code, isShown ? 0 : 16, answer.remark);
  return isShown;
}

test("a pattern on groups does not open the retries of another team's queue", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await broker.addUser("a", ...TEAM_A);
    await broker.addUser("b", allow("Topic:qb", "Sub"), allow("Group:JMS_qb", "Sub"));
    const own = await store(broker, "qa");
    await store(broker, "qb");
    const offset = await store(broker, RETRIES_OF_QB, { ORIGIN_GROUP: "JMS_qb" });
    for (const group of ["JMS_qb_qb", "JMS_qb", "JMS_qa"]) {
      assert.equal(await shows(broker, "a", pull(group, RETRIES_OF_QB)), false, group);
      assert.equal(await shows(broker, "a", pop(group, RETRIES_OF_QB)), false, group);
    }
    for (const read of [query(RETRIES_OF_QB), view(offset), sendBack("JMS_qb_qb", offset)]) {
      assert.equal(await shows(broker, "a", read), false);
    }
    assert.ok(await shows(broker, "b", pull("JMS_qb", RETRIES_OF_QB)));

    const skip = { consumerGroup: "JMS_qb", topic: RETRIES_OF_QB, queueId: "0", commitOffset: "1" };
    const connection = new MemoryConnection();
    assert.equal(await broker.codeOf(signed("a", send("qa")), connection), 0);
    for (
      const write of [
        copyTo(RETRIES_OF_QB, {}),
        copyTo(RETRIES_OF_QB, { RETRY_TOPIC: "qa" }),
        copyTo(RETRIES_OF_QB, { ORIGIN_GROUP: "JMS_qb" }),
        copyTo("%RETRY%JMS_qa", { RETRY_TOPIC: "qb" }),
        sendBack("JMS_qb_qb", own),
        {
          code: RequestCode.CONSUMER_SEND_MSG_BACK,
          fields: { ...sendBack("JMS_qa", "-1").fields, originTopic: "qb", queueId: "0", queueOffset: "0" },
        },
        { code: RequestCode.UPDATE_CONSUMER_OFFSET, fields: skip },
      ]
    ) assert.equal(await broker.codeOf(signed("a", write), connection), 16, JSON.stringify(write.fields));
  }));

test("a denied topic is not readable through its retries and dead letters", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await broker.addUser("eve", ...ALL_BUT_B);
    for (const [topic, isShown] of [["a", true], ["b", false]] as const) {
      const group = `of-${topic}`;
      // What a producer claims about the origin does not count.
      const original = await store(broker, topic, { RETRY_TOPIC: isShown ? "b" : "a" });
      assert.equal(await broker.codeOf(signed("root", sendBack(group, original))), 0);
      const retry = await store(broker, `%RETRY%${group}`, { RETRY_TOPIC: topic });
      const waiting = await store(broker, `%RETRY%${group}`, { RETRY_TOPIC: topic, DELAY: "9" });
      const copies = [`%RETRY%${group}`, `%DLQ%${group}`];
      const reads = copies.flatMap((copy) => [pull(group, copy), pop("reader", copy), query(copy)]);
      for (const read of [...reads, view(retry), view(waiting)]) {
        assert.equal(await shows(broker, "eve", read), isShown, JSON.stringify(read.fields));
      }
    }
  }));

test("a retry that its consumer may not read becomes a dead letter, and holds up no other", () =>
  withBroker(CLOSED, async (broker) => {
    await broker.addUser("eve", ...ALL_BUT_B);
    for (const topic of ["b", "a", "b", "a"]) await store(broker, "%RETRY%g", { RETRY_TOPIC: topic });
    const member = new MemoryConnection();
    const body = encodeJson({ clientID: "c", consumerDataSet: [{ groupName: "g" }] });
    await broker.ask(signed("eve", { code: RequestCode.HEART_BEAT, body }), member);
    const read = async (user: string, topic: string, queueOffset: string, maxMsgNums: string) => {
      const { code, fields } = pull("g", topic);
      const answer = await broker.ask(
        signed(user, { code, fields: { ...fields, queueOffset, maxMsgNums } }),
        member,
      );
      const origins = decodeRecords([bodyBytes(answer)]).map(({ properties }) =>
        parseProperties(properties).get("RETRY_TOPIC")
      );
      return [answer.code, answer.fields?.nextBeginOffset, ...origins];
    };
    assert.equal(await shows(broker, "eve", pull("g", "%RETRY%g")), false, "a tool changes nothing");
    assert.deepEqual(await read("eve", "%RETRY%g", "0", "1"), [20, "1"]);
    assert.deepEqual(await read("eve", "%RETRY%g", "1", "9"), [0, "4", "a", "a"]);
    assert.equal(await shows(broker, "eve", pull("g", "%DLQ%g")), false);
    assert.deepEqual(await read("root", "%DLQ%g", "0", "9"), [0, "2", "b", "b"]);
  }));

test("a forbidden dead letter holds up no other, and stays for those who may read it", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await broker.addUser("eve", ...ALL_BUT_B);
    for (const topic of ["b", "a", "b", "a"]) await store(broker, "%DLQ%g", { RETRY_TOPIC: topic });
    const read = async (user: string, { code, fields }: OutgoingRequest, maxMsgNums = "9") => {
      const answer = await broker.ask(signed(user, { code, fields: { ...fields, maxMsgNums } }));
      const offsets = decodeRecords([bodyBytes(answer)]).map(({ queueOffset }) => queueOffset);
      return [answer.code, answer.fields?.nextBeginOffset ?? answer.fields?.msgOffsetInfo, offsets];
    };
    for (const code of [RequestCode.PULL_MESSAGE, RequestCode.LITE_PULL_MESSAGE]) {
      const request = { ...pull("g", "%DLQ%g"), code };
      assert.deepEqual(await read("eve", request, "1"), [20, "1", []]);
      assert.deepEqual(await read("eve", request), [0, "4", [1, 3]]);
      assert.deepEqual(await read("root", request), [0, "4", [0, 1, 2, 3]]);
    }
    assert.deepEqual(await read("eve", pop("reader", "%DLQ%g")), [0, "0 0 1,3", [1, 3]]);
  }));

test("a consumer needs no further right for its own retries", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await store(broker, "service");
    for (const [group, topic] of [["order_service", "events"], ["_g", "events"], ["ns%g", "ns%events"]]) {
      await broker.addUser(group, allow(`Topic:${topic}`, "Sub"), allow(`Group:${group}`, "Sub"));
      const offset = await store(broker, topic);
      const commit = { consumerGroup: group, topic, queueId: "0", commitOffset: "0" };
      assert.ok(await shows(broker, group, pull(group, topic)));
      for (
        const request of [
          { code: RequestCode.UPDATE_CONSUMER_OFFSET, fields: commit },
          sendBack(group, offset),
          copyTo(`%RETRY%${group}`, { RETRY_TOPIC: "events" }),
          pull(group, `%RETRY%${group}`),
        ]
      ) assert.equal((await broker.ask(signed(group, request))).code, 0, JSON.stringify(request.fields));
    }
  }));

test("no pattern shows the records of internal topics, whatever topic they name", () => {
  const rules = new RuleSet([allow("*", "All"), allow("Topic:rmq_sys_*", "All")]);
  for (
    const topic of [
      "rmq_sys_mqtt~journal",
      "rmq_sys_jms~commits",
      "rmq_sys_delivery~state",
      "rmq_sys_REVIVE_LOG_c",
    ]
  ) {
    const message = { topic, properties: propertiesOf({ REAL_TOPIC: "a" }) };
    const [need] = onMessage(message, ["Sub", "Get"], MAY_CONSUME);
    assert.equal(rules.deciding(need, undefined), undefined, topic);
  }
});

test("a reply is stored only for a user who may send to the reply topic", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    const topic = "DefaultCluster_REPLY_TOPIC";
    await broker.addUser("eve");
    await broker.addUser("server", allow(`Topic:${topic}`, "Pub"));
    const reply = { ...send(topic), code: RequestCode.SEND_REPLY_MESSAGE_V2 };
    const count = { code: RequestCode.GET_MAX_OFFSET, fields: { topic, queueId: "0" } };
    for (const [user, storedCount] of [["eve", "0"], ["server", "1"]]) {
      await broker.ask(signed(user, reply));
      assert.equal((await broker.ask(signed("root", count))).fields!.offset, storedCount);
    }
  }));
