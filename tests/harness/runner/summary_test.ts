// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { countTests } from "./summary.ts";

const DENO = "ok | 5 passed (3 steps) | 0 failed | 2 ignored (1 step) (131ms)\n";

test("Deno's steps count as tests", () => {
  assert.deepEqual(countTests(DENO, 0), { passed: 8, failed: 0, skipped: 3 });
});

test("Bun's summary is read", () => {
  const output = " 5 pass\n 2 skip\n 4 fail\nRan 11 tests across 3 files. [1.00s]\n";
  assert.deepEqual(countTests(output, 1), { passed: 5, failed: 4, skipped: 2 });
});

test("a process fails if it exits early, is killed or has a status other than 0", () => {
  assert.equal(countTests("running 3 tests\n", 0).failed, 1);
  assert.equal(countTests(DENO, null).failed, 1);
  assert.equal(countTests(DENO, 1).failed, 1);
});
