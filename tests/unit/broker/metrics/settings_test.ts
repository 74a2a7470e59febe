// SPDX-License-Identifier: Apache-2.0
/** What the keys for the content of metrics do. */
import assert from "node:assert/strict";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";

const PROMETHEUS = ["metricsExporterType=PROM", "metricsPromExporterPort=0"];

async function samplesOf(broker: ConfiguredBroker, name: string): Promise<string[]> {
  const page = await (await fetch(`http://127.0.0.1:${broker.running.metricsPort}/metrics`)).text();
  return page.split("\n").filter((line) => line.startsWith(`${name}{`));
}

brokerTest(
  "a metric has a limited number of samples",
  [...PROMETHEUS, "metricsOtelCardinalityLimit=2"],
  async (broker) => {
    for (const topic of ["A", "B", "C"]) await broker.send({ topic });
    assert.equal((await samplesOf(broker, "rocketmq_messages_in_total")).length, 2);
  },
);

brokerTest("lag can be reported for the configured subscriptions of offline groups", [
  ...PROMETHEUS,
  "useStaticSubscription=true",
], async (broker) => {
  await broker.send();
  const body = encodeJson({ groupName: "Offline", subscriptionDataSet: [{ topic: "T", expression: "*" }] });
  await broker.text({ code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body });
  const fields = { consumerGroup: "Offline", topic: "T", queueId: "0", commitOffset: "0" };
  await broker.text({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields });
  assert.match(String(await samplesOf(broker, "rocketmq_consumer_lag_messages")), /"Offline".* 1$/);
});
