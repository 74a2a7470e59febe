// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { backoffMs, isWorthATry } from "../../../../src/base/loop/backoff.ts";

test("repeated failures back off, but retries never stop", () => {
  const tried = (from: number, to: number) => {
    const all = [];
    for (let failures = from; failures < to; failures++) if (isWorthATry(failures)) all.push(failures);
    return all;
  };
  assert.deepEqual(tried(0, 100), [0, 1, 2, 4, 8, 16, 32, 64]);
  assert.equal(tried(100_000, 200_000).length, 98);
});

test("a delay doubles up to its limit, however many failures there were", () => {
  const delaysMs = [0, 1, 2, 3, 5000].map((failures) => backoffMs({ firstMs: 100, maxMs: 500 }, failures));
  assert.deepEqual(delaysMs, [100, 200, 400, 500, 500]);
});
