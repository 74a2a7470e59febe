// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { diskHealth } from "../../../../src/store/cleaning/disk_health.ts";
import { DiskSpace } from "../../../../src/store/cleaning/disk_space.ts";
import type { Files } from "../../../../src/store/files/files.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const LIMITS = {
  storeDirectory: "/store",
  commitLogDirectory: "/log",
  diskMaxUsedPercent: 75,
  diskCleanForciblyPercent: 85,
  diskWarningPercent: 90,
};

interface Space {
  totalBytes: number;
  freeBytes: number;
  usableBytes: number;
}

/** A disk of 1000 bytes without reserved blocks. */
function used(bytes: number): Space {
  return { totalBytes: 1000, freeBytes: 1000 - bytes, usableBytes: 1000 - bytes };
}

function diskSpace(log: Space, store = log, derivedBytes = 0): DiskSpace {
  const files: Files = new MemoryFiles();
  files.space = (path) => path === "/log" ? log : store;
  return new DiskSpace(files, LIMITS, () => derivedBytes);
}

test("usage is rounded up and must exceed a limit", () => {
  const states = [740, 750, 751, 850, 851, 900, 901, 1000].map((bytes) => {
    const { cleanNow, cleanForcibly, isFull } = diskSpace(used(bytes)).check();
    return [bytes, cleanNow, cleanForcibly, isFull];
  });
  assert.deepEqual(states, [
    [740, false, false, false],
    [750, false, false, false],
    [751, true, false, false],
    [850, true, false, false],
    [851, true, true, false],
    [900, true, true, false],
    [901, true, true, true],
    [1000, true, true, true],
  ]);
});

test("reserved blocks count as neither used nor free", () => {
  const disk = diskSpace({ totalBytes: 1000, freeBytes: 600, usableBytes: 100 });
  assert.deepEqual(disk.use(), { commitLogPercent: 80, consumeQueuePercent: 80 });
});

test("the fuller disk decides, and both are reported", () => {
  const inStore = diskSpace(used(100), used(920)).check();
  const inLog = diskSpace(used(920), used(100)).check();
  assert.ok(inStore.isFull && inLog.isFull);
  assert.match(inStore.message, /^the disk of \/store is 92 % full; above 90 %/);
  assert.match(inLog.message, /^the disk of \/log is 92 % full; above 90 %/);
  assert.deepEqual(diskSpace(used(101), used(920)).use(), { commitLogPercent: 11, consumeQueuePercent: 92 });
});

test("a separate disk of the queues has messages deleted early only if that would free enough of it", () => {
  const forces = (derivedBytes: number) =>
    diskSpace(used(100), used(920), derivedBytes).check().cleanForcibly;
  assert.deepEqual([0, 69, 70].map(forces), [false, false, true]);
});

test("a disk that reports no usage does not stop the broker", () => {
  const files: Files = new MemoryFiles();
  const disk = new DiskSpace(files, LIMITS);
  assert.deepEqual(disk.use(), { commitLogPercent: 0, consumeQueuePercent: 0 });
  assert.equal(diskSpace({ totalBytes: 0, freeBytes: 0, usableBytes: 0 }).check().isFull, false);
});

test("a disk that fills refuses messages, then a slave's copies, and last the state of consumers", () => {
  const RESERVE = 16 << 20;
  const withFree = (freeBytes: number, totalBytes = 1000) =>
    diskSpace({ totalBytes, freeBytes, usableBytes: freeBytes }).check().refusedKinds.join();
  assert.deepEqual([100, 99, 50, 49, 20, 10, 9].map((bytes) => withFree(bytes)), [
    "",
    "message",
    "message",
    "message,copy",
    "message,copy",
    "message,copy,carry",
    "message,copy,carry,state",
  ]);
  assert.deepEqual([RESERVE, RESERVE - 1].map((bytes) => withFree(bytes, 2 ** 40).includes("state")), [
    false,
    true,
  ]);
});

test("of a log's several disks, the roomiest that takes new files counts", () => {
  const files: Files = new MemoryFiles();
  const usage: Record<string, number> = { "/a": 950, "/b": 400, "/c": 600, "/old": 100, "/store": 0 };
  files.space = (path) => used(usage[path] ?? assert.fail("not mounted"));
  const logSpread = { writable: ["/gone", "/a", "/b", "/c"], readOnly: ["/old"] };
  const { commitLogPercent, logPercents } = new DiskSpace(files, { ...LIMITS, logSpread }).use();
  assert.deepEqual([commitLogPercent, Object.fromEntries(logPercents!)], [40, {
    "/gone": 0,
    "/a": 95,
    "/b": 40,
    "/c": 60,
    "/old": 10,
  }]);
});

test("a store is unfit to be master for what its disk does, not for its role", () => {
  const problemWith = (
    { reason = "", lastFailure = undefined as string | undefined, usedBytes = 0, syncingMs = 0 },
  ) =>
    diskHealth({
      disk: diskSpace(used(usedBytes)),
      refusal: { now: reason ? { reason, message: reason } : undefined },
      failures: { lastFailure },
      flusher: { syncingMs },
      expiry: { cleaner: { wouldLoseMessages: () => false } },
    } as never).problem;
  const ofDisk = ["DISK_FULL", "WRITE_FAILED", "SYNC_FAILED"];
  assert.deepEqual([...ofDisk, "IS_COPY", ""].map((reason) => problemWith({ reason })), [
    ...ofDisk,
    undefined,
    undefined,
  ]);
  assert.equal(problemWith({ lastFailure: "EIO", usedBytes: 990 }), "EIO");
  assert.match(problemWith({ usedBytes: 990, syncingMs: 8000 })!, /99 % full/);
  assert.deepEqual([7999, 8000].map((syncingMs) => problemWith({ syncingMs })), [
    undefined,
    "a sync of the CommitLog has not ended for 8 s",
  ]);
});

test("a full disk that stops saying how much is left refuses the state of consumers too", () => {
  const files: Files = new MemoryFiles();
  let lookCount = 0;
  const large = { totalBytes: 2 ** 40, freeBytes: 1 << 30, usableBytes: 1 << 30 };
  files.space = () => (lookCount++, large);
  const disk = new DiskSpace(files, LIMITS);
  assert.deepEqual(disk.check().refusedKinds, ["message", "copy"]);
  files.space = () => --lookCount > 0 ? large : assert.fail("EIO");
  assert.deepEqual(disk.check().refusedKinds, ["message", "copy", "carry", "state"]);
});
