// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { Job } from "./plan.ts";
import { schedule } from "./schedule.ts";

/** The kinds in the order of their starts. The first job holds the only core for a few samples. */
async function startsOf(kinds: Job["kind"][], idleCores: number): Promise<string[]> {
  const started: string[] = [];
  const first = Promise.withResolvers<void>();
  const run = async ({ kind }: Job) => {
    started.push(kind);
    if (started.length === 1) await first.promise;
  };
  let sampleCount = 0;
  await schedule(kinds.map((kind) => ({ kind, files: [] })), 0.5, run, async () => {
    if (++sampleCount === 5) first.resolve();
    await setImmediate();
    return idleCores;
  });
  return started;
}

const LATER: Job["kind"][] = ["interop", "servers", "simulation", "unit"];

test("a busy machine runs each job once, in order", async () => {
  assert.deepEqual(await startsOf(["interop", ...LATER], 0), ["interop", ...LATER]);
});

test("an idle core goes to jobs that only compute", async () => {
  const started = await startsOf(["interop", ...LATER], 1);
  assert.deepEqual(started, ["interop", "simulation", "unit", "interop", "servers"]);
});

test("no simulation fills the gaps of a whole cluster", async () => {
  const started = await startsOf(["cluster", ...LATER], 1);
  assert.deepEqual(started, ["cluster", "unit", "interop", "servers", "simulation"]);
});
