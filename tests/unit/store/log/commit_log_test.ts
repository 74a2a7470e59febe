// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { decodeRecord, MAGIC_BLANK } from "../../../../src/protocol/message/record.ts";
import type { CommitLog } from "../../../../src/store/log/commit_log.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, bodyOf, commitLog, OVERHEAD_BYTES, readText } from "../parts.ts";

const KIB = 1024;
const MIB = KIB * KIB;
/** How much of the log's end is kept in memory, and how much in one buffer. */
const TAIL_BYTES = 16 * MIB;
const CHUNK_BYTES = MIB;

/** The record at `offset` must have this body, wherever it comes from. */
function assertBody(log: CommitLog, offset: number, body: Uint8Array): void {
  const target = Buffer.alloc(OVERHEAD_BYTES + body.length);
  assert.ok(log.copy(target, 0, offset, target.length), `nothing at ${offset}`);
  const record = decodeRecord(target);
  if (typeof record === "string") throw new Error(`${record} at ${offset}`);
  assert.equal(record.physicalOffset, offset);
  assert.ok(Buffer.compare(record.body, body) === 0, `another body at ${offset}`);
}

/** A record that takes up `bytes` bytes. */
function appendBytes(log: CommitLog, bytes: number, seed = 1): number {
  return append(log, bodyOf(bytes - OVERHEAD_BYTES, seed));
}

test("a record is appended in memory, then written, then flushed", async () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, KIB);
  append(log, "a");
  const end = OVERHEAD_BYTES + 1;
  assert.deepEqual([log.appendedOffset, log.writtenOffset, log.flushedOffset], [end, 0, 0]);
  log.write();
  assert.deepEqual([log.writtenOffset, log.flushedOffset], [end, 0]);
  await log.sync(end);
  log.markFlushed(end);
  assert.equal(log.flushedOffset, end);
});

test("a record fits if eight bytes are left after it, for the blank that ends the file", () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, KIB);
  assert.equal(log.maxRecordBytes, KIB - 8);
  appendBytes(log, 500);
  assert.equal(appendBytes(log, KIB - 8 - 500), 500);
  assert.equal(log.appendedOffset, KIB - 8);
  assert.equal(appendBytes(log, 100), KIB);
  log.write();
  const blank = files.read(`/log/${"0".repeat(20)}`).subarray(KIB - 8);
  assert.equal(Buffer.from(blank).readInt32BE(0), 8);
  assert.equal(Buffer.from(blank).readInt32BE(4), MAGIC_BLANK);
});

test("a record one byte too long goes to the next file, after a blank", () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, KIB);
  appendBytes(log, 500);
  assert.equal(appendBytes(log, KIB - 8 - 500 + 1), KIB);
  log.write();
  const blank = Buffer.from(files.read(`/log/${"0".repeat(20)}`).subarray(500));
  assert.deepEqual([blank.readInt32BE(0), blank.readInt32BE(4)], [KIB - 500, MAGIC_BLANK]);
  assert.ok(blank.subarray(8).every((byte) => byte === 0));
  assert.equal(files.stat(`/log/${"0".repeat(20)}`)!.sizeBytes, KIB);
});

test("a record may fill a whole file but for the blank; each one then has its own", () => {
  const { log } = commitLog(new MemoryFiles(), KIB);
  for (const start of [0, KIB, 2 * KIB]) assert.equal(appendBytes(log, KIB - 8), start);
  log.write();
  for (const start of [0, KIB, 2 * KIB]) assertBody(log, start, bodyOf(KIB - 8 - OVERHEAD_BYTES));
});

test("a file that another writer left without room for a blank is left as it is", () => {
  for (const rest of [0, 1, 7]) {
    const files = new MemoryFiles();
    files.makeDirectory("/log");
    files.create(`/log/${"0".repeat(20)}`, KIB).close();
    const { log } = commitLog(files, KIB, KIB - rest);
    assert.equal(appendBytes(log, 100), KIB);
    log.write();
    assert.equal(log.writtenOffset, KIB + 100);
    assert.equal(files.stat(`/log/${"0".repeat(20)}`)!.sizeBytes, KIB);
    assertBody(log, KIB, bodyOf(100 - OVERHEAD_BYTES));
  }
});

test("everything can be read at every moment: appended, written, and long after it has left memory", () => {
  const { log } = commitLog(new MemoryFiles(), 8 * MIB);
  const places: [offset: number, bytes: number, seed: number][] = [];
  let total = 0;
  const check = ([offset, bytes, seed]: typeof places[number]) =>
    assertBody(log, offset, bodyOf(bytes, seed));
  for (let seed = 0; total < 1.5 * TAIL_BYTES; seed++) {
    // Sizes around that of a chunk, and larger ones, which get a buffer of their own.
    const bytes = [700 * KIB, 300 * KIB, CHUNK_BYTES + 5, 3 * MIB, 10][seed % 5];
    places.push([append(log, bodyOf(bytes, seed)), bytes, seed]);
    check(places.at(-1)!);
    total += bytes;
    if (seed % 3 === 2) log.write();
    check(places[Math.floor(places.length / 2)]);
  }
  log.write();
  for (const place of places) check(place);
  assert.ok(!log.isInTail(places[0][0]));
  assert.ok(log.isInTail(places.at(-1)![0]));
});

test("unwritten data is never evicted from memory", () => {
  const { log } = commitLog(new MemoryFiles(), 64 * MIB);
  const first = append(log, bodyOf(1000, 1));
  for (let count = 0; count < 30; count++) append(log, bodyOf(MIB, count));
  assertBody(log, first, bodyOf(1000, 1));
  log.write();
  assertBody(log, first, bodyOf(1000, 1));
});

test("a read after the log's end, before its start, or across the end finds nothing", () => {
  const { log } = commitLog(new MemoryFiles(), KIB);
  appendBytes(log, 200);
  assert.equal(readText(log, 0, 201), undefined);
  assert.equal(readText(log, 200, 1), undefined);
  assert.equal(readText(log, -1, 1), undefined);
  assert.equal(readText(log, 5000, 1), undefined);
});

test("a failed write rolls back the appends and leaves nothing on disk", () => {
  for (const writtenBytes of [0, 1, 150, 300]) {
    const files = new MemoryFiles();
    const { log } = commitLog(files, KIB);
    appendBytes(log, 200);
    log.write();
    files.fail({ operation: "write", code: "ENOSPC", writtenBytes });
    appendBytes(log, 300, 2);
    assert.throws(() => log.write(), { code: "ENOSPC" });
    log.dropUnwritten();
    assert.deepEqual([log.appendedOffset, log.writtenOffset], [200, 200]);
    assert.ok(files.read(`/log/${"0".repeat(20)}`).subarray(200).every((byte) => byte === 0));
    assert.equal(appendBytes(log, 250, 3), 200);
    log.write();
    assertBody(log, 200, bodyOf(250 - OVERHEAD_BYTES, 3));
  }
});

test("a write that fails in a later file keeps what came before it", () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, KIB);
  appendBytes(log, 900);
  appendBytes(log, 900, 2);
  files.fail({ operation: "write", code: "EIO", path: /1024$/ });
  assert.throws(() => log.write(), { code: "EIO" });
  assert.equal(log.writtenOffset, KIB);
  log.dropUnwritten();
  assert.equal(log.appendedOffset, KIB);
  assertBody(log, 0, bodyOf(900 - OVERHEAD_BYTES));
  assert.equal(appendBytes(log, 900, 3), KIB);
  log.write();
  assertBody(log, KIB, bodyOf(900 - OVERHEAD_BYTES, 3));
});

test("a file that can't be made leaves nothing appended, and the log continues when it can", () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, KIB);
  appendBytes(log, 900);
  log.write();
  files.fail({ operation: "create", code: "EMFILE" });
  assert.throws(() => appendBytes(log, 500), { code: "EMFILE" });
  assert.equal(log.appendedOffset, 900);
  assert.equal(appendBytes(log, 100), 900);
  assert.equal(appendBytes(log, 500), KIB);
});

test("the oldest file may be deleted only once later data is durable", async () => {
  const { log } = commitLog(new MemoryFiles(), KIB);
  const flush = async (offset: number) => {
    await log.sync(offset);
    log.markFlushed(offset);
  };
  appendBytes(log, 900);
  appendBytes(log, 900);
  log.write();
  assert.equal(log.oldestFile(), undefined);
  await flush(900);
  assert.equal(log.oldestFile(), undefined);
  await flush(KIB);
  assert.equal(log.oldestFile(), undefined);
  await flush(KIB + 900);
  assert.equal(log.oldestFile()?.endOffset, KIB);
  await log.deleteOldestFile();
  assert.equal(log.minOffset, KIB);
  await assert.rejects(log.deleteOldestFile(), /never deleted/);
});

test("sync() skips files that were deleted meanwhile", async () => {
  const { log } = commitLog(new MemoryFiles(), KIB);
  for (let count = 0; count < 3; count++) appendBytes(log, 900);
  log.write();
  await log.deleteOldestFile();
  await log.sync(log.writtenOffset);
});

test("buffer reuse never changes earlier read results", () => {
  const { log } = commitLog(new MemoryFiles(), 64 * MIB);
  const offset = append(log, bodyOf(1000, 9));
  const target = Buffer.alloc(OVERHEAD_BYTES + 1000);
  log.copy(target, 0, offset, target.length);
  const before = Buffer.from(target);
  for (let count = 0; count < 20; count++) {
    append(log, bodyOf(900 * KIB, count));
    log.write();
  }
  assert.ok(target.equals(before));
  assertBody(log, offset, bodyOf(1000, 9));
});

test("only an empty log starts elsewhere, at the start of a file, and it keeps its last file", async () => {
  const { log } = commitLog(new MemoryFiles(), 4 * KIB);
  assert.deepEqual([log.isEmpty, log.hasFiles, log.maxRecordBytes], [true, false, 4 * KIB - 8]);
  assert.throws(() => log.startAt(8 * KIB + 1), /no file of the log starts at 8193/);
  log.startAt(8 * KIB);
  assert.deepEqual([log.appendedOffset, log.writtenOffset, log.flushedOffset], Array(3).fill(8 * KIB));
  assert.equal(appendBytes(log, 200), 8 * KIB);
  assert.deepEqual([log.isEmpty, log.hasFiles, log.fileStart(9 * KIB)], [false, true, 8 * KIB]);
  assert.equal(log.fileOf(9 * KIB), `/log/${"8192".padStart(20, "0")}`);
  assert.throws(() => log.startAt(0), /the log is not empty/);
  await assert.rejects(log.deleteOldestFile(), /the last file of the log is never deleted/);
});

test("the flushed offset never moves back, and a sync covers only the files with unflushed data", async () => {
  const { log, segments } = commitLog(new MemoryFiles(), KIB);
  for (let count = 0; count < 4; count++) appendBytes(log, 1000);
  log.write();
  log.markFlushed(KIB + 1000);
  log.markFlushed(1000);
  const synced: number[] = [];
  segments.sync = async (offset) => void synced.push(segments.startOf(offset));
  await log.sync(3 * KIB);
  assert.deepEqual([log.flushedOffset, synced], [KIB + 1000, [KIB, 2 * KIB]]);
});

test("a truncation that fails is repeated before the next append or sync, and synced once", async () => {
  for (const next of ["append", "sync"]) {
    const { log, segments } = commitLog(new MemoryFiles(), 4 * KIB);
    const calls: string[] = [];
    segments.sync = async (offset) => void calls.push(`sync ${offset}`);
    segments.cut = (offset) => assert.ok(calls.push(`cut ${offset}`) > 1, "EMFILE");
    appendBytes(log, 200);
    log.write();
    await log.syncCut();
    appendBytes(log, 300);
    assert.throws(() => log.dropUnwritten(), /EMFILE/);
    assert.deepEqual([log.isInTail(199), log.isInTail(200)], [true, false]);
    if (next === "append") assert.deepEqual([appendBytes(log, 100), calls.length], [200, 2]);
    await log.syncCut();
    await log.syncCut();
    assert.deepEqual(calls, ["cut 200", "cut 200", "sync 200"]);
  }
});

test("the last eight or nine MiB stay in memory, also after a failed write", () => {
  const { log } = commitLog(new MemoryFiles(), 16 * MIB);
  const offsets = [];
  for (let count = 0; count < 12; count++) {
    offsets.push(appendBytes(log, MIB));
    log.write();
    if (count !== 5) continue;
    appendBytes(log, MIB);
    log.dropUnwritten();
  }
  assert.deepEqual(offsets.filter((offset) => log.isInTail(offset)), offsets.slice(3));
  assert.deepEqual([log.isInTail(12 * MIB - 1), log.isInTail(12 * MIB)], [true, false]);
});

test("a filler is written up to its last byte that is not zero, and at least with its head", () => {
  for (const [lastAt, writtenBytes] of [[-1, 8], [0, 8], [7, 8], [8, 9], [23, 24]]) {
    const { log } = commitLog(new MemoryFiles(), KIB);
    appendBytes(log, 1000);
    const source = Buffer.alloc(40, 0xee).fill(0, 10, 34);
    source[10 + lastAt] = 1;
    log.appendRaw(source, 10, 34, true);
    assert.deepEqual([log.memoryAt(1000)!.endOffset, log.appendedOffset], [1000 + writtenBytes, KIB]);
  }
});

test("a record of a batch joins the one before only if it fits its buffer, and its file with a blank", () => {
  for (const [fileBytes, roomBytes] of [[KIB, KIB - 8], [4 * MIB, MIB]]) {
    for (const extraBytes of [0, 1]) {
      const { log } = commitLog(new MemoryFiles(), fileBytes);
      const firstBytes = roomBytes - 200 + extraBytes;
      appendBytes(log, firstBytes);
      const bytes = log.appendSibling({ measure: () => 200, write() {} } as never, {} as never, 1);
      assert.deepEqual([bytes, log.appendedOffset], extraBytes === 0 ? [200, roomBytes] : [0, firstBytes]);
      log.write();
      assert.equal(log.writtenOffset, log.appendedOffset);
    }
  }
});

test("a read fills only its part of the target, from memory and from the file alike", async () => {
  const files = new MemoryFiles();
  const { log: written } = commitLog(files, KIB);
  for (const seed of [1, 2]) appendBytes(written, 400, seed);
  written.write();
  const expected = Buffer.concat([
    Buffer.alloc(5),
    files.read(written.fileOf(0)).subarray(500, 600),
    Buffer.alloc(95),
  ]);
  const reopened = commitLog(files, KIB, 800);
  reopened.segments.readCached = (target, offset) => reopened.segments.read(target, offset);
  for (
    const [log, ways] of [[written, ["copy", "readRaw"]], [reopened.log, [
      "copy",
      "readRaw",
      "copyAsync",
      "readRawAsync",
      "copyCached",
    ]]] as const
  ) {
    for (const way of ways) {
      const target = Buffer.alloc(200);
      assert.deepEqual([await log[way](target, 5, 500, 100), target], [
        way.startsWith("copy") || 100,
        expected,
      ], way);
      assert.equal(await log[way](target, 5, 701, 100), way.startsWith("copy") ? false : 99, way);
    }
  }
  reopened.segments.read = () => 99;
  reopened.segments.readAsync = async () => 99;
  for (const way of ["copy", "copyAsync", "copyCached"] as const) {
    assert.equal(await reopened.log[way](Buffer.alloc(200), 0, 0, 100), false, way);
  }
});

test("a read from memory ends with its buffer, and none reaches into a blank", () => {
  const { log } = commitLog(new MemoryFiles(), 4 * MIB);
  for (const bytes of [MIB - 10, 100, 3 * MIB + 100]) appendBytes(log, bytes);
  log.write();
  const target = Buffer.alloc(200);
  assert.deepEqual([
    log.readRaw(target, 0, MIB - 30, 200),
    log.copy(target, 0, MIB - 30, 20),
    log.copy(target, 0, MIB - 30, 21),
  ], [20, true, false]);
  assert.deepEqual([MIB + 97, MIB + 98].map((offset) => log.isInTail(offset)), [true, false]);
});

test("a write takes each byte once, with one call for each buffer", () => {
  const { log, segments } = commitLog(new MemoryFiles(), 4 * MIB);
  const writes: number[][] = [];
  segments.write = (bytes, offset) => void writes.push([offset, bytes.length]);
  for (const sizes of [[100, MIB - 100], [], [100, 100], [100]]) {
    for (const bytes of sizes) appendBytes(log, bytes);
    log.write();
  }
  assert.deepEqual(writes, [[0, MIB], [MIB, 200], [MIB + 200, 100]]);
});

test("copied records go on in a new file after a full one, and never share a buffer with the file before", () => {
  const { log, segments } = commitLog(new MemoryFiles(), KIB);
  for (const [from, to] of [[1, 1001], [0, 24], [0, 100]]) {
    log.appendRaw(Buffer.alloc(KIB).fill(1, 0, 10), from, to);
  }
  log.write();
  assert.deepEqual([
    segments.fileCount,
    log.memoryAt(0)!.endOffset,
    log.memoryAt(KIB)!.startOffset,
    log.writtenOffset,
  ], [2, KIB, KIB, KIB + 100]);
});

test("a failed write at the start of a file leaves no file to sync, and a blank that was not written is taken back", async () => {
  const { log, segments } = commitLog(new MemoryFiles(), KIB);
  appendBytes(log, 900);
  log.write();
  appendBytes(log, 900);
  log.dropUnwritten();
  assert.deepEqual([log.appendedOffset, log.isInTail(900), segments.fileCount, appendBytes(log, 100)], [
    900,
    false,
    1,
    900,
  ]);
  log.appendRaw(Buffer.alloc(24), 0, 24, true);
  log.write();
  appendBytes(log, 100);
  log.dropUnwritten();
  segments.sync = () => assert.fail("the file is gone");
  await log.syncCut();
});

test("the oldest file has its age, can be found missing, and is not offered while its disk is away", async () => {
  const files = new MemoryFiles({ nowMs: () => 77 });
  const { log } = commitLog(files, KIB);
  for (const _ of [1, 2]) appendBytes(log, 900);
  log.write();
  log.markFlushed(KIB + 1);
  assert.deepEqual([log.oldestFile(), log.lacksOldestFile], [{
    modifiedMs: 77,
    startOffset: 0,
    endOffset: KIB,
  }, false]);
  files.remove(log.fileOf(0));
  assert.equal(log.lacksOldestFile, true);
  files.remove(log.fileOf(KIB));
  assert.equal(log.oldestFile(), undefined);
  files.fail({ operation: "syncDirectory", code: "EIO" });
  await assert.rejects(log.syncDeletions(), { code: "EIO" });
});

test("a busy log reuses the buffers that leave its tail, but not one that was made for a large record", () => {
  const { log } = commitLog(new MemoryFiles(), 64 * MIB);
  const buffers = Array.from({ length: 14 }, (_, at) => {
    log.appendRaw(Buffer.allocUnsafe(MIB + 1), 0, at === 0 ? MIB + 1 : MIB);
    log.write();
    return log.memoryAt(log.writtenOffset - 1)!.buffer;
  });
  assert.deepEqual([new Set(buffers).size, buffers.lastIndexOf(buffers[0])], [10, 0]);
});

test("a copy waits for the truncation after a failed write like any append, and lands at its place in a later file", () => {
  const { log, segments } = commitLog(new MemoryFiles(), KIB);
  log.startAt(4 * KIB);
  const { cut } = segments;
  segments.cut = () => assert.fail("EMFILE");
  assert.throws(() => log.dropUnwritten(), /EMFILE/);
  assert.throws(() => log.appendRaw(Buffer.from("ab"), 0, 2), /EMFILE/);
  segments.cut = cut;
  for (const text of ["ab", "cd"]) log.appendRaw(Buffer.from(text), 0, 2);
  assert.equal(readText(log, 4 * KIB, 4), "abcd");
});

test("nothing of a deleted file is read, though it is still in memory", async () => {
  const { log } = commitLog(new MemoryFiles(), KIB);
  for (const _ of [1, 2]) appendBytes(log, 900);
  log.write();
  await log.deleteOldestFile();
  assert.deepEqual([readText(log, 0, 10), log.readRaw(Buffer.alloc(10), 0, 0, 10)], [undefined, 0]);
});
