// SPDX-License-Identifier: Apache-2.0
/** Fetching the older keys of compacted topics, with the test as peer and store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  compactedQueues,
  fetchCompacted,
  lacksCompacted,
  restoreCompacted,
} from "../../../../../src/broker/replication/tables/compacted_copy.ts";
import { topicConfig } from "../../../../../src/protocol/bodies/topic_config.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const gapOf = (topic: string, queueId = 0) => ({ topic, queueId, fromOffset: 0, endOffset: 5 });
const topics = new Map([
  ["T", topicConfig("T", { readQueueNums: 1, writeQueueNums: 2 })],
  ["closed", topicConfig("closed", { readQueueNums: 1, writeQueueNums: 0, perm: 2 })],
  ["plain", topicConfig("plain")],
]);

/** Each pull takes a millisecond, and gives one record of half a megabyte. */
function newCopy(
  gaps: ReturnType<typeof gapOf>[],
  { peerEnd = 9, ownEnd = 1, minPhysicalOffset = 100 } = {},
) {
  const clock = new ManualClock();
  const events: string[] = [];
  const fill = async ({ topic, fromOffset }: typeof gaps[0], part: unknown[], endOffset: number) =>
    void events.push(`${topic} ${fromOffset}-${endOffset}: ${part.length}`);
  const store = {
    minPhysicalOffset,
    compacted: { topics: () => ["T", "closed", "deleted"], gaps: () => gaps, fill },
    maxOffset: () => ownEnd,
    startQueueAt: (...start: unknown[]) => events.push(`start ${start.join(" ")}`),
  };
  const peer = {
    maxOffset: async () => peerEnd,
    async pull(topic: string, _: number, offset: number) {
      if (topic === "closed") throw new Error("no permission");
      clock.advance(1);
      return { records: { length: 1 << 19 }, nextBeginOffset: Math.min(offset + 1, peerEnd) };
    },
  };
  return { clock, events, store: store as never, peer: peer as never };
}

test("a gap is filled in parts of a megabyte, until its end, the peer's end or the time limit", async () => {
  const filled = async (peerEnd: number, limitMs?: number) => {
    const { peer, store, clock, events } = newCopy([gapOf("T")], { peerEnd });
    clock.advance(50);
    await fetchCompacted(peer, store, clock, limitMs);
    return events;
  };
  assert.deepEqual(await filled(9), ["T 0-2: 2", "T 2-4: 2", "T 4-5: 1"]);
  assert.deepEqual([await filled(3), await filled(9, 3)], Array(2).fill(["T 0-2: 2", "T 2-3: 1"]));
});

test("a queue that fails is reported after all the others are filled", async () => {
  const { peer, store, clock, events } = newCopy([gapOf("closed"), gapOf("T")], { peerEnd: 1 });
  await assert.rejects(fetchCompacted(peer, store, clock), /no permission/);
  assert.deepEqual(events, ["T 0-1: 1"]);
});

test("every queue of a compacted topic counts as consumed", () => {
  assert.deepEqual(
    compactedQueues(newCopy([]).store, topics).map(({ topic, queueId }) => `${topic} ${queueId}`),
    ["T 0", "T 1", "closed 0"],
  );
});

test("a replica lacks keys only in queues that the peer serves, and never with a whole log", async () => {
  const lacks = (...given: Parameters<typeof newCopy>) => {
    const { peer, store } = newCopy(...given);
    return lacksCompacted(peer, store, topics);
  };
  const unserved = [gapOf("T", 1), gapOf("closed"), gapOf("deleted"), gapOf("plain")];
  assert.deepEqual([await lacks([...unserved, gapOf("T")]), await lacks([], { ownEnd: 0 })], [true, true]);
  assert.deepEqual([await lacks(unserved), await lacks([gapOf("T")], { minPhysicalOffset: 0 })], [
    false,
    false,
  ]);
});

test("a returning master continues its idle queues, except those of a topic that was recreated within its log", async () => {
  const restored = async (gaps: Parameters<typeof newCopy>[0], ends: Record<string, number>) => {
    const { peer, store, clock, events } = newCopy(gaps, { ownEnd: 0, peerEnd: 1 });
    await restoreCompacted({ address: "slave:1", api: peer }, {
      store,
      topics,
      clock,
      deletedTopics: { ends: new Map(Object.entries(ends)) },
    });
    return events;
  };
  assert.deepEqual(await restored([gapOf("T")], { closed: 101, T: 100 }), [
    "start T 0 1",
    "start T 1 1",
    "T 0-1: 1",
  ]);
  await assert.rejects(
    restored([gapOf("closed")], {}),
    /from slave slave:1: no permission.*--give-up-slave-log/,
  );
});
