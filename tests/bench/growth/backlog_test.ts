// SPDX-License-Identifier: Apache-2.0
/** The work of a delivery at the full size of a backlog, counted in lookups and steps through maps and sets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { BACKLOG_JOBS } from "./backlog_jobs.ts";
import type { Job } from "./jobs.ts";
import { Site } from "./site.ts";

const COUNTED: readonly [owner: object, method: string][] = [
  [Map.prototype, "get"],
  [Map.prototype, "has"],
  [Set.prototype, "has"],
  [Object.getPrototypeOf(new Map().keys()), "next"],
  [Object.getPrototypeOf(new Set().keys()), "next"],
];

async function stepsOf(job: Job, size: number): Promise<number> {
  const site = new Site(new MemoryFiles({ sectorBytes: 4096 }), "/site");
  const originals = COUNTED.map(([owner, method]) => Reflect.get(owner, method));
  try {
    const work = await job.prepare(site, size);
    let stepCount = 0;
    COUNTED.forEach(([owner, method], index) =>
      Reflect.set(owner, method, function (this: unknown, key: unknown) {
        stepCount++;
        return originals[index].call(this, key);
      })
    );
    // One round may include a snapshot of the journal, which earlier changes have paid for.
    const perDelivery = [];
    for (const round of [0, 1]) {
      stepCount = 0;
      const deliveryCount = await work(round);
      perDelivery.push(stepCount / deliveryCount);
    }
    return Math.min(...perDelivery);
  } finally {
    COUNTED.forEach(([owner, method], index) => Reflect.set(owner, method, originals[index]));
    await site.close();
  }
}

for (const job of BACKLOG_JOBS) {
  test(
    `${job.operation}: no more steps at 100,000 ${job.unit} than at 300`,
    { timeout: 300_000 },
    async () => {
      const [small, large] = [await stepsOf(job, 300), await stepsOf(job, 100_000)];
      assert.ok(small > 0 && large <= small * 1.2, `${small} steps became ${large}`);
    },
  );
}
