// SPDX-License-Identifier: Apache-2.0
/** The reads and records that pops by key need under a backlog. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DELIVERY_TOPIC } from "../../../../src/protocol/message/private_topics.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const ONE_BY_KEY = { header: { order: "true", orderByKey: "true", maxMsgNums: "1" } };

/** `count` messages of one key, and then one of another. The first is leased. */
async function behindBusyKey(count: number) {
  const parts = await PopParts.open();
  parts.parts.createTopic("T");
  const send = (body: string) =>
    parts.parts.send({ topic: "T", body, properties: { __SHARDINGKEY: body[0] } });
  await Promise.all(Array.from({ length: count }, (_, index) => send(`a${index}`)));
  await send("b0");
  await parts.settled();
  const [held] = await parts.popNow(ONE_BY_KEY);
  return { parts, held };
}

function countReads({ parts: { store } }: PopParts): { count: number } {
  const reads = { count: 0 };
  const getMessages = store.getMessages.bind(store);
  store.getMessages = (topic, ...rest) => {
    if (topic === "T") reads.count++;
    return getMessages(topic, ...rest);
  };
  return reads;
}

test("an ack and the delivery that it allows are one record of the journal", async () => {
  const { parts, held } = await behindBusyKey(2);
  await using _ = parts;
  await parts.popNow(ONE_BY_KEY);
  const later = parts.popLater(ONE_BY_KEY);
  await parts.settled();
  const recordCount = parts.parts.store.maxOffset(DELIVERY_TOPIC, 0);
  await parts.ack(held);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a1"]);
  assert.equal(parts.parts.store.maxOffset(DELIVERY_TOPIC, 0), recordCount + 1);
});

test("a long run of a busy key that was set aside keeps its order through a kill", async () => {
  const { parts, held } = await behindBusyKey(3000);
  assert.deepEqual(bodiesOf(await parts.popNow(ONE_BY_KEY)), ["b0"]);
  const clock = new ManualClock(parts.parts.clock.nowMs() + 1);
  await using after = await PopParts.open({ files: parts.parts.files.kill(), clock });
  assert.equal(after.pop.cursors.find("T", "G", 0)!.waitingCount, 2999);
  assert.deepEqual(await after.popNow(ONE_BY_KEY), []);
  await after.ack(held);
  const next = await after.popNow({ header: { ...ONE_BY_KEY.header, maxMsgNums: "3" } });
  assert.deepEqual(bodiesOf(next), ["a1", "a2", "a3"]);
});

test("at the limit of its look-ahead, a queue does not read further after each delivery", async () => {
  let { parts, held } = await behindBusyKey(3000);
  await using _ = parts;
  parts.parts.settings = { ...parts.parts.settings, maxWaitingMessages: 3000 };
  assert.deepEqual(await parts.popNow(ONE_BY_KEY), []);
  const reads = countReads(parts);
  for (let index = 1; index <= 100; index++) {
    await parts.ack(held);
    [held] = await parts.popNow(ONE_BY_KEY);
    assert.deepEqual([held.body, await parts.popNow(ONE_BY_KEY)], [`a${index}`, []]);
  }
  assert.ok(reads.count <= 110, `${reads.count} reads`);
});
