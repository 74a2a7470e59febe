// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { eachSliced } from "../../../src/base/loop/each_sliced.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

test("a long iteration yields to the event loop", async () => {
  for (const isLong of [true, false]) {
    const clock = new ManualClock();
    const seen: unknown[] = [];
    setImmediate(() => seen.push("turn"));
    await eachSliced(clock, [1, 2, 3], (item) => {
      seen.push(item);
      if (isLong) clock.advance(5);
    });
    assert.deepEqual(seen, isLong ? [1, "turn", 2, 3] : [1, 2, 3]);
  }
});

test("an iteration pauses between slices for the requested time", async () => {
  const clock = new ManualClock();
  const seen: number[] = [];
  const done = eachSliced(clock, [1, 2, 3], (item) => {
    seen.push(item);
    clock.advance(5);
  }, () => new Promise((resolve) => clock.after(12, resolve)));
  for (const count of [1, 2, 3]) {
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(seen.length, count);
    clock.advance(11);
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(seen.length, count);
    clock.advance(1);
  }
  assert.equal(await done, 15);
});
