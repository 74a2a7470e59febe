// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { drift, type Step } from "./soak_drift.ts";

const flat: Step = {
  messagesPerSecond: 20_000,
  cpuMicrosPerMessage: 10,
  residentBytes: 100 << 20,
  anonymousBytes: 60 << 20,
  p50Micros: 100,
  p99Micros: 900,
  otherLoad: 1,
};

test("steady or falling figures, a single peak and the warm-up are not drift", () => {
  assert.deepEqual(drift([]), []);
  assert.deepEqual(drift([flat]), []);
  const steps = Array.from({ length: 20 }, () => flat);
  assert.deepEqual(drift(steps), []);
  assert.deepEqual(drift(steps.with(18, { ...flat, p50Micros: 9000 })), []);
  assert.deepEqual(drift(steps.with(0, { ...flat, residentBytes: 1 << 20 })), []);
  assert.deepEqual(drift(steps.map((step, index) => ({ ...step, p50Micros: 100 - index }))), []);
});

test("a figure that grows between the halves is reported", () => {
  const steps = Array.from(
    { length: 20 },
    (_, index) => ({ ...flat, residentBytes: (100 + 4 * index) << 20 }),
  );
  assert.deepEqual(drift(steps), ["resident memory has grown: 1.29 times"]);
});
