// SPDX-License-Identifier: Apache-2.0
/** The rights on a stored message, by where it lies and where it came from. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { type Need, SUPER_USER } from "../../../src/access/access.ts";
import {
  type ConsumesTopic,
  MAY_CONSUME,
  onMessage,
  onMessagesOf,
  onMqttTopic,
  onPoppedFrom,
  onRecords,
  onSending,
} from "../../../src/access/copies.ts";
import { mirrorNeeds } from "../../../src/access/gate/mirror_needs.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { fields, recordBytes } from "../store/parts.ts";

/** The group `g` pops `t`, and `ns%g` consumes `ns%t`. */
const consumes: ConsumesTopic = (group, topic) => ["g t", "ns%g ns%t"].includes(`${group} ${topic}`);
const messageIn = (topic: string, properties: Fields = {}) => ({
  topic,
  properties: encodeProperties(Object.entries(properties)),
});
const recordIn = (topic: string, properties: Fields = {}) =>
  recordBytes(fields("body", messageIn(topic, properties)));
const textOf = (needs: readonly Need[]) =>
  needs.map(({ type, name, actions, mqtt }) => `${actions.join("|")} ${type}:${mqtt?.topic ?? name}`).join(
    ", ",
  );

test("a copy needs the right on the topic that it came from, as far as its properties tell", () => {
  const cases: [topic: string, properties: Fields, needs: string][] = [
    ["t", { REAL_TOPIC: "u", RETRY_TOPIC: "u", ORIGIN_GROUP: "h" }, "Sub Topic:t"],
    ["SCHEDULE_TOPIC_XXXX", { REAL_TOPIC: "t" }, "Sub Topic:t"],
    ["SCHEDULE_TOPIC_XXXX", {}, "Sub Topic:SCHEDULE_TOPIC_XXXX"],
    ["SCHEDULE_TOPIC_XXXX", { REAL_TOPIC: "%RETRY%g", RETRY_TOPIC: "t" }, "Sub Group:g, Sub Topic:t"],
    ["%RETRY%g", {}, "Sub Group:g"],
    ["%RETRY%g", { ORIGIN_GROUP: "h", RETRY_TOPIC: "t" }, "Sub Group:g, Sub Topic:t"],
    ["%RETRY%g_t", {}, "Sub Group:g_t, Sub Topic:t"],
    ["%RETRY%g_u", {}, "Sub Group:g_u"],
    ["%RETRY%g_t", { ORIGIN_GROUP: "g", RETRY_TOPIC: "u" }, "Sub Topic:t, Sub Group:g"],
    [
      "%RETRY%g+%DLQ%h",
      { ORIGIN_GROUP: "g", RETRY_TOPIC: "u" },
      "Sub Topic:%DLQ%h, Sub Group:g, Sub Topic:u",
    ],
    ["%DLQ%g", { RETRY_TOPIC: "%RETRY%g+t" }, "Sub Topic:%DLQ%g, Sub Topic:t"],
    ["%DLQ%g_t", {}, "Sub Topic:%DLQ%g_t"],
  ];
  for (const [topic, properties, needs] of cases) {
    assert.equal(
      textOf(onMessage(messageIn(topic, properties), ["Sub"], consumes)),
      needs,
      JSON.stringify([topic, properties]),
    );
  }
  assert.deepEqual(onMessage(messageIn("rmq_sys_delivery~state"), ["Sub"], consumes), [SUPER_USER]);
});

test("a retry's topic gets its group's namespace only if it has none, and the group consumes it there", () => {
  const originOf = (group: string, RETRY_TOPIC: string, known = consumes) =>
    onMessage(messageIn(`%RETRY%${group}`, { RETRY_TOPIC }), ["Sub"], known)[1].name;
  assert.deepEqual(
    [
      originOf("ns%g", "t"),
      originOf("ns%g", "u"),
      originOf("ns%g", "other%t", MAY_CONSUME),
      originOf("%ns%g", "t", MAY_CONSUME),
      originOf("g", "t", MAY_CONSUME),
    ],
    ["ns%t", "u", "other%t", "t", "t"],
  );
});

test("a server that knows no offsets asks for every topic that a retry topic's name could hold", () => {
  const poppedFrom = (topic: string) => onPoppedFrom(topic, ["Sub"], MAY_CONSUME).map(({ name }) => name);
  assert.deepEqual([poppedFrom("%RETRY%a_b+c"), poppedFrom("my_long_topic")], [["b+c", "c"], []]);
  assert.equal(poppedFrom(`%RETRY%${"_".repeat(5000)}`).length, 255 - "%RETRY%".length);
});

test("Get shows the messages of an application's topic, but not those of an internal one", () => {
  assert.equal(
    textOf(["t", "SCHEDULE_TOPIC_XXXX"].map((topic) => onMessagesOf(topic, ["Get", "Update"]))),
    "Get|Update Topic:t, Sub|Update Topic:SCHEDULE_TOPIC_XXXX",
  );
});

test("a send needs Pub on the MQTT topic that it states, and a retry the right to consume its origin", () => {
  const sending = (topic: string, properties?: Fields) =>
    textOf(onSending(messageIn(topic, properties), consumes));
  assert.equal(sending("t", { RETRY_TOPIC: "u" }), "Pub Topic:t");
  assert.equal(sending("t", { INNER_MQTT_TOPIC: "u/a" }), "Pub Topic:t, Pub Topic:u/a");
  assert.equal(onMqttTopic("u/a").name, "u");
  assert.equal(
    sending("%RETRY%g_t", { RETRY_TOPIC: "u" }),
    "Sub Group:g_t, Pub|Sub Topic:t, Sub|Sub Group:g_t, Pub|Sub Topic:u",
  );
});

test("each record of a response counts, also one whose body is damaged", () => {
  const records = ["t", "u"].map((RETRY_TOPIC) => recordIn("%RETRY%g", { RETRY_TOPIC }));
  records[1][records[1].indexOf("body")]++;
  assert.equal(
    textOf(onRecords([Buffer.concat(records)], ["Sub"], consumes)),
    "Sub Group:g, Sub Topic:t, Sub Group:g, Sub Topic:u",
  );
});

test("mirrored records need what their sends would, each right once", () => {
  const appending = (topic: string, ...records: Buffer[]) =>
    textOf(
      mirrorNeeds("c", consumes).APPEND_MIRRORED!(
        { topic },
        records.length > 0 ? Buffer.concat(records) : null,
      ).slice(1),
    );
  const waiting = (REAL_TOPIC: string) => recordIn("SCHEDULE_TOPIC_XXXX", { REAL_TOPIC });
  const damaged = waiting("v");
  damaged[damaged.indexOf("body")]++;
  assert.equal(appending("t", recordIn("t")), "Pub Topic:t");
  assert.equal(
    appending(
      "t",
      ...["t/a", "t/b", "t/a"].map((INNER_MQTT_TOPIC) =>
        recordIn("t", { INNER_MQTT_TOPIC, REAL_TOPIC: "u" })
      ),
    ),
    "Pub Topic:t, Pub Topic:t, Pub Topic:t/a, Pub Topic:t/b",
  );
  assert.equal(
    appending("SCHEDULE_TOPIC_XXXX", waiting("t"), waiting("u"), waiting("t"), damaged),
    "Pub Topic:t, Pub Topic:u, Pub Topic:v",
  );
  assert.equal(
    appending("SCHEDULE_TOPIC_XXXX", recordIn("SCHEDULE_TOPIC_XXXX")),
    "Pub Topic:SCHEDULE_TOPIC_XXXX",
  );
  assert.deepEqual([
    appending("SCHEDULE_TOPIC_XXXX"),
    appending("SCHEDULE_TOPIC_XXXX", Buffer.from("no record")),
  ], ["", ""]);
});
