// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { clearInterval, setInterval } from "node:timers";
import { Checkpoint } from "../../../../src/store/checkpoint/checkpoint.ts";
import {
  DerivedFlusher,
  type DerivedFlusherOptions,
  MAX_FAILED_ROUNDS,
} from "../../../../src/store/checkpoint/derived_flusher.ts";
import { DurableMarkFile, readDurableMarks } from "../../../../src/store/checkpoint/durable_mark.ts";
import { Dispatcher } from "../../../../src/store/dispatch/dispatcher.ts";
import { LogFlusher } from "../../../../src/store/log/log_flusher.ts";
import type { ConsumeQueue } from "../../../../src/store/queues/consume_queue.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns, until } from "../../../harness/until.ts";
import { append, bodyOf, commitLog, consumeQueue } from "../parts.ts";

function newDerived(
  index?: DerivedFlusherOptions["index"],
  disk = { writeMs: 0 },
) {
  const clock = new ManualClock();
  const files = new MemoryFiles({
    nowMs: () => {
      clock.advance(disk.writeMs);
      return clock.nowMs();
    },
  });
  const { log } = commitLog(files, 1 << 20);
  const queue = consumeQueue(files, 100);
  const dirty = new Set<ConsumeQueue>();
  const dispatcher = new Dispatcher({
    index: undefined,
    dirty,
    dispatchedOffset: 0,
    dispatchedTimestampMs: 0,
    lastRecordOffset: -1,
    onRestart: () => {},
  });
  const checkpoint = Checkpoint.open(files, "/checkpoint", clock);
  const options = {
    flushMode: "ASYNC" as const,
    commitLogFlushIntervalMs: 500,
    commitLogFlushMinPages: 4,
    commitLogFlushThoroughIntervalMs: 10_000,
  };
  const flusher = new LogFlusher(log, clock, options, () => {}, () => {});
  const derived = new DerivedFlusher({
    clock,
    dispatcher,
    flusher,
    checkpoint,
    dirty,
    index,
    markFile: new DurableMarkFile(files, "/rmq/settled"),
    syncFileSystem: () => files.syncFileSystem("/"),
    totals: () => ({ queueCount: 1, queueEnds: queue.maxOffset }),
    thoroughIntervalMs: 5000,
    settledOffset: 0,
  });
  let stored = 0;
  /** A message that is written and in its queue. @returns its end */
  const store = (): number => {
    const physicalOffset = append(log, bodyOf(100));
    log.write();
    const bytes = log.writtenOffset - physicalOffset;
    dispatcher.add({
      topic: queue.topic,
      queue,
      physicalOffset,
      bytes,
      messageCount: 1,
      tagsCode: 0,
      uniqueKey: undefined,
      keys: undefined,
      properties: new Map(),
      queueOffset: stored++,
      storeTimestampMs: clock.nowMs(),
    });
    dispatcher.dispatchUpTo(log.writtenOffset);
    return log.writtenOffset;
  };
  const durable = () => {
    const { physicMsgTimestampMs, logicsMsgTimestampMs } =
      Checkpoint.open(files, "/checkpoint", clock).values;
    return [physicMsgTimestampMs, logicsMsgTimestampMs];
  };
  return { files, clock, log, queue, derived, store, durable };
}

test("queues are written every round, then synced and checkpointed periodically", async () => {
  const { files, clock, log, derived, store, durable } = newDerived();
  const end = store();
  const storedMs = clock.nowMs();
  await derived.flush();
  assert.equal(files.list("/queue").length, 1);
  assert.deepEqual([derived.durableOffset, durable()], [0, [0, 0]]);
  clock.advance(5000);
  await derived.flush();
  assert.deepEqual([derived.durableOffset, log.flushedOffset, durable()], [end, end, [storedMs, storedMs]]);
});

test("messages that arrive during a sync count for the next checkpoint", async () => {
  const { derived, store } = newDerived({
    lastUpdatePhysicalOffset: 0,
    flush() {
      if (!isLate) late = store();
      isLate = true;
      return Promise.resolve();
    },
    onClosing: () => {},
  });
  let isLate = false;
  let late = 0;
  const end = store();
  await derived.flush(true);
  assert.equal(derived.durableOffset, end);
  await derived.flush(true);
  assert.equal(derived.durableOffset, late);
});

test("the checkpoint does not advance if index, queue or log fails to sync", async () => {
  for (const path of [/queue/, /log/]) {
    const { files, derived, store, durable } = newDerived();
    store();
    files.fail({ operation: "sync", code: "EIO", path });
    await assert.rejects(derived.flush(true));
    await assert.rejects(derived.flush(true), "a later sync says nothing of what this one has lost");
    assert.deepEqual(durable(), [0, 0]);
  }
  const { derived, store, durable } = newDerived({
    lastUpdatePhysicalOffset: 0,
    flush: () => Promise.reject(new Error("no index")),
    onClosing: () => {},
  });
  const end = store();
  await assert.rejects(derived.flush(true), /no index/);
  assert.deepEqual(durable(), [0, 0]);
  assert.equal(derived.durableOffset, end, "the log can go without the index");
});

test("rounds in which a queue can't be written are counted, until one succeeds", async () => {
  const { files, queue, derived, store } = newDerived();
  store();
  files.fail({ operation: "create", code: "ENOSPC", path: /queue/, times: 3 });
  for (let round = 1; round <= 3; round++) {
    await assert.rejects(derived.flush(), { code: "ENOSPC" });
    assert.deepEqual([derived.failedRounds, derived.isStuck], [round, false]);
  }
  await derived.flush(true);
  assert.deepEqual([derived.failedRounds, derived.isStuck, queue.entries.isUnsynced], [0, false, false]);
});

test("needsRoom is set by a persistently full disk, not by other errors", async () => {
  for (const code of ["ENOSPC", "EDQUOT", "EIO"] as const) {
    const { files, derived, store } = newDerived();
    store();
    files.fail({ operation: "create", code, path: /queue/, times: MAX_FAILED_ROUNDS });
    for (let round = 1; round <= MAX_FAILED_ROUNDS; round++) {
      assert.equal(derived.needsRoom, false);
      assert.equal(derived.isStuck, false);
      await assert.rejects(derived.flush(), { code });
    }
    assert.deepEqual([derived.needsRoom, derived.isStuck], [code !== "EIO", true]);
    await derived.flush(true);
    assert.equal(derived.needsRoom, false);
  }
});

test("deleted queues are forgotten", async () => {
  const { files, queue, derived, store } = newDerived();
  store();
  derived.forget([queue]);
  await derived.flush();
  assert.deepEqual(files.list("/queue"), []);
});

test("slow queue writes run less often", async () => {
  const disk = { writeMs: 0 };
  const { files, clock, queue, derived, store } = newDerived(undefined, disk);
  const pass = (ms: number) => {
    clock.advance(ms);
    const done = derived.flush();
    const waiting = setInterval(() => clock.advance(12));
    return done.finally(() => clearInterval(waiting));
  };
  const written = () => files.read(`/queue/${"0".repeat(20)}`).findLastIndex((byte) => byte !== 0);
  store();
  await pass(0);
  disk.writeMs = 150;
  store();
  await pass(1000);
  disk.writeMs = 0;
  const before = written();
  store();
  await pass(500);
  assert.equal(written(), before);
  assert.equal(queue.maxOffset, 3);
  await pass(500);
  assert.ok(written() > before);
  store();
  const last = written();
  await pass(10);
  assert.ok(written() > last, "once it is fast again, every round writes");
});

test("queue writes continue during a sync and count for the next checkpoint", async () => {
  const { files, clock, derived, store } = newDerived();
  const written = () => files.read(`/queue/${"0".repeat(20)}`).findLastIndex((byte) => byte !== 0);
  const end = store();
  clock.advance(5000);
  const hold = files.holdSyncs();
  const flushed = derived.flush();
  await until(() => hold.waitingCount > 0);
  const before = written();
  const later = store();
  await until(() => {
    clock.advance(500);
    return written() > before;
  });
  hold.release();
  await flushed;
  assert.equal(derived.durableOffset, end);
  clock.advance(5000);
  await derived.flush();
  assert.equal(derived.durableOffset, later);
});

test("closing does not wait for pauses", async () => {
  let isIndexClosing = false;
  const index = {
    lastUpdatePhysicalOffset: 0,
    flush: () => Promise.resolve(),
    onClosing: () => void (isIndexClosing = true),
  };
  const { clock, derived, store } = newDerived(index, { writeMs: 150 });
  store();
  const flushed = derived.flush();
  await until(() => clock.timerCount > 0);
  derived.onClosing();
  await flushed;
  assert.ok(isIndexClosing);
});

test("a failed sync of a queue is final, unless only a descriptor was lacking", async () => {
  for (const code of ["EMFILE", "EIO"] as const) {
    const { files, derived, store } = newDerived();
    const end = store();
    files.fail({ operation: "sync", code, path: /queue/ });
    await assert.rejects(derived.flush(true), { code });
    const again = await derived.flush(true).then(() => derived.durableOffset, () => "fails");
    assert.deepEqual([again, derived.isStuck, derived.needsRoom], [
      code === "EIO" ? "fails" : end,
      code === "EIO",
      false,
    ]);
  }
});

test("a mark is written with each checkpoint, and soon again after a deletion has erased it", async () => {
  const { files, clock, log, derived, store } = newDerived();
  const marked = () =>
    readDurableMarks(files, "/rmq/settled").map(({ lastRecordOffset }) => lastRecordOffset).sort();
  const second = store();
  await derived.flush(true);
  store();
  await derived.flush(true);
  const { confirmPhysicalOffset, logicsPhysicalOffset } = Checkpoint.open(files, "/checkpoint", clock).values;
  assert.deepEqual([marked(), confirmPhysicalOffset, logicsPhysicalOffset], [
    [0, second],
    log.writtenOffset,
    second,
  ]);
  const flushing = derived.flush(true);
  derived.forget([]);
  await flushing;
  assert.deepEqual(marked(), [], "totals from before the deletion are no mark");
  await derived.flush();
  store();
  await derived.flush();
  assert.deepEqual(marked(), [second]);
});

/** A flusher of `queueCount` changed queues that only count their calls, so that a test can have hundreds. */
function withQueues(queueCount: number, entries: object = {}, given: Partial<DerivedFlusherOptions> = {}) {
  const clock = new ManualClock();
  const files = new MemoryFiles();
  const counts = { write: 0, sync: 0, syncFileSystem: 0 };
  const queues = Array.from({ length: queueCount }, () => ({
    entries: { write: () => counts.write++, sync: async () => counts.sync++, ...entries },
  })) as unknown as ConsumeQueue[];
  const dirty = new Set(queues);
  const dispatcher = { dispatchedOffset: 100, dispatchedTimestampMs: 7, lastRecordOffset: 0 };
  const checkpoint = Checkpoint.open(files, "/checkpoint", clock);
  const derived = new DerivedFlusher({
    clock,
    checkpoint,
    dirty,
    dispatcher: dispatcher as Dispatcher,
    flusher: { flushed: () => Promise.resolve() } as LogFlusher,
    index: undefined,
    markFile: new DurableMarkFile(files, "/settled"),
    syncFileSystem: async () => ++counts.syncFileSystem > 0,
    totals: () => ({ queueCount, queueEnds: 0 }),
    thoroughIntervalMs: 5000,
    settledOffset: 0,
    ...given,
  });
  const marks = () => readDurableMarks(files, "/settled");
  return { clock, files, counts, queues, dirty, dispatcher, checkpoint, derived, marks };
}

const errorOf = (code: string) => Object.assign(new Error(code), { code });

test("a sync is due after its interval or 256 MiB, but takes at most half or a tenth of the time", async () => {
  const FAR_BYTES = 256 << 20;
  const cases = [
    [0, 4999, FAR_BYTES - 1, false],
    [0, 5000, 1, true],
    [0, 0, FAR_BYTES, true],
    [100, 999, FAR_BYTES, false],
    [100, 1000, FAR_BYTES, true],
    [4000, 7999, 1, false],
    [4000, 8000, 1, true],
  ] as const;
  for (const [syncMs, passedMs, behindBytes, isSynced] of cases) {
    const { clock, derived, dispatcher } = withQueues(1, { sync: async () => clock.holdUp(syncMs) });
    clock.holdUp(77);
    await derived.flush(true);
    clock.holdUp(passedMs - syncMs);
    dispatcher.dispatchedOffset += behindBytes;
    await derived.flush();
    assert.equal(derived.durableOffset > 100, isSynced, `${syncMs} ${passedMs} ${behindBytes}`);
  }
});

test("from 256 queues on, a stop syncs their file system instead, if it can", async () => {
  const syncsOf = async (queueCount: number, isEnd: boolean, given = {}) => {
    const { clock, derived, counts } = withQueues(queueCount, {}, given);
    clock.holdUp(5000);
    await derived.flush(isEnd);
    await derived.flush(true);
    assert.equal(derived.durableOffset, 100);
    return [counts.sync, counts.syncFileSystem];
  };
  assert.deepEqual(await syncsOf(255, true), [255, 0]);
  assert.deepEqual(await syncsOf(256, true), [0, 1]);
  assert.deepEqual(await syncsOf(256, false), [256, 0]);
  assert.deepEqual(await syncsOf(256, true, { syncFileSystem: async () => false }), [256, 0]);
  const { derived } = withQueues(256, {}, { syncFileSystem: () => Promise.reject(errorOf("EIO")) });
  await assert.rejects(derived.flush(true), { code: "EIO" });
  assert.deepEqual([derived.isStuck, derived.durableOffset], [true, 0]);
});

test("four queues sync at a time and 16 at a stop, and closing leaves a running round unfinished", async () => {
  const disk = Promise.withResolvers<void>();
  let syncCount = 0;
  const { clock, derived, checkpoint } = withQueues(30, { sync: () => (syncCount++, disk.promise) });
  clock.holdUp(5000);
  const round = derived.flush();
  await until(() => syncCount > 0);
  derived.onClosing();
  disk.resolve();
  await round;
  assert.deepEqual([syncCount, derived.durableOffset, checkpoint.values.logicsMsgTimestampMs], [4, 0, 0]);
  await derived.flush(true);
  assert.deepEqual([syncCount, derived.durableOffset, clock.timerCount], [30, 100, 0]);

  const never = withQueues(30, { sync: () => (syncCount++, new Promise(() => {})) });
  void never.derived.flush(true);
  await until(() => syncCount > 30);
  assert.equal(syncCount, 46);
});

test("no further queue is synced after one has failed, and a deleted one is never synced", async () => {
  let syncCount = 0;
  const failing = withQueues(30, { sync: () => (syncCount++, Promise.reject(errorOf("EIO"))) });
  await assert.rejects(failing.derived.flush(true), { code: "EIO" });
  assert.equal(syncCount, 16);
  const { derived, queues, counts } = withQueues(3);
  await derived.flush();
  derived.forget(queues.slice(1));
  await derived.flush(true);
  assert.deepEqual([counts.write, counts.sync], [3, 1]);
});

test("eight queue files are created at a time, and none for a deleted queue or while closing", async () => {
  let madeCount = 0;
  const entries = { lacksFile: true, makeFile: async () => madeCount++ };
  const { clock, derived, queues, counts } = withQueues(30, entries);
  const round = derived.flush();
  await until(() => clock.timerCount === 8);
  assert.deepEqual([madeCount, counts.write], [8, 8]);
  derived.forget([queues[21]]);
  clock.advance(2);
  await turns(1);
  assert.deepEqual([madeCount, counts.write], [15, 15]);
  derived.onClosing();
  await round;
  assert.deepEqual([madeCount, counts.write, clock.timerCount], [15, 29, 0]);
});

test("one queue on a full disk asks for room, whatever keeps another from being written", async () => {
  const { derived, queues, dirty } = withQueues(3);
  for (const [at, code] of ["EIO", "ENOSPC"].entries()) {
    queues[at].entries.write = () => {
      throw errorOf(code);
    };
  }
  for (let round = 0; round < MAX_FAILED_ROUNDS; round++) {
    await assert.rejects(derived.flush(), { code: "EIO" });
  }
  assert.deepEqual([derived.needsRoom, dirty.size], [true, 2]);
});

test("a checkpoint needs a message but no mark, and a mark needs known totals and a last record", async () => {
  const stateOf = async (world: ReturnType<typeof withQueues>) => {
    await world.derived.flush(true);
    return [world.checkpoint.values.confirmPhysicalOffset, world.marks().map(({ indexEnd }) => indexEnd)];
  };
  const index = { lastUpdatePhysicalOffset: 9, flush: () => Promise.resolve(), onClosing() {} };
  assert.deepEqual(await stateOf(withQueues(1, {}, { index })), [100, [9]]);
  const [empty, unplaced, full] = [1, 1, 1].map((count) => withQueues(count));
  empty.dispatcher.dispatchedTimestampMs = 0;
  unplaced.dispatcher.lastRecordOffset = -1;
  full.files.fail({ operation: "create", code: "ENOSPC", path: /settled/ });
  assert.deepEqual(await stateOf(empty), [0, []]);
  const lines = await logged(async () => {
    for (const world of [unplaced, full, withQueues(1, {}, { totals: () => undefined })]) {
      assert.deepEqual(await stateOf(world), [100, []]);
    }
  });
  assert.deepEqual(lines.map((line) => line.split(";")[0]), ["cannot write the durable mark"]);
  assert.deepEqual([unplaced.files.stat("/settled"), unplaced.checkpoint.values.logicsPhysicalOffset], [
    undefined,
    0,
  ]);
});

test("slow writes take at most 15 % of the time, but a thorough round and the retry of a failed one never wait", async () => {
  const cases = [[13, false, false], [14, false, true], [2, true, true]] as const;
  for (const [passedMs, isThorough, isWritten] of cases) {
    const { clock, derived, queues, dirty } = withQueues(1, { write: () => clock.holdUp(2) });
    clock.holdUp(100);
    await derived.flush();
    clock.holdUp(passedMs - 2);
    dirty.add(queues[0]);
    await derived.flush(isThorough);
    assert.equal(dirty.size === 0, isWritten, `${passedMs} ms`);
  }
  const { clock, derived } = withQueues(1, { write: () => (clock.holdUp(2), assert.fail("EIO")) });
  for (const _ of [1, 2]) await assert.rejects(derived.flush(), /EIO/);
});

test("a queue whose file can't be made counts as failed, and while closing none is made ahead", async () => {
  const entries = { lacksFile: true, makeFile: () => Promise.reject(errorOf("ENOSPC")) };
  const { derived, counts } = withQueues(1, entries);
  await assert.rejects(derived.flush(), { code: "ENOSPC" });
  derived.onClosing();
  await derived.flush();
  assert.deepEqual([counts.write, derived.failedRounds], [1, 0]);
});

test("during a long sync queues are written each second, whether or not that fails, and not once it has ended", async () => {
  const disk = Promise.withResolvers<void>();
  let writeCount = 0;
  const { clock, derived, queues, dirty } = withQueues(1, {
    sync: () => disk.promise,
    write: () => assert.notEqual(++writeCount, 2, "EIO"),
  });
  const round = derived.flush(true);
  const countAfter = async (ms: number) => {
    await until(() => clock.timerCount === 1);
    dirty.add(queues[0]);
    clock.advance(ms);
    await turns(2);
    return writeCount;
  };
  assert.deepEqual(
    [await countAfter(999), await countAfter(1), await countAfter(1000), await countAfter(1)],
    [1, 2, 3, 3],
  );
  disk.resolve();
  await round;
  assert.deepEqual([writeCount, clock.timerCount, derived.durableOffset], [3, 0, 100]);
});

test("the totals are taken only for a mark, and marks that could not be erased are tried again each round", async () => {
  const { derived, files, marks, dispatcher } = withQueues(1);
  await derived.flush(true);
  files.fail({ operation: "write", code: "EIO", path: /settled/ });
  await logged(() => derived.forget([]));
  dispatcher.lastRecordOffset = 9;
  await derived.flush();
  assert.deepEqual(marks().map(({ lastRecordOffset }) => lastRecordOffset), [9]);
  await withQueues(1, {}, { totals: () => assert.fail("this costs a walk over all queues") }).derived.flush();
});

test("a flusher begins where the store was durable, and waits its interval from then on", async () => {
  const { clock, derived } = withQueues(1, {}, { settledOffset: 40 });
  clock.holdUp(4999);
  await derived.flush();
  assert.deepEqual([derived.durableOffset, derived.needsRoom, derived.isStuck], [40, false, false]);
});
