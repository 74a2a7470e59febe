// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { EXPECTED_SKIPS } from "../../harness/skips.ts";
import { readOutcome } from "./summary.ts";

const DENO = "ok | 5 passed (3 steps) | 0 failed (131ms)\n";

test("Deno's steps count as tests", () => {
  assert.deepEqual(readOutcome(DENO, 0), { passed: 8, failed: 0, skipped: 0, unexpectedSkips: [] });
});

test("Bun's summary is read", () => {
  const output = " 5 pass\n 4 fail\nRan 9 tests across 3 files. [1.00s]\n";
  assert.deepEqual(readOutcome(output, 1), { passed: 5, failed: 4, skipped: 0, unexpectedSkips: [] });
});

test("a process fails if it exits early, is killed or has a status other than 0", () => {
  assert.equal(readOutcome("running 3 tests\n", 0).failed, 1);
  assert.equal(readOutcome(DENO, null).failed, 1);
  assert.equal(readOutcome(DENO, 1).failed, 1);
});

test("skips that Bun repeats at the end count once, and those that it does not name are unexpected", () => {
  const skips = `(skip) long [skipped: ${EXPECTED_SKIPS.longRun}]\n(skip) plain\n`;
  const summary = " 0 pass\n 3 skip\n 0 fail\nRan 3 tests across 1 file. [1.00ms]\n";
  const { unexpectedSkips } = readOutcome(`${skips}\n2 tests skipped:\n${skips}\n${summary}`, 0);
  assert.equal(unexpectedSkips.length, 2);
  assert.equal(unexpectedSkips[0], "plain");
  assert.match(unexpectedSkips[1], /does not name/);
});
