// SPDX-License-Identifier: Apache-2.0
/** What the keys for pulls do. */
import assert from "node:assert/strict";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { pullCommand, recordsIn } from "../../../harness/requests.ts";

const PULL = { group: "G", topic: "T" };
/** With no share of the memory, every message counts as being on disk. */
const ALL_ON_DISK = "accessMessageInMemoryMaxRatio=0";

async function pulledOfFive(broker: ConfiguredBroker): Promise<number> {
  for (let count = 0; count < 5; count++) await broker.send({ body: "x".repeat(1000) });
  return recordsIn(await broker.ask(pullCommand(PULL))).length;
}

brokerTest("without long polling, an empty pull is held for the short time", [
  "longPollingEnable=false",
  "shortPollingTimeMills=3000",
], async (broker) => {
  await broker.send();
  let code: number | undefined;
  const header = { queueOffset: "1", sysFlag: "6", suspendTimeoutMillis: "15000" };
  void broker.ask(pullCommand({ ...PULL, header })).then((response) => code = response.code);
  await broker.pass(2750);
  assert.equal(code, undefined);
  await broker.pass(1250);
  assert.equal(code, ResponseCode.PULL_NOT_FOUND);
});

brokerTest("lite pulls can be turned off", ["litePullMessageEnable=false"], async (broker) => {
  await broker.send();
  const { code } = await broker.ask(pullCommand({ ...PULL, code: RequestCode.LITE_PULL_MESSAGE }));
  assert.equal(code, ResponseCode.NO_PERMISSION);
  assert.equal((await broker.ask(pullCommand(PULL))).code, ResponseCode.SUCCESS);
});

brokerTest("pull consumers can be rejected while push consumers are served", [
  "rejectPullConsumerEnable=true",
], async (broker) => {
  await broker.send();
  assert.match((await broker.ask(pullCommand(PULL))).remark ?? "", /uses pull consumers/);
  const pushing = await broker.join("c");
  assert.equal((await broker.ask(pullCommand(PULL), pushing)).code, ResponseCode.SUCCESS);
});

brokerTest("a pull of older messages is limited in count", [
  ALL_ON_DISK,
  "maxTransferCountOnMessageInDisk=3",
], async (broker) => assert.equal(await pulledOfFive(broker), 3));

brokerTest("a pull of older messages is limited in bytes", [
  ALL_ON_DISK,
  "maxTransferBytesOnMessageInDisk=2800",
], async (broker) => assert.equal(await pulledOfFive(broker), 2));
