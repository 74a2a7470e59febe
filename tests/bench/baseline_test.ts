// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { compare, compareRounds, parseBaseline, ratiosOf } from "./baseline.ts";

test("ratiosOf() gives rmq's advantage over Apache", () => {
  const own = { messagesPerSecond: 300, cpuMicrosPerMessage: 5 };
  const reference = { messagesPerSecond: 100, cpuMicrosPerMessage: 20 };
  assert.deepEqual(ratiosOf(own, reference), { messagesPerSecond: 3, cpuPerMessage: 4 });
});

test("ratiosOf() gives no ratio if a figure is missing or 0", () => {
  const none = { messagesPerSecond: undefined, cpuPerMessage: undefined };
  assert.deepEqual(ratiosOf(undefined, { messagesPerSecond: 1, cpuMicrosPerMessage: 1 }), none);
  assert.deepEqual(ratiosOf({ messagesPerSecond: 1 }, { messagesPerSecond: 0 }), none);
});

test("compare() accepts ratios down to 0.85 of the recorded ones", () => {
  const verdict = compare({ "8x64": { messagesPerSecond: 2, cpuPerMessage: 4 } }, {
    "8x64": { messagesPerSecond: 1.7, cpuPerMessage: 3.4 },
  });
  assert.equal(verdict.isWorse, false);
  assert.deepEqual(verdict.lines, [
    "8x64, msgs/s to Apache's: 1.70×, recorded 2.00× (85 %)",
    "8x64, Apache's CPU/msg to ours: 3.40×, recorded 4.00× (85 %)",
  ]);
});

test("compare() reports a regression if any ratio is below 0.85 of the recorded one", () => {
  const recorded = { "1x1": { messagesPerSecond: 2 }, "8x64": { messagesPerSecond: 2, cpuPerMessage: 4 } };
  const verdict = compare(recorded, {
    "1x1": { messagesPerSecond: 3 },
    "8x64": { messagesPerSecond: 2, cpuPerMessage: 3.39 },
  });
  assert.equal(verdict.isWorse, true);
  assert.deepEqual(verdict.lines.filter((line) => line.endsWith("WORSE")).length, 1);
  assert.match(verdict.lines[2], /^8x64, Apache's CPU.*WORSE$/);
});

test("compare() reports a regression if a recorded ratio is missing", () => {
  assert.equal(compare({ "1x1": { cpuPerMessage: 4 } }, { "1x1": {} }).isWorse, true);
});

test("compare() doesn't judge workloads that were not recorded, or not measured now", () => {
  const verdict = compare({ backlog: { messagesPerSecond: 9 } }, { "1x1": { messagesPerSecond: 0.1 } });
  assert.equal(verdict.isWorse, false);
  assert.deepEqual(verdict.lines, ["1x1, msgs/s to Apache's: 0.10×, recorded none"]);
});

test("compareRounds() judges by the mean ratio of a round, whatever the host's speed was", () => {
  const rounds = (...rates: number[]) =>
    rates.map((rate) => ({ messagesPerSecond: rate, cpuMicrosPerMessage: 1 / rate }));
  const other = rounds(100, 200, 400);
  assert.deepEqual(compareRounds("1x1", rounds(96, 96, 768), other), {
    lines: ["1x1, msgs/s: 0.96×", "1x1, msgs per CPU time: 0.96×"],
    isWorse: false,
  });
  assert.equal(compareRounds("1x1", rounds(94, 188, 376), other).isWorse, true);
  assert.equal(compareRounds("1x1", rounds(400, 0, 400), other).isWorse, true, "a round failed");
});

test("parseBaseline() reads what was written, and rejects other JSON", () => {
  const baseline = { machine: "2 × CPU", recorded: "today", workloads: { "1x1": { messagesPerSecond: 2 } } };
  assert.deepEqual(parseBaseline(JSON.stringify(baseline)), baseline);
  assert.throws(() => parseBaseline("{}"), /not a baseline/);
  assert.throws(() => parseBaseline("null"), /not a baseline/);
});
