// SPDX-License-Identifier: Apache-2.0
/**
 * Stores that recover from kills and power cuts at any time, including during recovery.
 *
 * `SEEDS=5000` sets the number of runs; `SEED=7` repeats one and prints its steps.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SeededRandom } from "../../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";
import { StoreLife } from "./store_life.ts";

async function liveAndDie(life: StoreLife, random: SeededRandom): Promise<void> {
  await life.open();
  for (let deaths = random.between(2, 5); deaths > 0; deaths--) {
    await life.use(random.between(0, 40));
    if (random.next() < 0.3) {
      assert.ok(await life.stop());
      assert.ok(life.wasMarkedClean, "a store that was stopped left its abort file");
      if (random.next() < 0.5) {
        await life.open();
        await life.use(random.between(0, 20));
        await life.die();
      } else {
        life.endAtOnce();
      }
    } else {
      await life.die();
    }
    await life.open(0.3);
    await life.check();
    const ends = life.ends();
    await life.restart();
    assert.deepEqual(life.ends(), ends, "a clean restart changed something");
    await life.check();
  }
  await life.stop();
}

for (const flushMode of ["SYNC", "ASYNC"] as const) {
  test(`under ${flushMode} flush no crash loses a durable message or restores a lost one`, {
    timeout: 24 * 3_600_000,
  }, async () => {
    const file = "tests/simulation/fault/power_cut_test.ts";
    await eachSeed({ file, filter: `under ${flushMode} flush`, seeds: 150 }, (random) => {
      const life = new StoreLife(random, { flushMode });
      const { story, counts } = life;
      return { story, counts, run: () => liveAndDie(life, random) };
    });
  });
}
