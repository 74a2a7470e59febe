// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startHousekeeping } from "../../../../src/broker/clients/housekeeping.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { SlowClock } from "../../../harness/slow_clock.ts";
import { turns, until } from "../../../harness/until.ts";

test("startHousekeeping() removes expired entries every ten seconds until cancelled", () => {
  const clock = new ManualClock();
  const counts = [0, 0];
  const expiring = counts.map((_, index) => ({
    *removeExpired() {
      yield void counts[index]++;
    },
  }));
  const timer = startHousekeeping(clock, ...expiring);
  clock.advance(9_999);
  assert.deepEqual(counts, [0, 0]);
  clock.advance(1);
  assert.deepEqual(counts, [1, 1]);
  clock.advance(20_000);
  assert.deepEqual(counts, [3, 3]);
  timer.cancel();
  assert.equal(clock.timerCount, 0);
});

test("a long sweep yields to other work", async () => {
  const clock = new SlowClock();
  let seenCount = 0;
  startHousekeeping(clock, {
    *removeExpired() {
      for (; seenCount < 100; seenCount++) yield;
    },
  });
  clock.advance(10_000);
  assert.ok(seenCount < 10);
  await until(() => seenCount === 100);
});

test("cancelling ends a sweep in progress", async () => {
  const clock = new SlowClock();
  let seenCount = 0;
  const timer = startHousekeeping(clock, {
    *removeExpired() {
      for (; seenCount < 100; seenCount++) yield;
    },
  });
  clock.advance(10_000);
  timer.cancel();
  const seenBefore = seenCount;
  await turns(10);
  assert.equal(seenCount, seenBefore);
});
