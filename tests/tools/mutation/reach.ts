// SPDX-License-Identifier: Apache-2.0
/** Which test cases reach which mutants, and which of them to run for one. Workers and child processes don't count. */
import { basename, dirname } from "node:path";
import type { Mutant } from "./mutants.ts";

interface Work {
  cpuMs: number;
  /** Indexes of mutants. */
  reached: number[];
}

export interface Case extends Work {
  readonly name: string;
  readonly durationMs: number;
}

export interface Reach {
  readonly test: string;
  /** Changes with the text of the test file. */
  readonly version: string;
  /** Loading, and hooks that run between the cases. */
  readonly setup: Work;
  /** The cases that passed. */
  readonly cases: Case[];
}

/** Cases of one file that run in one process. */
export interface Selection {
  readonly reach: Reach;
  readonly cases: readonly Case[];
}

/** Reads the output of a test file that ran with `probe.ts`. */
export function parseReach(output: string): Pick<Reach, "setup" | "cases"> {
  const setup: Work = { cpuMs: 0, reached: [] };
  const cases: Case[] = [];
  let last: Work = { cpuMs: 0, reached: [] };
  for (const line of output.split("\n")) {
    const [, kind, cpuMs, reached] = /^\((setup|case)\) (\d+) (\[[\d,]*\])$/.exec(line) ?? [];
    const [, name, durationMs = 0] = /^\(pass\) (.*?)(?: \[([\d.]+)ms\])?$/.exec(line) ?? [];
    if (kind === "setup") {
      setup.cpuMs += Number(cpuMs);
      setup.reached = [...new Set([...setup.reached, ...JSON.parse(reached)])];
    } else if (kind === "case") last = { cpuMs: Number(cpuMs), reached: JSON.parse(reached) };
    else if (name !== undefined) cases.push({ name, durationMs: Number(durationMs), ...last });
  }
  return { setup, cases };
}

function casesThatReach({ setup, cases }: Reach, mutants: readonly Mutant[], index: number): Case[] {
  if (!setup.reached.includes(index)) return cases.filter(({ reached }) => reached.includes(index));
  // Any case may depend on a constant or a shared server. Those that use the same source file are the likeliest.
  const users = cases.filter(({ reached }) => reached.some((at) => mutants[at].file === mutants[index].file));
  return users.length > 0 ? users : cases;
}

/** Waiting is cheaper than computing, but not free. */
const costMs = ({ cpuMs, durationMs }: Case) => Math.max(cpuMs, durationMs / 4);

/** `tests/unit/` mirrors `src/`, so a test is near if it shares folders or the name with the source. */
function nearness(source: string, test: string): number {
  const testWords = test.replace(/_test\.ts$/, "").split("/");
  return [...dirname(source).split("/"), basename(source, ".ts")].filter((word) => testWords.includes(word))
    .length;
}

/** The nearest and quickest cases that reach a mutant and fit the budget; the first one fits any budget. */
export function select(
  reaches: readonly Reach[],
  mutants: readonly Mutant[],
  index: number,
  budgetMs: number,
): Selection[] {
  const candidates = reaches.flatMap((reach) => {
    const cases = casesThatReach(reach, mutants, index).toSorted((a, b) => costMs(a) - costMs(b));
    const weight = 3 ** nearness(mutants[index].file, reach.test);
    // A file's first cases bear the cost of its start, and its hundredth says little that the others have not.
    let sumMs = 0;
    const startMs = reach.setup.cpuMs / Math.sqrt(cases.length);
    return cases.map((one) => ({ reach, one, rank: (startMs + (sumMs += costMs(one))) / weight }));
  });
  const chosen = new Map<Reach, Case[]>();
  let spentMs = 0;
  for (const { reach, one } of candidates.sort((a, b) => a.rank - b.rank)) {
    const moreMs = costMs(one) + (chosen.has(reach) ? 0 : reach.setup.cpuMs);
    if (chosen.size > 0 && spentMs + moreMs > budgetMs) continue;
    spentMs += moreMs;
    chosen.set(reach, [...chosen.get(reach) ?? [], one]);
  }
  return [...chosen].map(([reach, cases]) => ({ reach, cases }));
}
