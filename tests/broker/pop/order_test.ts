// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { JsonFile } from "../../../src/broker/files/json_file.ts";
import { PopOrder } from "../../../src/broker/pop/order.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { SlowClock } from "../../harness/slow_clock.ts";
import { turns, until } from "../../harness/until.ts";

const PATH = "/config/consumerOrderInfo.json";
const queue = { topic: "T", group: "G", queueId: 0 };

function setUp(files = new MemoryFiles(), clock: ManualClock = new ManualClock(), queueEnd = 100) {
  const free: string[] = [];
  files.makeDirectory("/config");
  const order = new PopOrder({
    file: new JsonFile(files, clock, PATH),
    clock,
    flushIntervalMs: 5000,
    queueCountOf: (topic) => topic === "T" ? 4 : 0,
    endOf: () => queueEnd,
    hasGroup: (group) => group === "G",
    onFree: (...place) => void free.push(place.join("/")),
  });
  order.start();
  const pop = (offsets: number[], given: { attemptId?: string; queueId?: number } = {}) => {
    const popTimeMs = clock.nowMs();
    const { attemptId, queueId = 0 } = given;
    const items = order.onPopped({ ...queue, queueId }, {
      attemptId,
      popTimeMs,
      invisibleMs: 60_000,
      offsets,
    });
    return { popTimeMs, items };
  };
  return { files, clock, order, free, pop };
}

test("a queue is blocked until its batch is acknowledged", () => {
  const { order, pop } = setUp();
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
  const { popTimeMs } = pop([10, 11]);
  assert.equal(order.isBlocked("T", "G", 0, undefined), true);
  assert.equal(order.isBlocked("T", "G", 1, undefined), false);
  assert.equal(order.ack("T", "G", 0, 11, popTimeMs), 10);
  assert.equal(order.ack("T", "G", 0, 10, popTimeMs), 12);
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
});

test("the end of the invisible time unblocks the queue and calls onFree", () => {
  const { clock, order, free, pop } = setUp();
  pop([10]);
  clock.advance(59_999);
  assert.equal(order.isBlocked("T", "G", 0, undefined), true);
  assert.deepEqual(free, []);
  clock.advance(1);
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
  assert.deepEqual(free, ["T/G/0"]);
});

test("onFree is not called for an acknowledged batch", () => {
  const { clock, order, free, pop } = setUp();
  const { popTimeMs } = pop([10]);
  order.ack("T", "G", 0, 10, popTimeMs);
  clock.advance(120_000);
  assert.deepEqual(free, []);
});

test("the same attempt is not blocked by its own batch, nor counted as another try", () => {
  const { clock, order, pop } = setUp();
  pop([10, 11], { attemptId: "a" });
  assert.equal(order.isBlocked("T", "G", 0, "a"), false);
  assert.equal(order.isBlocked("T", "G", 0, "b"), true);
  assert.deepEqual(pop([10, 11], { attemptId: "a" }).items, ["0 0 0"]);
  clock.advance(60_000);
  assert.deepEqual(pop([10, 11], { attemptId: "b" }).items, ["0 qo0%10 1", "0 qo0%11 1", "0 0 1"]);
});

test("redeliveries are counted per message; a new message makes the queue's count 0", () => {
  const { pop } = setUp();
  assert.deepEqual(pop([10, 11]).items, ["0 0 0"]);
  assert.deepEqual(pop([11, 12]).items, ["0 qo0%11 1", "0 0 0"]);
  assert.deepEqual(pop([11, 12]).items, ["0 qo0%11 2", "0 qo0%12 1", "0 0 1"]);
});

test("an ack is STALE for an older batch and UNKNOWN for another message", () => {
  const { clock, order, pop } = setUp();
  const { popTimeMs } = pop([10]);
  clock.advance(1);
  const again = pop([10]);
  assert.equal(order.ack("T", "G", 0, 10, popTimeMs), "STALE");
  assert.equal(order.ack("T", "G", 0, 15, again.popTimeMs), "UNKNOWN");
  assert.equal(order.ack("T", "G", 3, 15, 0), "FORGOTTEN");
});

test("a message can be made visible earlier or later", () => {
  const { clock, order, free, pop } = setUp();
  const { popTimeMs } = pop([10, 11]);
  order.ack("T", "G", 0, 10, popTimeMs);
  order.setVisibleAt("T", "G", 0, 11, popTimeMs, clock.nowMs() + 5000);
  clock.advance(4999);
  assert.equal(order.isBlocked("T", "G", 0, undefined), true);
  clock.advance(1);
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
  assert.deepEqual(free, ["T/G/0"]);
});

test("onFree is called when a message is made visible immediately", () => {
  const { clock, order, free, pop } = setUp();
  const { popTimeMs } = pop([10]);
  order.setVisibleAt("T", "G", 0, 10, popTimeMs, clock.nowMs());
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
  assert.deepEqual(free, ["T/G/0"]);
});

test("the state survives a stop and a crash", async () => {
  const { files, clock, order, pop } = setUp();
  const { popTimeMs } = pop([10, 11]);
  order.ack("T", "G", 0, 10, popTimeMs);
  await order.stop();
  const next = setUp(files, clock);
  assert.equal(next.order.isBlocked("T", "G", 0, undefined), true);
  assert.equal(next.order.ack("T", "G", 0, 11, popTimeMs), 12);
  const before = files.read(PATH);
  next.clock.advance(5000);
  await until(() => files.stat(PATH) !== undefined && !Buffer.from(before).equals(files.read(PATH)));
  const last = setUp(files, clock);
  assert.equal(last.order.isBlocked("T", "G", 0, undefined), false);
  assert.equal(last.order.ack("T", "G", 0, 11, popTimeMs), 12);
});

test("a batch lost in a power cut is dropped", async () => {
  const { files, clock, order, pop } = setUp();
  const { popTimeMs } = pop([10, 11]);
  await order.stop();
  assert.equal(setUp(files, clock, 11).order.ack("T", "G", 0, 10, popTimeMs), "FORGOTTEN");
  assert.equal(setUp(files, clock, 12).order.ack("T", "G", 0, 10, popTimeMs), 11);
});

test("onFree is called for a batch from before a restart", async () => {
  const { files, clock, order, pop } = setUp();
  pop([10]);
  await order.stop();
  const next = setUp(files, clock);
  clock.advance(60_000);
  assert.deepEqual(next.free, ["T/G/0"]);
});

test("unused entries are removed", () => {
  const { clock, order, pop } = setUp();
  const { popTimeMs } = pop([10], { queueId: 7 });
  pop([10]);
  clock.advance(5000);
  assert.equal(order.ack("T", "G", 7, 10, popTimeMs + 1), "FORGOTTEN");
  order.forgetTopic("T");
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
  pop([10]);
  order.forgetGroup("G");
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
});

test("a queue is free when the invisible time is over, though the clock was set back", () => {
  const { clock, order, pop } = setUp();
  pop([10]);
  clock.setBack(3_600_000);
  clock.advance(59_999);
  assert.equal(order.isBlocked("T", "G", 0, undefined), true);
  clock.advance(1);
  assert.equal(order.isBlocked("T", "G", 0, undefined), false);
});

test("saving a large table yields to other work and writes all of it", async () => {
  const { files, clock, order, pop } = setUp(new MemoryFiles(), new SlowClock());
  for (let queueId = 0; queueId < 4; queueId++) pop([10 + queueId], { queueId });
  let turnCount = 0;
  clock.advance(5000);
  while (files.stat(PATH) === undefined) {
    await turns(1);
    turnCount++;
  }
  assert.ok(turnCount > 3);
  const next = setUp(files, clock);
  for (let queueId = 0; queueId < 4; queueId++) assert.ok(next.order.isBlocked("T", "G", queueId, undefined));
  await order.stop();
});
