// SPDX-License-Identifier: Apache-2.0
/** The short form of `bench growth`: counts of work, never times. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { type Job, JOBS } from "./jobs.ts";
import { Site } from "./site.ts";

/** Allows for fixed costs that are spread over more rows, and for longer numbers. */
const MAX_RATIO = 1.2;

/** The work per operation. Every visit of a topic, group or offset takes a lookup in a map. */
async function countsOf(job: Job, size: number): Promise<Record<string, number>> {
  const site = new Site(new MemoryFiles({ sectorBytes: 4096 }), "/site");
  const { get, has } = Map.prototype;
  try {
    const work = await job.prepare(site, size);
    const counts = Object.assign(site.counts, { writtenBytes: 0, readBytes: 0, encodedBytes: 0, lookups: 0 });
    Map.prototype.get = function (key) {
      counts.lookups++;
      return get.call(this, key);
    };
    Map.prototype.has = function (key) {
      counts.lookups++;
      return has.call(this, key);
    };
    const operationCount = await work(0);
    return Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, count / operationCount]));
  } finally {
    Object.assign(Map.prototype, { get, has });
    await site.close();
  }
}

for (const job of JOBS) {
  test(`${job.operation}: no more work at ten times the size`, async () => {
    const [small, large] = [await countsOf(job, job.shortSize / 10), await countsOf(job, job.shortSize)];
    assert.ok(Object.values(small).some((count) => count > 0), "nothing was counted");
    for (const [name, count] of Object.entries(large)) {
      // Less than a byte per operation is a fixed cost, such as that of opening a store.
      if (name === "readBytes" && count < 1) continue;
      assert.ok(count <= small[name] * MAX_RATIO, `${name}: ${small[name]} became ${count}`);
    }
  });
}
