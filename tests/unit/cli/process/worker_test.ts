// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startWorker } from "../../../../src/cli/process/worker.ts";

test("a worker that is stopped before it listens ends", { timeout: 60_000 }, async () => {
  const out = { print() {}, complain: assert.fail, stopRequested: new Promise<void>(() => {}) };
  const worker = startWorker(new URL("slow_worker.ts", import.meta.url).href, [], out);
  worker.stop();
  assert.equal(await worker.ended, 7);
});
