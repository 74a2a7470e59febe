// SPDX-License-Identifier: Apache-2.0
/** Defects that are planted in the real code, to show that the schedules would find them. */
import assert from "node:assert/strict";
import process from "node:process";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { testUnless } from "../../../harness/skips.ts";
import type { SeededRun } from "../campaign.ts";

export const timeout = 24 * 3_600_000;
export const isCampaign = process.env.SEED !== undefined || process.env.SEEDS !== undefined;

export interface Defect {
  /** @returns a function that removes it */
  readonly plant: () => () => void;
  readonly found: RegExp;
  /** Only shortens the search. */
  readonly firstSeed?: number;
}

/** Adds a test for each defect, which fails unless a schedule finds it. */
export function testDefects(
  schedule: (random: SeededRandom) => SeededRun,
  defects: Record<string, Defect>,
): void {
  const test = testUnless(isCampaign && "SEED or SEEDS chooses the schedules");
  for (const [defect, { plant, found, firstSeed = 1 }] of Object.entries(defects)) {
    test(`the schedules expose a master that ${defect}`, { timeout }, async () => {
      const restore = plant();
      try {
        for (let seed = firstSeed; seed <= 2000; seed++) {
          const violation = await schedule(new SeededRandom(seed)).run().then(() => "", String);
          if (found.test(violation)) return;
        }
        assert.fail("no schedule found it");
      } finally {
        restore();
      }
    });
  }
}
