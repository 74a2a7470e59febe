// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { MOVED_TOPIC } from "../../../../src/protocol/message/private_topics.ts";
import { setImmediate } from "node:timers/promises";
import { DueMessages } from "../../../../src/broker/schedule/due_messages.ts";
import { Perm, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { topicQueueMappingFromJson } from "../../../../src/protocol/bodies/topic_queue_mapping.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { type MessageDraft, QueueRefusedError } from "../../../../src/store/types.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { BrokerParts } from "../../../harness/broker_parts.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { draft } from "../../../harness/store.ts";

let broker: BrokerParts;

beforeEach(async () => {
  broker = await BrokerParts.open();
  broker.delay.start();
  broker.timers.start();
  broker.transactions.start();
});
afterEach(() => broker.close());

function setQueues(count: number): void {
  broker.topics.update(
    topicConfig("T", { readQueueNums: count, writeQueueNums: count, perm: Perm.READ | Perm.WRITE }),
  );
}

async function send(properties: Record<string, string>) {
  const sent = await broker.send({ topic: "T", body: "a", properties, header: { queueId: "7" } });
  assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
  return sent.fields!;
}

async function pass(ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 100) {
    broker.clock.advance(100);
    for (let turn = 0; turn < 12; turn++) await setImmediate();
  }
}

/** Messages in the readable queues, and in the queues beyond them. */
async function comeTo(): Promise<string[][]> {
  await pass(5000);
  return await Promise.all([0, 1, 2, 3, 7].map((queueId) => broker.bodies("T", queueId)));
}

for (const [name, properties] of [["level", { DELAY: "1" }], ["moment", { TIMER_DELAY_SEC: "1" }]] as const) {
  test(`a message waiting for its ${name} reaches a readable queue after its topic shrinks`, async () => {
    setQueues(8);
    await send(properties);
    setQueues(4);
    assert.deepEqual(await comeTo(), [[], [], [], ["a"], []]);
  });
}

test("a message that waited while its static queue moved goes to a queue that is led here, or is sent on", async () => {
  const lead = (hostedQueues: Record<string, { bname: string; queueId: number }[]>) =>
    broker.topics.mappings.set("T", topicQueueMappingFromJson({ topic: "T", bname: "a", hostedQueues }));
  setQueues(8);
  await send({ DELAY: "1" });
  await send({ TIMER_DELAY_SEC: "8", UNIQ_KEY: "LATE" });
  lead({ 0: [{ bname: "a", queueId: 2 }] });
  assert.deepEqual(await comeTo(), [[], [], ["a"], [], []]);
  lead({});
  assert.deepEqual(await comeTo(), [[], [], ["a"], [], []]);
  assert.deepEqual(await broker.bodies(MOVED_TOPIC), ["a"]);
});

for (const [name, properties] of [["level", { DELAY: "2" }], ["moment", { TIMER_DELAY_SEC: "3" }]] as const) {
  test(`a message waiting for its ${name} is deferred if its queue can't be opened, and blocks no others`, async () => {
    for (const topic of ["bad", "good"]) {
      broker.createTopic(topic);
      await broker.send({ topic, body: "0" });
      await broker.bodies(topic);
      await broker.send({ topic, body: "a", properties });
    }
    const { files, clock } = broker;
    await broker.close();
    const fault = files.fail({
      operation: "open",
      code: "EIO",
      path: /consumequeue\/bad\//,
      times: Infinity,
    });
    broker = await BrokerParts.open({ files, clock: new ManualClock(clock.nowMs()) });
    broker.delay.start();
    broker.timers.start();
    await pass(18_000);
    assert.deepEqual(await broker.bodies("good"), ["0", "a"]);
    fault.remove();
    await pass(62_000);
    assert.deepEqual(await broker.bodies("bad"), ["0", "a"]);
  });
}

describe("queues that can't be opened", () => {
  const refused = new QueueRefusedError("a bad sector", { cause: undefined });
  let clock: ManualClock;
  let due: DueMessages;
  let timersEnabled: boolean;
  let triedCount: number;
  /** The due time of each deferred message. */
  let waiting: number[];

  const store = {
    append({ topic, propertyMap }: MessageDraft) {
      if (topic === "bad") {
        triedCount++;
        throw refused;
      }
      waiting.push(Number(propertyMap.get("TIMER_OUT_MS")));
      return { physicalOffset: 0, queueOffset: 0, endOffset: 1, storeTimestampMs: 0 };
    },
  };
  const append = (queueId: number) => due.append(store, draft("bad", "a", { queueId }));

  beforeEach(() => {
    clock = new ManualClock();
    due = new DueMessages({
      topics: { get: () => undefined, isSystemTopic: () => false },
      clock,
      settings: () => ({ timersEnabled, timerPrecisionMs: 1000 }),
    });
    timersEnabled = true;
    triedCount = 0;
    waiting = [];
  });

  test("block delivery only once, however many there are", () => {
    assert.throws(() => append(0), refused);
    clock.advance(10_000);
    for (let queueId = 0; queueId < 2000; queueId++) append(queueId);
    assert.equal(waiting.length, 2000);
  });

  test("are tried once for all due messages, with backoff", () => {
    assert.throws(() => append(0), refused);
    let copyCount = 0;
    for (let minute = 1; minute <= 24 * 60; minute++) {
      clock.advance(60_000);
      const nowMs = clock.nowMs();
      const dueCount = waiting.filter((dueMs) => dueMs <= nowMs).length;
      waiting = waiting.filter((dueMs) => dueMs > nowMs);
      for (let count = 0; count <= dueCount; count++) append(0);
      if (minute > 23 * 60) copyCount += dueCount;
    }
    assert.equal(waiting.length, 24 * 60);
    assert.ok(copyCount < 2 * 24 * 60, `${copyCount} messages were stored again in an hour`);
    assert.equal(triedCount, 24 * 60 + 1);
  });

  test("are logged once if they block delivery because timers are off", async () => {
    timersEnabled = false;
    const told = await logged(() => {
      for (let second = 0; second < 60; second++) {
        assert.throws(() => append(0), refused);
        clock.advance(1000);
      }
    });
    assert.equal(told.length, 1);
    assert.match(told[0], /^bad, queue 0: .* blocks later ones: .*a bad sector/);
  });
});

test("a commit reaches a readable queue after its topic shrinks", async () => {
  setQueues(8);
  const { queueOffset, msgId } = await send({ TRAN_MSG: "true", PGROUP: "pg" });
  setQueues(4);
  const fields = {
    producerGroup: "pg",
    tranStateTableOffset: queueOffset,
    commitOrRollback: "8",
    msgId: "ID",
    commitLogOffset: String(parseInt(msgId.slice(16), 16)),
  };
  const ended = await broker.connection.ask(broker.dispatch, { code: RequestCode.END_TRANSACTION, fields });
  assert.equal(ended.code, ResponseCode.SUCCESS, ended.remark);
  assert.deepEqual(await comeTo(), [[], [], [], ["a"], []]);
});
