// SPDX-License-Identifier: Apache-2.0
/**
 * Stores on disks that fail at random calls: no space, I/O errors, no file descriptors.
 *
 * `SEEDS=5000` sets the number of runs; `SEED=7` repeats one and prints its steps.
 */
import { test } from "node:test";
import type { SeededRandom } from "../../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";
import { StoreLife } from "./store_life.ts";

async function liveWithFaults(life: StoreLife, random: SeededRandom): Promise<void> {
  await life.open();
  for (let lives = random.between(1, 4); lives > 0; lives--) {
    await life.use(random.between(5, 40));
    life.mend();
    await life.checkAlive();
    if (random.next() < 0.3) await life.use(random.between(0, 10));
    if (random.next() < 0.4) {
      await life.stop();
      life.mend();
      if (random.next() < 0.5) life.endAtOnce();
    } else {
      await life.die();
      life.mend();
    }
    await life.open();
    await life.check();
  }
  await life.stop();
}

for (const flushMode of ["SYNC", "ASYNC"] as const) {
  test(`under ${flushMode} flush no disk fault loses a durable message, and most are transient`, {
    timeout: 24 * 3_600_000,
  }, async () => {
    const file = "tests/simulation/fault/disk_fault_test.ts";
    await eachSeed({ file, filter: `under ${flushMode} flush`, seeds: 150 }, (random) => {
      const life = new StoreLife(random, { flushMode, faultOdds: 0.1 });
      const { story, counts } = life;
      return { story, counts, run: () => liveWithFaults(life, random) };
    });
  });
}
