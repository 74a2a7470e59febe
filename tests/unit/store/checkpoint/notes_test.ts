// SPDX-License-Identifier: Apache-2.0
/** The notes that tell a start how far it may trust a store: what each says, and that it outlasts a power cut. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { test } from "node:test";
import { Checkpoint } from "../../../../src/store/checkpoint/checkpoint.ts";
import {
  forgetSavedQueues,
  readCleanStop,
  recordCleanStop,
} from "../../../../src/store/checkpoint/clean_stop.ts";
import { DurableMarkFile, readDurableMarks } from "../../../../src/store/checkpoint/durable_mark.ts";
import { StoreDirectory } from "../../../../src/store/checkpoint/store_directory.ts";
import type { CheckpointValues } from "../../../../src/store/files/checkpoint_format.ts";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { temporaryDirectory } from "../../../harness/store.ts";

const clock = new ManualClock();
const POWER_CUTS = [1, 2, 3, 4, 5, 6].map((seed) => (files: MemoryFiles) =>
  files.crash(new SeededRandom(seed))
);
const take = (files: MemoryFiles, more = {}) =>
  StoreDirectory.take({ files, storeDirectory: "/store", commitLogDirectory: "/store/commitlog", ...more });

async function checkpointWith(values: Partial<CheckpointValues>, files = new MemoryFiles()) {
  const checkpoint = Checkpoint.open(files, "/checkpoint", clock);
  checkpoint.update(values);
  await checkpoint.flush();
  return { files, checkpoint };
}

test("a queue position stays only if the log reaches beyond it and the queues have a time, and none costs no write", async () => {
  const cases = [[99, 1, 99], [100, 1, 0], [99, 0, 0], [0, 0, 0]];
  for (const [logicsPhysicalOffset, logicsMsgTimestampMs, expected] of cases) {
    for (const cutPower of POWER_CUTS) {
      const { files, checkpoint } = await checkpointWith({ logicsPhysicalOffset, logicsMsgTimestampMs });
      const { changeCount } = files;
      checkpoint.fitLog(100);
      assert.equal(files.changeCount > changeCount, expected !== logicsPhysicalOffset);
      assert.equal(
        Checkpoint.open(cutPower(files), "/checkpoint", clock).values.logicsPhysicalOffset,
        expected,
      );
    }
  }
});

test("a doubt about the queues is durable at once, and leaves the log's time alone", async () => {
  for (const cutPower of POWER_CUTS) {
    const { files, checkpoint } = await checkpointWith({
      physicMsgTimestampMs: 5,
      logicsMsgTimestampMs: 5,
      logicsPhysicalOffset: 5,
    });
    checkpoint.doubtQueues();
    const { values } = Checkpoint.open(cutPower(files), "/checkpoint", clock);
    assert.deepEqual(
      [values.physicMsgTimestampMs, values.logicsMsgTimestampMs, values.logicsPhysicalOffset],
      [5, 0, 0],
    );
  }
});

test("a checkpoint that is in order opens without a change, may be a day ahead, and is never left open", async () => {
  const values = {
    physicMsgTimestampMs: clock.nowMs() + 86_400_000,
    confirmPhysicalOffset: Number.MAX_SAFE_INTEGER,
  };
  const { files, checkpoint } = await checkpointWith(values);
  checkpoint.close();
  const { changeCount } = files;
  const again = Checkpoint.open(files, "/checkpoint", clock);
  again.close();
  assert.deepEqual([again.values, files.changeCount], [checkpoint.values, changeCount]);
  files.fail({ operation: "read", code: "EIO" });
  assert.throws(() => Checkpoint.open(files, "/checkpoint", clock), { code: "EIO" });
  assert.deepEqual(files.openPaths, []);
});

test("a clean stop saves the queues' states only while they are trimmed, plain and up to date", async () => {
  const savesQueues = async (queuesAreTrimmed: boolean, table: object = {}) => {
    const files = new MemoryFiles({ nowMs: () => 7999 });
    const directory = await take(files);
    const checkpoint = Checkpoint.open(files, directory.checkpoint, clock);
    const queues = {
      fileBytes: 200,
      hasExtensions: false,
      areAsOf: (offset: number) => offset === 50,
      states: () => new Map(),
      totals: () => ({ queueCount: 1, queueEnds: 2 }),
      ...table,
    };
    recordCleanStop({
      files,
      directory,
      checkpoint,
      queuesAreTrimmed,
      queues: queues as never,
      log: { minOffset: 50 },
      dispatcher: { dispatchedOffset: 90, lastRecordOffset: 0 },
    });
    const state = readCleanStop(files, directory.cleanStop)!;
    assert.deepEqual([state.logEnd, state.queueEnds, (await take(files)).wasLeftCleanly], [90, 2, true]);
    return state.queues && [state.queues.minPhysicalOffset, state.queues.checkpointSecond];
  };
  assert.deepEqual(await savesQueues(true), [50, 7]);
  assert.deepEqual([
    await savesQueues(false),
    await savesQueues(true, { hasExtensions: true }),
    await savesQueues(true, { areAsOf: () => false }),
  ], Array(3).fill(undefined));
});

test("a note that is missing is no problem, and one that can't be read is a warning", async () => {
  const files = new MemoryFiles();
  files.makeDirectory("/folder");
  files.replace("/torn", Buffer.from("{"));
  const lines = await logged(() => {
    for (const path of ["/missing", "/folder", "/torn"]) {
      assert.deepEqual([readCleanStop(files, path), readDurableMarks(files, path)], [undefined, []]);
    }
    forgetSavedQueues(files, { cleanStop: "/missing" } as never, "T");
  });
  assert.deepEqual([lines.map((line) => line.split(" ")[0]), files.stat("/missing")], [["/torn"], undefined]);
});

test("a store that was marked clean stays so through a power cut", async () => {
  for (const cutPower of POWER_CUTS) {
    const files = new MemoryFiles();
    (await take(files)).markClean();
    const { wasStoppedCleanly, wasLeftCleanly, isBuildingQueues } = await take(cutPower(files));
    assert.deepEqual([wasStoppedCleanly, wasLeftCleanly, isBuildingQueues], [true, true, false]);
  }
});

test("an abort file that Apache has left counts, and a lock of the same millisecond does not hide rmq's own mark", async () => {
  const files = new MemoryFiles({ nowMs: () => 1000 });
  files.makeDirectory("/store");
  for (const name of ["abort", "lock"]) {
    files.replace(`/store/${name}`, Buffer.from("x 12 not synced from 5\n"));
  }
  const first = await take(files);
  assert.deepEqual([first.wasStoppedCleanly, first.wasLeftCleanly, first.doubtfulFrom], [
    false,
    false,
    undefined,
  ]);
  files.remove(first.abort);
  assert.equal((await take(files)).wasStoppedCleanly, false);
});

test("an abort file is restored only if it is gone, with the doubt that it had, and the same doubt is written once", async () => {
  const files = new MemoryFiles();
  const directory = await take(files);
  directory.markDoubtful(1234);
  const { changeCount } = files;
  directory.keepMarked();
  directory.markDoubtful(1234);
  assert.equal(files.changeCount, changeCount);
  files.remove(directory.abort);
  assert.match((await logged(() => directory.keepMarked())).join(), /abort was removed by another process/);
  assert.equal((await take(files)).doubtfulFrom, 1234);
});

test("an import opens a store that a broker would refuse, and reports unused data", async () => {
  const files = new MemoryFiles();
  for (
    const path of [
      "/store/config/metadata/x",
      "/store/config/lmqConsumerOffset.json",
      "/store/rocksdbstore/1.sst/x",
      "/store/rocksdbstore/2.log",
    ]
  ) {
    files.makeDirectory(join(path, ".."));
    files.replace(path, Uint8Array.of(1));
  }
  await assert.rejects(take(files), /useSingleRocksDBForAllConfigs/);
  const lines = await logged(() => take(files, { isImporting: true }));
  assert.deepEqual(
    lines.map((line) => line.split(":")[0]),
    ["config/metadata", "rocksdbstore/1.sst", "rocksdbstore/2.log"].map((
      path,
    ) => `/store/${path}`),
  );
});

test("a store that has let go of its directory on disk leaves the next one's marks alone, and an import takes no lock", async () => {
  const { path, remove } = temporaryDirectory();
  const options = { files: diskFiles, storeDirectory: path, commitLogDirectory: join(path, "commitlog") };
  try {
    const directory = await StoreDirectory.take(options);
    (await StoreDirectory.take({ ...options, isImporting: true })).release();
    (await StoreDirectory.take({
      ...options,
      storeDirectory: join(path, "other"),
      commitLogDirectory: join(path, "log"),
    })).release();
    const isRestored =
      () => (diskFiles.remove(directory.abort),
        directory.keepMarked(),
        diskFiles.stat(directory.abort) !== undefined);
    assert.equal(isRestored(), true);
    directory.release();
    assert.equal(isRestored(), false);
  } finally {
    remove();
  }
});

const MARK = {
  lastRecordOffset: 5,
  queueCount: 1,
  queueEnds: 1,
  indexEnd: 0,
  physicMsgTimestampMs: 1,
  logicsMsgTimestampMs: 1,
};

test("a file of marks is closed with its owner, and also if its name can't be made durable", async () => {
  const files = new MemoryFiles();
  const marks = new DurableMarkFile(files, "/settled");
  files.fail({ operation: "syncDirectory", code: "EIO" });
  await assert.rejects(marks.write(MARK), { code: "EIO" });
  assert.deepEqual(files.openPaths, []);
  for (const lastRecordOffset of [6, 7]) {
    await marks.write({ ...MARK, lastRecordOffset });
    marks.close();
  }
  assert.deepEqual([
    readDurableMarks(files, "/settled").map(({ lastRecordOffset }) => lastRecordOffset),
    files.openPaths,
  ], [[6, 7], []]);
});

test("marks that can't be erased are logged once, and a retry is only for those", async () => {
  const files = new MemoryFiles();
  const marks = new DurableMarkFile(files, "/settled");
  await marks.write(MARK);
  marks.forgetStale();
  assert.deepEqual([readDurableMarks(files, "/settled"), marks.forgetCount], [[MARK], 0]);
  files.fail({ operation: "write", code: "EIO", times: 2 });
  const lines = await logged(
    () => [marks.forget(), marks.forgetStale(), marks.forgetStale(), marks.forgetStale()],
  );
  assert.deepEqual([lines.length, readDurableMarks(files, "/settled"), marks.forgetCount], [1, [], 3]);
});

test("a new checkpoint outlasts a power cut, and a value that is reset is reported", async () => {
  for (const cutPower of POWER_CUTS) {
    const { files } = await checkpointWith({ physicMsgTimestampMs: 5, masterFlushedOffset: -1 });
    const after = cutPower(files);
    const lines = await logged(() =>
      assert.equal(Checkpoint.open(after, "/checkpoint", clock).values.physicMsgTimestampMs, 5)
    );
    assert.match(lines.join(), /invalid masterFlushedOffset -1/);
  }
});

test("the marks of an earlier process are erased too, and a torn one counts for nothing", async () => {
  const files = new MemoryFiles();
  await new DurableMarkFile(files, "/settled").write(MARK);
  files.damage("/settled", 4096, Buffer.from('{"place":\n'));
  assert.deepEqual(readDurableMarks(files, "/settled"), [MARK]);
  new DurableMarkFile(files, "/settled").forget();
  assert.deepEqual(readDurableMarks(files, "/settled"), []);
});
