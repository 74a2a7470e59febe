// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeletedFiles } from "../../../../src/store/files/deleted_files.ts";
import { OpenFiles } from "../../../../src/store/files/open_files.ts";
import { QueueTable } from "../../../../src/store/queues/queue_table.ts";
import { MessageIllegalError } from "../../../../src/store/types.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

function newTable(
  files = new MemoryFiles(),
  isBatched: (topic: string) => boolean | undefined = () => undefined,
) {
  files.makeDirectory("/queues");
  files.syncDirectory("/");
  const open = new OpenFiles(files, 100);
  const batches = { directory: "/batches", fileBytes: 460 };
  const table = new QueueTable({
    directory: "/queues",
    fileBytes: 200,
    files,
    open,
    isClean: true,
    batches,
    isBatched,
    deleted: new DeletedFiles(files, "/deleted"),
  });
  table.load();
  return { files, table };
}

/** Puts a message into a queue, and the queue on the disk. */
function fill(table: QueueTable, topic: string, queueId: number): void {
  const queue = table.getOrCreate(topic, queueId);
  queue.put(queue.nextOffset, 0, 100, 0, 1000, 1);
  queue.entries.write();
}

test("queues on disk are loaded under their topics", () => {
  const { files, table } = newTable();
  for (const [topic, queueId] of [["A", 0], ["A", 11], ["%RETRY%g", 0], ["B", 2147483647]] as const) {
    fill(table, topic, queueId);
  }
  const again = newTable(files).table;
  assert.deepEqual(again.topics().sort(), ["%RETRY%g", "A", "B"]);
  assert.deepEqual(again.openedOf("A").map(({ queueId }) => queueId).sort(), [0, 11]);
  assert.ok(again.get("B", 2147483647));
  assert.equal(again.get("A", 1), undefined);
  assert.equal([...again.all()].length, 4);
});

test("other files and directories are ignored", () => {
  const { files, table } = newTable();
  fill(table, "A", 0);
  for (const name of ["A/01", "A/-1", "A/2147483648", "A/x", "A/1.5"]) files.makeDirectory(`/queues/${name}`);
  files.create("/queues/file", 3).close();
  const again = newTable(files).table;
  assert.deepEqual(again.topics(), ["A"]);
  assert.deepEqual(again.openedOf("A").map(({ queueId }) => queueId), [0]);
});

test("a topic that can't be a directory is rejected, and leaves no trace", () => {
  const { table } = newTable();
  for (const topic of ["", ".", "..", "a/b", "a\\b", "a\0b", "é".repeat(128)]) {
    assert.throws(() => table.getOrCreate(topic, 0), MessageIllegalError, JSON.stringify(topic));
  }
  assert.throws(() => table.getOrCreate("A", -1), MessageIllegalError);
  assert.throws(() => table.getOrCreate("A", NaN), MessageIllegalError);
  assert.throws(() => table.getOrCreate("A", 2 ** 31), MessageIllegalError);
  assert.deepEqual(table.topics(), []);
});

test("a deleted topic is gone for good, also after a power cut", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const { files, table } = newTable();
    for (const queueId of [0, 1]) fill(table, "A", queueId);
    fill(table, "B", 0);
    for (const queue of table.all()) await queue.entries.sync();
    table.delete("A");
    table.delete("unknown");
    assert.deepEqual(table.topics(), ["B"]);
    const again = newTable(files.crash(new SeededRandom(seed))).table;
    assert.deepEqual(again.topics(), ["B"]);
  }
});

test("a topic deleted while creating its first file can be recreated durably", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const { files, table } = newTable();
    const queue = table.getOrCreate("A", 0);
    queue.put(0, 0, 100, 0, 1000, 1);
    const fault = files.fail({ operation: "makeDirectory", code: "ENOSPC", skip: 1 });
    if (seed % 2 === 0) fault.remove();
    const making = queue.entries.makeFile().catch(() => {});
    await turns(seed % 4);
    table.delete("A");
    await making;
    fault.remove();
    fill(table, "A", 1);
    await table.get("A", 1)!.entries.sync();
    const again = newTable(files.crash(new SeededRandom(seed))).table;
    assert.deepEqual(again.openedOf("A").map(({ queueId }) => queueId), [1], `seed ${seed}`);
  }
});

test("a topic that could not be deleted begins again empty", () => {
  const { files, table } = newTable();
  for (let count = 0; count < 15; count++) fill(table, "A", 0);
  for (const operation of ["rename", "remove"] as const) files.fail({ operation, code: "EIO" });
  assert.throws(() => table.delete("A"), { code: "EIO" });
  assert.deepEqual(table.topics(), []);
  const queue = table.getOrCreate("A", 0);
  assert.deepEqual([queue.nextOffset, queue.isBlank], [0, true]);
  fill(table, "A", 0);
  assert.equal(queue.maxOffset, 1);
});

test("a failed deletion sets hasLeftovers until a retry succeeds", () => {
  for (const isBatched of [false, true]) {
    const { files, table } = newTable(undefined, () => isBatched);
    for (const queueId of [0, 1]) fill(table, "A", queueId);
    for (const operation of ["rename", "remove"] as const) files.fail({ operation, code: "EIO" });
    assert.throws(() => table.delete("A"), { code: "EIO" });
    assert.equal(table.hasLeftovers, true);
    fill(table, "A", 2);
    table.delete("A");
    assert.equal(table.hasLeftovers, false);
    assert.deepEqual(newTable(files.crash(new SeededRandom(1))).table.topics(), []);
  }
});

test("a topic's queue kind comes from its configuration, else its files, else its record", () => {
  const { files, table } = newTable(new MemoryFiles(), (topic) => topic === "B" ? true : undefined);
  assert.equal(table.getOrCreate("B", 0).isBatched, true);
  assert.equal(table.getOrCreate("U", 0, true).isBatched, true);
  assert.equal(table.getOrCreate("U", 1).isBatched, true, "as the first one");
  assert.equal(table.getOrCreate("V", 0).isBatched, false);
  assert.equal(table.getOrCreate("V", 1, true).isBatched, false, "as the first one");
  for (const queue of table.all()) {
    queue.put(0, 0, 100, 0, 1000, 1);
    queue.entries.write();
  }
  assert.deepEqual(files.list("/batches").sort(), ["B", "U"]);
  const again = newTable(files).table;
  assert.deepEqual(["B", "U", "V"].map((topic) => again.get(topic, 0)!.isBatched), [true, true, false]);
  assert.equal(again.misplacedTopics.size, 0);
  const other = newTable(files, (topic) => topic === "V").table;
  assert.deepEqual(["B", "U", "V"].map((topic) => other.get(topic, 0)!.isBatched), [false, false, true]);
  assert.deepEqual([...other.misplacedTopics].sort(), ["B", "U", "V"]);
  for (const queue of other.all()) {
    queue.put(0, 0, 100, 0, 1000, 1);
    queue.entries.write();
  }
  other.removeMisplaced();
  assert.deepEqual([files.list("/batches"), files.list("/queues").sort()], [["V"], ["B", "U"]]);
  other.delete("V");
  assert.deepEqual(files.list("/batches"), []);
});

test("cached queues of a topic are invalidated when they are replaced", () => {
  const kinds = new Map([["B", false]]);
  const { table } = newTable(undefined, (topic) => kinds.get(topic));
  const [a, b] = [{ text: "A" }, { text: "B" }];
  const before = [table.ofKnown(a, 3), table.ofKnown(b, 0)];
  assert.deepEqual([table.ofKnown(a, 3), table.ofKnown(b, 0)], before);
  assert.equal(table.get("A", 3), before[0]);
  table.delete("A");
  assert.notEqual(table.ofKnown(a, 3), before[0]);
  assert.equal(table.ofKnown(a, 3), table.get("A", 3));
  kinds.set("B", true);
  const reopened = table.reopen("B");
  assert.equal(table.ofKnown(b, 0), reopened[0].to);
  table.putBack("B", reopened);
  assert.equal(table.ofKnown(b, 0), before[1]);
  assert.notEqual(newTable().table.ofKnown(b, 0), before[1], "of another table");
});
