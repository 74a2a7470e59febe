// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { parseProperties } from "../../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { BrokerParts } from "../../../harness/broker_parts.ts";

let broker: BrokerParts;

beforeEach(async () => {
  broker = await BrokerParts.open();
  broker.createTopic("T");
});
afterEach(() => broker.close());

/** Stores the largest property that the broker accepts. */
async function sendLargest(): Promise<string> {
  for (let large = "x".repeat(32_720);; large = large.slice(1)) {
    if ((await broker.send({ topic: "T", properties: { large } })).code === ResponseCode.SUCCESS) {
      return large;
    }
  }
}

function firstProperties(topic: string, queueId = 0): Map<string, string> {
  const { store } = broker;
  return parseProperties(store.readMessage(store.queueEntry(topic, queueId, 0)!.physicalOffset)!.properties);
}

const LONG_GROUP = "g".repeat(100);
for (
  const [what, group, delayLevel, topic] of [
    ["becomes a dead letter", "g", "-1", "%DLQ%g"],
    ["becomes a dead letter if a retry does not fit", LONG_GROUP, "1", `%DLQ%${LONG_GROUP}`],
  ]
) {
  test(`a message with the largest properties ${what}`, async () => {
    const large = await sendLargest();
    const fields = { offset: "0", group, delayLevel };
    const response = await broker.connection.ask(broker.dispatch, {
      code: RequestCode.CONSUMER_SEND_MSG_BACK,
      fields,
    });
    assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
    assert.equal(firstProperties(topic).get("large"), large);
  });
}

test("a retry drops informational properties to fit", async () => {
  await broker.send({ topic: "T", properties: { large: "x".repeat(32_600) } });
  const fields = { offset: "0", group: "g", delayLevel: "1" };
  const response = await broker.connection.ask(broker.dispatch, {
    code: RequestCode.CONSUMER_SEND_MSG_BACK,
    fields,
  });
  assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
  assert.equal(firstProperties("SCHEDULE_TOPIC_XXXX").get("RETRY_TOPIC"), "T");
});

test("an orderly consumer's message with the largest properties becomes a dead letter", async () => {
  const large = await sendLargest();
  const response = await broker.send({
    topic: "%RETRY%g",
    properties: { large, RETRY_TOPIC: "T", MIN_OFFSET: "0", RECONSUME_TIME: "3", DELAY: "6" },
    header: { reconsumeTimes: "3", maxReconsumeTimes: "2" },
  });
  assert.equal(response.code, ResponseCode.SUCCESS, response.remark);
  assert.equal(firstProperties("%DLQ%g").get("large"), large);
});
