// SPDX-License-Identifier: Apache-2.0
/** The topics without read permission that a master names in each answer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClosedTopics } from "../../../../src/mqtt/cluster/closed_topics.ts";
import { type TopicConfig, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";

const closed = (name: string) => topicConfig(name, { perm: 2 });

function closedAmong(...configs: TopicConfig[]) {
  const table = new Map(configs.map((config) => [config.topicName, config]));
  const listeners: ((changed: TopicConfig[]) => void)[] = [];
  const topics = {
    table,
    get: (name: string) => table.get(name),
    onChange: (listener: never) => listeners.push(listener),
  };
  const closedTopics = new ClosedTopics({ topics } as never);
  const change = (...changed: TopicConfig[]) => {
    for (const config of changed) table.set(config.topicName, config);
    for (const listener of listeners) listener(changed);
  };
  return { names: () => [...closedTopics.names], table, listeners, change };
}

test("a topic of users is named from when it is closed until it is opened or deleted", () => {
  const { names, table, listeners, change } = closedAmong(
    topicConfig("open"),
    ...["a", "b", "%DLQ%G", "SCHEDULE_TOPIC_XXXX"].map(closed),
  );
  assert.deepEqual(names(), ["a", "b"]);
  change(topicConfig("a"), closed("open"));
  assert.deepEqual(names(), ["b", "open"]);
  table.delete("b");
  change();
  assert.deepEqual([names(), listeners.length], [["open"], 1]);
});

test("an answer names at most a thousand", () => {
  assert.equal(
    closedAmong(...Array.from({ length: 1001 }, (_, at) => closed(`T${at}`))).names().length,
    1000,
  );
});
