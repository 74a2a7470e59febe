// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Slices } from "../../../src/base/loop/slices.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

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
