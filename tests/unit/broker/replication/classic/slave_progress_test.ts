// SPDX-License-Identifier: Apache-2.0
/** Which progress of delays and timers a returning master adopts. Each queue has 10 messages, the nth at 100 n. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { hasSameBeginning } from "../../../../../src/broker/replication/classic/log_comparison.ts";
import { takeIfKnown, takeProgress } from "../../../../../src/broker/replication/classic/slave_progress.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { imitatedRecord } from "../../../../harness/imitated_record.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const OURS = Buffer.from("ours");

function checkpointOf(readTimeMs: number, queueOffset: number): Buffer {
  const bytes = Buffer.alloc(32);
  bytes.writeBigInt64BE(BigInt(readTimeMs), 0);
  bytes.writeBigInt64BE(BigInt(queueOffset), 24);
  return bytes;
}

/** The master has delivered level 1 up to offset 3, and timers up to the time 50. */
async function adopted(
  {
    delays = {},
    checkpoint = Buffer.alloc(0),
    minOffset = 0,
    divergedAt = Infinity,
    timed = {} as Record<number, Buffer | "unreadable">,
    timerRollWindowMs = 50,
  },
) {
  const events: string[] = [];
  await takeProgress({
    clock: new ManualClock(),
    timerRollWindowMs,
    store: {
      minPhysicalOffset: 0,
      maxOffset: () => 10,
      queueEntry: (_topic, _queueId, offset) => ({ physicalOffset: 100 * offset }),
      readRecord(offset) {
        const record = timed[offset / 100] ?? OURS;
        return record === "unreadable" ? assert.fail("the disk is damaged") : record;
      },
    },
    delayFile: {
      load: () => new Map([[1, 3]]),
      write: ({ offsetTable }) => events.push([...offsetTable].join(" ")),
    },
    timers: { checkpoint: () => checkpointOf(50, 1), adoptCheckpoint: () => events.push("timers") },
  }, {
    address: "slave:1",
    log: { minOffset },
    api: {
      delayOffsets: () => ({ offsetTable: delays }),
      timerCheckpoint: () => checkpoint,
      record: (offset) => offset < divergedAt ? OURS : Buffer.from("theirs"),
    },
  });
  return events.join();
}

test("a delay level moves only forward, within this log, and over messages that the slave had too", async () => {
  assert.equal(await adopted({ delays: { 1: 3, 2: 11 } }), "");
  assert.equal(await adopted({ delays: { 1: 2, 2: 10 } }), "1,3 2,10");
  assert.equal(await adopted({ delays: { 1: 5, 2: 6 }, divergedAt: 500 }), "1,5");
  assert.equal(await adopted({ delays: { 1: 5, 2: 6 }, minOffset: 300 }), "1,5");
  assert.equal(await adopted({ delays: { 1: 5 }, minOffset: 301 }), "");
});

test("a timer checkpoint is adopted only if it is later, whole and of the same log", async () => {
  assert.equal(await adopted({ checkpoint: checkpointOf(51, 5), divergedAt: 500 }), "timers");
  const refused = [
    checkpointOf(50, 5),
    checkpointOf(51, 6),
    checkpointOf(51, 0),
    checkpointOf(51, 5).subarray(0, 31),
  ];
  for (const checkpoint of refused) assert.equal(await adopted({ checkpoint, divergedAt: 500 }), "");
});

test("a timer checkpoint is refused if a message from before the slave's log fell due meanwhile", async () => {
  const due = (dueMs: number) => imitatedRecord("timers", `TIMER_OUT_MS\x01${dueMs}\x02`);
  // All were stored at the time 0. The slave has the messages from the fourth on, and has delivered up to the time 60.
  const isAdopted = async (
    timed: Parameters<typeof adopted>[0]["timed"],
    minOffset = 300,
    timerRollWindowMs = 50,
  ) => await adopted({ checkpoint: checkpointOf(60, 8), minOffset, timed, timerRollWindowMs }) === "timers";
  assert.deepEqual(await Promise.all([49, 50, 59, 60].map((dueMs) => isAdopted({ 2: due(dueMs) }))), [
    true,
    false,
    false,
    true,
  ]);
  assert.deepEqual([
    await isAdopted({ 3: due(55) }),
    await isAdopted({ 3: due(55) }, 301),
    await isAdopted({ 0: due(55) }, 0),
  ], [true, false, true]);
  assert.equal(await isAdopted({ 0: due(55), 1: "unreadable", 2: due(99) }), false);
  assert.equal(
    await isAdopted({ 2: due(55) }, 300, 49),
    true,
    "a message that is older than the roll window was stored again",
  );
});

test("a table that the slave lacks is passed over, but a lost connection is not", async () => {
  await takeIfKnown(() => Promise.reject(new ResponseError(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, "no")));
  await assert.rejects(takeIfKnown(() => Promise.reject(new Error("gone"))), /gone/);
});

test("two logs are compared at their first common record, if both can read one", async () => {
  const compare = (
    minOffset: number,
    maxOffset: number,
    readRecord = (offset: number) => Buffer.from(`${offset}`),
  ) =>
    hasSameBeginning(
      { minPhysicalOffset: 100, maxPhysicalOffset: 500, readRecord },
      { record: (offset) => offset === 300 ? undefined : Buffer.from("100") },
      { minOffset, maxOffset },
    );
  assert.deepEqual([await compare(0, 101), await compare(499, 900)], [true, false]);
  const unknown = [
    compare(0, 100),
    compare(500, 900),
    compare(300, 900),
    compare(0, 900, () => assert.fail()),
  ];
  assert.deepEqual(await Promise.all(unknown), Array(4).fill(undefined));
});
