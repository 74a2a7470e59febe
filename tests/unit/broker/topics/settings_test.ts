// SPDX-License-Identifier: Apache-2.0
/** What the keys for system topics, system groups and paging do. */
import assert from "node:assert/strict";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { pullCommand } from "../../../harness/requests.ts";

async function topicsOf(
  broker: ConfiguredBroker,
  fields: Fields = {},
): Promise<Record<string, { perm: number }>> {
  return JSON.parse(await broker.text({ code: RequestCode.GET_ALL_TOPIC_CONFIG, fields })).topicConfigTable;
}

brokerTest("the topics named after broker and cluster can be closed", [
  "brokerTopicEnable=false",
  "clusterTopicEnable=false",
], async (broker) => {
  const topics = await topicsOf(broker);
  assert.deepEqual([topics["broker-a"].perm, topics.DefaultCluster.perm], [Perm.INHERIT, Perm.INHERIT]);
});

brokerTest("the trace topic has the configured name", [
  "traceTopicEnable=true",
  "msgTraceTopicName=Traces",
], async (broker) => {
  const names = Object.keys(await topicsOf(broker));
  assert.deepEqual(names.filter((name) => /trace/i.test(name)), ["Traces"]);
});

brokerTest(
  "system topics can be opened to changes",
  ["validateSystemTopicWhenUpdateTopic=false"],
  async (broker) => {
    const fields = { topic: "SELF_TEST_TOPIC", readQueueNums: "1", writeQueueNums: "1", perm: "4" };
    await broker.text({
      code: RequestCode.UPDATE_AND_CREATE_TOPIC,
      fields: { ...fields, defaultTopic: "TBW102", topicFilterType: "SINGLE_TAG", order: "false" },
    });
    assert.equal((await topicsOf(broker)).SELF_TEST_TOPIC.perm, Perm.READ);
  },
);

brokerTest(
  "without paging, a request for a page gets all topics",
  ["enableSplitMetadata=false"],
  async (broker) => {
    assert.deepEqual(await topicsOf(broker, { topicSeq: "0", maxTopicNum: "2" }), await topicsOf(broker));
  },
);

brokerTest("the creation of system groups can be turned off", [
  "autoCreateSubscriptionGroup=false",
  "enableCreateSysGroup=false",
], async (broker) => {
  await broker.send();
  const { code } = await broker.ask(pullCommand({ group: "CID_RMQ_SYS_NEW", topic: "T" }));
  assert.equal(code, ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST);
});
