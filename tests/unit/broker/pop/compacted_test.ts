// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeReceipt } from "../../../../src/protocol/pop_receipt.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { draft } from "../../../harness/store.ts";
import { PopParts } from "./parts.ts";

test("batch acks reach messages that compaction has left far apart", async () => {
  const pop = await PopParts.open({
    pairs: ["compactionMappedFileSize=1000000", "compactionCqMappedFileSize=46000"],
  });
  const { store, clock } = pop.parts;
  pop.parts.createTopic("T", 1);
  store.compacted.add("T");
  for (let offset = 0; offset < 6000; offset++) {
    store.append(draft("T", `${offset}`, { keys: offset === 0 || offset === 4500 ? `${offset}` : "k" }));
  }
  await store.flush();
  await pop.settled();
  await store.compacted.copyAll();
  clock.holdUp(900_001);
  await store.compacted.compactAll();
  // Compacts again, which merges the first files.
  for (let count = 0; count < 1000; count++) store.append(draft("T", "last", { keys: "k" }));
  await store.flush();
  await pop.settled();
  await store.compacted.copyAll();
  clock.holdUp(900_001);
  await store.compacted.compactAll();

  const bodies: string[] = [];
  while (bodies.length < 2) {
    const header = { invisibleTime: "5000", maxMsgNums: `${2 - bodies.length}` };
    for (const { body, receipt, queueId, queueOffset } of await pop.popNow({ header })) {
      bodies.push(body);
      await pop.batchAck([{
        ...decodeReceipt(receipt),
        group: "G",
        topic: "T",
        queueId,
        offsets: [queueOffset],
      }]);
    }
  }
  assert.deepEqual(bodies, ["0", "4500"]);
  await pop.pass(10_000);
  assert.deepEqual(await pop.parts.bodies("%RETRY%G_T", 0), []);
  await pop.close();
});

test("a failed message is retried from its compacted topic, where it can't expire", async () => {
  const pop = await PopParts.open();
  pop.parts.createTopic("T", 1);
  pop.parts.store.compacted.add("T");
  for (const key of ["failed", "done"]) await pop.send("T", [key], { KEYS: key });
  await pop.ack((await pop.popNow({ header: { invisibleTime: "1000" } }))[1]);
  await pop.pass(3000);
  assert.deepEqual(await pop.parts.bodies("%RETRY%G_T", 0), []);
  const again = await pop.popNow();
  assert.deepEqual(again.map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [["failed", 1]]);
  await pop.ack(again[0]);
  await pop.pass(70_000);
  assert.deepEqual(await pop.popNow(), []);
  await pop.close();
});

test("a message without a log offset becomes a dead letter by its place, only in a compacted topic", async () => {
  const pop = await PopParts.open();
  for (const topic of ["T", "plain"]) pop.parts.createTopic(topic, 1);
  pop.parts.store.compacted.add("T");
  for (const topic of ["T", "plain"]) await pop.send(topic, ["other", "poison"], { KEYS: "k" });
  const giveUp = async (originTopic: string, queueOffset: string) => {
    const fields = { offset: "-1", group: "G", delayLevel: "-1", originTopic, queueId: "0", queueOffset };
    const { connection, dispatch } = pop.parts;
    return (await connection.ask(dispatch, { code: RequestCode.CONSUMER_SEND_MSG_BACK, fields })).code;
  };
  assert.deepEqual([await giveUp("plain", "1"), await giveUp("T", "2"), await giveUp("T", "1")], [1, 1, 0]);
  await pop.settled();
  assert.deepEqual(await pop.parts.bodies("%DLQ%G"), ["poison"]);
  await pop.close();
});
