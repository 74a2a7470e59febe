// SPDX-License-Identifier: Apache-2.0
/** Accepted messages are still delivered after the size limit is lowered. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { SystemTopic } from "../../../src/protocol/topic_name.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { bodyOf, pullCommand, recordsIn, type Sending, sendRequest } from "../../harness/requests.ts";

const LONG = "x".repeat(3000);

let clock: ManualClock;
let files: MemoryFiles;
let broker: MemoryBroker;

async function start(...pairs: string[]): Promise<void> {
  broker =
    (await MemoryBroker.start(memoryBrokerConfig(["messageDelayLevel=1s 5s", ...pairs]), files, clock))!;
}

async function send(sending: Sending) {
  return (await broker.ask(sendRequest(sending)))!;
}

async function bodies(topic: string): Promise<string[]> {
  return recordsIn((await broker.ask(pullCommand({ group: "G", topic })))!).map(bodyOf);
}

/** Restarts with a limit that rejects `LONG`. */
async function lower(): Promise<void> {
  await broker.stop();
  await start("maxMessageSize=1000");
  assert.equal((await send({ topic: "T", body: LONG })).code, ResponseCode.MESSAGE_ILLEGAL);
}

async function pass(seconds: number): Promise<void> {
  for (let step = 0; step < seconds * 10; step++) {
    clock.advance(100);
    for (let turn = 0; turn < 12; turn++) await setImmediate();
  }
}

beforeEach(async () => {
  clock = new ManualClock();
  files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  await start();
});
afterEach(() => broker.stop());

test("a delayed message", async () => {
  await send({ topic: "T", body: LONG, properties: { DELAY: "1" } });
  await lower();
  await pass(3);
  assert.deepEqual(await bodies("T"), [LONG]);
});

test("a timed message", async () => {
  const deliverMs = clock.nowMs() + 3000;
  await send({ topic: "T", body: LONG, properties: { TIMER_DELIVER_MS: String(deliverMs) } });
  await lower();
  await pass(6);
  assert.deepEqual(await bodies("T"), [LONG]);
});

test("a transactional message that is checked and committed", async () => {
  const bornTimestamp = String(clock.nowMs());
  const properties = { TRAN_MSG: "true", PGROUP: "pg" };
  await send({ topic: "T", body: LONG, properties, header: { sysFlag: "4", bornTimestamp } });
  await lower();
  const connection = new MemoryConnection();
  const heartbeat = { clientID: "p", producerDataSet: [{ groupName: "pg" }], consumerDataSet: [] };
  const body = new TextEncoder().encode(JSON.stringify(heartbeat));
  await broker.ask({ code: RequestCode.HEART_BEAT, body }, connection);
  await pass(100);
  const { fields } = connection.notifications[connection.notifications.length - 1];
  const { tranStateTableOffset, commitLogOffset } = fields!;
  assert.notEqual(tranStateTableOffset, "0", "the half message was stored again");
  const committed = await broker.ask({
    code: RequestCode.END_TRANSACTION,
    fields: {
      producerGroup: "pg",
      tranStateTableOffset,
      commitLogOffset,
      commitOrRollback: "8",
      msgId: "ID",
      fromTransactionCheck: "true",
    },
  });
  assert.equal(committed!.code, ResponseCode.SUCCESS, committed!.remark);
  assert.deepEqual(await bodies("T"), [LONG]);
});

test("a message that a consumer sends back", async () => {
  const sent = await send({ topic: "T", body: LONG });
  await lower();
  const back = await broker.ask({
    code: RequestCode.CONSUMER_SEND_MSG_BACK,
    fields: {
      group: "G",
      delayLevel: "0",
      originTopic: "T",
      unitMode: "false",
      maxReconsumeTimes: "16",
      offset: String(parseInt(sent.fields!.msgId.slice(16), 16)),
    },
  });
  assert.equal(back!.code, ResponseCode.SUCCESS, back!.remark);
  await pass(20);
  assert.deepEqual(await bodies("%RETRY%G"), [LONG]);
});

test("a message that was popped and not acknowledged", async () => {
  await send({ topic: "T", body: LONG });
  await lower();
  const pop = async () => {
    const fields = {
      consumerGroup: "G",
      topic: "T",
      queueId: "-1",
      maxMsgNums: "32",
      invisibleTime: "5000",
      pollTime: "0",
      bornTime: String(clock.nowMs()),
      initMode: "0",
    };
    const response = await broker.ask({ code: RequestCode.POP_MESSAGE, fields });
    return recordsIn(response!).map((record) => [record.reconsumeTimes, bodyOf(record)]);
  };
  assert.deepEqual(await pop(), [[0, LONG]]);
  await pass(15);
  assert.deepEqual(await pop(), [[1, LONG]]);
});

test("a timed message with full properties is delivered without the added ones", async () => {
  const deliverMs = clock.nowMs() + 3000;
  const sendFilled = (length: number) => {
    const properties = { TIMER_DELIVER_MS: String(deliverMs), filling: "y".repeat(length) };
    return send({ topic: "T", body: "a", properties });
  };
  let length = 32_767;
  while ((await sendFilled(length)).code !== ResponseCode.SUCCESS) length--;
  await pass(6);
  assert.deepEqual(await bodies("T"), ["a"]);
});

test("the broker's own records are exempt from a tiny limit", async () => {
  await broker.stop();
  await start("maxMessageSize=1", "transactionOpBatchInterval=1000");
  await send({ topic: "T", body: "a" });
  const fields = {
    consumerGroup: "G",
    topic: "T",
    queueId: "-1",
    maxMsgNums: "32",
    invisibleTime: "5000",
    pollTime: "0",
    bornTime: String(clock.nowMs()),
    initMode: "0",
  };
  assert.deepEqual(recordsIn((await broker.ask({ code: RequestCode.POP_MESSAGE, fields }))!).map(bodyOf), [
    "a",
  ]);

  const properties = { TRAN_MSG: "true", PGROUP: "pg" };
  for (const tranStateTableOffset of ["0", "1"]) {
    const half = await send({ topic: "T", body: "b", properties, header: { sysFlag: "4" } });
    const commitLogOffset = String(parseInt(half.fields!.msgId.slice(16), 16));
    const end = {
      producerGroup: "pg",
      tranStateTableOffset,
      commitLogOffset,
      commitOrRollback: "8",
      msgId: "ID",
    };
    await broker.ask({
      code: RequestCode.END_TRANSACTION,
      fields: { ...end, fromTransactionCheck: "false" },
    });
  }
  await pass(4);
  const ops = await broker.ask({
    code: RequestCode.GET_MAX_OFFSET,
    fields: { topic: SystemTopic.TRANS_OP_HALF, queueId: "0" },
  });
  assert.equal(ops!.fields!.offset, "1");
});
