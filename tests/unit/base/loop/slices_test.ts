// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { eachSliced, Slices } from "../../../../src/base/loop/slices.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

test("only one long job resumes in each turn", async () => {
  const clock = new ManualClock();
  let stepCount = 0;
  const work = async () => {
    const slices = new Slices(clock);
    for (let step = 0; step < 3; step++) {
      stepCount++;
      clock.advance(5);
      if (slices.isOver) await slices.pause();
    }
  };
  const works = [work(), work(), work()];
  while (stepCount < 9) {
    const before = stepCount;
    await setImmediate();
    assert.ok(stepCount <= before + 1, `${stepCount - before} steps in one turn`);
  }
  await Promise.all(works);
});

test("a long iteration yields to the event loop", async () => {
  for (const isLong of [true, false]) {
    const clock = new ManualClock();
    const seen: unknown[] = [];
    void setImmediate().then(() => seen.push("turn"));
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
    await setImmediate();
    assert.equal(seen.length, count);
    clock.advance(11);
    await setImmediate();
    assert.equal(seen.length, count);
    clock.advance(1);
  }
  assert.equal(await done, 15);
});
