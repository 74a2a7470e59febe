// SPDX-License-Identifier: Apache-2.0
/** Which log files a round deletes, and in which order it tells the other parts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { type LogHolder, LogHolders } from "../../../../src/store/cleaning/holders.ts";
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
  readonly holder?: Partial<LogHolder>;
  readonly isCopy?: boolean;
  readonly state?: { cleanNow?: boolean; cleanForcibly?: boolean; isFull?: boolean };
}

/** A log of six files, of which five are dispatched. They have expired, and a round is due. */
function newExpiry({ state, holder, isCopy = false, ...given }: Given = {}) {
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
  const set = { confirmedOffset: Infinity };
  const holders = new LogHolders({
    clock,
    log,
    refusal,
    isCopy: () => isCopy,
    flush: async () => (log.write(), log.markFlushed(log.writtenOffset)),
    confirmedOffset: () => set.confirmedOffset,
    checkDisk() {},
  });
  if (holder) holders.add({ name: "things", firstNeededOffset: () => 0, ...holder });
  /** Adds a holder that needs every file. */
  const carryWith = (carry = () => note("keep")) =>
    holders.add({ name: "things", firstNeededOffset: () => 0, carryForward: async () => carry() });
  /** Appends a copy that fills a file. */
  const copy = () => {
    append(log, bodyOf(800));
    holders.onCarried({ physicalOffset: log.appendedOffset - 800, endOffset: log.appendedOffset });
  };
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
    holders,
    beginDeletion: async () => (note("begin"), async (isEarly) => note(isEarly ? "end early" : "end")),
    ...given,
  });
  const removeFirst = () => files.remove(`/log/${"0".repeat(20)}`);
  const deletedCount = async () => (await expiry.round(), log.minOffset / FILE);
  return {
    expiry,
    events,
    disk,
    queue,
    refusal,
    removeFirst,
    deletedCount,
    log,
    set,
    holders,
    carryWith,
    copy,
  };
}

const countsWith = (...all: Given[]) => Promise.all(all.map((given) => newExpiry(given).deletedCount()));

test("a round deletes no more than a batch, and nothing that queues or a holder still need", async () => {
  assert.deepEqual(
    await countsWith(
      {},
      { limits: { ...LIMITS, deleteBatchMaxFiles: 2 } },
      { derived: { ...DERIVED, durableOffset: FILE } },
      { holder: { firstNeededOffset: () => 3 * FILE + 5 } },
      { state: { cleanNow: false } },
    ),
    [5, 2, 1, 3, 0],
  );
});

test("a holder that can't carry keeps its file on a full disk, and refused sends name it", async () => {
  const { carryWith, deletedCount, refusal, holders } = newExpiry({
    state: { cleanForcibly: true, isFull: true },
  });
  const remove = carryWith(() => assert.fail("EIO"));
  const hold = "the oldest log file is kept for things: EIO";
  const lines = await logged(async () =>
    assert.deepEqual([await deletedCount(), await deletedCount()], [0, 0])
  );
  assert.deepEqual([lines, refusal.now?.message], [["it is full", hold], `it is full (${hold})`]);
  remove();
  assert.deepEqual([await deletedCount(), holders.hold, refusal.now?.message], [5, undefined, "it is full"]);
});

test("a held file goes after the hour of deletions too, and a hold ends when its file is not due", async () => {
  let neededOffset = 0;
  const limits = { ...LIMITS };
  const { deletedCount, disk, holders } = newExpiry({
    limits,
    holder: { firstNeededOffset: () => neededOffset },
  });
  assert.equal(await deletedCount(), 0);
  disk.cleanNow = false;
  neededOffset = FILE;
  assert.deepEqual([await deletedCount(), holders.hold?.holder], [1, "things"]);
  limits.fileReservedHours = 72;
  assert.deepEqual([await deletedCount(), holders.hold], [1, undefined]);
});

test("a file stays if its copies are lost, and until they are confirmed", async () => {
  const { carryWith, copy, deletedCount, holders, set, refusal } = newExpiry();
  const remove = carryWith(() => (copy(), holders.onLoss(0, new Error("ENOSPC"))));
  assert.deepEqual([await deletedCount(), holders.hold?.reason], [0, "ENOSPC"]);
  remove();
  set.confirmedOffset = 6 * FILE;
  refusal.refuse("REPLACED", "", false);
  assert.deepEqual([await deletedCount(), holders.hold?.reason], [
    0,
    "the slaves have not confirmed their copies",
  ]);
  set.confirmedOffset = 7 * FILE;
  assert.equal(await deletedCount(), 6);
});

test("a log that is full of carried copies is not copied again and again", async () => {
  const { carryWith, copy, deletedCount, holders } = newExpiry();
  carryWith(copy);
  assert.deepEqual([await deletedCount(), await deletedCount()], [6, 6]);
  assert.match(holders.hold!.reason, /would free no space/);
});

test("a slave carries nothing, and deletes what its master has deleted once it has the copies", async () => {
  const { carryWith, deletedCount, holders, events, log, refusal } = newExpiry({ isCopy: true });
  carryWith();
  const countWith = (minOffset: number, aheadBytes: number) => {
    holders.askMaster = async () => ({ minOffset, maxOffset: log.appendedOffset + aheadBytes });
    return deletedCount();
  };
  assert.deepEqual([await deletedCount(), await countWith(FILE, 0), await countWith(2 * FILE, 1)], [0, 1, 1]);
  append(log, "copy");
  assert.equal(await countWith(3 * FILE, 1), 2);
  refusal.refuse("DISK_FULL", "", false);
  assert.equal(await deletedCount(), 3, "a slave without room for the copies must delete first");
  assert.doesNotMatch(events.join(), /keep/);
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
  const gone = newExpiry({ derived: behind, holder: {} });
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

test("queues and index are trimmed before a deletion ends, and the tier copies each file between deletions", async () => {
  const limits = { ...LIMITS, deleteBatchMaxFiles: 2 };
  const [plain, kept] = [newExpiry({ limits }), newExpiry({ limits })];
  kept.carryWith();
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

test("a master keeps a file until electable slaves have the records that ended their need for it", async () => {
  const { deletedCount, set, log, holders } = newExpiry({
    holder: { firstNeededOffset: () => Infinity },
  });
  set.confirmedOffset = log.appendedOffset;
  append(log, "retry");
  assert.equal(await deletedCount(), 0);
  assert.match(holders.hold!.reason, /not confirmed/);
  set.confirmedOffset = log.appendedOffset;
  assert.equal(await deletedCount(), 5);
});

test("a copy that is refused at the last moment keeps its file", async () => {
  const { deletedCount, holders } = newExpiry({
    beginDeletion: async () => (holders.onRefused(new Error("no room")), async () => {}),
  });
  assert.equal(await deletedCount(), 0);
});
