// SPDX-License-Identifier: Apache-2.0
/** What the keys for POP do, seen through the broker's requests. */
import assert from "node:assert/strict";
import type { Fields } from "../../../../src/protocol/header.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { Response } from "../../../../src/remoting/command.ts";
import { createTopic } from "../../grpc/world.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { logged } from "../../../harness/logged.ts";
import { bodyOf, recordsIn } from "../../../harness/requests.ts";
import { turns } from "../../../harness/until.ts";

const RETRY_TOPIC = "%RETRY%G_T";
const REVIVE_TOPIC = "rmq_sys_REVIVE_LOG_DefaultCluster";
const POP = {
  consumerGroup: "G",
  topic: "T",
  queueId: "-1",
  maxMsgNums: "1",
  invisibleTime: "60000",
  initMode: "0",
};

function pop(broker: ConfiguredBroker, more: Fields = {}): Promise<Response> {
  const fields = { ...POP, pollTime: "0", bornTime: `${broker.clock.nowMs()}`, ...more };
  return broker.ask({ code: RequestCode.POP_MESSAGE, fields });
}

async function popped(broker: ConfiguredBroker, more?: Fields): Promise<string[]> {
  return recordsIn(await pop(broker, more)).map(bodyOf);
}

/** Starts a long poll. Its response is undefined while it is held. */
async function poll(broker: ConfiguredBroker, more: Fields = {}): Promise<{ response?: Response }> {
  const held: { response?: Response } = {};
  void pop(broker, { pollTime: "20000", ...more }).then((response) => held.response = response);
  await broker.pass(0);
  return held;
}

async function codesOfPolls(broker: ConfiguredBroker, groups: string[]): Promise<(number | undefined)[]> {
  await createTopic(broker.admin, "T");
  const codes = [];
  for (const consumerGroup of groups) codes.push((await poll(broker, { consumerGroup })).response?.code);
  return codes;
}

const FULL = ResponseCode.POLLING_FULL;

brokerTest("held pops are limited in total", ["maxPopPollingSize=2"], async (broker) => {
  assert.deepEqual(await codesOfPolls(broker, ["A", "B", "A"]), [undefined, undefined, FULL]);
});

brokerTest("held pops are limited for each group and queue", ["popPollingSize=1"], async (broker) => {
  // As in Apache, one more than the limit is held.
  assert.deepEqual(await codesOfPolls(broker, ["A", "A", "A", "B"]), [undefined, undefined, FULL, undefined]);
});

brokerTest("the groups and queues with held pops are limited", ["popPollingMapSize=1"], async (broker) => {
  assert.deepEqual(await codesOfPolls(broker, ["A", "B", "A"]), [undefined, FULL, undefined]);
});

brokerTest("every nth unwanted message wakes a held pop, which moves the group past them", [
  "popLongPollingForceNotifyInterval=3",
], async (broker) => {
  await createTopic(broker.admin, "T");
  const held = await poll(broker, { expType: "TAG", exp: "wanted" });
  for (let offset = 0; offset <= 4; offset++) {
    await broker.send({ body: `${offset}`, properties: { TAGS: "other" } });
    await broker.pass(0);
  }
  assert.equal(held.response, undefined);
  assert.deepEqual(await popped(broker), ["4"]);
});

for (const wakes of [true, false]) {
  brokerTest(`an ordered pop that waits for a lease, with enableNotifyAfterPopOrderLockRelease=${wakes}`, [
    `enableNotifyAfterPopOrderLockRelease=${wakes}`,
  ], async (broker) => {
    await createTopic(broker.admin, "T");
    await broker.send();
    assert.deepEqual(await popped(broker, { order: "true", invisibleTime: "2000" }), ["hello"]);
    const held = await poll(broker, { order: "true" });
    await broker.pass(3000);
    assert.equal(held.response?.code, wakes ? ResponseCode.SUCCESS : undefined);
  });
}

brokerTest(
  "the lowest queue id can have the highest priority",
  ["priorityOrderAsc=false"],
  async (broker) => {
    await createTopic(broker.admin, "T", "PRIORITY", 3);
    for (const queueId of ["2", "0", "1"]) await broker.send({ body: queueId, header: { queueId } });
    assert.deepEqual([await popped(broker), await popped(broker), await popped(broker)].flat(), [
      "0",
      "1",
      "2",
    ]);
  },
);

async function sendRetry(broker: ConfiguredBroker): Promise<void> {
  await createTopic(broker.admin, RETRY_TOPIC);
  await broker.send({ topic: RETRY_TOPIC, body: "retry" });
}

brokerTest("pops by priority can read retries first", [
  "popFromRetryProbability=0",
  "popFromRetryProbabilityForPriority=100",
], async (broker) => {
  await createTopic(broker.admin, "T", "PRIORITY");
  await broker.send({ body: "new" });
  await sendRetry(broker);
  assert.deepEqual(await popped(broker), ["retry"]);
});

for (const reads of [true, false]) {
  brokerTest(`a retry topic with a V1 name, with retrieveMessageFromPopRetryTopicV1=${reads}`, [
    "enableRetryTopicV2=true",
    `retrieveMessageFromPopRetryTopicV1=${reads}`,
  ], async (broker) => {
    await createTopic(broker.admin, "T");
    await sendRetry(broker);
    assert.deepEqual(await popped(broker), reads ? ["retry"] : []);
  });
}

for (const filters of [true, false]) {
  brokerTest(`a notification of an unwanted message, with useMessageFilterForNotification=${filters}`, [
    `useMessageFilterForNotification=${filters}`,
  ], async (broker) => {
    await broker.send({ properties: { TAGS: "other" } });
    const fields = { ...POP, pollTime: "0", expType: "TAG", exp: "wanted" };
    const response = await broker.ask({ code: RequestCode.NOTIFICATION, fields });
    assert.equal(response.fields!.hasMsg, `${!filters}`);
  });
}

/** Sends a checkpoint that is due, as an acting master does. */
async function sendCheckPoint(broker: ConfiguredBroker, body: string): Promise<void> {
  const properties = { TAGS: "ck", TIMER_DELIVER_MS: `${broker.clock.nowMs()}` };
  await broker.send({ topic: REVIVE_TOPIC, body, properties });
}

brokerTest("a slow scan of checkpoints ends at its time limit, and the next one continues", [
  "reviveScanTime=100",
], async (broker) => {
  const count = 300;
  for (let sent = 0; sent < count; sent++) await sendCheckPoint(broker, "malformed, so that it is logged");
  await broker.pass(0);
  await logged(async (soFar) => {
    broker.clock.advance(1000);
    broker.clock.holdUp(200);
    await turns(200);
    assert.ok(soFar().length > 0 && soFar().length < count, `${soFar().length} were read`);
    await broker.pass(15_000);
    assert.equal(soFar().length, count);
  });
});

for (const skips of [true, false]) {
  brokerTest(`a checkpoint that has failed 17 times, with skipWhenCKRePutReachMaxTimes=${skips}`, [
    `skipWhenCKRePutReachMaxTimes=${skips}`,
  ], async (broker) => {
    const popTimeMs = broker.clock.nowMs() - 10_000;
    const checkPoint = { bn: "broker-z", t: "Unknown", c: "G", q: 0, so: 7, d: [0], n: 1, bm: 0 };
    await sendCheckPoint(broker, JSON.stringify({ ...checkPoint, pt: popTimeMs, it: 1000, rp: "17" }));
    assert.match(String(await logged(() => broker.pass(5000))), /can't revive the message at 7/);
    const timers = await broker.ask({
      code: RequestCode.GET_MAX_OFFSET,
      fields: { topic: "rmq_sys_wheel_timer", queueId: "0" },
    });
    assert.equal(timers.fields!.offset, skips ? "0" : "1");
  });
}
