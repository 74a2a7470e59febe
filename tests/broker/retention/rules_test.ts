// SPDX-License-Identifier: Apache-2.0
/** The retentions that tiered storage goes by follow every table that they are derived from. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TopicRetentions } from "../../../src/broker/retention/rules.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { BrokerParts } from "../../harness/broker_parts.ts";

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
