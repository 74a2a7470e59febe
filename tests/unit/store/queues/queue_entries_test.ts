// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import type { Buffer } from "node:buffer";
import { test } from "node:test";
import { ConsumeQueueExtension } from "../../../../src/store/queues/consume_queue_extension.ts";
import { QueueEntries } from "../../../../src/store/queues/queue_entries.ts";
import { ENTRY_BYTES as ENTRY_HEAD_BYTES } from "../../../../src/store/queues/consume_queue.ts";
import { readEntry } from "../../../../src/store/queues/queue_entry.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { segmentFiles } from "../parts.ts";

/** Each entry has its index after the common head. */
const ENTRY_BYTES = ENTRY_HEAD_BYTES + 4;
const PER_FILE = 10;
const SIZE = 100;

function entriesOn(files: MemoryFiles, extension?: ConsumeQueueExtension): QueueEntries {
  const segments = segmentFiles(files, PER_FILE * ENTRY_BYTES, { directory: "/queue" });
  return new QueueEntries({ segments, entryBytes: ENTRY_BYTES, extension });
}

/** Entry n points to byte n × 1000. */
function add(entries: QueueEntries, upTo: number): void {
  for (let n = entries.end; n < upTo; n++) {
    const at = entries.makeRoom();
    entries.memory.writeInt32BE(n, at + ENTRY_HEAD_BYTES);
    entries.add(n * 1000, SIZE, 7 - n);
  }
}

/** So many entries on the disk. */
function written(count: number) {
  const files = new MemoryFiles();
  const entries = entriesOn(files);
  add(entries, count);
  entries.write();
  return { files, entries };
}

function numbersIn(bytes: Buffer): number[] {
  return Array.from({ length: bytes.length / ENTRY_BYTES }, (_, index) => {
    const at = index * ENTRY_BYTES;
    const n = bytes.readInt32BE(at + ENTRY_HEAD_BYTES);
    assert.deepEqual(readEntry(bytes, at), { physicalOffset: n * 1000, size: SIZE, tagsCode: 7 - n });
    return n;
  });
}

/** Reads all entries from `from` on, as the files let it. */
function numbers(entries: QueueEntries, from = 0): number[] {
  const found: number[] = [];
  while (from < entries.end) {
    const some = numbersIn(entries.read(from, entries.end - from));
    assert.ok(some.length > 0);
    found.push(...some);
    from += some.length;
  }
  return found;
}

const range = (end: number, from = 0) => Array.from({ length: end - from }, (_, n) => from + n);

function recovered(files: MemoryFiles, physicalEnd = Infinity, isClean = true): QueueEntries {
  const entries = entriesOn(files);
  entries.recover({ physicalEnd, isInLog: () => true });
  entries.cutFiles(isClean);
  return entries;
}

test("a read goes to the end of one file, or from there on into memory", () => {
  const { entries } = written(15);
  add(entries, 18);
  assert.deepEqual([entries.end, entries.writtenEnd], [18, 15]);
  assert.deepEqual(numbersIn(entries.read(8, 5)), [8, 9]);
  assert.deepEqual(numbersIn(entries.read(13, 4)), [13, 14, 15, 16]);
  assert.deepEqual(numbersIn(entries.read(16, 9)), [16, 17]);
  for (const index of [-1, 18, 30]) assert.equal(entries.read(index, 2).length, 0);
});

test("a full buffer is written, or grows if the write fails", () => {
  const { files, entries } = written(0);
  add(entries, 1024);
  assert.equal(entries.writtenEnd, 0);
  const fault = files.fail({ operation: "write", code: "EIO", times: Infinity });
  add(entries, 3000);
  assert.throws(() => entries.write(), { code: "EIO" });
  assert.deepEqual([entries.writtenEnd, entries.end], [0, 3000]);
  assert.deepEqual(numbers(entries), range(3000));
  fault.remove();
  add(entries, 5000);
  assert.ok(entries.writtenEnd >= 4096);
  assert.deepEqual(numbers(entries), range(5000));
});

test("a small buffer is freed at once, and a large one by the next write", () => {
  const { entries } = written(0);
  add(entries, 32);
  entries.write();
  assert.equal(entries.memory.length, 0);
  add(entries, 65);
  entries.write();
  assert.ok(entries.memory.length > 0, "more will come soon");
  entries.write();
  assert.equal(entries.memory.length, 0);
});

test("isUnsynced stays true until a sync succeeds", async () => {
  const { files, entries } = written(0);
  assert.equal(entries.isUnsynced, false);
  add(entries, 25);
  assert.ok(entries.isUnsynced);
  entries.write();
  files.fail({ operation: "sync", code: "EIO" });
  await assert.rejects(entries.sync(), { code: "EIO" });
  assert.ok(entries.isUnsynced);
  await entries.sync();
  assert.equal(entries.isUnsynced, false);
  assert.deepEqual(numbers(recovered(files.crash(new SeededRandom(1)))), range(25));
});

test("syncNow() writes and makes durable what is in memory", () => {
  const { files, entries } = written(5);
  add(entries, 25);
  entries.syncNow();
  assert.equal(entries.isUnsynced, false);
  assert.deepEqual(numbers(recovered(files.crash(new SeededRandom(1)))), range(25));
});

test("the extension is written and synced before the entries, and cleared with them", async () => {
  const files = new MemoryFiles();
  const extension = new ConsumeQueueExtension(segmentFiles(files, 1000, { directory: "/extension" }), true);
  const entries = entriesOn(files, extension);
  extension.put(7, 2000, undefined);
  add(entries, 1);
  const fault = files.fail({ operation: "create", code: "ENOSPC" });
  assert.throws(() => entries.write(), { code: "ENOSPC" });
  assert.deepEqual([fault.hits, entries.writtenEnd, files.stat("/queue")], [1, 0, undefined]);
  entries.write();
  assert.deepEqual([files.list("/extension").length, files.list("/queue").length], [1, 1]);
  await entries.sync();
  assert.equal(entries.isUnsynced, false);
  extension.put(8, 2000, undefined);
  assert.ok(entries.isUnsynced);
  entries.clear();
  assert.deepEqual([entries.end, entries.isUnsynced, files.list("/")], [0, false, []]);
});

test("recovered entries end where the files do, once these are cut", async () => {
  for (const count of [0, 1, 10, 11, 24]) {
    const { files } = written(25);
    const entries = recovered(files, count * 1000, false);
    assert.deepEqual(numbers(entries), range(count));
    assert.ok(entries.isUnused(count));
    await entries.sync();
    const after = recovered(files.crash(new SeededRandom(count)));
    add(after, 27);
    assert.deepEqual(numbers(after), range(27));
  }
});

test("after a clean stop files stay as they are where nothing stands after the end", () => {
  const { files } = written(15);
  const changes = files.changeCount;
  assert.equal(recovered(files).end, 15);
  assert.equal(files.changeCount, changes);
  recovered(files, 14_000);
  assert.ok(files.changeCount > changes);
});

test("truncate() takes entries out of memory and files, unless the files begin after it", () => {
  const { files, entries } = written(25);
  add(entries, 30);
  for (const end of [27, 25, 21, 10, 3]) {
    assert.ok(entries.truncate(end));
    assert.deepEqual(numbers(entries), range(end));
    assert.equal(numbers(recovered(files)).length, Math.min(25, end));
  }
  add(entries, 35);
  assert.deepEqual(numbers(entries), range(35));
  const later = entriesOn(new MemoryFiles());
  later.resumeAt(20);
  add(later, 25);
  later.write();
  assert.equal(later.truncate(19), false);
  assert.deepEqual(numbers(later, 20), range(25, 20));
});

test("files before an index are deleted, except the last durable one", async () => {
  const { files, entries } = written(35);
  entries.deleteFilesBefore(35);
  assert.equal(entries.filesStart, 0, "nothing is durable");
  await entries.sync();
  entries.deleteFilesBefore(19);
  assert.equal(entries.filesStart, 10);
  entries.deleteFilesBefore(35);
  assert.deepEqual([entries.filesStart, entries.filesEnd, entries.perFile], [30, 40, PER_FILE]);
  assert.deepEqual(numbers(recovered(files), 30), range(35, 30));
});

test("the last durable entries stay while the next file is empty, or is being made durable", async () => {
  const { files, entries } = written(10);
  await entries.sync();
  add(entries, 12);
  await entries.makeFile();
  entries.deleteFilesBefore(12);
  assert.equal(entries.filesStart, 0, "empty");
  entries.write();
  const syncs = files.holdSyncs();
  const synced = entries.sync();
  entries.deleteFilesBefore(12);
  assert.equal(entries.filesStart, 0, "being made durable");
  syncs.release();
  await synced;
  entries.deleteFilesBefore(12);
  assert.equal(entries.filesStart, 10);
});
