// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { TimerWheel } from "../../../../src/store/timer/timer_wheel.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns } from "../../../harness/until.ts";

const START_MS = 1_700_000_000_000;

test("a large flush yields, and slots may change meanwhile", async () => {
  const files = new MemoryFiles();
  const options = { path: "/timerwheel", files, precisionMs: 1000 };
  const wheel = TimerWheel.open(options);
  // Every second one: none lies beside another.
  const times = Array.from({ length: 2000 }, (_, n) => START_MS + n * 2000);
  const put = (timeMs: number, count: number) =>
    wheel.put({ timeMs, firstPosition: 52, lastPosition: 104, count });
  for (const timeMs of times) put(timeMs, 1);
  wheel.beginFlush();
  let isOver = false;
  const flushed = wheel.flush().then(() => isOver = true);
  let count = 0;
  for (; !isOver; count++) {
    put(times[count], 2);
    await turns(1);
  }
  await flushed;
  assert.ok(count > 10, `${count} turns`);
  for (const [n, timeMs] of times.entries()) assert.equal(wheel.get(timeMs)?.count, n < count ? 2 : 1);
  wheel.beginFlush();
  await wheel.flush();
  wheel.close();
  const next = TimerWheel.open(options);
  for (const [n, timeMs] of times.entries()) assert.equal(next.get(timeMs)?.count, n < count ? 2 : 1);
  next.close();
});
