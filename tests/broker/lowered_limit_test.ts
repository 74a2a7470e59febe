// SPDX-License-Identifier: Apache-2.0
/** Accepted messages are still delivered after the size limit is lowered. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import { BrokerParts } from "../harness/broker_parts.ts";
import { MemoryConnection } from "../harness/memory_connection.ts";
import { PopParts } from "./pop/parts.ts";

const LONG = "x".repeat(3000);

let broker: BrokerParts;

async function start(files?: BrokerParts["files"], clock?: BrokerParts["clock"]): Promise<void> {
  const pairs = files === undefined ? [] : ["maxMessageSize=1000"];
  broker = await BrokerParts.open({ files, clock, pairs: ["messageDelayLevel=1s 5s", ...pairs] });
}

/** From now on messages of 3000 bytes are rejected. */
async function lower(): Promise<void> {
  await broker.close();
  await start(broker.files, broker.clock);
  broker.delay.start();
  broker.timers.start();
  broker.transactions.start();
  assert.equal((await broker.send({ topic: "T", body: LONG })).code, ResponseCode.MESSAGE_ILLEGAL);
}

async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds * 10; second++) {
    broker.clock.advance(100);
    for (let turn = 0; turn < 12; turn++) await setImmediate();
  }
}

beforeEach(async () => {
  await start();
  broker.createTopic("T");
});
afterEach(() => broker.close());

test("a delayed message", async () => {
  await broker.send({ topic: "T", body: LONG, properties: { DELAY: "1" } });
  await lower();
  await pass(3);
  assert.deepEqual(await broker.bodies("T"), [LONG]);
});

test("a timed message", async () => {
  const deliverMs = broker.clock.nowMs() + 3000;
  await broker.send({ topic: "T", body: LONG, properties: { TIMER_DELIVER_MS: String(deliverMs) } });
  await lower();
  await pass(6);
  assert.deepEqual(await broker.bodies("T"), [LONG]);
});

test("a transactional message that is checked and committed", async () => {
  const bornTimestamp = String(broker.clock.nowMs());
  const properties = { TRAN_MSG: "true", PGROUP: "pg" };
  await broker.send({ topic: "T", body: LONG, properties, header: { sysFlag: "4", bornTimestamp } });
  await lower();
  const connection = new MemoryConnection();
  broker.clients.registerProducer("pg", { connection, clientId: "p", language: "JAVA", version: 453 });
  await pass(100);
  const { fields } = connection.notifications[connection.notifications.length - 1];
  const { tranStateTableOffset, commitLogOffset } = fields!;
  assert.notEqual(tranStateTableOffset, "0", "the half message was stored again");
  const committed = await broker.connection.ask(broker.dispatch, {
    code: RequestCode.END_TRANSACTION,
    fields: {
      ...{ producerGroup: "pg", tranStateTableOffset, commitLogOffset, commitOrRollback: "8", msgId: "ID" },
      fromTransactionCheck: "true",
    },
  });
  assert.equal(committed.code, ResponseCode.SUCCESS, committed.remark);
  assert.deepEqual(await broker.bodies("T"), [LONG]);
});

test("a message that a consumer sends back", async () => {
  const sent = await broker.send({ topic: "T", body: LONG });
  await broker.heartbeat("G", "T");
  await lower();
  const back = await broker.connection.ask(broker.dispatch, {
    code: RequestCode.CONSUMER_SEND_MSG_BACK,
    fields: {
      ...{ group: "G", delayLevel: "0", originTopic: "T", unitMode: "false", maxReconsumeTimes: "16" },
      offset: String(parseInt(sent.fields!.msgId.slice(16), 16)),
    },
  });
  assert.equal(back.code, ResponseCode.SUCCESS, back.remark);
  await pass(20);
  assert.deepEqual(await broker.bodies("%RETRY%G"), [LONG]);
});

test("a message that was popped and not acknowledged", async () => {
  await broker.send({ topic: "T", body: LONG });
  await broker.heartbeat("G", "T");
  await broker.close();
  const pairs = ["maxMessageSize=1000"];
  const parts = await PopParts.open({ files: broker.files, clock: broker.clock, pairs });
  assert.equal((await parts.popNow({ header: { invisibleTime: "5000" } })).length, 1);
  await parts.pass(15_000);
  assert.deepEqual((await parts.popNow()).map(({ reconsumeTimes, body }) => [reconsumeTimes, body]), [[
    1,
    LONG,
  ]]);
  await parts.close();
  await start(parts.parts.files, parts.parts.clock);
});

test("a timed message with full properties is delivered without the added ones", async () => {
  const deliverMs = broker.clock.nowMs() + 3000;
  const send = (length: number) => {
    const properties = { TIMER_DELIVER_MS: String(deliverMs), filling: "y".repeat(length) };
    return broker.send({ topic: "T", body: "a", properties });
  };
  let length = 32_767;
  while ((await send(length)).code !== ResponseCode.SUCCESS) length--;
  broker.timers.start();
  await pass(6);
  assert.deepEqual(await broker.bodies("T"), ["a"]);
});
