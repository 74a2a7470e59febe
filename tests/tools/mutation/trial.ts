// SPDX-License-Identifier: Apache-2.0
/** Decides whether some test cases notice a mutant. A busy machine or a flaky test must not count as noticing. */
import { failedTestsOf } from "../runner/summary.ts";
import type { Case } from "./reach.ts";
import type { TestRun } from "./test_process.ts";

export type RunCases = (cases: readonly Case[], source: "mutated" | "original") => Promise<TestRun>;

/** @returns what noticed: it failed or hung twice with the mutant, and passed without it in between */
export async function noticedBy(cases: readonly Case[], run: RunCases): Promise<string | undefined> {
  const first = await run(cases, "mutated");
  if (first.result === "passed") return undefined;
  const [failedName] = failedTestsOf(first.output);
  const failed = cases.filter(({ name }) => name === failedName);
  // The failed case alone is quicker, but it may need the cases before it.
  for (const some of failed.length > 0 && failed.length < cases.length ? [failed, cases] : [cases]) {
    if ((await run(some, "original")).result !== "passed") continue;
    const second = await run(some, "mutated");
    if (second.result !== "passed") return failedTestsOf(second.output)[0] ?? second.result;
  }
  return undefined;
}
