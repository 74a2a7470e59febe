// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { LogFlusher } from "../../../../src/store/log/log_flusher.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, bodyOf, commitLog, OVERHEAD_BYTES } from "../parts.ts";

const turn = () => new Promise<void>((resolve) => setImmediate(resolve));

async function turns(): Promise<void> {
  for (let count = 0; count < 5; count++) await turn();
}

function newFlusher(flushMode: "SYNC" | "ASYNC", minPages = 4) {
  const files = new MemoryFiles();
  const clock = new ManualClock();
  const { log } = commitLog(files, 1 << 20);
  const flushed: number[] = [];
  const failures: unknown[] = [];
  const flusher = new LogFlusher(
    log,
    clock,
    {
      flushMode,
      commitLogFlushIntervalMs: 500,
      commitLogFlushMinPages: minPages,
      commitLogFlushThoroughIntervalMs: 10_000,
    },
    () => void flushed.push(log.flushedOffset),
    (error) => void failures.push(error),
  );
  const write = (bytes = 100) => {
    append(log, bodyOf(bytes));
    log.write();
    return log.writtenOffset;
  };
  return { files, clock, log, flusher, flushed, failures, write };
}

test("writes during a sync form the next group", async () => {
  const { files, flusher, log, flushed, write } = newFlusher("SYNC");
  const hold = files.holdSyncs();
  const first = write();
  flusher.request();
  for (let count = 0; count < 10; count++) {
    write();
    flusher.request();
  }
  await turns();
  assert.deepEqual([hold.waitingCount, log.flushedOffset], [1, 0]);
  hold.release();
  await turns();
  assert.deepEqual(flushed, [first, log.writtenOffset]);
});

test("syncOver resolves when the current sync ends, even by failing", async () => {
  const { files, flusher, write } = newFlusher("SYNC");
  await flusher.syncOver;
  const hold = files.holdSyncs();
  write();
  flusher.request();
  let isOver = false;
  flusher.syncOver.then(() => isOver = true);
  await turns();
  assert.equal(isOver, false);
  hold.release();
  await turns();
  assert.equal(isOver, true);
  files.fail({ operation: "sync", code: "EIO" });
  write();
  flusher.request();
  await flusher.syncOver;
});

test("syncOver waiters run before the next sync starts", async () => {
  const { files, flusher, write } = newFlusher("SYNC");
  const first = files.holdSyncs();
  write();
  flusher.request();
  await turns();
  write();
  flusher.request();
  const next = files.holdSyncs();
  let underWay: number | undefined;
  flusher.syncOver.then(() => underWay = next.waitingCount);
  first.release();
  await turns();
  assert.deepEqual([underWay, next.waitingCount], [0, 1]);
  next.release();
});

test("a sync does not cover writes made after it began", async () => {
  const { files, flusher, log, write } = newFlusher("SYNC");
  const first = write();
  const hold = files.holdSyncs();
  flusher.request();
  await turn();
  write();
  hold.release();
  await turns();
  assert.equal(log.flushedOffset, first);
});

test("ASYNC flush delays small amounts, and flushes large ones after one interval", async () => {
  const { clock, log, write } = newFlusher("ASYNC");
  write(100);
  for (let ms = 0; ms < 9500; ms += 500) {
    clock.advance(500);
    await turns();
    assert.equal(log.flushedOffset, 0);
  }
  clock.advance(500);
  await turns();
  assert.equal(log.flushedOffset, log.writtenOffset);
  write(5 * 4096);
  clock.advance(500);
  await turns();
  assert.equal(log.flushedOffset, log.writtenOffset);
});

test("SYNC flush also flushes unrequested data at the next interval", async () => {
  const { clock, log, write } = newFlusher("SYNC");
  write(1);
  clock.advance(500);
  await turns();
  assert.equal(log.flushedOffset, log.writtenOffset);
});

test("a failed sync is reported once, and never retried", async () => {
  const { files, clock, log, flusher, flushed, failures, write } = newFlusher("SYNC");
  write();
  files.fail({ operation: "sync", code: "EIO" });
  flusher.request();
  await turns();
  assert.deepEqual([failures.length, flushed, log.flushedOffset], [1, [], 0]);
  write();
  flusher.request();
  clock.advance(60_000);
  await turns();
  assert.deepEqual([failures.length, flushed, log.flushedOffset], [1, [], 0]);
  await assert.rejects(flusher.flushed(), /had failed/);
  await assert.rejects(flusher.stop(), /had failed/);
});

test("after giveUp() even a sync that succeeds counts for nothing", async () => {
  const { files, flusher, log, flushed, write } = newFlusher("SYNC");
  const hold = files.holdSyncs();
  write();
  flusher.request();
  await turn();
  flusher.giveUp();
  hold.release();
  await turns();
  assert.deepEqual([flushed, log.flushedOffset, flusher.hasFailed], [[], 0, true]);
  await assert.rejects(flusher.flushed(), /had failed/);
});

test("flushed() waits for what is written when it is called", async () => {
  const { flusher, log, write } = newFlusher("ASYNC");
  const target = write();
  await flusher.flushed();
  assert.ok(log.flushedOffset >= target);
  await flusher.flushed();
});

test("stop() flushes everything, and leaves no timer", async () => {
  const { clock, flusher, log, write } = newFlusher("ASYNC");
  write();
  await flusher.stop();
  assert.equal(log.flushedOffset, log.writtenOffset);
  assert.equal(clock.timerCount, 0);
});

test("a sync is timed from its own start, and only while it runs", async () => {
  const { files, clock, flusher, write } = newFlusher("ASYNC");
  clock.advance(5000);
  const hold = files.holdSyncs();
  write();
  flusher.request();
  clock.advance(300);
  assert.equal(flusher.syncingMs, 300);
  hold.release();
  await flusher.flushed();
  assert.equal(flusher.syncingMs, 0);
});

test("a sync that lacks a descriptor is tried again each second, unless the store closes", async () => {
  const { files, clock, log, flusher, failures, write } = newFlusher("ASYNC");
  const end = write();
  files.fail({ operation: "sync", code: "EMFILE", times: 2 });
  const lines = await logged(async () => {
    flusher.request();
    for (let count = 0; count < 2; count++) {
      await turns();
      assert.equal(log.flushedOffset, 0);
      clock.advance(1000);
    }
    await flusher.flushed();
  });
  assert.deepEqual([log.flushedOffset, failures, lines.length, flusher.hasFailed], [end, [], 1, false]);
  write();
  files.fail({ operation: "sync", code: "EMFILE" });
  await assert.rejects(flusher.stop(), /a flush of the CommitLog had failed/);
});

test("ASYNC flush takes exactly its pages at once, and less only ten seconds after the last thorough flush", async () => {
  const { clock, log, write, flushed } = newFlusher("ASYNC");
  const isFlushedAfter = async (ms: number, bytes?: number) => {
    if (bytes !== undefined) write(bytes - OVERHEAD_BYTES);
    clock.advance(ms);
    await turns();
    return log.flushedOffset === log.writtenOffset;
  };
  assert.deepEqual([await isFlushedAfter(20_000), flushed], [true, []], "nothing is synced in vain");
  assert.equal(await isFlushedAfter(500, 100), true);
  assert.deepEqual([await isFlushedAfter(500, 4 * 4096), await isFlushedAfter(500, 4 * 4096 - 1)], [
    true,
    false,
  ]);
  assert.deepEqual([await isFlushedAfter(8500), await isFlushedAfter(500)], [false, true]);
});

test("a wait for what is flushed already needs no sync, and one during an earlier sync needs another", async () => {
  const { flusher, log, flushed, write } = newFlusher("ASYNC");
  await flusher.flushed();
  const first = write();
  flusher.request();
  write();
  await flusher.flushed();
  assert.deepEqual(flushed, [first, log.writtenOffset]);
});

test("a flusher that has given up begins no sync, neither a requested one nor the retry of one", async () => {
  const { files, clock, log, flusher, failures, write } = newFlusher("ASYNC");
  write();
  files.fail({ operation: "sync", code: "EMFILE" });
  await logged(async () => {
    flusher.request();
    await turns();
  });
  flusher.giveUp();
  const { changeCount } = files;
  flusher.request();
  clock.advance(1000);
  await turns();
  flusher.request();
  await turns();
  assert.deepEqual([files.changeCount, log.flushedOffset, failures, flusher.syncingMs], [
    changeCount,
    0,
    [],
    0,
  ]);
});

test("a stop waits for a running sync, and makes the truncation after a failed write durable", async () => {
  const { log, flusher, write } = newFlusher("ASYNC");
  write();
  await flusher.flushed();
  const steps: string[] = [];
  log.sync = () => turns().then(() => void steps.push("synced"));
  log.syncCut = async () => void steps.push("cut synced");
  flusher.request();
  await flusher.stop();
  assert.deepEqual(steps, ["synced", "cut synced"]);
});
