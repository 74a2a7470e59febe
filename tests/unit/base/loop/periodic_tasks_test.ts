// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { alignedDelayMs, PeriodicTasks } from "../../../../src/base/loop/periodic_tasks.ts";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { until } from "../../../harness/until.ts";

describe("PeriodicTasks", () => {
  let clock: ManualClock;
  let beats: PeriodicTasks;
  let wakeUps: number;
  let seen: string[];

  const note = (name: string) => () => void seen.push(`${name} ${clock.monotonicMs() - beginMs}`);
  let beginMs: number;

  beforeEach(() => {
    clock = new ManualClock();
    clock.advance(100 - clock.monotonicMs() % 100);
    beginMs = clock.monotonicMs();
    wakeUps = 0;
    seen = [];
    beats = new PeriodicTasks({
      nowMs: () => clock.nowMs(),
      monotonicMs: () => clock.monotonicMs(),
      after: (delayMs, callback) => clock.after(delayMs, () => (wakeUps++, callback())),
    });
  });

  test("tasks started at different times run together", () => {
    beats.every(200, note("a"));
    clock.advance(30);
    beats.every(200, note("b"));
    clock.advance(30);
    beats.every(100, note("c"));
    for (let ms = 60; ms < 500; ms++) clock.advance(1);
    assert.deepEqual(seen, ["a 200", "c 200", "b 300", "c 300", "a 400", "c 400", "b 500", "c 500"]);
    assert.equal(wakeUps, 4);
  });

  test("long periods align to half seconds of the wall clock", () => {
    clock = new ManualClock(1_700_000_000_130);
    beginMs = -130;
    beats = new PeriodicTasks(clock);
    clock.advance(250);
    beats.every(500, note("a"));
    clock.advance(70);
    beats.every(1000, note("b"));
    for (let ms = 450; ms < 2600; ms++) clock.advance(1);
    assert.deepEqual(seen, ["a 1000", "a 1500", "b 1500", "a 2000", "a 2500", "b 2500"]);
  });

  test("a period of a quarter second is exact, and shares its wake-ups with longer ones", () => {
    beats.every(250, note("a"));
    beats.every(500, note("b"));
    for (let ms = 0; ms < 1000; ms++) clock.advance(1);
    assert.deepEqual(seen, ["a 400", "a 650", "a 900", "b 900"]);
    assert.equal(wakeUps, 3);
  });

  test("the event loop gets a turn between slow tasks, and no task runs twice", () => {
    for (const name of ["a", "b", "c"]) {
      beats.every(100, () => {
        note(name)();
        clock.holdUp(5);
      });
    }
    clock.advance(100);
    assert.deepEqual(seen, ["a 100"]);
    for (let ms = 0; ms < 80; ms++) clock.advance(1);
    assert.deepEqual(seen.map((text) => text[0]), ["a", "b", "c"]);
    assert.equal(wakeUps, 3);
  });

  test("after a stall each task runs once, then resumes its period", () => {
    beats.every(100, note("a"));
    beats.every(200, note("b"));
    clock.holdUp(1234);
    for (let ms = 1234; ms < 1600; ms++) clock.advance(1);
    assert.deepEqual(seen, ["a 1234", "b 1234", "a 1400", "a 1500", "b 1500", "a 1600"]);
  });

  test("a cancelled task does not run, even if another task cancels it", () => {
    beats.every(100, () => second.cancel());
    const second = beats.every(100, note("second"));
    const third = beats.every(100, note("third"));
    for (let ms = 0; ms < 150; ms++) clock.advance(1);
    assert.deepEqual(seen, ["third 100"]);
    third.cancel();
    for (let ms = 150; ms < 400; ms++) clock.advance(1);
    assert.deepEqual(seen, ["third 100"]);
  });

  test("a task that throws is logged once a minute, runs again and delays no other task", async () => {
    let count = 0;
    beats.every(100, () => {
      throw new Error(`failure ${++count}`);
    });
    beats.every(100, note("other"));
    const lines = await logged(() => clock.advance(60_150));
    assert.deepEqual(lines.map((line) => line.split(": ").at(-1)), ["failure 1", "failure 601"]);
    assert.deepEqual(seen.slice(0, 2), ["other 100", "other 200"]);
  });
});

test("an aligned delay ends at a half second, and a timer that fired early does not fire again at once", () => {
  const delaysAt = (nowMs: number) =>
    [500, 2000, 167, 0].map((ms) => alignedDelayMs({ nowMs: () => nowMs }, ms));
  assert.deepEqual(delaysAt(7000), [500, 2000, 167, 0]);
  assert.deepEqual(delaysAt(7300), [200, 1700, 167, 0]);
  assert.deepEqual(delaysAt(7499), [501, 2001, 167, 0]);
});

test("the system clock repeats short and long periods until cancelled", async () => {
  let short = 0;
  let long = 0;
  const beginMs = performance.now();
  const timers = [systemClock.every(5, () => short++), systemClock.every(100, () => long++)];
  await until(() => long >= 2);
  assert.ok(performance.now() - beginMs >= 100);
  assert.ok(short > 0);
  for (const timer of timers) timer.cancel();
});

test("the system clock logs an exception of a task with a short period", async () => {
  const lines = await logged(async (soFar) => {
    const timer = systemClock.every(1, () => assert.fail("planted fault"));
    await until(() => soFar().length > 0).finally(timer.cancel);
  });
  assert.match(lines[0], /periodic task failed.*planted fault/);
});
