// SPDX-License-Identifier: Apache-2.0
/** `deno task test:mutants`: plants defects one at a time in a copy of the tree, and runs the tests that reach each. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { root } from "../../packaging/tools.ts";
import { inParallel } from "../../src/base/loop/in_parallel.ts";
import { killGroupsAtExit } from "../harness/runner/process_groups.ts";
import { SeededRandom } from "../harness/seeded_random.ts";
import { CoverageRecords } from "./coverage.ts";
import { AREAS, describe, type Mutant, mutated, sample } from "./mutants.ts";
import { runTestFile } from "./test_process.ts";

const WANTED_PERCENT = 90;
const HELP = `deno task test:mutants [options]

Needs the records of deno task test:coverage. Fails if tests catch less than ${WANTED_PERCENT} % of the mutants.

  --seed N       Decides the sample (1)
  --count N      Mutants per area (25)
  --areas LIST   Some of ${Object.keys(AREAS).join(",")}
  --only TEXT    Of the sample, only the mutants whose line in the output matches this pattern
  --seconds N    A mutant survives once the nearest tests have passed for this long (60)
  --lanes N      Mutants at a time (twice the cores)`;

const { values: options } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    count: { type: "string", default: "25" },
    areas: { type: "string", default: Object.keys(AREAS).join() },
    only: { type: "string", default: "" },
    seconds: { type: "string", default: "60" },
    lanes: { type: "string", default: String(2 * availableParallelism()) },
    help: { type: "boolean", short: "h" },
  },
});
const areas = options.areas.split(",");
if (options.help || !areas.every((area) => Object.hasOwn(AREAS, area))) {
  console.log(HELP);
  process.exit(options.help ? 0 : 2);
}

interface Trial {
  readonly area: string;
  readonly mutant: Mutant;
  /** The test files that run its lines. */
  readonly tests: { readonly test: string; readonly durationMs: number }[];
  isCaught: boolean;
}

async function drawTrials(): Promise<Trial[]> {
  const trials: Trial[] = [];
  for (const area of areas) {
    const random = new SeededRandom(Number(options.seed) * 100 + Object.keys(AREAS).indexOf(area));
    for (const mutant of await sample(root, AREAS[area], Number(options.count), random)) {
      if (RegExp(options.only).test(describe(mutant))) {
        trials.push({ area, mutant, tests: [], isCaught: false });
      }
    }
  }
  return trials;
}

/** @returns how many test files have a record */
function findTests(trials: readonly Trial[]): number {
  let recordCount = 0;
  for (const { test, durationMs, run, notRun } of new CoverageRecords(root).all()) {
    recordCount++;
    for (const { mutant: { file, firstLine, lastLine }, tests } of trials) {
      if (run[file] === undefined) continue;
      // A line that only continues an expression has no record of its own.
      const from = Math.max(...[...run[file], ...notRun[file]].filter((line) => line <= firstLine));
      if (run[file].some((line) => line >= from && line <= lastLine)) tests.push({ test, durationMs });
    }
  }
  return recordCount;
}

/** `tests/` mirrors `src/`, so a quick test that shares folders or the name with the source is tried first. */
function nearestFirst({ mutant: { file }, tests }: Trial): Trial["tests"] {
  const words = [...dirname(file).split("/"), basename(file, ".ts")];
  const cost = ({ test, durationMs }: Trial["tests"][number]) => {
    const testWords = test.replace(/_test\.ts$/, "").split("/");
    return durationMs / 4 ** words.filter((word) => testWords.includes(word)).length;
  };
  return tests.toSorted((a, b) => cost(a) - cost(b));
}

function copyTree(): string {
  const copy = mkdtempSync(join(tmpdir(), "rmq-mutants-"));
  process.on("exit", () => rmSync(copy, { recursive: true, force: true }));
  for (const name of readdirSync(root)) {
    if (["node_modules", ".git"].includes(name)) symlinkSync(join(root, name), join(copy, name));
    else if (!["dist", "data"].includes(name)) {
      cpSync(join(root, name), join(copy, name), { recursive: true });
    }
  }
  return copy;
}

/** @returns the test that noticed. A test that hangs has noticed too. */
async function firstToNotice(trial: Trial, copy: string): Promise<string | undefined> {
  let spentMs = 0;
  for (const { test, durationMs } of nearestFirst(trial)) {
    if (spentMs > Number(options.seconds) * 1000) break;
    const run = await runTestFile(copy, test, { timeoutMs: 3 * durationMs + 20_000, options: ["--bail"] });
    if (run.result !== "passed") return `${test}: ${run.failedTests[0] ?? run.result}`;
    spentMs += run.durationMs;
  }
  return undefined;
}

async function judge(trial: Trial, copy: string): Promise<void> {
  const { mutant, tests } = trial;
  const path = join(copy, mutant.file);
  const source = readFileSync(path, "utf8");
  writeFileSync(path, mutated(source, mutant));
  const noticed = await firstToNotice(trial, copy);
  writeFileSync(path, source);
  trial.isCaught = noticed !== undefined;
  if (trial.isCaught) console.log(`caught ${describe(mutant)}\n    by ${noticed}`);
  else console.log(`SURVIVED ${describe(mutant)}\n    ${tests.length} test files run this line`);
}

const caughtCount = (trials: readonly Trial[]) => trials.filter(({ isCaught }) => isCaught).length;

killGroupsAtExit();
const trials = await drawTrials();
if (findTests(trials) === 0) {
  console.error("these sources have no records of coverage; run deno task test:coverage first");
  process.exit(2);
}
const freeCopies: string[] = [];
await inParallel(trials, async (trial) => {
  const copy = freeCopies.pop() ?? copyTree();
  await judge(trial, copy);
  freeCopies.push(copy);
}, Number(options.lanes));
for (const [area, some] of Map.groupBy(trials, ({ area }) => area)) {
  console.log(`${area}: ${caughtCount(some)} of ${some.length} caught`);
}
const percent = 100 * caughtCount(trials) / trials.length;
console.log(
  `seed ${options.seed}: ${caughtCount(trials)} of ${trials.length} caught, ${percent.toFixed(1)} %`,
);
process.exitCode = percent >= WANTED_PERCENT ? 0 : 1;
