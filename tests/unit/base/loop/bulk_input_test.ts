// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { resumeInputLater } from "../../../../src/base/loop/bulk_input.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";

test("only a few connections resume in one turn, however little time that takes", async () => {
  const clock = new ManualClock();
  const resumed: number[] = [];
  for (let at = 0; at < 40; at++) resumeInputLater(() => resumed.push(at), clock);
  for (let before = 0; before < 40; before = resumed.length) {
    await turns(1);
    assert.ok(resumed.length - before <= 16);
  }
  assert.deepEqual(resumed, [...Array(40).keys()]);
});
