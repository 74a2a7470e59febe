// SPDX-License-Identifier: Apache-2.0
/**
 * Shared by seeded tests: loops over seeds, shows how to reproduce a failure, and collects the counts that
 * `all.ts` (`deno task test:fault`) prints.
 */
import { appendFileSync } from "node:fs";
import process from "node:process";
import { SeededRandom } from "../../harness/seeded_random.ts";

/** Named counters, such as `{ powerCuts: 3 }`. */
export type Counts = Record<string, number>;

/** The run of one seed. */
export interface SeededRun {
  /** The steps of the run, for debugging a failure. */
  readonly story: readonly string[];
  readonly counts: Readonly<Counts>;
  run(): Promise<void>;
}

export interface SeedOptions {
  /** The test file, for the command that reproduces a failure. */
  readonly file: string;
  /** A part of the test's name that no other test of the file has. */
  readonly filter: string;
  /** Number of seeds on Deno and Bun together, unless `SEEDS` overrides it. */
  readonly seeds: number;
}

/** Which half of a default run this runtime takes: a seed gives the same schedule on both. */
export const RUNTIME_HALF = "Deno" in globalThis ? 0 : 1;

/**
 * Runs `SEEDS` seeds in turn, or only `SEED`, whose steps are then printed.
 * @returns the sums of all counts, which have been reported
 * @throws an error that holds the command for the seed that failed
 */
export async function eachSeed(
  options: SeedOptions,
  prepare: (random: SeededRandom) => SeededRun,
): Promise<Counts> {
  const { file, filter } = options;
  const only = process.env.SEED;
  const { first, count } = seedsToRun(options.seeds);
  const totals: Counts = { seeds: count };
  for (let seed = first; seed < first + count; seed++) {
    const seeded = prepare(new SeededRandom(seed));
    try {
      await seeded.run();
    } catch (error) {
      const command = `SEED=${seed} deno test -A --no-check ${file} --filter "${filter}"`;
      throw new Error(`seed ${seed}; repeat with: ${command}\n${seeded.story.join("\n")}`, { cause: error });
    }
    if (only !== undefined) console.log(seeded.story.join("\n"));
    for (const [name, value] of Object.entries(seeded.counts)) totals[name] = (totals[name] ?? 0) + value;
  }
  report(`${file} ${filter}`, totals);
  return totals;
}

function seedsToRun(defaultCount: number): { first: number; count: number } {
  const { SEED, SEEDS } = process.env;
  if (SEED !== undefined) return { first: Number(SEED), count: 1 };
  if (SEEDS !== undefined) return { first: 1, count: Number(SEEDS) };
  const count = Math.ceil(defaultCount / 2);
  return { first: 1 + RUNTIME_HALF * count, count };
}

/** Adds a test's counts to the campaign's report, if a campaign is running. */
export function report(what: string, counts: Readonly<Counts>): void {
  const path = process.env.RMQ_FAULT_REPORT;
  if (path !== undefined) appendFileSync(path, `${JSON.stringify({ what, counts })}\n`);
}
