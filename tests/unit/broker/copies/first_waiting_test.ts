// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { firstWaitingOffset } from "../../../../src/broker/copies/first_waiting.ts";
import { TIMER_TOPIC } from "../../../../src/broker/schedule/timer_request.ts";

/** Ten timed messages lie at 100, 200…, and ten half messages at 150, 250…; the first of each is deleted. */
const store = {
  minOffset: () => 1,
  offsetByTime: (_topic: string, _queueId: number, timeMs: number) => timeMs / 1000,
  queueEntry: (topic: string, _queueId: number, offset: number) =>
    offset < 10 ? { physicalOffset: 100 * offset + (topic === TIMER_TOPIC ? 100 : 150) } : undefined,
};

function firstWith(
  { half = 10, pending = 10, passedMs }: { half?: number; pending?: number; passedMs?: number },
) {
  const timers = { firstPendingOffset: () => pending, passedStoreTimeMs: () => passedMs };
  return firstWaitingOffset(store as never, timers, { query: () => half });
}

test("the log is kept from the first timed or half message that still waits", () => {
  assert.equal(firstWith({ passedMs: 0 }), Infinity);
  assert.equal(firstWith({ half: 3, pending: 5, passedMs: 0 }), 450);
  assert.equal(firstWith({ half: 3, pending: 2, passedMs: 0 }), 300);
  assert.equal(firstWith({ half: -1 }), 250, "no transaction was checked yet");
});

test("timed messages that were rolled, or whose progress is unknown, keep no file", () => {
  assert.equal(firstWith({ pending: 2, passedMs: 6000 }), 700);
  assert.equal(firstWith({ pending: 2 }), Infinity);
});
