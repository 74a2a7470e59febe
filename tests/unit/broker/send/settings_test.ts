// SPDX-License-Identifier: Apache-2.0
/** What the keys for special kinds of sends do. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { LITE_TOPICS } from "../../grpc/world.ts";
import { brokerTest } from "../../../harness/configured_broker.ts";
import { STORE } from "../../../harness/memory_broker.ts";
import { bodyOf, pullCommand, recordsIn, sendRequest } from "../../../harness/requests.ts";

const recall = (recallHandle: string) => ({
  code: RequestCode.RECALL_MESSAGE,
  fields: { topic: "T", recallHandle },
});

brokerTest("transactional messages can be rejected", ["rejectTransactionMessage=true"], async (broker) => {
  const properties = { TRAN_MSG: "true", PGROUP: "pg" };
  const { code } = await broker.ask(sendRequest({ topic: "T", properties, header: { sysFlag: "4" } }));
  assert.equal(code, ResponseCode.NO_PERMISSION);
});

brokerTest("too many light queues can be reported as a quota", [
  ...LITE_TOPICS,
  "maxLmqConsumeQueueNum=1",
  "enableLmqQuota=true",
], async (broker) => {
  await broker.send({ properties: { INNER_MULTI_DISPATCH: "%LMQ%a" } });
  const { code } = await broker.ask(
    sendRequest({ topic: "T", properties: { INNER_MULTI_DISPATCH: "%LMQ%b" } }),
  );
  assert.equal(code, ResponseCode.LMQ_QUOTA_EXCEEDED);
});

brokerTest("a broker that is not writable can reject recalls", [
  "recallMessageEnable=true",
  "brokerPermission=4",
  "allowRecallWhenBrokerNotWriteable=false",
], async (broker) => {
  assert.equal((await broker.ask(recall("any"))).code, ResponseCode.SERVICE_NOT_AVAILABLE);
});

brokerTest("the key of a recall can name the topic, and still cancels the message", [
  "recallMessageEnable=true",
  "appendTopicForTimerDeleteKey=true",
], async (broker) => {
  const { fields } = await broker.send({ properties: { UNIQ_KEY: "ID1", TIMER_DELAY_SEC: "3" } });
  await broker.send({ body: "kept", properties: { UNIQ_KEY: "ID2", TIMER_DELAY_SEC: "3" } });
  await broker.text(recall(fields!.recallHandle));
  await broker.pass(6000);
  assert.ok(Buffer.from(broker.files.read(`${STORE}/commitlog/${"0".repeat(20)}`)).includes("T+ID1"));
  assert.deepEqual(recordsIn(await broker.ask(pullCommand({ group: "G", topic: "T" }))).map(bodyOf), [
    "kept",
  ]);
});
