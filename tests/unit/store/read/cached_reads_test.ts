// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { CachedReads, MAX_TURN_BYTES, MISS_PAUSE_MS } from "../../../../src/store/read/cached_reads.ts";
import { until } from "../../../harness/until.ts";

function scene() {
  const state = { isCached: true, tries: 0, nowMs: 0 };
  const log = { copyCached: () => (state.tries++, state.isCached) };
  const reads = new CachedReads(log, { monotonicMs: () => state.nowMs });
  return { state, reads, copy: (bytes: number) => reads.copy(Buffer.alloc(0), 0, 0, bytes) };
}

test("one turn reads a bounded amount, however small or large the reads are", async () => {
  const { state, reads, copy } = scene();
  assert.equal(copy(MAX_TURN_BYTES + 1), false);
  while (copy(1));
  assert.equal(state.tries, 256);
  await until(() => reads.isReady);
  assert.deepEqual([copy(MAX_TURN_BYTES), copy(1)], [true, false]);
});

test("after a miss, reads go to the background for a while", () => {
  const { state, copy } = scene();
  state.isCached = false;
  assert.equal(copy(100), false);
  state.isCached = true;
  state.nowMs = MISS_PAUSE_MS - 1;
  assert.deepEqual([copy(100), state.tries], [false, 1]);
  state.nowMs++;
  assert.equal(copy(100), true);
});
