// SPDX-License-Identifier: Apache-2.0
/** Which log files a round deletes, and in which order it tells the other parts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { LogExpiry, type LogExpiryOptions } from "../../../../src/store/cleaning/log_expiry.ts";
import { Refusal } from "../../../../src/store/log/refusal.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, bodyOf, commitLog } from "../parts.ts";

const FILE = 1024;
const LIMITS = { deleteAtHours: [], fileReservedHours: 0, deleteBatchMaxFiles: 10, cleanForcibly: true };
const UNEXPIRED = { ...LIMITS, fileReservedHours: 72 };
const DERIVED = { needsRoom: false, isStuck: false, durableOffset: Infinity };

/** The system's timers keep no process alive, and here nothing else would. */
const clock: Clock = {
  ...systemClock,
  after(delayMs, callback) {
    const timer = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};

interface Given extends Partial<LogExpiryOptions> {
  readonly state?: { cleanNow?: boolean; cleanForcibly?: boolean; isFull?: boolean };
}

/** A log of six files, of which five are dispatched. They have expired, and a round is due. */
function newExpiry({ state, ...given }: Given = {}) {
  const files = new MemoryFiles({ nowMs: () => Date.now() - 60_000 });
  const { log } = commitLog(files, FILE);
  for (let count = 0; count < 6; count++) append(log, bodyOf(800));
  log.write();
  log.markFlushed(log.writtenOffset);
  const events: string[] = [];
  const note = (event: string) =>
    void events.push(`${event} ${log.minOffset / FILE}${expiry.isExpiring ? "!" : ""}`);
  const queue = { correctMinOffset: () => note("trim"), deleteExpiredFiles: () => note("delete") };
  const disk = { cleanNow: true, cleanForcibly: false, isFull: false, message: "it is full", ...state };
  const refusal = new Refusal();
  const expiry: LogExpiry = new LogExpiry({
    clock,
    log,
    queues: { all: () => [queue] } as never,
    index: { deleteBefore: async () => note("index") } as never,
    dispatcher: { dispatchedOffset: 4 * FILE },
    derived: DERIVED,
    disk: { check: () => ({ ...disk, refusedKinds: disk.isFull ? ["message"] : [] }) },
    refusal,
    limits: LIMITS,
    deletePauseMs: 0,
    keepsOldFiles: () => false,
    keepOldestFile: async () => note("keep"),
    beginDeletion: async () => (note("begin"), async (isEarly) => note(isEarly ? "end early" : "end")),
    ...given,
  });
  const removeFirst = () => files.remove(`/log/${"0".repeat(20)}`);
  const deletedCount = async () => (await expiry.round(), log.minOffset / FILE);
  return { expiry, events, disk, queue, refusal, removeFirst, deletedCount };
}

const countsWith = (...all: Given[]) => Promise.all(all.map((given) => newExpiry(given).deletedCount()));

test("a round deletes no more than a batch, and nothing that queues or compaction still need", async () => {
  assert.deepEqual(
    await countsWith(
      {},
      { limits: { ...LIMITS, deleteBatchMaxFiles: 2 } },
      { derived: { ...DERIVED, durableOffset: FILE } },
      { keepFrom: () => 3 * FILE + 5 },
      { state: { cleanNow: false } },
    ),
    [5, 2, 1, 3, 0],
  );
});

test("files with timed or half messages stay until the disk is short of room", async () => {
  const waitingFrom = () => 2 * FILE + 5;
  assert.deepEqual(
    await countsWith(
      { waitingFrom },
      { waitingFrom, state: { cleanForcibly: true } },
      { waitingFrom, state: { isFull: true } },
      { waitingFrom, keepFrom: () => FILE, state: { cleanForcibly: true } },
    ),
    [2, 5, 5, 1],
  );
});

test("files go before their queues are durable only if nothing else makes room", async () => {
  const behind = { ...DERIVED, durableOffset: 0 };
  const [crowded, stuck] = [{ cleanForcibly: true }, { ...behind, isStuck: true }];
  assert.deepEqual(
    await countsWith({ derived: stuck }, { derived: behind, state: crowded }, {
      derived: stuck,
      state: crowded,
    }, { derived: { ...behind, needsRoom: true }, state: { cleanNow: false } }),
    [0, 0, 4, 4],
  );
  const gone = newExpiry({ derived: behind, uploadedOffset: () => 0, keepsOldFiles: () => true });
  gone.removeFirst();
  assert.deepEqual([await gone.deletedCount(), gone.events[0]], [1, "begin 0!"]);
});

test("a write that found no room makes a round due, and another failure does not", async () => {
  for (const [reason, count] of [["DISK_FULL", 5], ["WRITE_FAILED", 0]] as const) {
    const { refusal, deletedCount } = newExpiry({ state: { cleanNow: false } });
    refusal.refuse(reason, "", false);
    assert.equal(await deletedCount(), count);
  }
});

test("files wait for their upload unless a full disk may lose them, which is logged", async () => {
  const uploadedOffset = () => 3 * FILE;
  const crowded = { uploadedOffset, state: { cleanForcibly: true } };
  const lines = await logged(async () => {
    assert.deepEqual(
      await countsWith(
        { uploadedOffset },
        { ...crowded, limits: { ...LIMITS, cleanForcibly: false } },
        crowded,
        {},
      ),
      [3, 3, 5, 5],
    );
  });
  assert.deepEqual(lines.map((line) => /ends at (\d+) is deleted, and may be missing/.exec(line)?.[1]), [
    "4096",
    "5120",
  ]);
});

test("queues and index are trimmed before a deletion ends, and the tier copies each file between deletions", async () => {
  const limits = { ...LIMITS, deleteBatchMaxFiles: 2 };
  const [plain, kept] = [newExpiry({ limits }), newExpiry({ limits, keepsOldFiles: () => true })];
  assert.deepEqual([plain.expiry.isExpiring, plain.expiry.queuesAreTrimmed], [false, true]);
  await Promise.all([plain.deletedCount(), kept.deletedCount()]);
  assert.equal(plain.events.join(), "begin 0!,trim 2!,delete 2!,index 2!,end 2");
  assert.equal(
    kept.events.join(),
    "keep 0!,begin 0!,trim 1!,delete 1!,index 1!,end 1!,keep 1!,begin 1!,trim 2!,delete 2!,index 2!,end 2",
  );
});

test("unexpired files go only until there is room, and their deletion ends as an early one", async () => {
  let checkCount = 0;
  const check = () => ({
    cleanNow: true,
    cleanForcibly: ++checkCount < 3,
    isFull: false,
    refusedKinds: [],
    message: "",
  });
  const { events, deletedCount } = newExpiry({ limits: UNEXPIRED, disk: { check } });
  assert.deepEqual([await deletedCount(), events.at(-1)], [2, "end early 2"]);
});

test("a queue or an index that can't be trimmed fails the round, after all the rest", async () => {
  const ofQueue = newExpiry();
  ofQueue.queue.correctMinOffset = () => assert.fail("EIO");
  await assert.rejects(ofQueue.expiry.round(), /EIO/);
  assert.deepEqual([ofQueue.events.slice(1), ofQueue.expiry.queuesAreTrimmed], [
    ["index 5!", "end 5!"],
    false,
  ]);
  await assert.rejects(
    newExpiry({ index: { deleteBefore: async () => assert.fail("EIO") } as never }).expiry.round(),
    /EIO/,
  );
});

test("a full disk is logged once, and refuses messages until it has room", async () => {
  const { expiry, refusal, disk } = newExpiry({ limits: UNEXPIRED });
  const lines = await logged(async () => {
    for (const isFull of [false, true, true, false]) {
      disk.isFull = isFull;
      await expiry.round();
      assert.equal(refusal.now?.reason, isFull ? "DISK_FULL" : undefined);
    }
  });
  assert.deepEqual(lines, ["it is full"]);
});
