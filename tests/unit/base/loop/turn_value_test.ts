// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { atEndOfTurn } from "../../../../src/base/loop/turn.ts";
import { TurnValue } from "../../../../src/base/loop/turn_value.ts";

function setUp() {
  const clock = { reads: 0, nowMs: 1000, monotonicMs: () => (clock.reads++, clock.nowMs) };
  return { clock, time: new TurnValue(() => clock.monotonicMs()) };
}

test("the clock is read once in a turn that has deferred work", async () => {
  const { clock, time } = setUp();
  atEndOfTurn("write", () => {});
  const seen = [time.value];
  clock.nowMs++;
  seen.push(time.value);
  assert.deepEqual([seen, clock.reads], [[1000, 1000], 1]);
  await setImmediate();
  assert.equal(time.value, 1001);
});

test("the time is not cached without deferred work, since no end of turn would clear it", async () => {
  const { clock, time } = setUp();
  assert.equal(time.value, 1000);
  clock.nowMs += 60_000;
  await setImmediate();
  assert.equal(time.value, 61_000);
  atEndOfTurn("write", () => {});
  clock.nowMs += 60_000;
  assert.equal(time.value, 121_000, "also where it was asked for before");
  await setImmediate();
});

test("an invalidated value is read again in the same turn", async () => {
  const { clock, time } = setUp();
  atEndOfTurn("write", () => {});
  assert.equal(time.value, 1000);
  clock.nowMs++;
  time.forget();
  assert.equal(time.value, 1001);
  await setImmediate();
});
