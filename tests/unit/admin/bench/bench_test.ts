// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Meter } from "../../../../src/admin/bench/meter.ts";
import { Pace } from "../../../../src/admin/bench/pace.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

test("percentiles are at most 1 % too high, and leave out the warm-up", () => {
  const meter = new Meter();
  meter.add(5, 5, 60_000);
  meter.restart();
  for (let ms = 1; ms <= 1000; ms++) meter.add(2, 20, ms);
  const { latencyMs, ...rates } = meter.over(4000);
  assert.deepEqual([rates, meter.totalCount], [{
    messages: 2000,
    messagesPerSecond: 500,
    bytesPerSecond: 5000,
  }, 2005]);
  for (const [name, exact] of Object.entries({ p50: 500, p90: 900, p99: 990, p999: 999, max: 1000 })) {
    const value = latencyMs![name as "max"];
    assert.ok(value >= exact && value <= exact * 1.01, `${name} is ${value}`);
  }
});

test("after a stall, latency counts from when each message was due", async () => {
  const clock = new ManualClock();
  const pace = new Pace(clock, 100, 5);
  const { startMs } = (await pace.take(1))!;
  const early = pace.take(1);
  clock.advance(10);
  assert.equal((await early)!.startMs - startMs, 10);
  clock.advance(1000);
  const late = [await pace.take(2), await pace.take(2), await pace.take(2)];
  assert.deepEqual(late, [
    { count: 2, startMs: startMs + 20 },
    { count: 1, startMs: startMs + 40 },
    undefined,
  ]);
});
