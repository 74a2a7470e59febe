// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeletedTopics } from "../../../../src/broker/topics/deleted_topics.ts";
import { JsonFile } from "../../../../src/broker/state/json_file.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

function setUp() {
  const files = new MemoryFiles();
  files.makeDirectory("/rmq");
  const forgotten: [topic: string, endOffset: number][] = [];
  const store = {
    minPhysicalOffset: 0,
    maxPhysicalOffset: 1000,
    writtenOffset: 1000,
    forgetBefore: (topic: string, endOffset: number) => forgotten.push([topic, endOffset]) > 0,
  };
  const open = () => new DeletedTopics(new JsonFile(files, new ManualClock(), "/rmq/deleted.json"), store);
  return { open, store, forgotten };
}

test("a slave drops a deleted topic's messages once its log reaches the deletion", async () => {
  const { open, store, forgotten } = setUp();
  const deleted = open();
  deleted.adopt(new Map([["T", 900], ["U", 1100]]));
  await deleted.forgetMessages();
  assert.deepEqual(forgotten.splice(0), [["T", 900]]);
  store.writtenOffset = 1100;
  await deleted.forgetMessages();
  assert.deepEqual(forgotten, [["T", 900], ["U", 1100]]);
});

test("cleanup yields between topics", async () => {
  const { open, forgotten } = setUp();
  const deleted = open();
  deleted.adopt(new Map([["T", 900], ["U", 900]]));
  const countAtTurn = new Promise((resolve) => setImmediate(() => resolve(forgotten.length)));
  await deleted.forgetMessages();
  assert.deepEqual([await countAtTurn, forgotten.length], [1, 2]);
});

test("an unreadable queue does not block the cleanup of others", async () => {
  const { open, store, forgotten } = setUp();
  const { forgetBefore } = store;
  store.forgetBefore = (topic, endOffset) => {
    if (topic === "T") throw new Error("EIO");
    return forgetBefore(topic, endOffset);
  };
  const deleted = open();
  deleted.adopt(new Map([["T", 900], ["U", 900]]));
  await deleted.forgetMessages();
  assert.deepEqual(forgotten, [["U", 900]]);
});

test("new messages never count as deleted, even after the log has shrunk", async () => {
  const { open, store, forgotten } = setUp();
  const before = open();
  before.note("T");
  before.flush();
  store.maxPhysicalOffset = store.writtenOffset = 800;
  await open().clampToLog();
  assert.deepEqual(forgotten, [["T", 800]]);
  assert.deepEqual([...open().ends], [["T", 800]]);
});

test("a topic is remembered as long as the log has messages from before it was deleted", async () => {
  const { open, store, forgotten } = setUp();
  const deleted = open();
  deleted.note("T");
  store.minPhysicalOffset = 1000;
  await deleted.forgetMessages();
  assert.deepEqual(forgotten, [], "its queues may only tell their next numbers");
  store.maxPhysicalOffset = 2000;
  deleted.note("U");
  deleted.flush();
  assert.deepEqual([...open().ends], [["U", 2000]]);
});

test("expired lite topics do not push the deletion of a topic out of the table", async () => {
  const deleted = setUp().open();
  deleted.note("T");
  for (let child = 0; child < 10_000; child++) deleted.note(`%LMQ%$P$${child}`);
  await deleted.flush();
  assert.deepEqual([...deleted.ends.keys()].slice(0, 2), ["T", "%LMQ%$P$1"]);
});
