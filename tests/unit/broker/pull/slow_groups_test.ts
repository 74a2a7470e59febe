// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";
import { turns } from "../../../harness/until.ts";

for (const isOn of [true, false]) {
  test(`disableConsumeIfConsumerReadSlowly=${isOn} ${isOn ? "disables only" : "spares"} a group that is behind`, async () => {
    const clock = new ManualClock();
    const config = memoryBrokerConfig([
      ...[`disableConsumeIfConsumerReadSlowly=${isOn}`, "consumerFallbehindThreshold=2500"],
      "channelExpiredTimeout=600000",
    ]);
    const broker = (await MemoryBroker.start(config, new MemoryFiles(), clock))!;
    for (let count = 0; count < 5; count++) {
      await broker.ask(sendRequest({ topic: "T", body: "x".repeat(1000) }));
    }
    const consumerDataSet = ["slow", "fast", "new"].map((groupName) => ({
      groupName,
      consumeType: "CONSUME_PASSIVELY",
      messageModel: "CLUSTERING",
      subscriptionDataSet: [{ topic: "T", subString: "*" }],
    }));
    await broker.ask({ code: RequestCode.HEART_BEAT, body: encodeJson({ clientID: "c", consumerDataSet }) });
    const pull = async (group: string, offset: number) =>
      (await broker.ask(
        pullCommand({ group, topic: "T", header: { queueOffset: `${offset}`, maxMsgNums: "1" } }),
      ))!
        .code;
    const { SUCCESS, NO_PERMISSION } = ResponseCode;
    assert.deepEqual([await pull("slow", 0), await pull("fast", 3), await pull("offline", 0)], [0, 0, 0]);
    clock.advance(180_000);
    await turns(10);
    assert.equal(await pull("slow", 1), isOn ? NO_PERMISSION : SUCCESS);
    for (const group of ["fast", "new", "offline"]) assert.equal(await pull(group, 4), SUCCESS);
    await broker.stop();
  });
}
