// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  escaping,
  sendRequestOf,
} from "../../../../../src/broker/replication/acting_master/escape_message.ts";
import { TIMER_TOPIC } from "../../../../../src/broker/schedule/timer_request.ts";
import { HALF_TOPIC } from "../../../../../src/broker/transactions/half.ts";
import { encodeProperties, parseProperties } from "../../../../../src/protocol/message/properties.ts";
import { SysFlag } from "../../../../../src/protocol/message/sys_flag.ts";
import type { MessageDraft } from "../../../../../src/store/types.ts";
import { draft } from "../../../../harness/store.ts";

const REVIVE = "rmq_sys_REVIVE_LOG_C";

function messageOf(topic: string, properties: Record<string, string>, more: Partial<MessageDraft> = {}) {
  const propertyMap = new Map(Object.entries(properties));
  const made = {
    ...draft(topic, "body", { queueId: 3 }),
    ...more,
    propertyMap,
    properties: encodeProperties(propertyMap),
  };
  const { properties: text, ...message } = escaping(made, REVIVE);
  return { ...message, properties: Object.fromEntries(parseProperties(text)) };
}

test("a delayed message loses its delay and transaction properties", () => {
  const { properties, topic, queueId, sysFlag } = messageOf("T", {
    KEYS: "k",
    DELAY: "3",
    REAL_TOPIC: "T",
    REAL_QID: "1",
    TRAN_MSG: "true",
    TIMER_DELAY_MS: "5",
    TIMER_OUT_MS: "1000",
    INNER_MULTI_QUEUE_OFFSET: "7",
  }, { sysFlag: SysFlag.COMPRESSED | SysFlag.TRANSACTION_COMMIT });
  assert.deepEqual(properties, { KEYS: "k", TIMER_OUT_MS: "1000" });
  assert.equal(topic, "T");
  assert.equal(queueId, undefined);
  assert.equal(sysFlag, SysFlag.COMPRESSED);
});

test("a half message is sent to its real topic as a half message", () => {
  const message = messageOf(HALF_TOPIC, {
    REAL_TOPIC: "T",
    REAL_QID: "1",
    PGROUP: "p",
    TRAN_MSG: "true",
    UNIQ_KEY: "u",
    TRAN_PREPARED_QUEUE_OFFSET: "4",
  });
  assert.equal(message.topic, "T");
  assert.equal(message.group, "p");
  assert.equal(message.sysFlag, SysFlag.TRANSACTION_PREPARED);
  assert.deepEqual(message.properties, { PGROUP: "p", TRAN_MSG: "true", UNIQ_KEY: "u" });
});

test("a timed message keeps its delivery time and sticks to one broker per topic", () => {
  const message = messageOf(TIMER_TOPIC, {
    REAL_TOPIC: "T",
    REAL_QID: "1",
    TIMER_OUT_MS: "5000",
    TIMER_DELAY_SEC: "6",
    TIMER_ROLL_TIMES: "1",
    TIMER_ENQUEUE_MS: "1",
    TIMER_DEQUEUE_MS: "2",
    TIMER_DEL_UNIQKEY: "x",
  });
  assert.equal(message.topic, "T");
  assert.equal(message.affinityKey, "T");
  assert.deepEqual(message.properties, {
    TIMER_ROLL_TIMES: "1",
    TIMER_DEL_UNIQKEY: "x",
    TIMER_DELIVER_MS: "5001",
  });
});

test("checkpoints and acks keep their queue, time and affinity", () => {
  const properties = {
    TIMER_DELIVER_MS: "9",
    TIMER_OUT_MS: "8",
    TAGS: "ck",
    UNIQ_KEY: "T@0@5@g@1@broker-a@ck",
  };
  const message = messageOf(REVIVE, properties);
  assert.equal(message.queueId, 3);
  assert.equal(message.affinityKey, "T");
  assert.deepEqual(message.properties, properties);
  assert.equal(messageOf(REVIVE, { UNIQ_KEY: "%RETRY%g_T@0@5@g@1@broker-a@ack" }).affinityKey, "T");
  assert.equal(messageOf(REVIVE, { UNIQ_KEY: "anything" }).affinityKey, REVIVE);
});

test("a retry topic falls back to the route of its original topic", () => {
  assert.deepEqual(messageOf("%RETRY%g", { RETRY_TOPIC: "T" }).fallbackTopics, ["T"]);
  assert.deepEqual(messageOf("T", { RETRY_TOPIC: "U" }).fallbackTopics, []);
});

test("the send request keeps the message's fields and prevents dead-lettering", () => {
  const made = { ...draft("%RETRY%g", "body"), reconsumeTimes: 20, flag: 5 };
  const request = sendRequestOf(made, escaping(made, REVIVE), 2, "inner");
  assert.equal(request.producerGroup, "inner");
  assert.equal(request.queueId, 2);
  assert.equal(request.reconsumeTimes, 20);
  assert.equal(request.maxReconsumeTimes, 0x7fffffff);
  assert.equal(request.flag, 5);
  assert.equal(request.bornTimestamp, made.bornTimestampMs);
});

test("only a retry topic with another original falls back, and a key without a group names no topic", () => {
  const fallbacks = [
    messageOf("%RETRY%g", {}),
    messageOf("%RETRY%g", { RETRY_TOPIC: "%RETRY%g" }),
    messageOf(REVIVE, {}),
    messageOf(HALF_TOPIC, {}),
  ];
  assert.deepEqual(fallbacks.flatMap(({ fallbackTopics }) => fallbackTopics), []);
  assert.deepEqual(
    messageOf(TIMER_TOPIC, { REAL_TOPIC: "%RETRY%g", RETRY_TOPIC: "T", PGROUP: "p" }).fallbackTopics,
    ["T"],
  );
  assert.equal(messageOf(HALF_TOPIC, { REAL_TOPIC: "T" }).properties.TRAN_MSG, "true");
});

test("a forwarded message is a single ordinary one of its own producer group", () => {
  const propertyMap = new Map([["PGROUP", "p"]]);
  const made = { ...draft("T", "body"), propertyMap };
  const { producerGroup, batch, unitMode } = sendRequestOf(made, escaping(made, REVIVE), 2, "inner");
  assert.deepEqual([producerGroup, batch, unitMode], ["p", false, false]);
});
