// SPDX-License-Identifier: Apache-2.0
/** `deno task test:mutants`: plants defects one at a time in a copy of the tree, and runs the cases that reach each. */
import { availableParallelism } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { root } from "../../../packaging/tools.ts";
import { inParallel } from "../../../src/base/loop/in_parallel.ts";
import { killGroupsAtExit } from "../runner/process_groups.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { AreaRun } from "./area_run.ts";
import { AREAS, describe, sample } from "./mutants.ts";
import { TreeCopies } from "./tree_copies.ts";

const WANTED_PERCENT = 90;
const HELP = `deno task test:mutants [options]

Fails if tests catch less than ${WANTED_PERCENT} % of the mutants. Results are kept in dist/mutants until an area's
sources change, so a second run only tries the survivors against new and changed test files.

  --seed N       Decides the sample (1)
  --count N      Mutants per area (25)
  --areas LIST   Some of ${Object.keys(AREAS).join(",")}
  --only TEXT    In place of a sample, every mutant whose line in the output matches this pattern
  --seconds N    Processor time for the nearest and quickest cases that reach a mutant (10)
  --lanes N      Processes at a time (the cores)
  --unreached    Also lists the lines with mutants that no test reaches`;

const { values: options } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    count: { type: "string", default: "25" },
    areas: { type: "string", default: Object.keys(AREAS).join() },
    only: { type: "string" },
    seconds: { type: "string", default: "10" },
    lanes: { type: "string", default: String(availableParallelism()) },
    unreached: { type: "boolean" },
    help: { type: "boolean", short: "h" },
  },
});
const areas = options.areas.split(",");
if (options.help || !areas.every((area) => Object.hasOwn(AREAS, area))) {
  console.log(HELP);
  process.exit(options.help ? 0 : 2);
}

function draw(area: string, { mutants }: AreaRun): number[] {
  const { only, seed, count } = options;
  if (only !== undefined) return [...mutants.keys()].filter((at) => RegExp(only).test(describe(mutants[at])));
  return sample(
    mutants,
    Number(count),
    new SeededRandom(Number(seed) * 100 + Object.keys(AREAS).indexOf(area)),
  );
}

function printUnreached(area: string, run: AreaRun): void {
  const unreached = run.unreached().map((index) => run.mutants[index]);
  console.log(`${area}: no test reaches ${unreached.length} of ${run.mutants.length} mutants`);
  if (!options.unreached) return;
  for (const [file, some] of Map.groupBy(unreached, ({ file }) => file)) {
    console.log(
      `unreached ${some.length} in ${file}: ${[...new Set(some.map(({ line }) => line))].join(" ")}`,
    );
  }
}

async function isCaught(run: AreaRun, index: number): Promise<boolean> {
  const { caughtBy, passed } = await run.judge(index, Number(options.seconds) * 1000);
  const mutant = describe(run.mutants[index]);
  if (caughtBy !== undefined) console.log(`caught ${mutant}\n    by ${caughtBy}`);
  else console.log(`SURVIVED ${mutant} (${passed.length} cases)`);
  return caughtBy !== undefined;
}

const tally = (catches: boolean[]) => `${catches.filter(Boolean).length} of ${catches.length} caught`;

killGroupsAtExit();
const copies = new TreeCopies(root);
const lanes = Number(options.lanes);
const catches: boolean[] = [];
for (const area of areas) {
  const run = new AreaRun(area, copies);
  await run.probe(lanes);
  printUnreached(area, run);
  const some = await inParallel(draw(area, run), (index) => isCaught(run, index), lanes);
  console.log(`${area}: ${tally(some)}`);
  catches.push(...some);
}
const percent = 100 * catches.filter(Boolean).length / catches.length;
console.log(`in all: ${tally(catches)}, ${percent.toFixed(1)} %`);
process.exitCode = percent >= WANTED_PERCENT ? 0 : 1;
