// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpenFiles } from "../../../../src/store/files/open_files.ts";
import { StoreCorruptError } from "../../../../src/store/types.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";
import { segmentFiles } from "../parts.ts";

const name = (offset: number) => String(offset).padStart(20, "0");
const bytes = (length: number, value = 7) => new Uint8Array(length).fill(value);

function read(segments: ReturnType<typeof segmentFiles>, offset: number, length: number): number[] {
  const target = new Uint8Array(length);
  return [...target.subarray(0, segments.read(target, offset))];
}

/** Three files of 100 bytes, full of sevens. */
function full(files = new MemoryFiles()) {
  const segments = segmentFiles(files, 100);
  for (const start of [0, 100, 200]) {
    segments.add(start);
    segments.write(bytes(100), start);
  }
  return { files, segments };
}

test("files follow each other, named by the offset of their first byte", () => {
  const { files, segments } = full();
  assert.deepEqual(files.list("/log").sort(), [name(0), name(100), name(200)]);
  assert.deepEqual([segments.minOffset, segments.endOffset, segments.fileCount], [0, 300, 3]);
  assert.throws(() => segments.add(400), /the next file starts at 300/);
  assert.deepEqual(read(segments, 199, 1), [7]);
  assert.deepEqual(read(segments, 300, 1), []);
  const again = segmentFiles(files, 100);
  assert.deepEqual([again.minOffset, again.endOffset], [0, 300]);
});

test("bytesToFileEnd() counts to the end of the file that holds an offset, whether it is there yet or not", () => {
  const { segments } = full();
  const counted = [0, 1, 99, 100, 250, 300].map((offset) => segments.bytesToFileEnd(offset));
  assert.deepEqual(counted, [100, 99, 1, 100, 50, 100]);
});

test("the first file may begin anywhere; the sequence continues there", () => {
  const files = new MemoryFiles();
  const segments = segmentFiles(files, 100);
  segments.add(1234);
  assert.deepEqual([segments.minOffset, segments.endOffset], [1200, 1300]);
  assert.equal(segmentFiles(files, 100).minOffset, 1200);
});

test("cut() removes later files and permanently zeroes the rest", () => {
  const { files, segments } = full();
  segments.cut(150);
  assert.deepEqual(files.list("/log").sort(), [name(0), name(100)]);
  assert.deepEqual(read(segments, 149, 3), [7, 0, 0]);
  assert.equal(files.stat(`/log/${name(100)}`)!.sizeBytes, 100);
  segments.add(200);
  assert.deepEqual(read(segments, 200, 1), [0]);
});

test("cut() at a file's start removes that file, unless it is the first", () => {
  const { files, segments } = full();
  segments.cut(100);
  assert.deepEqual(files.list("/log"), [name(0)]);
  assert.deepEqual(read(segments, 99, 1), [7]);
  segments.removeFirst();
  segments.add(100);
  segments.write(bytes(5), 100);
  segments.cut(100);
  assert.deepEqual(files.list("/log"), [name(100)]);
  assert.deepEqual(read(segments, 100, 5), [0, 0, 0, 0, 0]);
  assert.equal(segmentFiles(files, 100).minOffset, 100);
});

test("the first file is hidden during its removal, and restored if that fails", async () => {
  const { files, segments } = full();
  const count = segments.fileCount;
  const removed = segments.removeFirstAsync();
  assert.notEqual(files.stat(`/log/${name(0)}`), undefined, "the caller was kept until it was gone");
  assert.deepEqual([segments.minOffset, segments.fileCount, segments.has(99)], [100, count - 1, false]);
  await removed;
  assert.equal(files.stat(`/log/${name(0)}`), undefined);
  files.fail({ operation: "remove", code: "EACCES" });
  await assert.rejects(segments.removeFirstAsync(), { code: "EACCES" });
  assert.deepEqual([segments.minOffset, segments.fileCount], [100, count - 1]);
  assert.deepEqual(read(segments, 100, 1), [7]);
});

test("no power cut during or after cut() leaves a directory that does not load", async () => {
  for (let seed = 0; seed < 200; seed++) {
    const random = new SeededRandom(seed);
    const { files, segments } = full();
    for (const start of [0, 100, 200]) await segments.sync(start);
    files.dieAt(files.changeCount + random.between(0, 6));
    try {
      segments.cut(50);
      segments.syncFrom(0);
    } catch (error) {
      assert.equal((error as { code?: string }).code, "ESRCH");
    }
    const after = segmentFiles(files.crash(random), 100);
    assert.deepEqual(read(after, 0, 50), [...bytes(50)]);
  }
});

test("names and data are durable after sync(), with the directories above", async () => {
  for (let seed = 0; seed < 50; seed++) {
    const files = new MemoryFiles();
    const segments = segmentFiles(files, 100, { directory: "/a/b/c" });
    segments.add(0);
    segments.write(bytes(100), 0);
    await segments.sync(0);
    const after = segmentFiles(files.crash(new SeededRandom(seed)), 100, { directory: "/a/b/c" });
    assert.deepEqual(read(after, 0, 100), [...bytes(100)]);
  }
});

test("empty files at the end that were removed do not come back with a power cut", () => {
  for (let seed = 0; seed < 10; seed++) {
    const { files } = full();
    files.create(`/log/${name(300)}`, 0).close();
    files.syncDirectory("/");
    files.syncDirectory("/log");
    segmentFiles(files, 100);
    assert.ok(!files.crash(new SeededRandom(seed)).list("/log").includes(name(300)), `seed ${seed}`);
  }
});

test("a short last file is made longer, empty ones at the end are removed, as a crash leaves them", () => {
  const { files } = full();
  const open = (start: number) => files.open(`/log/${name(start)}`);
  open(200).truncate(30);
  files.create(`/log/${name(300)}`, 0).close();
  files.create(`/log/${name(400)}`, 0).close();
  const segments = segmentFiles(files, 100);
  assert.equal(segments.endOffset, 300);
  assert.deepEqual(read(segments, 229, 2), [7, 0]);
  assert.equal(files.stat(`/log/${name(200)}`)!.sizeBytes, 100);
  assert.deepEqual(files.list("/log").sort(), [name(0), name(100), name(200)]);
});

test("files that do not fit the sequence are rejected by name and left alone", () => {
  const cases: [(files: MemoryFiles) => void, RegExp][] = [
    [(files) => files.remove(`/log/${name(100)}`), /one is missing/],
    [(files) => files.open(`/log/${name(100)}`).truncate(99), /has 99 bytes, not the configured 100/],
    [(files) => files.open(`/log/${name(200)}`).truncate(101), /has 101 bytes/],
    [(files) => files.create(`/log/${name(350)}`, 100).close(), /not a multiple of the file size/],
  ];
  for (const [damage, message] of cases) {
    const { files } = full();
    damage(files);
    const before = files.list("/log").sort();
    assert.throws(
      () => segmentFiles(files, 100),
      (error) => error instanceof StoreCorruptError && message.test(error.message),
    );
    assert.deepEqual(files.list("/log").sort(), before);
  }
});

test("names of other files and directories are skipped", () => {
  const { files } = full();
  files.create("/log/.DS_Store", 5).close();
  files.makeDirectory(`/log/${name(300)}`);
  assert.equal(segmentFiles(files, 100).endOffset, 300);
});

test("rewrite() brings to the disk what a failed sync has lost", async () => {
  for (const isRewritten of [false, true]) {
    const kept: boolean[] = [];
    for (let seed = 0; seed < 30; seed++) {
      const { files, segments } = full();
      files.fail({ operation: "sync", code: "EIO", times: 3 });
      for (const start of [0, 100, 200]) await assert.rejects(segments.sync(start));
      if (isRewritten) segments.rewrite(0, 300);
      segments.syncFrom(0);
      const after = files.crash(new SeededRandom(seed)).read(`/log/${name(100)}`);
      kept.push(after.every((byte) => byte === 7));
    }
    assert.equal(kept.every((isKept) => isKept), isRewritten);
  }
});

test("the open file limit holds, except for unsynced files", async () => {
  const files = new MemoryFiles();
  const segments = segmentFiles(files, 100, { maxOpenFiles: 2, keepsUnsyncedOpen: true });
  for (let start = 0; start < 600; start += 100) {
    segments.add(start);
    segments.write(bytes(1), start);
  }
  assert.equal(files.openPaths.length, 6);
  for (let start = 0; start < 600; start += 100) await segments.sync(start);
  for (let start = 0; start < 600; start += 100) assert.deepEqual(read(segments, start, 1), [7]);
  assert.ok(files.openPaths.length <= 2 + 1, `${files.openPaths.length} are open`);
});

test("a file that could not be opened to be synced is not kept open for ever", async () => {
  const files = new MemoryFiles();
  const segments = segmentFiles(files, 100, { maxOpenFiles: 1, keepsUnsyncedOpen: true });
  for (let start = 0; start < 500; start += 100) segments.add(start);
  const fault = files.fail({ operation: "open", code: "EMFILE", times: Infinity });
  for (let start = 0; start < 400; start += 100) {
    assert.throws(() => segments.write(bytes(1), start), { code: "EMFILE" });
    await assert.rejects(segments.sync(start), { code: "EMFILE" });
  }
  fault.remove();
  for (let start = 0; start < 400; start += 100) {
    segments.write(bytes(1), start);
    await segments.sync(start);
  }
  assert.equal(files.openPaths.length, 1);
});

test("sync() makes the removals of cut() durable even if its own directory sync failed", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const { files, segments } = full();
    segments.syncFrom(0);
    files.fail({ operation: "syncDirectory", code: "EMFILE" });
    assert.throws(() => segments.cut(150), { code: "EMFILE" });
    segments.cut(150);
    await segments.sync(100);
    const after = segmentFiles(files.crash(new SeededRandom(seed)), 100);
    assert.equal(after.endOffset, 200);
  }
});

test("addAhead() makes the next file, and what is written into it is durable with its names", async () => {
  const files = new MemoryFiles();
  const segments = segmentFiles(files, 100);
  await segments.addAhead(0);
  await segments.addAhead(0);
  assert.deepEqual([segments.fileCount, files.openPaths], [1, []]);
  segments.write(bytes(100), 0);
  await segments.addAhead(100);
  assert.deepEqual([segments.minOffset, segments.endOffset], [0, 200]);
  await segments.sync(0);
  const after = segmentFiles(files.crash(new SeededRandom(1)), 100);
  assert.deepEqual(read(after, 0, 2), [7, 7]);
});

test("addAhead() creates only the next or the first file", async () => {
  const { files, segments } = full();
  await segments.addAhead(100);
  await segments.addAhead(500);
  assert.deepEqual([segments.fileCount, files.list("/log").length], [3, 3]);
});

test("a race between add() and addAhead() leaves one full-size file", async () => {
  for (let turnsBefore = 0; turnsBefore < 8; turnsBefore++) {
    const files = new MemoryFiles();
    const segments = segmentFiles(files, 100);
    const ahead = segments.addAhead(0);
    await turns(turnsBefore);
    if (!segments.has(0)) segments.add(0);
    segments.write(bytes(100), 0);
    await ahead;
    assert.deepEqual([segments.fileCount, read(segments, 0, 100).length], [1, 100], `${turnsBefore} turns`);
    assert.deepEqual(read(segments, 99, 1), [7]);
  }
});

test("removing all files during addAhead() leaves nothing, and new files can be added", async () => {
  for (let turnsBefore = 0; turnsBefore < 8; turnsBefore++) {
    for (const isMadeAgain of [false, true]) {
      const files = new MemoryFiles();
      const open = new OpenFiles(files, 10);
      const gone = segmentFiles(files, 100, { open });
      const ahead = gone.addAhead(0);
      await turns(turnsBefore);
      gone.removeAll();
      const again = isMadeAgain ? segmentFiles(files, 100, { open }) : undefined;
      if (again?.isEmpty) again.add(0);
      again?.write(bytes(100), 0);
      await ahead;
      const what = `${turnsBefore} turns, made again: ${isMadeAgain}`;
      assert.equal(gone.fileCount, 0, what);
      assert.deepEqual(files.list("/log"), isMadeAgain ? [name(0)] : [], what);
      if (again) assert.deepEqual(read(again, 0, 1), [7], what);
    }
  }
});

test("a failed addAhead() throws and changes nothing", async () => {
  for (const operation of ["makeDirectory", "create", "truncate"] as const) {
    const files = new MemoryFiles();
    files.makeDirectory("/");
    const segments = segmentFiles(files, 100);
    files.fail({ operation, code: "ENOSPC" });
    await assert.rejects(segments.addAhead(0), { code: "ENOSPC" });
    assert.deepEqual([segments.fileCount, files.list("/log")], [0, []]);
    await segments.addAhead(0);
    assert.equal(segments.fileCount, 1);
  }
});

test("a failed add() does not affect a concurrent addAhead()", async () => {
  for (let turnsBefore = 0; turnsBefore < 8; turnsBefore++) {
    const files = new MemoryFiles();
    const segments = segmentFiles(files, 100);
    const ahead = segments.addAhead(0);
    await turns(turnsBefore);
    const faults = (["open", "create"] as const).map((operation) =>
      files.fail({ operation, code: "EMFILE" })
    );
    if (!segments.has(0)) assert.throws(() => segments.add(0), `${turnsBefore} turns`);
    for (const fault of faults) fault.remove();
    await ahead;
    if (!segments.has(0)) segments.add(0);
    assert.deepEqual([segments.fileCount, files.list("/log")], [1, [name(0)]], `${turnsBefore} turns`);
  }
});
