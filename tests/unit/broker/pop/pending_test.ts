// SPDX-License-Identifier: Apache-2.0
/** Pending messages as they are delivered, listed and exported, with the test as the journal. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { Cursor } from "../../../../src/broker/pop/cursors/cursor.ts";
import { CursorTable } from "../../../../src/broker/pop/cursors/cursor_table.ts";
import { type Lease, waitingLease } from "../../../../src/broker/pop/cursors/lease.ts";
import { answerAfterDeliveries, deliverWhenStored } from "../../../../src/broker/pop/deliver.ts";
import { exportPending } from "../../../../src/broker/pop/export_pending.ts";
import { listPending } from "../../../../src/broker/pop/list_pending.ts";
import { MAX_PENDING_LISTED } from "../../../../src/protocol/bodies/pending_messages.ts";
import { memberNameOf } from "../../../../src/protocol/broadcast.ts";
import { liteQueueOf } from "../../../../src/protocol/lite.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { fields, recordBytes } from "../../store/parts.ts";
import { cursorWith, lease, QUEUE } from "./cursors/leases.ts";

const MEMBER = memberNameOf("G", "client");

function newCursors() {
  const table = new CursorTable();
  const events: string[] = [];
  const waiting: ((error?: Error) => void)[] = [];
  const undelivered = {
    isEmpty: true,
    enter: (bytes: number) => events.push(`enter ${bytes}`),
    leave: (bytes: number) => events.push(`leave ${bytes}`),
  };
  const cursors = {
    isWritable: true,
    undelivered,
    requireWritable: () => assert.ok(cursors.isWritable, "the disk is full"),
    whenStored: (_: boolean, settle: (error?: Error) => void) => waiting.push(settle),
    whenLeased: (_: number, settle: (error?: Error) => void) => waiting.push(settle),
    find: table.find.bind(table),
    all: () => table.cursors(),
    ofGroup: (topic: string, group: string) => table.row(topic, group)?.cursors.values() ?? [],
    change: (cursor: Cursor, offset: number, one: Lease) => cursor.hold(offset, one),
    finish: (cursor: Cursor, offset: number) => cursor.finish(offset),
    flush: () => events.push("flush cursors"),
  };
  const call = {
    answer: (result: string) => events.push(result),
    fail: ({ message }: Error) => events.push(message),
  };
  const store = (error?: Error) => waiting.splice(0).forEach((settle) => settle(error));
  return { table, cursors, call, store, events };
}

const POPPED = { leased: [{ ...QUEUE, offsets: [0, 1, 2] }], records: [], byteCount: 9 };

test("a pop is answered once its leases are stored, and an empty one does not overtake it", () => {
  const { cursors, call, store, events } = newCursors();
  answerAfterDeliveries(cursors, call, "none at once");
  deliverWhenStored(cursors, { group: "G", popTimeMs: 7 }, POPPED, call, "messages");
  cursors.undelivered.isEmpty = false;
  answerAfterDeliveries(cursors, call, "none");
  assert.deepEqual(events.splice(0), ["none at once", "enter 9"]);
  store();
  assert.deepEqual(events, ["leave 9", "messages", "none"]);
});

test("a delivery that fails is no attempt, and leaves the leases of later pops alone", () => {
  for (const isWritable of [true, false]) {
    const { table, cursors, call, store, events } = newCursors();
    const cursor = cursorWith({ 0: lease({ renewalMs: 5 }), 2: lease({ token: 8 }) }, table);
    deliverWhenStored(cursors, { group: "G", popTimeMs: 7 }, POPPED, call, "messages");
    cursors.isWritable = isWritable;
    store(new Error("failed"));
    assert.deepEqual(events, ["enter 9", "leave 9", "failed"]);
    const first = lease(isWritable ? { isSuspended: true } : { renewalMs: 5 });
    assert.deepEqual([...cursor.pending.values()], [first, lease({ token: 8 })]);
  }
});

test("an export turns the leases of unordered pops into checkpoints, and leaves all others", async () => {
  const { table, cursors, events } = newCursors();
  const clock = new ManualClock();
  const dueIn = (ms: number, more = {}) => lease({ dueMs: clock.monotonicMs() + ms, ...more });
  const plain = cursorWith({ 3: dueIn(-5), 4: dueIn(99.5, { isSuspended: true }), 5: dueIn(9000) }, table);
  const ordered = Object.assign(cursorWith({ 0: lease() }, table, { ...QUEUE, queueId: 1 }), {
    isOrdered: true,
  });
  const member = cursorWith({ 0: lease() }, table, { ...QUEUE, group: MEMBER });
  const written: object[] = [];
  const exporting = () =>
    exportPending({
      clock,
      pop: {
        retryCarried() {},
        cursors,
        reviveLog: { appendCheckPoint: (one: object) => written.push(one) },
      },
      offsets: { flush: () => events.push("flush offsets") },
      settings: () => ({ brokerName: "b", timerMaxDelayMs: 500 }),
    });
  assert.deepEqual(await exporting(), { code: ResponseCode.SUCCESS });
  const common = { ...QUEUE, brokerName: "b", popTimeMs: clock.nowMs(), acked: 0, rePutTimes: 0 };
  assert.deepEqual(written, [
    { ...common, startOffset: 3, offsets: [3], invisibleMs: 0 },
    { ...common, startOffset: 4, offsets: [4], invisibleMs: 100, isSuspended: true },
    { ...common, startOffset: 5, offsets: [5], invisibleMs: 500 },
  ]);
  assert.deepEqual([plain, ordered, member].map(({ pending }) => pending.size), [0, 1, 1]);
  assert.deepEqual(events, ["flush cursors", "flush offsets"]);
  table.clear();
  cursors.isWritable = false;
  await assert.rejects(exporting(), /the disk is full/);
});

test("a list counts all pending messages of a topic, its retries and its members, and shows the first", async () => {
  const { table, cursors } = newCursors();
  const clock = new ManualClock();
  const dueMs = clock.monotonicMs();
  cursorWith({ 0: lease({ dueMs: dueMs + 40, attempts: 1 }), 1: waitingLease(1) }, table);
  cursorWith({ 2: lease({ dueMs }) }, table, { ...QUEUE, group: MEMBER });
  const topics = ["T", "%RETRY%G_T", "U"];
  for (const topic of topics.slice(1)) cursorWith({ 3: lease({ dueMs }) }, table, { ...QUEUE, topic });
  const list = async (fields: object) => {
    const { body } = await listPending({
      clock,
      cursors,
      store: { getMessages: () => Promise.reject(new Error("unreadable")) },
      offsets: { topicsOf: () => topics },
      members: { counted: () => [{ name: MEMBER }] },
    }, { fields: { consumerGroup: "G", ...fields } });
    return JSON.parse(Buffer.from(body).toString());
  };
  const first = { topic: "T", queueId: 0, offset: 0, attempts: 2, visibleAtMs: clock.nowMs() + 40 };
  assert.deepEqual(await list({ maxCount: "1" }), { count: 5, messages: [first] });
  assert.deepEqual(await list({ maxCount: "9", topic: "T" }), {
    count: 4,
    messages: [
      first,
      { topic: "T", queueId: 0, offset: 1, attempts: 0 },
      { topic: "T", queueId: 0, offset: 2, attempts: 1, member: "client" },
      { topic: "%RETRY%G_T", queueId: 0, offset: 3, attempts: 1 },
    ],
  });
});

test("a list adds a retry's earlier attempts, finds a lite topic by its parent, and has a limit of its own", async () => {
  const { table, cursors } = newCursors();
  const topics = ["%RETRY%G_T", liteQueueOf("T", "a")];
  cursorWith({ 0: lease() }, table, { ...QUEUE, topic: topics[0] });
  cursorWith({ ...Array(MAX_PENDING_LISTED).fill(lease()) }, table, { ...QUEUE, topic: topics[1] });
  const records = [recordBytes(fields("", { reconsumeTimes: 5 }))];
  const store = { getMessages: () => ({ status: "FOUND", records, messageCount: 1 }) };
  const options = {
    clock: new ManualClock(),
    cursors,
    store,
    offsets: { topicsOf: () => topics },
    members: { counted: () => [] },
  };
  const { body } = await listPending(options, {
    fields: { consumerGroup: "G", topic: "T", maxCount: "1000000" },
  });
  const { count, messages } = JSON.parse(Buffer.from(body).toString());
  assert.deepEqual([count, messages.length, messages[0].attempts, messages[1].attempts], [
    MAX_PENDING_LISTED + 1,
    MAX_PENDING_LISTED,
    6,
    1,
  ]);
});

test("an export leaves out what is acknowledged or reset while it runs, and ends when the disk fills", async () => {
  const interruptions: [(cursor: Cursor, cursors: { isWritable: boolean }) => unknown, number[]][] = [
    [(cursor) => cursor.finish(1), [0, 2]],
    [(cursor) => cursor.drop(), [0]],
    [(_, cursors) => cursors.isWritable = false, [0]],
  ];
  for (const [interrupt, expected] of interruptions) {
    const { table, cursors } = newCursors();
    const cursor = cursorWith({ 0: lease(), 1: lease(), 2: lease() }, table);
    const written: number[] = [];
    const reviveLog = {
      appendCheckPoint: ({ startOffset }) => (written.push(startOffset), interrupt(cursor, cursors)),
    };
    const exporting = exportPending({
      clock: new ManualClock(),
      pop: { cursors, reviveLog, retryCarried() {} },
      offsets: { flush() {} },
      settings: () => ({}),
    });
    assert.deepEqual([await exporting.then(() => true, () => false), written], [
      cursors.isWritable,
      expected,
    ]);
  }
});
