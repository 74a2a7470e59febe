// SPDX-License-Identifier: Apache-2.0
/** What an ack or a change of the invisible time does with each kind of receipt. The queue has offsets 10 to 19. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ack, batchAck } from "../../../../src/broker/pop/ack_message.ts";
import { changeInvisibleTime } from "../../../../src/broker/pop/change_invisible_time.ts";
import type { Cursor } from "../../../../src/broker/pop/cursors/cursor.ts";
import { CursorTable } from "../../../../src/broker/pop/cursors/cursor_table.ts";
import { type Lease, waitingLease } from "../../../../src/broker/pop/cursors/lease.ts";
import { liteQueueOf } from "../../../../src/protocol/lite.ts";
import {
  CURSOR_REVIVE_QUEUE,
  encodeReceipt,
  ORDER_REVIVE_QUEUE,
} from "../../../../src/protocol/pop_receipt.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { cursorWith, lease, QUEUE } from "./cursors/leases.ts";

const POP_MS = new ManualClock().nowMs();
const ORDERED = { reviveQueueId: ORDER_REVIVE_QUEUE };
const OF_CHECK_POINT = { reviveQueueId: 0 };
const popped = (more: Partial<Lease> = {}) => lease({ token: POP_MS, ...more });

function brokerWith(pending: Record<number, Lease>, isOrdered = false) {
  const clock = new ManualClock();
  const cursor = Object.assign(cursorWith(pending, new CursorTable()), { isOrdered });
  const events: string[] = [];
  const state = { storedMs: POP_MS, isReset: false, failure: undefined as Error | undefined };
  const log = (event: string) => ({ endOffset: events.push(event) });
  const pop = {
    storesRemotely: false,
    cursors: {
      isWritable: true,
      requireWritable: () => assert.ok(pop.cursors.isWritable, "the disk is full"),
      find: () => cursor,
      floorOf: () => cursor.floor,
      nextOf: () => cursor.next,
      raise: (one: Cursor, floor: number) => one.raise(floor),
      change: (one: Cursor, offset: number, changed: Lease) => one.hold(offset, changed),
      whenStored: (isFinal: boolean, settle: (error?: Error) => void) =>
        settle(isFinal ? state.failure : undefined),
    },
    members: { nameFor: (group: string) => group },
    acknowledge: (one: Cursor, offset: number) => one.finish(offset),
    onAnswered: () => events.push("reported"),
    isReset: () => state.isReset,
    requireReviveQueue: (id: number) => assert.equal(id, 0, "no such revive queue"),
    reviveLog: {
      appendAck: (_batch: object, _ms: number, offset: number) => log(`ack ${offset}`),
      appendBatchAck: (_batch: object, _ms: number, offsets: number[]) => log(`acks ${offsets}`),
      appendCheckPoint: ({ offsets, isSuspended }) =>
        log(`${isSuspended ? "suspended" : "checkpoint"} ${offsets}`),
    },
    durability: {
      when: (
        _end: number,
        isFinal: boolean,
        settle: (outcome?: Error) => void,
      ) => (log("stored"), settle(isFinal ? state.failure : undefined)),
    },
  };
  const options = {
    clock,
    pop,
    topics: { get: (topic: string) => topic === "deleted" ? undefined : { readQueueNums: 1 } },
    store: { minOffset: () => 10, maxOffset: () => 20, storeTimestampOf: () => state.storedMs },
  };
  const ask = (operation, request: object) =>
    new Promise((answer, fail) => operation(options, request, { answer, fail }));
  const nameOf = (more: object) => ({
    ...QUEUE,
    startOffset: 10,
    popTimeMs: POP_MS,
    invisibleMs: 500,
    reviveQueueId: CURSOR_REVIVE_QUEUE,
    retry: "0",
    brokerName: "b",
    ...more,
  });
  const requestOf = (offset: number, more: object) => {
    const extraInfo = encodeReceipt({ ...nameOf(more), queueOffset: offset });
    return { ...QUEUE, consumerGroup: "G", offset, extraInfo, invisibleTime: 200, ...more };
  };
  return {
    clock,
    cursor,
    events,
    state,
    pop,
    ack: (offset: number, more = {}) => ask(ack, requestOf(offset, more)),
    change: (offset: number, more = {}) => ask(changeInvisibleTime, requestOf(offset, more)),
    batchAck: (acks: object[], more = {}) =>
      ask(batchAck, { brokerName: "b", acks: acks.map(nameOf), ...more }),
  };
}

const refusal = (message: RegExp, code: number = ResponseCode.NO_MESSAGE) => ({ code, message });

test("a late ack changes nothing, and a client that asks is told why, unless it only repeats itself", async () => {
  const broker = brokerWith({ 11: popped({ token: POP_MS + 1 }), 12: waitingLease(1), 13: popped() });
  const strict = { rejectsLate: true };
  for (const _ of [1, 2]) await broker.ack(13, strict);
  await broker.ack(11);
  await broker.ack(12, { popTimeMs: 0 });
  await broker.ack(11, { ...strict, ...ORDERED });
  for (const offset of [11, 14]) await assert.rejects(broker.ack(offset, strict), refusal(/delivered again/));
  assert.deepEqual([...broker.cursor.pending.keys()], [11, 12]);
  broker.clock.advance(499);
  await broker.ack(13, strict);
  broker.clock.advance(1);
  await assert.rejects(broker.ack(13, strict), refusal(/has expired/));
});

test("a message that has left its queue can be acknowledged only by its holder, or in order", async () => {
  const broker = brokerWith({ 7: popped(), 8: popped() });
  await broker.ack(7);
  await broker.change(8);
  await broker.batchAck([{ offsets: [8] }]);
  assert.equal(broker.cursor.pending.size, 0);
  for (const offset of [10, 20]) await broker.ack(offset);
  for (const offset of [9, 21]) {
    await assert.rejects(broker.ack(offset), refusal(/T@0, commit:\d+, store:10~20/));
  }
  for (const offset of [9, 20]) await assert.rejects(broker.change(offset), refusal(/has no offset/));
  broker.cursor.isOrdered = true;
  await broker.ack(9);
  await assert.rejects(broker.ack(9, OF_CHECK_POINT), refusal(/offset is illegal/));
});

test("another broker's ordered pop counts only at the floor, for a message from before that pop", async () => {
  const broker = brokerWith({ 10: popped() }, true);
  await assert.rejects(broker.ack(11, ORDERED), refusal(/did not deliver 11/, ResponseCode.MESSAGE_ILLEGAL));
  await broker.ack(10, ORDERED);
  const floorAfter = async (offset: number, state = {}, receipt = ORDERED) => {
    Object.assign(broker.state, { storedMs: POP_MS, isReset: false, ...state });
    await broker.ack(offset, receipt);
    return broker.cursor.floor;
  };
  for (const state of [{ storedMs: -1 }, { storedMs: POP_MS + 1 }, { isReset: true }]) {
    assert.equal(await floorAfter(11, state), 11);
  }
  assert.deepEqual([await floorAfter(12), await floorAfter(11, {}, {}), await floorAfter(11)], [11, 11, 12]);
});

test("only an ack that overtakes in the order of a whole queue is noted as early", async () => {
  for (const isOrdered of [true, false]) {
    const broker = brokerWith({ 10: popped(), 11: popped(), 12: popped({ key: 1 }) }, isOrdered);
    for (const offset of [11, 12]) await broker.ack(offset);
    assert.deepEqual(broker.cursor.takeEarlyAcks(), isOrdered ? [[11, popped()]] : []);
  }
});

test("a batch goes on after an invalid ack, reports the first, and lists late ones if asked", async () => {
  const broker = brokerWith({ 10: popped(), 11: popped(), 12: popped({ token: 1 }) });
  const invalid = ["x", "y"].map((retry) => ({ retry, offsets: [11] }));
  await assert.rejects(broker.batchAck([...invalid, { offsets: [10] }]), /x is not a valid retry flag/);
  assert.deepEqual([...broker.cursor.pending.keys()], [11, 12]);
  const acks = [{ topic: "deleted", offsets: [12] }, { offsets: [9, 10, 11, 12, 21] }];
  assert.deepEqual(await broker.batchAck(acks, { rejectsLate: true }), [[1, 12]]);
  assert.deepEqual([await broker.batchAck(acks), broker.events], [[], []]);
  await broker.batchAck([[9], [9, 10, 20, 21]].map((offsets) => ({ ...OF_CHECK_POINT, offsets })));
  assert.deepEqual(broker.events, ["acks 10,20", "stored"]);
});

test("no ack or change succeeds that can't be stored", async () => {
  const broker = brokerWith({ 10: popped(), 11: popped(), 12: popped() });
  const allFail = async (more: object, reason: RegExp) => {
    await assert.rejects(broker.change(10, more), reason);
    await assert.rejects(broker.ack(11, more), reason);
    await assert.rejects(broker.batchAck([{ ...more, offsets: [12] }]), reason);
  };
  await allFail({ reviveQueueId: 5 }, /no such revive queue/);
  broker.pop.cursors.isWritable = false;
  await allFail({}, /the disk is full/);
  assert.equal(broker.cursor.pending.size, 3);
  broker.pop.cursors.isWritable = true;
  broker.state.failure = new Error("the write has failed");
  for (const more of [{}, OF_CHECK_POINT]) await allFail(more, /the write has failed/);
});

test("a change of a renewed lease that is no renewal reports a failure, and any other only takes time", async () => {
  const changed = async (before: Partial<Lease>, more = {}) => {
    const broker = brokerWith({ 10: popped({ inherited: { untilMs: 1e9 }, ...before }) });
    broker.clock.advance(30);
    const result = await broker.change(10, more);
    assert.deepEqual(result, { popTime: POP_MS, invisibleTime: 230, reviveQid: CURSOR_REVIVE_QUEUE });
    const { dueMs, inherited, renewalMs, awaitsReport, isLast, isSuspended } = broker.cursor.pending.get(10)!;
    assert.deepEqual([dueMs - broker.clock.monotonicMs(), inherited], [200, undefined]);
    const flags = Object.entries({ awaitsReport, isLast, isSuspended }).filter(([, isSet]) => isSet);
    return [renewalMs, ...flags.map(([name]) => name), ...broker.events].join(" ");
  };
  const last = { awaitsReport: true, isAtLimit: true };
  assert.equal(await changed(last), "0 awaitsReport");
  assert.equal(await changed({ ...last, renewalMs: 9 }, { renewal: true }), "200 awaitsReport");
  assert.equal(await changed({ ...last, renewalMs: 9 }), "0 isLast reported");
  assert.equal(await changed({ renewalMs: 9 }), "0 reported");
  assert.equal(await changed({ isLast: true }, { suspend: true }), "0 isLast isSuspended");
});

test("a change without a lease is refused, unless its ordered message is finished or another broker's", async () => {
  const broker = brokerWith({ 11: waitingLease(1), 12: popped({ token: 1 }) }, true);
  const answer = { popTime: POP_MS, invisibleTime: 200, reviveQid: ORDER_REVIVE_QUEUE };
  assert.deepEqual(await broker.change(13, ORDERED), answer);
  assert.deepEqual(await broker.change(10, ORDERED), { ...answer, popTime: 0, invisibleTime: 0 });
  const ended = refusal(/its lease has ended/);
  await assert.rejects(broker.change(11, { popTimeMs: 0 }), ended);
  await assert.rejects(broker.change(12, ORDERED), ended);
  await assert.rejects(broker.change(13), ended);
  broker.cursor.isOrdered = false;
  await assert.rejects(broker.change(10), ended);
});

test("a changed checkpoint gets a pop time of its own, and precedes the ack of the old one", async () => {
  const broker = brokerWith({});
  const timeAfter = async (aheadMs: number, more = {}) =>
    (await broker.change(10, { ...OF_CHECK_POINT, popTimeMs: POP_MS + aheadMs, ...more })).popTime - POP_MS;
  assert.deepEqual([await timeAfter(-50), broker.events.splice(0)], [0, [
    "checkpoint 10",
    "ack 10",
    "stored",
  ]]);
  broker.pop.storesRemotely = true;
  assert.equal(await timeAfter(0, { suspend: true }), 1);
  assert.deepEqual(broker.events, ["suspended 10", "stored", "ack 10", "stored"]);
  assert.deepEqual([await timeAfter(1000), await timeAfter(1001)], [1001, 0]);
});

test("an ack or a change for a topic that is gone says so, whichever form its receipt has", async () => {
  const broker = brokerWith({});
  const parsed = {
    extraInfo: {
      startOffset: 10,
      popTimeMs: POP_MS,
      invisibleMs: 500,
      reviveQueueId: CURSOR_REVIVE_QUEUE,
      retry: "0",
      brokerName: "b",
    },
  };
  const gone = { code: ResponseCode.TOPIC_NOT_EXIST };
  for (const more of [{}, parsed, { extraInfo: "no receipt" }]) {
    await assert.rejects(broker.ack(10, { topic: "deleted", ...more }), gone);
  }
  await assert.rejects(broker.change(10, { topic: "deleted" }), gone);
});

test("an ack that counts is not late, however old its receipt is, and one that counts for nothing is", async () => {
  const broker = brokerWith({ 10: popped() });
  broker.clock.advance(500);
  const lateOf = (offset: number, more = {}) =>
    broker.batchAck([{ ...more, offsets: [offset] }], { rejectsLate: true });
  assert.deepEqual([await lateOf(10), await lateOf(11, ORDERED)], [[], []]);
  broker.state.isReset = true;
  assert.deepEqual(await lateOf(12, ORDERED), [[0, 12]]);
});

test("a group without a cursor holds no message, and an ack below its offset only repeats itself", async () => {
  const broker = brokerWith({ 12: popped() });
  broker.pop.cursors.find = () => undefined as never;
  await assert.rejects(broker.change(9), refusal(/has no offset/));
  await assert.rejects(broker.change(11), refusal(/its lease has ended/));
  await broker.ack(11, { rejectsLate: true });
});

test("an ordered ack may be repeated while its pop still holds another, and none in a lite topic is early", async () => {
  const broker = brokerWith({ 10: popped(), 11: popped(), 12: popped() }, true);
  for (const _ of [1, 2]) await broker.ack(11);
  await broker.ack(12, { topic: liteQueueOf("T", "a") });
  assert.deepEqual(broker.cursor.takeEarlyAcks().map(([offset]) => offset), [11]);
});

test("a change fails if the ack of its old checkpoint can't be written after the new one is stored", async () => {
  const broker = brokerWith({});
  broker.pop.storesRemotely = true;
  broker.pop.reviveLog.appendAck = () => assert.fail("the disk is full");
  await assert.rejects(broker.change(10, OF_CHECK_POINT), /the disk is full/);
});
