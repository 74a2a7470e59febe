// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { configure, type LogRecord, reset } from "@logtape/logtape";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import type { Files } from "../../../../src/store/files/files.ts";
import { StoreDirectory } from "../../../../src/store/checkpoint/store_directory.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";

function take(files: Files, storeDirectory = "/store"): Promise<StoreDirectory> {
  return StoreDirectory.take({
    files,
    storeDirectory,
    commitLogDirectory: join(storeDirectory, "commitlog"),
  });
}

function text(files: Files, path: string): string {
  return new TextDecoder().decode(files.read(path));
}

/** Makes a file with something in it, and the directories above. */
function put(files: Files, path: string): void {
  files.makeDirectory(join(path, ".."));
  files.replace(path, Uint8Array.of(1));
}

test("a new directory counts as clean, and holds the process id while in use", async () => {
  const files = new MemoryFiles();
  const directory = await take(files, "/a/b/store");
  assert.equal(directory.wasStoppedCleanly, true);
  assert.equal(text(files, directory.abort), String(process.pid));
  assert.deepEqual(files.list("/a/b/store").sort(), ["abort", "commitlog", "consumequeue", "index", "rmq"]);
  assert.equal(directory.checkpoint, "/a/b/store/checkpoint");
  assert.deepEqual(files.openPaths, []);
});

test("a process that ends without markClean() leaves the mark; abort.bak means nothing", async () => {
  let files = new MemoryFiles();
  const first = await take(files);
  first.markClean();
  first.release();
  put(files, "/store/abort.bak");
  const second = await take(files);
  assert.equal(second.wasStoppedCleanly, true);
  files = files.kill();
  assert.equal((await take(files)).wasStoppedCleanly, false);
});

test("the directory and its mark are durable before anything is written to the store", async () => {
  for (let seed = 0; seed < 50; seed++) {
    const files = new MemoryFiles();
    await take(files, "/data/store");
    const after = files.crash(new SeededRandom(seed));
    assert.deepEqual(after.list("/data/store").sort(), [
      "abort",
      "commitlog",
      "consumequeue",
      "index",
      "rmq",
    ]);
    assert.equal((await take(after, "/data/store")).wasStoppedCleanly, false);
  }
});

test("a removed abort file is restored; a kill before that is still unclean", async () => {
  let files = new MemoryFiles();
  const first = await take(files);
  files.remove(first.abort);
  first.keepMarked();
  assert.equal(text(files, first.abort), String(process.pid));
  files.remove(first.abort);
  files = files.kill();
  const second = await take(files);
  assert.equal(second.wasStoppedCleanly, false);
  second.markClean();
  second.release();
  assert.equal((await take(files)).wasStoppedCleanly, true);
});

for (const end of ["stopped properly", "was killed"] as const) {
  test(`where Apache has had the store since a process was killed, it counts that Apache ${end}`, async () => {
    let nowMs = 1000;
    let files = new MemoryFiles({ nowMs: () => nowMs });
    put(files, "/store/lock");
    const { abort } = await take(files);
    files = files.kill();
    nowMs += 60_000;
    // Apache writes to the lock file only after acquiring the lock.
    put(files, "/store/lock");
    if (end === "stopped properly") files.remove(abort);
    const { wasStoppedCleanly, wasLeftCleanly } = await take(files);
    assert.equal(wasStoppedCleanly, end === "stopped properly");
    assert.equal(wasLeftCleanly, false, "what we had not written is missing all the same");
    files = files.kill();
    assert.equal((await take(files)).wasStoppedCleanly, false);
  });
}

test("unsupported data is rejected by name before anything is changed", async () => {
  const refused: [string, RegExp][] = [
    ["consumequeue/CURRENT", /RocksDB/],
    ["consumequeue_rocksdb/CURRENT", /queues in RocksDB/],
    ["config/metadata/CURRENT", /useSingleRocksDBForAllConfigs/],
    ["rocksdbstore/000004.log", /000004.log.*timerRocksDBEnable/],
    ["rocksdbstore/000009.sst", /000009.sst.*timerRocksDBEnable/],
    ["kvStore/CURRENT", /POP/],
    ["config/topics/CURRENT", /topics in RocksDB/],
    ["config/subscriptionGroups/CURRENT", /RocksDB/],
    ["config/consumerOffsets/CURRENT", /RocksDB/],
    ["config/rdb/CURRENT", /configManagerVersion/],
    ["dledger-n0/data/00000000000000000000", /DLedger/],
  ];
  for (const [path, message] of refused) {
    const files = new MemoryFiles();
    put(files, join("/store", path));
    const { changeCount } = files;
    await assert.rejects(take(files), (error: Error) => {
      assert.equal(error.name, "StoreCorruptError");
      assert.match(error.message, message);
      assert.match(error.message, new RegExp(`/store/${path.split("/")[0]}`));
      return true;
    });
    assert.equal(files.changeCount, changeCount);
  }
});

test("empty directories and Apache's default files cause no error or warning", async () => {
  const files = new MemoryFiles();
  for (const path of ["batchconsumequeue", "kvStore", "compaction", "config/topics", "timerlog"]) {
    files.makeDirectory(join("/store", path));
  }
  for (
    const path of [
      "timerwheel",
      "lock",
      "checkpoint",
      "config/topics.json",
      "rocksdbstore/CURRENT",
      "compaction/position-checkpoint",
    ]
  ) {
    put(files, join("/store", path));
  }
  files.replace("/store/rocksdbstore/000004.log", new Uint8Array(0));
  assert.deepEqual(await warningsOf(() => take(files)), []);
});

test("POP checkpoints are supported and cause no warning", async () => {
  const files = new MemoryFiles();
  put(files, "/store/consumequeue/rmq_sys_REVIVE_LOG_DefaultCluster/3/00000000000000000000");
  assert.deepEqual(await warningsOf(() => take(files)), []);
});

test("warns about data that only Apache uses", async () => {
  const files = new MemoryFiles();
  put(files, "/store/compaction/compactionLog/Prices/0/00000000000000000000");
  put(files, "/store/config/tieredStoreMetadata.json");
  const warnings = await warningsOf(() => take(files));
  assert.deepEqual(
    warnings.map((line) => line.split(":")[0]).sort(),
    ["/store/config/tieredStoreMetadata.json"],
  );
});

test("on disk, the directory stays locked until it is released", async () => {
  const root = mkdtempSync(join(tmpdir(), "rmq-directory-"));
  try {
    const path = join(root, "store");
    const directory = await take(diskFiles, path);
    await assert.rejects(take(diskFiles, path), /in use/);
    directory.markClean();
    directory.release();
    directory.release();
    const next = await take(diskFiles, path);
    assert.equal(next.wasStoppedCleanly, true);
    next.release();
    for (let start = 0; start < 2; start++) {
      diskFiles.remove(next.abort);
      const again = await take(diskFiles, path);
      again.release();
      assert.equal(again.wasStoppedCleanly, false, "whoever took it away did not have the lock");
    }
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("rejects a log that belongs to another running store", async () => {
  const root = mkdtempSync(join(tmpdir(), "rmq-directory-"));
  try {
    const [one, two] = [join(root, "one"), join(root, "two")];
    const first = await take(diskFiles, one);
    const copied = { files: diskFiles, storeDirectory: two, commitLogDirectory: join(one, "commitlog") };
    await assert.rejects(StoreDirectory.take(copied), /one\/commitlog \(storePathCommitLog\) is the log of/);
    assert.deepEqual(diskFiles.list(two), []);
    first.release();
    const second = await StoreDirectory.take(copied);
    await assert.rejects(take(diskFiles, one), /one is in use/);
    second.release();
    (await take(diskFiles, one)).release();
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("a second path to the store's own log is not mistaken for another broker's log", async () => {
  const root = mkdtempSync(join(tmpdir(), "rmq-directory-"));
  try {
    const [store, link] = [join(root, "store"), join(root, "link")];
    const first = await take(diskFiles, store);
    symlinkSync(store, link);
    const linked = { files: diskFiles, storeDirectory: link, commitLogDirectory: join(store, "commitlog") };
    // As with any locked store, the start waits in case the holder is about to exit.
    await assert.rejects(StoreDirectory.take(linked), /store is in use by this very process/);
    first.release();
    (await StoreDirectory.take(linked)).release();
  } finally {
    rmSync(root, { recursive: true });
  }
});

test("a directory that is rejected is not kept locked", async () => {
  const root = mkdtempSync(join(tmpdir(), "rmq-directory-"));
  try {
    put(diskFiles, join(root, "kvStore", "CURRENT"));
    await assert.rejects(take(diskFiles, root), /POP/);
    diskFiles.remove(join(root, "kvStore", "CURRENT"));
    (await take(diskFiles, root)).release();
  } finally {
    rmSync(root, { recursive: true });
  }
});

/** What is logged as a warning while `run` runs. */
async function warningsOf(run: () => Promise<unknown>): Promise<string[]> {
  const records: LogRecord[] = [];
  await configure({
    sinks: { list: (record) => void records.push(record) },
    loggers: [
      { category: "rmq", sinks: ["list"], lowestLevel: "warning" },
      { category: "logtape", sinks: [] },
    ],
  });
  try {
    await run();
  } finally {
    await reset();
  }
  return records.map(({ message }) => message.join(""));
}

test("the earliest offset that could not be synced outlives the process, until the log is durable again", async () => {
  let files = new MemoryFiles();
  const directory = await take(files);
  const doubts = [500, 0, 300].map((offset) => (directory.markDoubtful(offset), directory.doubtfulFrom));
  assert.deepEqual(doubts, [500, 0, 0]);
  const next = await take(files = files.kill());
  assert.equal(next.doubtfulFrom, 0);
  next.clearDoubt();
  assert.deepEqual([next.doubtfulFrom, (await take(files.kill())).doubtfulFrom], [undefined, undefined]);
});

test("rmq's own files keep the places where other versions look for them", async () => {
  const { inUse, deletedFiles, durableMark } = await take(new MemoryFiles());
  assert.deepEqual(
    [inUse, deletedFiles, durableMark],
    ["in_use", "deleted", "settled"].map((name) => `/store/rmq/${name}`),
  );
});

test("an earlier doubt replaces a later one, also in an abort file that had to be restored", async () => {
  let files = new MemoryFiles();
  const directory = await take(files);
  directory.markDoubtful(50_000);
  files.remove(directory.abort);
  await logged(() => directory.markDoubtful(70));
  assert.deepEqual(files.openPaths, []);
  assert.equal((await take(files = files.kill())).doubtfulFrom, 70);
  assert.equal((await take(files.kill())).doubtfulFrom, 70, "a start that dies keeps the doubt");
});

test("a doubt that can't be erased is reported, and one that is none costs no write", async () => {
  const files = new MemoryFiles();
  const directory = await take(files);
  directory.markDoubtful(7);
  files.fail({ operation: "create", code: "ENOSPC", path: /abort/, times: Infinity });
  const lines = await logged(() => [directory.clearDoubt(), directory.clearDoubt()]);
  assert.deepEqual(lines.map((line) => line.split(":")[0]), [
    "/store/abort can't be written; the next start may take longer",
  ]);
  assert.equal(directory.doubtfulFrom, undefined);
});

test("the file systems of all existing queue folders are synced, unless the platform can't", async () => {
  const files = new MemoryFiles();
  const directory = await take(files);
  files.makeDirectory(directory.consumeQueueExtension);
  for (const isSupported of [true, false]) {
    const synced: string[] = [];
    files.syncFileSystem = (path) => Promise.resolve(synced.push(path) > 0 && isSupported);
    assert.equal(await directory.syncQueueFileSystems(), isSupported);
    assert.deepEqual(
      synced,
      ["/store/consumequeue", "/store/consumequeue_ext"].slice(0, isSupported ? 2 : 1),
    );
  }
});
