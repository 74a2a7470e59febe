// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { atMost } from "../../../../src/base/loop/at_most.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

test("atMost() waits for work until the timeout, and leaves no timer", async () => {
  const clock = new ManualClock();
  const waiting = atMost(clock, 100, new Promise(() => {}));
  clock.advance(100);
  await waiting;
  await atMost(clock, 100, Promise.resolve());
  await assert.rejects(atMost(clock, 100, Promise.reject(new Error("no"))), /no/);
  assert.equal(clock.timerCount, 0);
});
