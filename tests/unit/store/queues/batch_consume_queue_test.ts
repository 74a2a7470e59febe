// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { BatchConsumeQueue } from "../../../../src/store/queues/batch_consume_queue.ts";
import { innerMessageCount } from "../../../../src/store/queues/batch_unit.ts";
import { enqueue } from "../../../../src/store/dispatch/enqueue.ts";
import type { EntryCheck } from "../../../../src/store/queues/queue_entry.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { segmentFiles } from "../parts.ts";

const SIZE = 100;
const ALL_TRUE: EntryCheck = () => true;
const UNKNOWN: EntryCheck = () => undefined;
const FILE = (start: number) => `/queue/${String(start).padStart(20, "0")}`;
const UNITS_PER_FILE = 4;

function batchQueue(files: MemoryFiles): BatchConsumeQueue {
  return new BatchConsumeQueue("T", 3, segmentFiles(files, UNITS_PER_FILE * 46, { directory: "/queue" }));
}

/** Record n holds 1 + n % 3 messages, lies at byte n × 1000 and was stored at n × 10. */
function put(queue: BatchConsumeQueue, from: number, to: number): void {
  for (let n = from; n < to; n++) queue.put(queue.nextOffset, n * 1000, SIZE, n, n * 10, 1 + n % 3);
}

/** A queue of so many records on the disk, opened again. */
function written(count: number) {
  const files = new MemoryFiles();
  const queue = batchQueue(files);
  put(queue, 0, count);
  queue.entries.write();
  return { files, queue, again: () => batchQueue(files) };
}

/** For each message of the queue, in which record it is. */
function recordsOfMessages(queue: BatchConsumeQueue): number[] {
  const records: number[] = [];
  for (let at = queue.minOffset; at < queue.maxOffset; at++) {
    records.push((queue.entry(at)?.physicalOffset ?? -1000) / 1000);
  }
  return records;
}

/** What `recordsOfMessages` finds in a whole queue of so many records. */
function expected(count: number, from = 0): number[] {
  const records: number[] = [];
  for (let n = from; n < count; n++) for (let inner = 0; inner <= n % 3; inner++) records.push(n);
  return records;
}

test("a unit has 46 bytes, in the order that Apache reads", () => {
  const files = new MemoryFiles();
  const queue = batchQueue(files);
  queue.put(7, 0x0102030405, 0x060708, -2, 0x0a0b0c0d0e, 300);
  queue.entries.write();
  const bytes = Buffer.from(files.read(FILE(0)));
  assert.equal(bytes.length, UNITS_PER_FILE * 46);
  assert.equal(
    bytes.subarray(0, 46).toString("hex"),
    "0000000102030405" + "00060708" + "fffffffffffffffe" + "0000000a0b0c0d0e" + "0000000000000007" + "012c" +
      "ffffffff" + "00000000",
  );
});

test("each message is found in its record, in files and in memory", () => {
  for (const inFiles of [0, 1, 4, 9, 13]) {
    const { queue } = written(inFiles);
    put(queue, inFiles, 13);
    assert.deepEqual(recordsOfMessages(queue), expected(13), `${inFiles} of 13 in files`);
    assert.equal(queue.maxOffset, expected(13).length);
    assert.equal(queue.entry(queue.maxOffset), undefined);
    assert.equal(queue.entry(-1), undefined);
  }
});

test("a read begins with the record that holds the message, and goes to the end of a file at a time", () => {
  const { queue } = written(6);
  put(queue, 6, 8);
  const bases = (offset: number, count: number) =>
    queue.read(offset, count).map(({ baseOffset }) => baseOffset);
  // records begin at 0, 1, 3, 6, 7, 9, 12, 13
  assert.deepEqual(bases(4, 10), [3, 6]);
  assert.deepEqual(bases(4, 1), [3]);
  assert.deepEqual(bases(7, 10), [7, 9, 12, 13], "on into memory");
  assert.deepEqual(bases(15, 10), []);
  assert.equal(queue.offsetAfter(4, 10), 7);
  assert.equal(queue.offsetAfter(14, 10), 15);
});

test("recover() finds the end, wherever it lies, and cuts what points after the log's end", () => {
  for (let count = 0; count <= 10; count++) {
    for (let kept = 0; kept <= count; kept++) {
      const { again } = written(count);
      const queue = again();
      queue.recover(kept * 1000, false, ALL_TRUE);
      assert.deepEqual(recordsOfMessages(queue), expected(kept), `${kept} of ${count}`);
      assert.equal(queue.nextOffset, expected(kept).length);
      assert.equal(queue.lastPhysicalEnd, kept === 0 ? 0 : (kept - 1) * 1000 + SIZE);
      put(queue, kept, 10);
      queue.entries.write();
      const whole = again();
      whole.recover(1e9, true, ALL_TRUE);
      assert.deepEqual(recordsOfMessages(whole), expected(10), `${kept} of ${count}, and on`);
    }
  }
});

test("what was cut off does not come back after a power cut", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const { files, queue, again } = written(10);
    await queue.entries.sync();
    const cut = again();
    cut.recover(6000, false, ALL_TRUE);
    await cut.entries.sync();
    const later = batchQueue(files.crash(new SeededRandom(seed)));
    later.recover(1e9, false, ALL_TRUE);
    assert.deepEqual(recordsOfMessages(later), expected(6));
  }
});

test("a torn or unconfirmed unit is not taken as the end", () => {
  const { files, again } = written(6);
  // the last unit without its count, as a page that did not reach the disk leaves it
  files.damage(FILE(184), 46 + 36, Buffer.alloc(10));
  const torn = again();
  torn.recover(1e9, false, ALL_TRUE);
  assert.deepEqual(recordsOfMessages(torn), expected(5));
  const doubted = again();
  doubted.recover(1e9, false, ({ physicalOffset }) => physicalOffset < 3000);
  assert.deepEqual(recordsOfMessages(doubted), expected(3));
});

test("a damaged unit in the middle hides its own messages only", () => {
  const { files, again } = written(10);
  files.damage(FILE(184), 46, Buffer.alloc(46));
  const queue = again();
  queue.recover(1e9, true, ALL_TRUE);
  assert.deepEqual(
    recordsOfMessages(queue),
    expected(10).map((record) => record === 5 ? -1 : record),
  );
  const bases = queue.read(9, 10).map(({ baseOffset }) => baseOffset);
  assert.deepEqual(bases, [12, 13], "records 6 and 7 of the same file");
});

test("a blank queue begins with any offset, and needs no fillers", () => {
  const files = new MemoryFiles();
  const queue = batchQueue(files);
  queue.put(1_000_000, 5000, SIZE, 0, 50, 10);
  assert.deepEqual([queue.minOffset, queue.maxOffset, queue.nextOffset], [1_000_000, 1_000_010, 1_000_010]);
  queue.entries.write();
  const again = batchQueue(files);
  again.recover(1e9, true, ALL_TRUE);
  assert.deepEqual([again.minOffset, again.maxOffset], [1_000_000, 1_000_010]);
  assert.deepEqual(files.list("/queue"), ["0".repeat(20)]);
});

test("a queue of which the log has lost all messages begins with any offset, though it has files", () => {
  const { again } = written(10);
  const queue = again();
  queue.recover(0, false, ALL_TRUE);
  const record = { queueOffset: 1_000_000, physicalOffset: 5000, bytes: SIZE, messageCount: 10 };
  assert.ok(enqueue(queue, { ...record, tagsCode: 0, storeTimestampMs: 50 }));
  assert.deepEqual([queue.minOffset, queue.maxOffset, queue.nextOffset], [1_000_000, 1_000_010, 1_000_010]);
  assert.equal(queue.entry(1_000_009)?.physicalOffset, 5000);
});

test("expired files are deleted, but the end offset is preserved", async () => {
  const { files, queue } = written(10);
  await queue.entries.sync();
  queue.correctMinOffset(2000);
  assert.equal(queue.minOffset, 3);
  queue.deleteExpiredFiles();
  assert.equal(files.list("/queue").length, 3);
  queue.correctMinOffset(5000);
  queue.deleteExpiredFiles();
  assert.deepEqual(files.list("/queue").sort(), [FILE(184), FILE(368)].map((path) => path.slice(7)));
  assert.deepEqual(recordsOfMessages(queue), expected(10, 5));
  queue.correctMinOffset(1e9);
  queue.deleteExpiredFiles();
  assert.deepEqual([queue.minOffset, queue.maxOffset], [19, 19]);
  assert.equal(files.list("/queue").length, 1);
  const again = batchQueue(files);
  again.recover(1e9, false, UNKNOWN);
  again.correctMinOffset(1e9);
  assert.deepEqual([again.minOffset, again.maxOffset, again.nextOffset], [19, 19, 19]);
  put(again, 10, 12);
  assert.deepEqual(recordsOfMessages(again), expected(12, 10));
});

test("offsetByTime() finds the first message at or after, or of the last record at or before a time", () => {
  const { queue } = written(5);
  put(queue, 5, 6);
  // records begin at 0, 1, 3, 6, 7, 9 and were stored at 0, 10, …, 50
  const lower = [-5, 0, 1, 20, 21, 50, 51].map((time) => queue.offsetByTime(time, "LOWER"));
  assert.deepEqual(lower, [0, 0, 1, 3, 6, 9, 12]);
  const upper = [-5, 0, 9, 20, 29, 50, 99].map((time) => queue.offsetByTime(time, "UPPER"));
  assert.deepEqual(upper, [0, 0, 0, 3, 3, 9, 9]);
});

test("a destroyed queue is gone from the disk, and takes nothing more", () => {
  const { files, queue } = written(6);
  queue.destroy();
  put(queue, 6, 8);
  queue.entries.write();
  assert.deepEqual(files.list("/queue"), []);
  assert.equal(queue.maxOffset, 0);
});

test("while writes fail, units wait in memory, and can be read", () => {
  const files = new MemoryFiles();
  const fault = files.fail({ operation: "create", code: "ENOSPC", times: Infinity });
  const queue = batchQueue(files);
  put(queue, 0, 3000);
  assert.throws(() => queue.entries.write(), { code: "ENOSPC" });
  assert.deepEqual(recordsOfMessages(queue), expected(3000));
  fault.remove();
  queue.entries.write();
  assert.deepEqual(recordsOfMessages(queue), expected(3000));
});

test("innerMessageCount() accepts only valid counts", () => {
  const count = (properties: Record<string, string>) =>
    innerMessageCount(new Map(Object.entries(properties)));
  assert.equal(count({}), 1);
  assert.equal(count({ INNER_NUM: "12", INNER_BASE: "0" }), 12);
  assert.equal(count({ INNER_NUM: "12" }), 1);
  for (const wrong of ["0", "-1", "32768", "99999999999", "x", ""]) {
    assert.equal(count({ INNER_NUM: wrong, INNER_BASE: "0" }), 1, wrong);
  }
});

test("a unit with corrupt offsets hides only its own messages", () => {
  const at = (record: number, field: number) => 46 * (record % UNITS_PER_FILE) + field;
  for (const record of [1, 2, 5, 6]) {
    for (const wrong of [0, 3, 9, 21, 25, 2 ** 40]) {
      const { files, queue } = written(13);
      const base = Buffer.alloc(8);
      base.writeBigInt64BE(BigInt(wrong));
      files.damage(FILE(184 * Math.floor(record / UNITS_PER_FILE)), at(record, 28), base);
      const found = recordsOfMessages(queue);
      for (const [offset, n] of expected(13).entries()) {
        if (n !== record) assert.equal(found[offset], n, `message ${offset}, unit ${record} says ${wrong}`);
        else assert.ok(found[offset] === n || found[offset] === -1);
      }
      const given: number[] = [];
      for (let offset = 0; offset < queue.maxOffset;) {
        const units = queue.read(offset, 1);
        given.push(...units.map(({ physicalOffset }) => physicalOffset / 1000));
        offset = units.length > 0
          ? units[0].baseOffset + units[0].messageCount
          : queue.offsetAfter(offset, 1);
      }
      const others = [...new Set(expected(13))].filter((n) => n !== record);
      assert.deepEqual(given.filter((n) => n !== record), others, `unit ${record} says ${wrong}`);
      queue.correctMinOffset(record * 1000);
      assert.ok(
        queue.minOffset <= expected(13).indexOf(record + 1),
        `the start, unit ${record} says ${wrong}`,
      );
    }
  }
});

test("a unit's count is clamped to the start of the next unit", () => {
  for (const [record, first] of [[1, 1], [3, 6], [5, 9], [12, 24]]) {
    const { files, queue } = written(13);
    const file = FILE(184 * Math.floor(record / UNITS_PER_FILE));
    files.damage(file, 46 * (record % UNITS_PER_FILE) + 36, Buffer.of(0x7f, 0xff));
    assert.deepEqual(queue.read(first, 1).map(({ messageCount }) => messageCount), [1 + record % 3]);
    assert.deepEqual(recordsOfMessages(queue), expected(13));
  }
});

test("a file is readable even if the next one is not", () => {
  const { files, queue } = written(8);
  // the search begins in the middle, which is the first unit of the second file
  files.fail({ operation: "read", code: "EIO", path: /184$/, skip: 1, times: 100 });
  assert.deepEqual(queue.read(6, 1).map(({ physicalOffset }) => physicalOffset), [3000]);
});
