// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { isWide, WaitingHalves } from "../../../../src/broker/transactions/waiting_halves.ts";

const place = (firstOpen: number, maxOffset: number, openCount: number) => ({
  firstOpen,
  maxOffset,
  openCount,
});

test("waiting messages are renewed when far more settled ones follow them", () => {
  assert.equal(isWide(place(0, 1_000_000, 1)), false);
  assert.equal(isWide(place(0, 1_000_010, 1)), true);
  assert.equal(isWide(place(0, 5_000_000, 5_000_000)), false, "all of them wait");
  assert.equal(isWide(place(0, 20_000_000, 5_000_000)), false);
  assert.equal(isWide(place(0, 21_000_001, 5_000_000)), true);
});

test("too many groups are not remembered", () => {
  const waiting = new WaitingHalves(0);
  for (let i = 0; i < 1000; i++) waiting.add(`g${i}`, 100 + i);
  assert.ok(waiting.isKept);
  assert.deepEqual([waiting.count, waiting.wakeAtMs], [1000, 100]);
  waiting.add("one more", 10);
  assert.ok(!waiting.isKept);
});
