// SPDX-License-Identifier: Apache-2.0
/** A cursor, its tallies and the table of cursors, without a journal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Tally } from "../../../../../src/broker/pop/cursors/cursor.ts";
import { CursorTable } from "../../../../../src/broker/pop/cursors/cursor_table.ts";
import { Heap, NOT_IN_HEAP } from "../../../../../src/broker/pop/cursors/heap.ts";
import {
  attemptsAfter,
  dueMsOf,
  endsInDeadLetter,
  endsInSilence,
  leaseMsOf,
  waitingLease,
} from "../../../../../src/broker/pop/cursors/lease.ts";
import { exceptionFor, isRowExcepted, UnflushedResets } from "../../../../../src/broker/pop/cursors/moves.ts";
import { PendingOffsetCommits } from "../../../../../src/broker/pop/cursors/pending_offset_commits.ts";
import {
  hasLookedFarEnough,
  holdsTooMany,
  lookAheadRoom,
} from "../../../../../src/broker/pop/pending_limits.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { cursorWith, lease, QUEUE } from "./leases.ts";

const countsOf = ({ pendingCount, waitingCount }: Tally) => [pendingCount, waitingCount];

test("a raise finishes the messages below the new floor, and keeps the one at it", () => {
  const cursor = cursorWith({ 2: lease(), 4: lease(), 5: lease(), 9: lease() });
  cursor.raise(4);
  assert.deepEqual([[...cursor.pending.keys()], cursor.floor, cursor.next], [[4, 5, 9], 4, 10]);
  cursor.raise(6);
  assert.deepEqual([[...cursor.pending.keys()], cursor.floor, cursor.next], [[9], 9, 10]);
  cursor.raise(20);
  assert.deepEqual([cursor.pending.size, cursor.floor, cursor.next], [0, 20, 20]);
});

test("the floor is the first pending message, across narrow and wide gaps", () => {
  const cursor = cursorWith({ 3: lease(), 4: lease(), 6: lease(), 500: lease(), 501: lease() });
  assert.deepEqual([2, 3, 4, 6, 500, 501].map((one) => cursor.firstAbove(one)), [
    3,
    4,
    6,
    500,
    501,
    undefined,
  ]);
  const floors = [4, 4, 3, 6, 501, 500].map((offset) => (cursor.finish(offset), cursor.floor));
  assert.deepEqual(floors, [3, 3, 6, 500, 500, 502]);
});

test("the tallies follow each message that is held, made to wait, finished or dropped", () => {
  const table = new CursorTable();
  cursorWith({ 0: lease(), 1: waitingLease(1) }, table, { ...QUEUE, group: "other" });
  const cursor = cursorWith({ 0: lease(), 1: waitingLease(1), 2: waitingLease(1), 3: lease() }, table);
  const expect = (pending: number, waiting: number) => {
    assert.equal(cursor.waitingCount, waiting);
    assert.deepEqual(countsOf(cursor.rowTally), [pending, waiting]);
    assert.deepEqual(countsOf(table.total), [pending + 2, waiting + 1]);
  };
  expect(4, 2);
  cursor.hold(1, lease());
  expect(4, 1);
  cursor.hold(3, waitingLease(1));
  expect(4, 2);
  cursor.finish(2);
  expect(3, 1);
  cursor.finish(0);
  expect(2, 1);
  table.drop(cursor);
  expect(0, 0);
  cursor.finish(3);
  expect(0, 0);
});

for (const isIndexed of [false, true]) {
  test(`a lease has ended at its deadline, ${isIndexed ? "with" : "without"} an index`, () => {
    const cursor = cursorWith({ 0: lease(), 1: lease({ dueMs: 2000 }), 2: waitingLease(0) });
    if (isIndexed) cursor.linesAt(0, false);
    const seen = [999, 1000, 1999, 2000].map((nowMs) => [cursor.leasedCount(nowMs), cursor.isLeased(nowMs)]);
    assert.deepEqual(seen, [[2, true], [1, true], [1, true], [0, false]]);
  });
}

test("a cursor keeps its index until the order changes", () => {
  const cursor = cursorWith({ 0: lease({ key: 1 }), 1: lease({ key: 1 }) });
  const lines = cursor.linesAt(1000, false);
  assert.equal(cursor.linesAt(1000, false), lines);
  assert.deepEqual([lines.readyCount, cursor.linesAt(1000, true).readyCount], [2, 1]);
  cursor.dropLines();
  assert.equal(cursor.lines, undefined);
});

test("early acks are given once, and only while an earlier message is pending", () => {
  const cursor = cursorWith({ 3: lease() });
  for (const offset of [2, 4]) cursor.noteEarlyAck(offset, lease());
  assert.deepEqual([cursor.takeEarlyAcks(), cursor.takeEarlyAcks()], [[[4, lease()]], []]);
});

test("the table finds each cursor by all three parts of its name, and never one that was replaced", () => {
  const table = new CursorTable();
  const queues = [QUEUE, { ...QUEUE, topic: "U" }, { ...QUEUE, group: "H" }, { ...QUEUE, queueId: 1 }];
  const cursors = queues.map((queue) => table.add(queue, 0));
  for (const cursor of cursors) {
    assert.equal(table.find("T", "G", 0), cursors[0]);
    assert.equal(table.find(cursor.topic, cursor.group, cursor.queueId), cursor);
  }
  const second = table.add(QUEUE, 5, 40);
  assert.equal(table.find("T", "G", 0), second);
  assert.deepEqual([cursors[0].isDropped, table.byId(0)], [true, undefined]);
  table.add({ ...QUEUE, queueId: 2 }, 0, 10);
  assert.equal(table.add({ ...QUEUE, queueId: 3 }, 0).id, 41);
  assert.deepEqual([...table.rows("T")].map(({ group }) => group), ["G", "H"]);
  assert.deepEqual([[...table.rows()].length, [...table.rows("none")]], [3, []]);
});

test("a row lasts while it has a cursor or a start", () => {
  const table = new CursorTable();
  const cursor = table.add(QUEUE, 0);
  table.setStart("T", "H", 1);
  table.setStart("T", "G", 0);
  table.drop(cursor);
  assert.equal(table.row("T", "G")?.startMs, 0);
  table.setStart("T", "G", undefined);
  assert.deepEqual([...table.rows()].map(({ group }) => group), ["H"]);
  const last = cursorWith({ 0: lease() }, table);
  table.clear();
  assert.deepEqual([[...table.rows()], last.isDropped, table.total.pendingCount], [[], true, 0]);
});

test("a heap gives its nodes in order, whichever of them are removed", () => {
  const nodes = Array.from({ length: 23 }, (_, at) => ({ rank: at * 7 % 23, heapIndex: NOT_IN_HEAP }));
  const heap = new Heap<typeof nodes[number]>();
  for (const node of nodes) heap.add(node);
  const left = new Set(nodes);
  for (let step = 0; step < nodes.length; step++) {
    const node = nodes[step * 5 % 23];
    heap.remove(node);
    heap.remove(node);
    left.delete(node);
    const expected = [...left].sort((a, b) => a.rank - b.rank);
    assert.deepEqual([[...heap.ascending()], heap.first, heap.size], [expected, expected[0], left.size]);
  }
});

test("a lease lasts whole milliseconds, from none to a year", () => {
  const yearMs = 365 * 86_400_000;
  assert.deepEqual([-5, 0.2, yearMs].map(leaseMsOf), [0, 1, yearMs]);
  assert.throws(() => leaseMsOf(yearMs + 1), { code: ResponseCode.INVALID_PARAMETER, message: /a year/ });
});

test("an inherited lease ends with the later of its deadlines, but never after the message's expiry", () => {
  const leases = [{}, { inherited: { untilMs: 5 } }, { inherited: { untilMs: 3000 } }];
  assert.deepEqual(leases.map((more) => dueMsOf(lease(more))), [1000, 1000, 3000]);
  assert.deepEqual(leases.map((more) => dueMsOf(lease({ ...more, expiryMs: 2000 }))), [1000, 1000, 2000]);
});

test("the end of a suspended lease counts for nothing", () => {
  const endOf = (more: object) => {
    const one = lease({ attempts: 2, ...more });
    return [attemptsAfter(one), endsInSilence(one), endsInDeadLetter(one)];
  };
  assert.deepEqual(endOf({}), [3, false, false]);
  assert.deepEqual(endOf({ awaitsReport: true }), [3, true, false]);
  assert.deepEqual(endOf({ awaitsReport: true, isLast: true }), [3, false, true]);
  assert.deepEqual(endOf({ awaitsReport: true, isSuspended: true }), [2, false, false]);
  assert.deepEqual(endOf({ isLast: true, isSuspended: true }), [2, false, false]);
  assert.equal(attemptsAfter(waitingLease(1, 2)), 2);
});

test("exceptions keep their stored form, and cover a row by its topic, its group or both", () => {
  assert.deepEqual([QUEUE, { topic: "T" }, { group: "G" }].map(exceptionFor), ["0@T@G", "@T@", "@@G"]);
  const covers = (exception: string) => isRowExcepted(new Set([exception]), QUEUE);
  assert.deepEqual(["@T@G", "@T@", "@@G", "0@T@G", "@T@H", "@U@"].filter(covers), ["@T@G", "@T@", "@@G"]);
});

test("a move stays in doubt until the log is flushed up to its entries", () => {
  const store = { flushedOffset: 0 };
  const resets = new UnflushedResets(store);
  resets.add({ topic: "A" });
  resets.add({ topic: "B" });
  resets.onAppended(100);
  resets.onAppended(150);
  store.flushedOffset = 99;
  assert.equal(resets.isEmpty, false);
  resets.add({ topic: "C" });
  resets.onAppended(200);
  resets.add({ topic: "D" });
  store.flushedOffset = 100;
  assert.deepEqual([resets.take(), resets.take()], [["@C@", "@D@"], []]);
  resets.add({ topic: "E" });
  resets.onAppended(300);
  store.flushedOffset = 300;
  assert.equal(resets.isEmpty, true);
});

function commitsOnFlush() {
  const committed: number[] = [];
  let listener = () => {};
  const store = { flushedOffset: 0, onWatermark: (one: () => void) => void (listener = one) };
  const commits = new PendingOffsetCommits(store, {
    query: () => committed.at(-1) ?? 0,
    commitFloor: (_group, _topic, _queueId, floor) => void committed.push(floor),
  });
  const table = new CursorTable();
  const cursor = table.add(QUEUE, 0);
  const flush = (offset: number) => {
    store.flushedOffset = offset;
    listener();
    return committed.join();
  };
  const raise = (floor: number, endOffset: number) => {
    cursor.raise(floor);
    commits.note(cursor);
    commits.onAppended(endOffset);
  };
  return { commits, committed, table, cursor, flush, raise };
}

test("a floor is committed when its entries are flushed, and later ones share the next flush", () => {
  const { commits, committed, flush, raise } = commitsOnFlush();
  raise(1, 100);
  commits.onAppended(150);
  raise(2, 200);
  raise(3, 300);
  assert.equal(commits.count, 2);
  assert.deepEqual([99, 100, 299, 300].map(flush), ["", "1", "1", "1,3"]);
  raise(3, 300);
  raise(4, 300);
  assert.deepEqual([committed, commits.count], [[1, 3, 4], 0]);
});

test("no floor is committed for a dropped cursor, or after the journal has failed", () => {
  const { commits, table, cursor, flush, raise } = commitsOnFlush();
  raise(1, 100);
  commits.note(cursor);
  commits.clear();
  commits.onAppended(200);
  assert.equal(flush(200), "");
  raise(2, 300);
  table.drop(cursor);
  assert.equal(flush(300), "");
});

function holding(count: number, one = lease(), table = new CursorTable(), queue = QUEUE) {
  return cursorWith({ ...Array(count).fill(one) }, table, queue);
}

const NO_LIMITS = { maxPopsInFlight: Infinity, maxPendingMessages: Infinity, maxWaitingMessages: Infinity };

test("a queue stops above its own limit, and at the broker's if it holds 32; waiting messages don't count", () => {
  const cursor = holding(32);
  cursor.hold(32, waitingLease(1));
  const stops = (limits: object) => holdsTooMany(cursor, { ...NO_LIMITS, ...limits });
  assert.deepEqual([32, 31].map((maxPopsInFlight) => stops({ maxPopsInFlight })), [false, true]);
  assert.deepEqual([33, 32].map((maxPendingMessages) => stops({ maxPendingMessages })), [false, true]);
  cursor.finish(0);
  assert.equal(stops({ maxPendingMessages: 1 }), false);
});

test("a group looks past busy keys until it holds twice what is free, and always past 256", () => {
  const table = new CursorTable();
  holding(100, waitingLease(1), table, { ...QUEUE, group: "other" });
  const cursor = holding(256, waitingLease(1), table);
  const stops = (maxWaitingMessages: number) =>
    hasLookedFarEnough(cursor, { ...NO_LIMITS, maxWaitingMessages });
  assert.deepEqual([356 + 128, 356 + 127].map(stops), [false, true]);
  cursor.finish(0);
  assert.equal(stops(0), false);
});

test("a scan past busy keys may take what keeps the group within its share, and 100,000 in one queue", () => {
  const table = new CursorTable();
  holding(300, waitingLease(1), table, { ...QUEUE, queueId: 1 });
  const cursor = holding(10, waitingLease(1), table);
  const roomAt = (maxWaitingMessages: number) => lookAheadRoom(cursor, { ...NO_LIMITS, maxWaitingMessages });
  assert.deepEqual([0, 310 + 1655, Infinity].map(roomAt), [246, 1001, 99_991]);
});
