// SPDX-License-Identifier: Apache-2.0
/** A lite pull consumer repeats its old commit until its application has polled the replayed messages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";
import { eventually, turns } from "../../../harness/until.ts";
import { litePullHeartbeat } from "./steps.ts";

const POSITION = { consumerGroup: "g", topic: "T", queueId: "0" };
const CONFIG = memoryBrokerConfig(["autoCreateSubscriptionGroup=true", "autoCreateTopicEnable=true"]);

/** The only message of T waits for a POP retry. A client has been rewound to it, and has fetched it. */
async function replaying(cleanup: AsyncDisposableStack) {
  const clock = new ManualClock();
  const broker = (await MemoryBroker.start(CONFIG, new MemoryFiles(), clock))!;
  cleanup.defer(() => broker.stop());
  const offsetIn = async (topic: string) =>
    (await broker.ask({ code: RequestCode.QUERY_CONSUMER_OFFSET, fields: { ...POSITION, topic } }))!.fields
      ?.offset;
  const pass = async (ms: number) => {
    clock.advance(ms);
    await turns(20);
  };
  const connect = () => {
    const connection = new MemoryConnection();
    const pull = async (offset: number) => {
      await broker.ask({ code: RequestCode.HEART_BEAT, body: litePullHeartbeat("g", "T") }, connection);
      const command = pullCommand({ group: "g", topic: "T", header: { queueOffset: String(offset) } });
      return Number((await broker.ask(command, connection))!.fields!.nextBeginOffset);
    };
    /** Commits, and pulls for long enough that the broker examines the group. @returns where it is sent */
    const stayAt = async (offset: number, periodMs = 2000, periodCount = 3) => {
      const fields = { ...POSITION, commitOffset: String(offset) };
      for (let count = 0; count < periodCount; count++) {
        await broker.ask({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields }, connection);
        const next = await pull(offset);
        if (next !== offset) return next;
        await pass(periodMs);
      }
      return offset;
    };
    return { pull, stayAt };
  };
  const send = () => broker.ask(sendRequest({ topic: "T" }));
  await send();
  const pop = { maxMsgNums: "1", invisibleTime: "1000", pollTime: "0", bornTime: "0", initMode: "0" };
  await broker.ask({ code: RequestCode.POP_MESSAGE, fields: { ...POSITION, ...pop } });
  await eventually(async () => {
    await pass(1000);
    return await offsetIn("T") === "1";
  });
  const client = connect();
  await eventually(async () => await client.stayAt(1) === 0);
  assert.equal(await client.pull(0), 1);
  const isRetryPassed = async () => await offsetIn("%RETRY%g_T") === "1";
  return { broker, pass, client, connect, send, isRetryPassed };
}

test("a stale commit ends no replay, so the next consumer gets the retries", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { client, connect, isRetryPassed } = await replaying(cleanup);
  assert.equal(await client.stayAt(1), 1);
  assert.equal(await isRetryPassed(), false);
  const successor = connect();
  await eventually(async () => await successor.stayAt(1) === 0);
});

test("a commit beyond the consumer's old position ends its replay", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { client, send, isRetryPassed } = await replaying(cleanup);
  await send();
  assert.equal(await client.pull(1), 2);
  await eventually(async () => await client.stayAt(2) === 2 && await isRetryPassed());
});

test("a replay in a quiet queue ends once its consumer has stayed for five minutes", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { client, isRetryPassed } = await replaying(cleanup);
  assert.equal(await client.stayAt(1, 30_000, 9), 1);
  assert.equal(await isRetryPassed(), false);
  await eventually(async () => await client.stayAt(1, 30_000) === 1 && await isRetryPassed());
});

test("a retry becomes a dead letter if its original expires during the replay", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { broker, pass, client, send, isRetryPassed } = await replaying(cleanup);
  const offsetOf = async (code: number, topic: string) =>
    (await broker.ask({ code, fields: { topic, queueId: "0" } }))!.fields!.offset;
  const topic = { topic: "T", defaultTopic: "TBW102", readQueueNums: "4", writeQueueNums: "4", perm: "6" };
  const fields = { ...topic, topicFilterType: "SINGLE_TAG", attributes: "+reserve.time=1m" };
  await broker.ask({ code: RequestCode.UPDATE_AND_CREATE_TOPIC, fields });
  await eventually(async () => {
    await pass(10_000);
    return await offsetOf(RequestCode.GET_MIN_OFFSET, "T") === "1";
  });
  await send();
  assert.equal(await client.pull(1), 2);
  await eventually(async () => await client.stayAt(2) === 2 && await isRetryPassed());
  assert.equal(await offsetOf(RequestCode.GET_MAX_OFFSET, "%DLQ%g"), "1");
});
