// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { sendRequest } from "../../harness/requests.ts";

const OFFSETS = "/store/config/consumerOffset.json";

test("a clamped consumer offset is saved before clients are served", async () => {
  const files = new MemoryFiles();
  const clock = new ManualClock();
  const start = async () => (await MemoryBroker.start(memoryBrokerConfig(), files, clock))!;
  const first = await start();
  for (let count = 0; count < 3; count++) {
    assert.equal((await first.ask(sendRequest({ topic: "Orders" })))!.code, ResponseCode.SUCCESS);
  }
  await first.stop();
  files.replace(OFFSETS, new TextEncoder().encode('{"offsetTable":{"Orders@readers":{"0":50}}}'));
  const broker = await start();
  try {
    const { offsetTable } = JSON.parse(new TextDecoder().decode(files.read(OFFSETS)));
    assert.deepEqual(offsetTable, { "Orders@readers": { 0: 3 } });
  } finally {
    await broker.stop();
  }
});
