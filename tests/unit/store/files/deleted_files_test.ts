// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeletedFiles } from "../../../../src/store/files/deleted_files.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

function newFiles(): MemoryFiles {
  const files = new MemoryFiles();
  for (const queueId of [0, 1]) {
    files.makeDirectory(`/queues/A/${queueId}`);
    files.create(`/queues/A/${queueId}/file`, 100).close();
  }
  return files;
}

test("deleted files move aside at once and are removed later, even after an interruption", async () => {
  const files = newFiles();
  const deleted = new DeletedFiles(files, "/deleted");
  deleted.take("/queues/A");
  assert.deepEqual(files.list("/queues"), []);
  files.makeDirectory("/queues/A/0");
  deleted.take("/queues/A");
  deleted.take("/queues/missing");
  assert.equal(files.list("/deleted").length, 2);
  let steps = 0;
  await deleted.remove(() => steps++ < 3);
  assert.equal(files.list("/deleted").length, 2);
  await new DeletedFiles(files, "/deleted").remove(() => true);
  assert.deepEqual(files.list("/deleted"), []);
});

test("a file that can't be removed is retried and does not block other files", async () => {
  const files = newFiles();
  const deleted = new DeletedFiles(files, "/deleted");
  deleted.take("/queues/A");
  files.fail({ operation: "remove", code: "EACCES", path: /0\/0\/file/ });
  await assert.rejects(deleted.remove(() => true), /EACCES/);
  assert.deepEqual(files.list("/deleted/0"), ["0"]);
  await deleted.remove(() => true);
  assert.deepEqual(files.list("/deleted"), []);
});

test("what can't be moved stays where it is", () => {
  const files = newFiles();
  files.fail({ operation: "rename", code: "EACCES" });
  new DeletedFiles(files, "/deleted").take("/queues/A");
  assert.deepEqual(files.list("/queues/A"), ["0", "1"]);
});

test("files of cleared queues are removed in the background", async () => {
  const files = new MemoryFiles();
  const clock = new ManualClock();
  const store = await openStore("/store", {
    files,
    clock,
    cleanIntervalMs: 1000,
    consumeQueueFlushIntervalMs: 1,
  });
  for (const queueId of [0, 1]) store.append(draft("T", "old", { queueId }));
  await visible(store);
  const endOffset = store.maxPhysicalOffset;
  const hasFile = () => files.list("/store/consumequeue/T/0").length > 0;
  await until(() => (clock.advance(1), hasFile() && files.list("/store/consumequeue/T/1").length > 0));
  store.forgetBefore("T", endOffset);
  assert.equal(files.list("/store/rmq/deleted").length, 2);
  store.append(draft("T", "new"));
  await visible(store);
  await until(() => (clock.advance(1), hasFile()));
  await until(() => (clock.advance(1000), files.list("/store/rmq/deleted").length === 0));
  assert.deepEqual(await bodiesOf(store, "T"), ["new"]);
  await store.close();
});

test("files of a deleted topic are removed in the background, also by the next process", async () => {
  let files = new MemoryFiles();
  let clock = new ManualClock();
  const open = () => openStore("/store", { files, clock, cleanIntervalMs: 1000 });
  let store = await open();
  const removed = () => until(() => (clock.advance(1000), files.list("/store/rmq/deleted").length === 0));
  for (const dies of [false, true]) {
    store.append(draft("T", "old"));
    await visible(store);
    await store.close();
    store = await open();
    store.deleteTopic("T");
    assert.equal(files.list("/store/rmq/deleted").length, 1);
    store.append(draft("T", "new"));
    await visible(store);
    if (dies) {
      files = files.kill();
      clock = new ManualClock(clock.nowMs());
      store = await open();
    }
    await removed();
    assert.deepEqual(await bodiesOf(store, "T"), ["new"]);
    store.deleteTopic("T");
  }
  await store.close();
});
