// SPDX-License-Identifier: Apache-2.0
/** Requests that no sub-command of mqadmin 5.5.0 sends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";

/** Three messages in each of the topics A, B and C; the groups g1 to g3 are at that offset in A. */
async function start(): Promise<MemoryBroker> {
  const broker = (await MemoryBroker.start(memoryBrokerConfig(), new MemoryFiles(), new ManualClock()))!;
  for (const topic of "AAABBBCCC") await broker.ask(sendRequest({ topic }));
  for (const commitOffset of "123") {
    await broker.ask(
      pullCommand({ group: `g${commitOffset}`, topic: "A", header: { sysFlag: "5", commitOffset } }),
    );
  }
  return broker;
}

test("a list of topics is deleted, or none of it if one may not be", async () => {
  const broker = await start();
  const remove = async (...topicList: string[]) =>
    (await broker.ask({ code: RequestCode.DELETE_TOPIC_IN_BROKER_LIST, body: encodeJson({ topicList }) }))!
      .code;
  const exists = async (topic: string) =>
    (await broker.ask({ code: RequestCode.GET_TOPIC_CONFIG, fields: { topic } }))!.code ===
      ResponseCode.SUCCESS;
  assert.equal(await remove(), ResponseCode.INVALID_PARAMETER);
  assert.equal(await remove("C", "SCHEDULE_TOPIC_XXXX"), ResponseCode.INVALID_PARAMETER);
  assert.equal(await remove("A", "B", "Unknown"), ResponseCode.SUCCESS);
  assert.deepEqual(await Promise.all(["A", "B", "C"].map(exists)), [false, false, true]);
  await broker.stop();
});

test("a list of groups is deleted with its offsets; correction offsets are those of the slowest group", async () => {
  const broker = await start();
  const correction = async (compareGroup: string, filterGroups = "") => {
    const fields = { topic: "A", compareGroup, filterGroups };
    return new TextDecoder().decode(
      bodyBytes((await broker.ask({ code: RequestCode.QUERY_CORRECTION_OFFSET, fields }))!),
    );
  };
  assert.equal(await correction("g3"), '{"correctionOffsets":{"0":1}}');
  assert.equal(await correction("g1", "g1"), '{"correctionOffsets":{"0":9223372036854775807}}');
  const body = encodeJson({ groupNameList: ["g1", "g2"], cleanOffset: true });
  assert.equal((await broker.ask({ code: RequestCode.DELETE_SUBSCRIPTION_GROUP_LIST, body }))!.code, 0);
  assert.equal(await correction("g3"), '{"correctionOffsets":{"0":3}}');
  await broker.stop();
});
