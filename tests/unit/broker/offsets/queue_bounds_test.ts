// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { sendRequest } from "../../../harness/requests.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig, STORE } from "../../../harness/memory_broker.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns } from "../../../harness/until.ts";

const QUEUE = { consumerGroup: "g", topic: "T", queueId: "0" };

async function started(attributes = "") {
  const [files, clock] = [new MemoryFiles(), new ManualClock()];
  const broker = (await MemoryBroker.start(memoryBrokerConfig(), files, clock))!;
  const ask = async (code: number, fields = {}) =>
    (await broker.ask({ code, fields: { ...QUEUE, ...fields } }))!;
  await ask(RequestCode.UPDATE_AND_CREATE_TOPIC, {
    defaultTopic: "TBW102",
    readQueueNums: "1",
    writeQueueNums: "1",
    perm: "6",
    topicFilterType: "SINGLE_TAG",
    attributes,
  });
  const minOffset = async () => (await ask(RequestCode.GET_MIN_OFFSET)).fields?.offset;
  /** Stores five messages, and removes the file with the first three. */
  const removeThree = async (waitMs: number) => {
    for (let i = 0; i < 5; i++) await broker.ask(sendRequest({ topic: "T", body: "x".repeat(300_000) }));
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset: "1" });
    files.remove(`${STORE}/commitlog/00000000000000000000`);
    for (let passedMs = 0; passedMs < waitMs; passedMs += 250) {
      clock.advance(250);
      await turns(5);
    }
  };
  return { broker, ask, minOffset, removeThree };
}

test("a queue of inner batches has the minimum offset -1 until its first message", async () => {
  const { broker, minOffset } = await started("+queue.type=BatchCQ");
  assert.equal(await minOffset(), "-1");
  await broker.ask(sendRequest({ topic: "T" }));
  assert.equal(await minOffset(), "0");
  await broker.stop();
});

test("a log file removed right after the start is noticed in the next round", async () => {
  const { broker, minOffset, removeThree } = await started();
  await removeThree(12_000);
  assert.equal(await minOffset(), "3");
  await broker.stop();
});

test("deleted messages are no lag", async () => {
  const { broker, ask, removeThree } = await started();
  await removeThree(75_000);
  const stats = new TextDecoder().decode(bodyBytes(await ask(RequestCode.GET_CONSUME_STATS)));
  assert.match(stats, /"brokerOffset":5,"consumerOffset":3,/);
  assert.equal((await ask(RequestCode.PEEK_MESSAGE, { maxMsgNums: "1" })).fields?.restNum, "2");
  await broker.stop();
});
