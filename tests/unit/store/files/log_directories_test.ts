// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../../src/config/sources.ts";
import { DiskSpace } from "../../../../src/store/cleaning/disk_space.ts";
import { OpenFiles } from "../../../../src/store/files/open_files.ts";
import { SegmentFiles } from "../../../../src/store/files/segment_files.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, storeOptions } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

const FILE_BYTES = 16 * 1024;

function places(writable: string[], readOnly: string[] = []) {
  const isSpread = writable.length + readOnly.length > 1;
  return { commitLogDirectory: writable[0], logSpread: isSpread ? { writable, readOnly } : undefined };
}

function open(files: MemoryFiles, given: Partial<StoreOptions>): Promise<MessageStore> {
  return openStore("/store", { files, clock: new ManualClock(), ...given });
}

/** Four messages fill a file. */
async function append(store: MessageStore, count: number): Promise<void> {
  for (let index = 0; index < count; index++) store.append(draft("T", "x".repeat(3800)));
  await store.flush();
}

async function filled(given: Partial<StoreOptions>, count: number, files = new MemoryFiles()) {
  const store = await open(files, given);
  await append(store, count);
  await store.close();
  return files;
}

function numbersIn(files: MemoryFiles, directory: string): number[] {
  return files.list(directory).sort().map((name) => Number(name) / FILE_BYTES);
}

function setUsage(files: MemoryFiles, percents: Record<string, number>): void {
  files.space = (path) => {
    const freeBytes = 100 - (percents[path] ?? 0);
    return { totalBytes: 100, freeBytes, usableBytes: freeBytes };
  };
}

test("new files go to the writable directories in turn, and a retired directory is still read", async () => {
  const files = await filled(places(["/b", "/a"]), 15);
  assert.deepEqual([numbersIn(files, "/a"), numbersIn(files, "/b")], [[0, 2], [1, 3]]);
  const store = await open(files, places(["/c"], ["/a", "/b"]));
  await append(store, 8);
  assert.equal((await bodiesOf(store, "T")).length, 23);
  assert.deepEqual(["/a", "/b", "/c"].map((one) => numbersIn(files, one)), [[0, 2], [1, 3], [4, 5]]);
  await store.close();
});

test("a full disk gets no files, and the least full disk counts for the limits", async () => {
  const files = new MemoryFiles();
  const given = { ...places(["/a", "/b", "/c"]), diskCleanForciblyPercent: 85, diskWarningPercent: 90 };
  setUsage(files, { "/a": 99, "/b": 20, "/c": 30 });
  await filled(given, 15, files);
  assert.deepEqual(["/a", "/b", "/c"].map((one) => numbersIn(files, one)), [[], [0, 2], [1, 3]]);
  const disk = new DiskSpace(files, storeOptions("/store", given));
  assert.equal(disk.check().cleanForcibly, false);
  assert.deepEqual([...disk.use().logPercents!.values()], [99, 20, 30]);
  setUsage(files, { "/a": 99, "/b": 95, "/c": 91 });
  assert.match(disk.check().message, /the disk of \/c is 91 % full/);
  await filled(given, 8, files);
  assert.deepEqual(numbersIn(files, "/c"), [1, 3, 4, 5]);
});

test("files expire in every directory, oldest first", async () => {
  const files = await filled(places(["/a", "/b"]), 15);
  const clock = new ManualClock();
  const expiring = { clock, fileReservedHours: -1e6, cleanIntervalMs: 10, commitLogDeletePauseMs: 0 };
  const store = await open(files, { ...places(["/b"], ["/a"]), ...expiring });
  store.deleteExpiredFiles();
  await until(() => (clock.advance(10), store.minOffset("T", 0) === 12));
  assert.deepEqual([numbersIn(files, "/a"), numbersIn(files, "/b")], [[], [3]]);
  await store.close();
});

test("the store does not open without one of its directories", async () => {
  const both = places(["/a", "/b"]);
  const files = await filled(both, 7);
  for (const [kept, left] of [["/a", "/b"], ["/b", "/a"]]) {
    await assert.rejects(open(files, places([kept])), { message: new RegExp(`^${left}: .* not configured`) });
  }
  await assert.rejects(open(files, places(["/a", "/b"], ["/typo"])), /\/typo: .* does not exist/);
  files.rename("/b", "/unmounted");
  await assert.rejects(open(files, both), /\/b: this directory of the log is missing/);
  files.makeDirectory("/b");
  await assert.rejects(open(files, both), /this log file is missing/);
  const name = files.list("/unmounted")[0];
  files.rename(`/unmounted/${name}`, `/a/${name}`);
  files.create(`/b/${name}`, FILE_BYTES).close();
  await assert.rejects(open(files, both), /has a file of the same name/);
  files.remove(`/b/${name}`);
  const store = await open(files, places(["/a"]));
  assert.equal((await bodiesOf(store, "T")).length, 7);
  await store.close();
});

test("a power cut leaves no hole among the files, whenever it comes", async () => {
  const directories = ["/a", "/b", "/c"];
  const spread = { directories, choose: (number: number) => directories[number % 3] };
  const load = (files: MemoryFiles) =>
    SegmentFiles.load({ directory: "/a", fileBytes: 4096, files, open: new OpenFiles(files, 9), spread });
  for (let seed = 0; seed < 300; seed++) {
    const files = new MemoryFiles();
    for (const directory of directories) files.makeDirectory(directory);
    files.syncDirectory("/");
    const segments = load(files);
    files.dieAt(files.changeCount + seed % 40);
    try {
      for (let number = 0; number < 9; number++) segments.add(number * 4096);
      for (let count = 0; count < 3; count++) await segments.removeFirstAsync();
      segments.cut(4 * 4096 + 1);
    } catch (error) {
      if (!files.isDead) throw error;
    }
    load(files.crash(new SeededRandom(seed)));
  }
});

test("every flushed message survives a power cut", async () => {
  for (let seed = 0; seed < 30; seed++) {
    const files = new MemoryFiles();
    const store = await open(files, places(["/a", "/b"]));
    await append(store, seed % 10);
    for (let index = 0; index < 14; index++) store.append(draft("T", "y".repeat(3800)));
    await until(() => store.writtenOffset === store.maxPhysicalOffset);
    const reopened = await open(files.crash(new SeededRandom(seed)), places(["/a", "/b"]));
    assert.equal((await bodiesOf(reopened, "T")).filter((body) => body[0] === "x").length, seed % 10);
    await reopened.close();
  }
});

test("the keys are lists of paths, and one directory must be writable", () => {
  const settingsOf = (...pairs: string[]) =>
    loadBrokerConfiguration({ overriding: [sourceOfPairs("test", ["storePathRootDir=/nowhere", ...pairs])] })
      .configuration.settings;
  assert.equal(settingsOf("storePathCommitLog=/a/,").logSpread, undefined);
  const { commitLogDirectory, logSpread } = settingsOf(
    "storePathCommitLog=/a, /b/,/c",
    "readOnlyCommitLogStorePaths=/a",
  );
  assert.deepEqual({ commitLogDirectory, logSpread }, places(["/b", "/c"], ["/a"]));
  assert.throws(
    () => settingsOf("storePathCommitLog=/a", "readOnlyCommitLogStorePaths=/a"),
    /no directory is left/,
  );
});
