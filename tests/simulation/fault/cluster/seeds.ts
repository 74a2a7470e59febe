// SPDX-License-Identifier: Apache-2.0
/** Runs seeds one after the other, and prints one line for each, or the shrunk story of a failure. */
import { parseArgs } from "node:util";
import { DEFECTS } from "./defects.ts";
import { type Plan, planOf, shrink } from "./plan.ts";
import { type Result, runPlan, watchErrors } from "./run.ts";

const OPTIONS = {
  /** The first seed. */
  seed: { type: "string", default: "1" },
  count: { type: "string", default: "1" },
  /** Starts no further seed after this time. */
  seconds: { type: "string", default: "Infinity" },
  /** Names separated by commas, in place of the seed's own choice. */
  features: { type: "string" },
  /** Names separated by commas, besides the seed's own choice. */
  with: { type: "string" },
  /** Plants this defect of `defects.ts`. */
  defect: { type: "string" },
  /** Names separated by semicolons. Plants each in turn, and runs seeds with its features until one breaks its rule. */
  expose: { type: "string" },
  /** Prints the story of each seed, with the logs of all processes. */
  logs: { type: "boolean", default: false },
  /** What follows a failure: `shrink` prints its shortest story, `tell` its story, and `go-on` also the next seed. */
  failure: { type: "string", default: "shrink" },
} as const;

/** @returns the exit status */
export async function runSeeds(args: string[], realNow: () => number): Promise<number> {
  const { values } = parseArgs({ args, options: OPTIONS });
  const endMs = realNow() + Number(values.seconds) * 1000;
  const first = Number(values.seed);
  let status = 0;
  if (values.defect !== undefined) defectOf(values.defect).plant();
  await watchErrors(values.logs);
  if (values.expose !== undefined) {
    for (const name of values.expose.split(";")) {
      console.log(`${name}: ${await expose(name, first, Number(values.count))}`);
    }
    return status;
  }
  for (let seed = first; seed < first + Number(values.count) && realNow() < endMs; seed++) {
    const plan = planOf(seed, values.features?.split(","), values.with?.split(","));
    const result = await runPlan(plan);
    const { violation, counts, digest } = result;
    if (violation === undefined) {
      if (values.logs) console.log(result.story.join("\n"));
      console.log(`seed ${seed} passes: ${JSON.stringify({ ...counts, digest })}`);
      continue;
    }
    status = 1;
    console.log(`seed ${seed} breaks the rule "${violation.rule}": ${violation.text}`);
    if (values.failure === "go-on") {
      console.log(describe(plan, result));
      continue;
    }
    const breaksRule = async (plan: Plan) => (await runPlan(plan)).violation?.rule === violation.rule;
    const shown = values.failure === "tell" ? plan : await shrink(plan, breaksRule);
    console.log(describe(shown, shown === plan ? result : await runPlan(shown)));
    break;
  }
  return status;
}

function defectOf(name: string): typeof DEFECTS[number] {
  const defect = DEFECTS.find((one) => one.name === name);
  if (defect === undefined) throw new Error(`unknown defect "${name}"`);
  return defect;
}

/** @returns the outcome in words */
async function expose(name: string, firstSeed: number, count: number): Promise<string> {
  const { plant, features, rule } = defectOf(name);
  const repair = plant();
  try {
    for (let seed = firstSeed; seed < firstSeed + count; seed++) {
      const { violation } = await runPlan(planOf(seed, features.split(",")));
      if (violation?.rule === rule) return `exposed by seed ${seed}: ${violation.text.split("\n")[0]}`;
    }
    return `no seed breaks the rule "${rule}"`;
  } finally {
    repair();
  }
}

function describe({ features }: Plan, { story, violation }: Result): string {
  const lines = [...story, ...violation?.history ?? []].sort((a, b) => parseFloat(a) - parseFloat(b));
  return [`with ${features.map(({ name }) => name).join(", ")}:`, ...lines, violation?.text].join("\n");
}
