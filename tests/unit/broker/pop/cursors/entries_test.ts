// SPDX-License-Identifier: Apache-2.0
/** The journal entries of cursors: their stored form, and what a replay makes of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CursorTable } from "../../../../../src/broker/pop/cursors/cursor_table.ts";
import {
  Replay,
  writeDrop,
  writeFinish,
  writeLeases,
  writeRaise,
  writeStart,
  writeState,
} from "../../../../../src/broker/pop/cursors/entries.ts";
import { UNREAD_EXPIRY } from "../../../../../src/broker/pop/cursors/expiries.ts";
import { waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";
import { EntryReader, EntryWriter } from "../../../../../src/broker/state/journal_entries.ts";
import { cursorWith, lease } from "./leases.ts";

const WALL_MS = 1_000_000;
const NOW_MS = 50;

function replaying() {
  const table = new CursorTable();
  const replay = new Replay(table, WALL_MS, NOW_MS);
  const apply = (write: (writer: EntryWriter) => void, physicalOffset = 10, timeMs = WALL_MS) => {
    const writer = new EntryWriter();
    write(writer);
    replay.apply(new EntryReader(writer.take()), { physicalOffset, timeMs });
    return table.find("T", "G", 0)!;
  };
  return { table, replay, apply };
}

test("entries keep their stored form", () => {
  const shared = lease({ dueMs: 30.5, attempts: 2, key: 3, renewalMs: 4, attemptId: "a", isSuspended: true });
  const last = lease({ dueMs: 0, attemptId: "a", awaitsReport: true, isLast: true });
  const cursor = cursorWith({ 2: shared, 3: shared, 6: last });
  const bytesOf = (write: (writer: EntryWriter) => void) => {
    const writer = new EntryWriter();
    write(writer);
    return [...writer.take()].join(" ");
  };
  assert.equal(
    bytesOf((writer) => writeState(writer, cursor, 10)),
    "1 0 1 84 1 71 0 7 0 6 3 7 21 2 3 4 1 97 3 8 28 7 0 0 0 0 0",
  );
  cursor.isOrdered = true;
  assert.equal(bytesOf((writer) => writeLeases(writer, cursor, [], 10)), "2 0 7 1 0");
  assert.equal(bytesOf((writer) => writeFinish(writer, cursor, 9)), "3 0 9");
  assert.equal(bytesOf((writer) => writeRaise(writer, cursor, 9)), "4 0 9");
  assert.equal(bytesOf((writer) => writeDrop(writer, cursor)), "5 0");
  assert.equal(bytesOf((writer) => writeStart(writer, "T", "G", 8)), "6 1 84 1 71 9");
});

test("a replay restores each part of a lease", () => {
  const plain = { awaitsReport: false, isLast: false, expiryMs: undefined };
  const leases = [
    { isSuspended: true, attemptId: "a" },
    { awaitsReport: true, attemptId: "a", attempts: 3 },
    { isLast: true, key: 9 },
    { attemptId: "b", expiryMs: UNREAD_EXPIRY },
    { token: 0, attempts: 1 },
    { token: 0, isLast: true },
  ].map((more) => lease({ ...plain, ...more }));
  const cursor = cursorWith({ ...leases, 20: waitingLease(4), 21: waitingLease(5), 30: waitingLease(4) });
  cursor.isOrdered = true;
  const copy = replaying().apply((writer) => writeState(writer, cursor, NOW_MS));
  assert.deepEqual([copy.pending, copy.next, copy.isOrdered], [cursor.pending, 31, true]);
  assert.equal(copy.pending.get(20), copy.pending.get(30), "messages that wait share their lease");
});

test("the time since an entry shortens its lease, and a clock that was set back doesn't lengthen it", () => {
  const dueAfter = (passedMs: number, renewalMs = 0) =>
    replaying()
      .apply(
        (writer) => writeState(writer, cursorWith({ 0: lease({ renewalMs }) }), 0),
        0,
        WALL_MS - passedMs,
      )
      .pending.get(0)!.dueMs - NOW_MS;
  assert.deepEqual([dueAfter(300), dueAfter(-300), dueAfter(5000), dueAfter(5000, 80)], [700, 1000, 0, 80]);
});

test("the renewed leases of one group are extended together, and no others", () => {
  const { apply, table } = replaying();
  const source = new CursorTable();
  for (const [queueId, group] of ["G", "G", "H"].entries()) {
    const cursor = cursorWith({ 0: lease({ renewalMs: 5 }) }, source, { topic: "T", group, queueId });
    apply((writer) => writeState(writer, cursor, 0));
  }
  const inherited = [...table.cursors()].map(({ pending }) => pending.get(0)!.inherited!);
  inherited[0].untilMs = 9000;
  assert.deepEqual(inherited.map(({ untilMs }) => untilMs), [9000, 9000, NOW_MS]);
});

test("a replay finishes, raises and drops, and remembers where `next` was last named", () => {
  const { apply, replay } = replaying();
  const cursor = cursorWith({ 1: lease(), 2: lease(), 3: lease() });
  const copy = apply((writer) => writeState(writer, cursor, 0), 10);
  const state = () => [[...copy.pending.keys()], copy.next, copy.loggedAt];
  apply((writer) => writeFinish(writer, cursor, 2), 20);
  assert.deepEqual(state(), [[1, 3], 4, 10]);
  apply((writer) => writeRaise(writer, cursor, 4), 30);
  assert.deepEqual(state(), [[], 4, 10]);
  apply((writer) => writeRaise(writer, cursor, 5), 40);
  assert.deepEqual(state(), [[], 5, 40]);
  assert.equal(apply((writer) => writeDrop(writer, cursor), 50), undefined);
  assert.equal(replay.lastBatchOffset, 50);
});

test("a replay steps over the changes of a cursor that it does not know yet", () => {
  const { apply, table } = replaying();
  const cursor = cursorWith({ 1: lease({ attemptId: "a" }) });
  apply((writer) => {
    writeLeases(writer, cursor, [...cursor.pending], 0);
    writeFinish(writer, cursor, 1);
    writeRaise(writer, cursor, 9);
    writeDrop(writer, cursor);
    writeStart(writer, "T", "G", 0);
  });
  assert.deepEqual([[...table.cursors()], table.row("T", "G")?.startMs], [[], 0]);
  apply((writer) => writeStart(writer, "T", "G", undefined));
  assert.deepEqual([...table.rows()], []);
});

test("a state replaces the cursor that had its id", () => {
  const { apply, table } = replaying();
  apply((writer) => writeState(writer, cursorWith({ 1: lease() }), 0));
  const other = cursorWith({}, new CursorTable(), { topic: "U", group: "G", queueId: 0 });
  assert.equal(apply((writer) => writeState(writer, other, 0)), undefined);
  assert.equal(table.total.pendingCount, 0);
});

test("a replay refuses an unknown entry, a message without a lease and one that is not below `next`", () => {
  const applying = (...integers: number[]) => () =>
    replaying().apply((writer) => integers.forEach((one) => writer.integer(one)));
  assert.throws(applying(7, 0), /unknown kind 7/);
  assert.throws(applying(2, 0, 5, 0, 1, 0), /list of leases is invalid/);
  assert.throws(applying(2, 0, 5, 0, 12, 0, 7, 0, 0, 0, 0, 0), /list of leases is invalid/);
  applying(2, 0, 6, 0, 12, 0, 7, 0, 0, 0, 0, 0)();
});
