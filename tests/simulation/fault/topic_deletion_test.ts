// SPDX-License-Identifier: Apache-2.0
/** Recovery rebuilds queues from the log, which still has the messages of deleted topics. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig, STORE } from "../../harness/memory_broker.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { sendRequest } from "../../harness/requests.ts";

const fields = { topic: "T", queueId: "0" };
const DELETE = { code: RequestCode.DELETE_TOPIC_IN_BROKER, fields };

async function start(files: MemoryFiles, ...pairs: string[]): Promise<MemoryBroker> {
  return (await MemoryBroker.start(memoryBrokerConfig(pairs), files, new ManualClock()))!;
}

async function withMessage() {
  const files = new MemoryFiles();
  const broker = await start(files);
  assert.equal((await broker.ask(sendRequest({ topic: "T", body: "deleted" })))?.code, 0);
  return { files, broker };
}

async function endOfQueue(broker: MemoryBroker): Promise<string | undefined> {
  return (await broker.ask({ code: RequestCode.GET_MAX_OFFSET, fields }))?.fields?.offset;
}

test("wherever a deletion is killed, a topic that is gone has no messages when it is recreated", async () => {
  let goneCount = 0;
  for (let step = 0, isAnswered = false; !isAnswered; step++) {
    const { files, broker } = await withMessage();
    files.dieAt(files.changeCount + step);
    isAnswered = await broker.askSoon(DELETE) !== undefined;
    const left = files.kill();
    const next = await start(left);
    if (!new TextDecoder().decode(left.read(`${STORE}/config/topics.json`)).includes('"T"')) {
      goneCount++;
      const response = await next.ask(sendRequest({ topic: "T", body: "new" }));
      assert.equal(response?.fields?.queueOffset, "0", `killed at step ${step}`);
    }
    await next.stop();
  }
  assert.ok(goneCount > 0);
});

test("a slave that recovers without its master has no messages of a deleted topic", async () => {
  const { files, broker } = await withMessage();
  await broker.ask(DELETE);
  await broker.ask(sendRequest({ topic: "T", body: "new", header: { queueId: "1" } }));
  const slave = await start(files.kill(), "brokerRole=SLAVE", "brokerId=1");
  assert.equal(await endOfQueue(slave).finally(() => slave.stop()), "0");
});
