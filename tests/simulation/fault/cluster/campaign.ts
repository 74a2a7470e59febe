// SPDX-License-Identifier: Apache-2.0
/** `deno task test:cluster --minutes 30 --cores 2`: runs new seeds. Each core stops at its first failure. */
import { randomInt } from "node:crypto";
import process from "node:process";
import { parseArgs } from "node:util";
import { simulate } from "./child.ts";

/** Keeps the seeds of the cores apart. */
const SEEDS_PER_CORE = 1_000_000;

const { values: { minutes, cores, ...given } } = parseArgs({
  options: {
    minutes: { type: "string", default: "10" },
    cores: { type: "string", default: "1" },
    features: { type: "string" },
  },
});
if (!(Number(minutes) > 0 && Number(cores) >= 1)) {
  throw new Error("--minutes and --cores take positive numbers");
}

const firstSeed = randomInt(SEEDS_PER_CORE, 1000 * SEEDS_PER_CORE);
let passedCount = 0;
const totals: Record<string, number> = {};

function addCounts(line: string): void {
  const { digest: _, ...counts }: Record<string, number> = JSON.parse(line.slice(line.indexOf("{")));
  for (const [name, count] of Object.entries(counts)) totals[name] = (totals[name] ?? 0) + count;
}

async function runCore(index: number): Promise<boolean> {
  const seed = firstSeed + index * SEEDS_PER_CORE;
  const options = { ...given, seed, count: SEEDS_PER_CORE, seconds: Number(minutes) * 60 };
  const { isPassed } = await simulate(options, (line) => {
    if (!/^seed \d+ passes/.test(line)) return console.log(line);
    addCounts(line);
    if (++passedCount % 100 === 0) console.log(`${passedCount} seeds have passed`);
  });
  return isPassed;
}

console.log(`running seeds from ${firstSeed} for ${minutes} minutes`);
const outcomes = await Promise.all(Array.from({ length: Number(cores) }, (_, index) => runCore(index)));
for (const name of Object.keys(totals).sort()) console.log(`${String(totals[name]).padStart(12)} ${name}`);
console.log(`${passedCount} seeds passed, ${outcomes.filter((isPassed) => !isPassed).length} failed`);
process.exitCode = outcomes.every(Boolean) ? 0 : 1;
