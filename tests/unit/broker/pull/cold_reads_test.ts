// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";

const ALL_COLD = ["coldDataFlowControlEnable=true", "accessMessageInMemoryHotRatio=0"];
const { UPDATE_COLD_DATA_FLOW_CTR_CONFIG: UPDATE, REMOVE_COLD_DATA_FLOW_CTR_CONFIG: REMOVE } = RequestCode;

/** A broker with one message of a little over 1000 bytes. */
async function start(pairs: string[], files = new MemoryFiles()) {
  const clock = new ManualClock();
  const broker = (await MemoryBroker.start(memoryBrokerConfig(pairs), files, clock))!;
  await broker.ask(sendRequest({ topic: "T", body: "x".repeat(1000) }));
  const request = (group: string, queueOffset = "0") =>
    pullCommand({ group, topic: "T", header: { maxMsgNums: "1", queueOffset } });
  return {
    broker,
    clock,
    files,
    request,
    /** Undefined if the pull waits. */
    pull: async (group: string, offset?: string) => (await broker.askSoon(request(group, offset)))?.code,
    tell: async (code: number, text: string) =>
      (await broker.ask({ code, body: new TextEncoder().encode(text) }))!,
    async info() {
      const response = await broker.ask({ code: RequestCode.GET_COLD_DATA_FLOW_CTR_INFO });
      return JSON.parse(new TextDecoder().decode(bodyBytes(response!)));
    },
  };
}

test("a group over its limit waits, for as many periods as it has overdrawn", async () => {
  const { broker, clock, request, pull, info } = await start([...ALL_COLD, "cgColdReadThreshold=500"]);
  assert.equal(await pull("g"), ResponseCode.SUCCESS);
  assert.ok((await info()).runtimeTable.g.coldAcc > 1000);
  assert.equal(await pull("g", "1"), ResponseCode.PULL_NOT_FOUND, "the end of a queue is not cold");
  assert.equal(await pull("other"), ResponseCode.SUCCESS);
  for (let count = 0; count < 3; count++) assert.equal(await pull("TOOLS_CONSUMER"), ResponseCode.SUCCESS);
  const first = broker.ask(request("g"));
  clock.advance(5000);
  const { code, fields } = (await first)!;
  assert.deepEqual([code, fields!.nextBeginOffset], [ResponseCode.PULL_RETRY_IMMEDIATELY, "0"]);
  const second = broker.ask(request("g"));
  clock.advance(5000);
  assert.equal((await second)!.code, ResponseCode.SUCCESS);
  clock.advance(70_000);
  assert.deepEqual((await info()).runtimeTable, {});
  await broker.stop();
});

test("the global limit stops every group that has had its turn", async () => {
  const { broker, pull } = await start([...ALL_COLD, "globalColdReadThreshold=500"]);
  assert.deepEqual([await pull("a"), await pull("b"), await pull("a"), await pull("b")], [
    0,
    0,
    undefined,
    undefined,
  ]);
  await broker.stop();
});

test("recent messages are not limited, nor any while the limits are off", async () => {
  for (const pair of ALL_COLD) {
    const { broker, pull } = await start([pair, "cgColdReadThreshold=1"]);
    assert.deepEqual([await pull("g"), await pull("g")], [0, 0]);
    await broker.stop();
  }
});

test("a group's own limit survives a kill, and an invalid one changes nothing", async () => {
  const before = await start(ALL_COLD);
  assert.equal((await before.tell(UPDATE, "slow=10\nfast=99999999\n")).code, ResponseCode.SUCCESS);
  for (const text of ["a=1\nb=x", "a=0", "a=-1", "=1"]) {
    assert.equal((await before.tell(UPDATE, text)).code, ResponseCode.INVALID_PARAMETER, text);
  }
  await before.tell(REMOVE, "fast");
  const { broker, pull, info } = await start(ALL_COLD, before.files.kill());
  assert.deepEqual((await info()).configTable, { slow: 10 });
  assert.deepEqual([await pull("slow"), await pull("slow")], [0, undefined]);
  await broker.stop();
});
