// SPDX-License-Identifier: Apache-2.0
/** The retentions that tiered storage goes by follow every table that they are derived from. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultRetentionMs, TopicRetentions } from "../../../../src/broker/retention/rules.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { liteQueueOf } from "../../../../src/protocol/lite.ts";
import { BrokerParts } from "../../../harness/broker_parts.ts";

const HOUR_MS = 3_600_000;

test("a change of a group, a topic or the offsets shows at once", async () => {
  await using cleanup = new AsyncDisposableStack();
  const parts = cleanup.adopt(await BrokerParts.open(), (opened) => opened.close());
  const { topics, groups, offsets } = parts;
  const rules = new TopicRetentions({ topics, groups, offsets, defaultMs: () => 72 * HOUR_MS });
  const hours = () => Object.fromEntries([...rules.all()].map(([topic, ms]) => [topic, ms / HOUR_MS]));
  const keepLetters = (time: string) =>
    groups.update({ ...groupConfig("G"), attributes: new Map([["+dlq.reserve.time", time]]) });
  for (const topic of ["T", "%RETRY%G", "%RETRY%G_T"]) parts.createTopic(topic);
  assert.deepEqual([hours(), rules.longestMs()], [{}, 0]);

  keepLetters("1");
  assert.deepEqual([hours(), rules.longestMs()], [{ "%DLQ%G": 1 }, HOUR_MS]);
  keepLetters("100");
  assert.deepEqual([hours(), rules.longestMs()], [{ "%DLQ%G": 100, "%RETRY%G": 100 }, 100 * HOUR_MS]);
  topics.update(topicConfig("T", { attributes: new Map([["+reserve.time", "200"]]) }));
  assert.deepEqual(hours(), { "T": 200, "%DLQ%G": 100, "%RETRY%G": 100 });
  offsets.commit("G", "T", 0, 0);
  assert.deepEqual(hours(), { "T": 200, "%DLQ%G": 100, "%RETRY%G": 200, "%RETRY%G_T": 200 });
  assert.equal(rules.msOf("%RETRY%G"), undefined, "a retry of another topic must not be hidden");

  const before = rules.all();
  offsets.commit("G", "other", 0, 0);
  assert.equal(rules.all(), before);
});

/** Rules on tables that a test fills, without the checks that keep such attributes from a broker's. */
function rulesOf(ofTopics: Record<string, Record<string, string>>, letterHours: string, defaultHours = 72) {
  const table = new Map(
    Object.entries(ofTopics).map((
      [name, attributes],
    ) => [name, topicConfig(name, { attributes: new Map(Object.entries(attributes)) })]),
  );
  const groups = new Map([["G", {
    ...groupConfig("G"),
    attributes: new Map([["dlq.reserve.time", letterHours]]),
  }]]);
  const reads = { count: 0 };
  const rules = new TopicRetentions({
    topics: { table, dataVersion: {} },
    groups: { table: { groups }, dataVersion: {}, get: (name: string) => groups.get(name) },
    offsets: { groupsOf: () => (reads.count++, ["G"]), topicsOf: () => ["U", "%RETRY%G_U", "%RETRY%H_U"] },
    defaultMs: () => defaultHours * HOUR_MS,
  } as never);
  return { rules, reads };
}

test("a lite topic has its parent's retention, and compacted and internal topics have none", () => {
  const kept = { "reserve.time": "5" };
  const { rules } = rulesOf({
    "T": kept,
    "C": { ...kept, "cleanup.policy": "COMPACTION" },
    "SCHEDULE_TOPIC_XXXX": kept,
  }, "1");
  const topics = [
    "T",
    liteQueueOf("T", "x"),
    liteQueueOf("U", "x"),
    "%LMQ%T",
    "C",
    "SCHEDULE_TOPIC_XXXX",
    "%DLQ%H",
  ];
  assert.deepEqual(topics.filter((topic) => rules.keptMsOf(topic) !== undefined), topics.slice(0, 2));
  assert.deepEqual([[...rules.all().keys()], rules.longestMs()], [["T", "%DLQ%G"], 5 * HOUR_MS]);
  assert.deepEqual(
    ["T", "%RETRY%G", "%DLQ%G", "SCHEDULE_TOPIC_XXXX"].map((topic) => rules.isDelivered(topic)),
    [true, true, false, false],
  );
});

test("retry topics are kept only where the default is too short, and that is worked out once", () => {
  const topics = {
    "T": { "reserve.time": "72" },
    "U": {},
    "%RETRY%G": {},
    "%RETRY%G_T": {},
    "%RETRY%G_U": {},
    "%RETRY%H_U": {},
  };
  assert.deepEqual([...rulesOf(topics, "72").rules.all().keys()], ["T", "%DLQ%G"]);
  const { rules, reads } = rulesOf(topics, "100", 71);
  const hours = () => Object.keys(topics).map((topic) => (rules.keptMsOf(topic) ?? 0) / HOUR_MS);
  assert.deepEqual([hours(), hours(), reads.count], [[72, 0, 100, 72, 100, 0], [72, 0, 100, 72, 100, 0], 2]);
});

test("the default is the longer of the log's time and that of tiered storage", () => {
  const hoursWith = (tierHours?: number) =>
    defaultRetentionMs(
      { fileReservedHours: 72, tiers: tierHours && { retentionMs: tierHours * HOUR_MS } } as never,
    ) / HOUR_MS;
  assert.deepEqual([hoursWith(), hoursWith(1), hoursWith(100)], [72, 72, 100]);
});
