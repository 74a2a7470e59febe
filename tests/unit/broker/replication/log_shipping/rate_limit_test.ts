// SPDX-License-Identifier: Apache-2.0
/** The windows in which a connection's throughput is limited and measured. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkPeriodMs,
  isHeartbeatDue,
} from "../../../../../src/broker/replication/log_shipping/keep_alive.ts";
import { RateLimit } from "../../../../../src/broker/replication/log_shipping/rate_limit.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

test("bytes count in the second in which they are sent, and an idle second measures nothing", () => {
  const clock = new ManualClock();
  clock.advance(7);
  const rate = new RateLimit(clock, 100);
  const after = (ms: number, bytes: number) => {
    clock.advance(ms);
    rate.add(bytes);
    return [rate.allowance, rate.bytesPerSecond, rate.msToNextWindow];
  };
  assert.deepEqual([after(0, 30), after(999, 90), after(1, 10)], [[70, 0, 1000], [0, 0, 1], [90, 120, 1000]]);
  assert.deepEqual([after(1999, 5), after(1001, 0)], [[95, 10, 1], [100, 0, 1000]]);
  rate.add(20);
  clock.advance(1000);
  assert.deepEqual([rate.msToNextWindow, rate.bytesPerSecond], [1, 20]);
});

test("a connection is checked at least twice in its shorter interval, and a heartbeat is due at the nearest check", () => {
  const intervalsOf = (heartbeatIntervalMs: number, housekeepingIntervalMs = 20_000) => ({
    heartbeatIntervalMs,
    housekeepingIntervalMs,
  });
  for (
    const [shortestMs, intervals] of [[5000, intervalsOf(5000)], [400, intervalsOf(400)], [
      100,
      intervalsOf(5000, 100),
    ]] as const
  ) {
    const periodMs = checkPeriodMs(intervals);
    assert.ok(periodMs >= shortestMs / 4 && periodMs <= shortestMs / 2, `${periodMs} ms`);
  }
  const halfCheckMs = checkPeriodMs(intervalsOf(5000)) / 2;
  assert.deepEqual([0, 1].map((ms) => isHeartbeatDue(5000 - halfCheckMs + ms, intervalsOf(5000))), [
    false,
    true,
  ]);
});
