// SPDX-License-Identifier: Apache-2.0
/** Reads the summaries that `deno test` and `bun test` print. */

export interface Counts {
  passed: number;
  failed: number;
  skipped: number;
}

/** A process that prints no summary, or whose status is not 0, counts as at least one failure. */
export function countTests(output: string, status: number | null): Counts {
  const counts = denoSummary(output) ?? bunSummary(output) ?? { passed: 0, failed: 1, skipped: 0 };
  if (status !== 0) counts.failed ||= 1;
  return counts;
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
