// SPDX-License-Identifier: Apache-2.0
/** Reads the results that `deno test` and `bun test` print. */
import { EXPECTED_SKIPS, skipReasonOf } from "../../harness/skips.ts";
import { TEARDOWN_NAME } from "../../harness/teardown.ts";

export interface Counts {
  passed: number;
  failed: number;
  skipped: number;
}

export interface Outcome extends Counts {
  /** One name for each of the `skipped` tests that has none of the `EXPECTED_SKIPS` as its reason. */
  unexpectedSkips: string[];
}

const EXPECTED_REASONS: ReadonlySet<string | undefined> = new Set(Object.values(EXPECTED_SKIPS));
const UNNAMED = "a test that the runtime does not name, such as one in a skipped `describe`";

/** A result line of Deno, then of Bun. The group is the test's name. */
const PASSED = [/^ *(.*) \.\.\. ok \(.*\)$/gm, /^\(pass\) (.*?)(?: \[[\d.]+m?s\])?$/gm];
const FAILED = [/^ *(.*) \.\.\. FAILED \(.*\)$/gm, /^\(fail\) (.*?)(?: \[[\d.]+m?s\])?$/gm];
const SKIPPED = [/^ *(.*) \.\.\. ignored \(.*\)$/gm, /^\((?:skip|todo)\) (.*?)(?: \[[\d.]+m?s\])?$/gm];

/** The names of the failed tests, which Bun lists twice. */
export function failedTestsOf(output: string): string[] {
  return [...new Set(namesIn(output, FAILED))];
}

/** A process that prints no summary, or whose status is not 0, counts as at least one failure. */
export function readOutcome(output: string, status: number | null): Outcome {
  const counts = denoSummary(output) ?? bunSummary(output);
  if (counts === undefined) return { passed: 0, failed: 1, skipped: 0, unexpectedSkips: [] };
  if (status !== 0) counts.failed ||= 1;
  // After many tests, Bun lists the skipped ones a second time.
  const [results] = output.split(/^\d+ tests? skipped:$/m);
  counts.passed -= namesIn(results, PASSED).filter((name) => name.endsWith(TEARDOWN_NAME)).length;
  const skipped = namesIn(results, SKIPPED);
  const unexpectedSkips = skipped.filter((name) => !EXPECTED_REASONS.has(skipReasonOf(name)));
  for (let count = skipped.length; count < counts.skipped; count++) unexpectedSkips.push(UNNAMED);
  return { ...counts, unexpectedSkips };
}

function namesIn(output: string, patterns: readonly RegExp[]): string[] {
  return patterns.flatMap((pattern) => [...output.matchAll(pattern)].map(([, name]) => name));
}

/** `ok | 5 passed (3 steps) | 0 failed | 2 ignored (1 step) (131ms)`; tests in a `describe` are steps. */
function denoSummary(output: string): Counts | undefined {
  const line = output.match(/^(ok|FAILED) \| \d+ passed.*/gm)?.at(-1);
  if (line === undefined) return undefined;
  const count = (word: string) => {
    const [, tests = 0, steps = 0] = line.match(`(\\d+) ${word}(?: \\((\\d+) step)?`) ?? [];
    return Number(tests) + Number(steps);
  };
  return { passed: count("passed"), failed: count("failed"), skipped: count("ignored") };
}

/** The lines ` 5 pass`, ` 2 skip` and ` 4 fail`, followed by `Ran 11 tests across 3 files.` */
function bunSummary(output: string): Counts | undefined {
  if (!/^Ran \d+ tests? across /m.test(output)) return undefined;
  const count = (word: string) => parseInt(output.match(new RegExp(`^ *\\d+ ${word}$`, "gm"))?.at(-1) ?? "0");
  return { passed: count("pass"), failed: count("fail"), skipped: count("skip") + count("todo") };
}
