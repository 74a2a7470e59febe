// SPDX-License-Identifier: Apache-2.0
/** What RocketMQ 5.5 added to POP: filtered notifications, suspension, and two keys for redelivery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { bodiesOf, PopParts } from "./parts.ts";

const BRIEFLY = { header: { invisibleTime: "10000" } };

async function broker(...pairs: string[]): Promise<PopParts> {
  const parts = await PopParts.open({ pairs });
  parts.parts.createTopic("T", 3);
  return parts;
}

test("a notification ignores messages that its filter excludes, up to a limit", async () => {
  const parts = await broker("maxMessageFilterNumForNotification=4");
  const hasMessage = async (exp: string, pollTime = "0") =>
    (await parts.ask(RequestCode.NOTIFICATION, parts.popping({ header: { exp, pollTime } }))).fields!.hasMsg;
  await parts.popNow();
  await parts.send("T", ["1"], { TAGS: "a" });
  assert.deepEqual([await hasMessage("a"), await hasMessage("b")], ["true", "false"]);
  let answer: string | undefined;
  const waiting = hasMessage("b", "15000").then((given) => answer = given);
  await parts.send("T", ["2"], { TAGS: "a" });
  assert.equal(answer, undefined);
  await parts.send("T", ["3"], { TAGS: "b" });
  assert.equal(await waiting, "true");
  assert.equal(await hasMessage("c"), "false");
  await parts.send("T", ["4"], { TAGS: "a" });
  assert.equal(await hasMessage("c"), "true");
  await parts.close();
});

test("a suspended message returns without counting as a retry", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [{ receipt }] = await parts.popNow();
  await parts.ask(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, {
    consumerGroup: "G",
    topic: "T",
    queueId: "0",
    offset: "0",
    extraInfo: receipt,
    invisibleTime: "5000",
    suspend: "true",
  });
  await parts.pass(9000);
  assert.deepEqual((await parts.popNow()).map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [[
    "a",
    0,
  ]]);
  await parts.close();
});

for (const skips of [true, false]) {
  test(`the pending messages of a deleted group, with popReviveSkipIfGroupAbsent=${skips}`, async () => {
    const parts = await broker(`popReviveSkipIfGroupAbsent=${skips}`);
    await parts.send("T", ["a"]);
    await parts.popNow(BRIEFLY);
    parts.parts.groups.delete("G");
    await parts.pass(14_000);
    assert.equal(parts.parts.groups.has("G"), !skips);
    assert.deepEqual(bodiesOf(await parts.popNow()), skips ? [] : ["a"]);
    await parts.close();
  });
}

test("with useSeparateRetryQueue, a retry keeps its queue id, also after the topic has grown", async () => {
  const parts = await broker("useSeparateRetryQueue=true");
  for (const queueId of [2, 4]) {
    parts.parts.topics.update(topicConfig("T", { readQueueNums: queueId + 1, writeQueueNums: queueId + 1 }));
    await parts.parts.send({ topic: "T", body: "a", header: { queueId: String(queueId) } });
    await parts.settled();
    await parts.popNow(BRIEFLY);
    await parts.pass(14_000);
    const again = await parts.popNow();
    assert.deepEqual(again.map((one) => [one.queueId, one.reconsumeTimes]), [[queueId, 1]]);
    await parts.ack(again[0]);
  }
  await parts.close();
});
