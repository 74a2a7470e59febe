// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { addLag, behindMs, type Lag, NO_LAG } from "../../../../src/admin/groups/group_facts.ts";

const NOW_MS = 100_000;
const lag = (count: number, lastConsumedMs: number): Lag => ({ lag: count, inFlight: 0, lastConsumedMs });
const behind = (...lags: Lag[]) => behindMs(lags.reduce(addLag, NO_LAG), NOW_MS);

test("a group is as far behind as the queue that is furthest", () => {
  assert.equal(behind(lag(3, 90_000), lag(1, 40_000), lag(2, 70_000)), 60_000);
});

test("queues that have caught up do not affect the age of a backlog", () => {
  assert.equal(behind(lag(0, 10_000), lag(5, 90_000)), 10_000);
  assert.equal(behind(lag(0, 10_000), lag(5, 0)), undefined);
  assert.equal(behind(lag(5, 0), lag(0, 10_000)), undefined);
});

test("a group without lag has no backlog age and keeps the latest time", () => {
  assert.equal(behind(lag(0, 10_000), lag(0, 20_000)), undefined);
  assert.equal(addLag(lag(0, 10_000), lag(0, 20_000)).lastConsumedMs, 20_000);
});
