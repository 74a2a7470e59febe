// SPDX-License-Identifier: Apache-2.0
/**
 * `deno task test:coverage [--lanes N] [FILE or FOLDER]…`: runs each test file alone on Bun, records the lines that it
 * runs, and prints the share per folder of `src/`. Named files add to the records of the same sources.
 * `dist/lcov.info` has every line, for editors and `genhtml`.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { root } from "../../../packaging/tools.ts";
import { inParallel } from "../../../src/base/loop/in_parallel.ts";
import { killGroupsAtExit } from "../runner/process_groups.ts";
import { findJobs } from "../runner/plan.ts";
import { CoverageRecords, mergedLines, parseLcov, sourceFilesIn } from "./coverage.ts";
import { runTestFile } from "./test_process.ts";

const TIMEOUT_MS = 10 * 60_000;
/** These need Java, or measure. */
const LEFT_OUT = /^tests\/(interop|system\/examples|bench)\//;

const { values: options, positionals } = parseArgs({
  options: { lanes: { type: "string", default: String(2 * availableParallelism()) } },
  allowPositionals: true,
});
const records = new CoverageRecords(root);

async function record(test: string): Promise<boolean> {
  const directory = mkdtempSync(join(tmpdir(), "rmq-coverage-"));
  try {
    const { result, durationMs } = await runTestFile(root, test, {
      timeoutMs: TIMEOUT_MS,
      options: ["--coverage", "--coverage-reporter=lcov", `--coverage-dir=${directory}`],
    });
    console.log(`${result} ${test} (${(durationMs / 1000).toFixed(1)} s)`);
    const lcov = join(directory, "lcov.info");
    if (result !== "passed") return false;
    if (existsSync(lcov)) records.save({ test, durationMs, ...parseLcov(readFileSync(lcov, "utf8")) });
    return true;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function report(): void {
  const files = mergedLines(records.all());
  const lcov = [...files].map(([file, lines]) => {
    const rows = [...lines].sort(([a], [b]) => a - b).map(([line, hasRun]) =>
      `DA:${line},${Number(hasRun)}\n`
    );
    return `SF:${file}\n${rows.join("")}end_of_record\n`;
  });
  writeFileSync(join(root, "dist/lcov.info"), lcov.join(""));
  const folders = Map.groupBy(sourceFilesIn(root, "src"), (file) => file.split("/")[1]);
  for (const [folder, sources] of folders) {
    const lines = sources.flatMap((file) => [...files.get(file)?.values() ?? []]);
    const percent = 100 * lines.filter(Boolean).length / Math.max(1, lines.length);
    const unloadedCount = sources.filter((file) => !files.has(file)).length;
    console.log(
      `${folder.padEnd(14)}${percent.toFixed(1).padStart(6)} % of ${lines.length} lines` +
        (unloadedCount > 0
          ? `; no test loads ${unloadedCount} more files, such as those with only types`
          : ""),
    );
  }
}

killGroupsAtExit();
const tests = findJobs(positionals.length > 0 ? positionals : ["tests"], { scope: "all", scopesHooks: true })
  .flatMap(({ files }) => files).filter((file) => !LEFT_OUT.test(file));
const passes = await inParallel(tests, record, Number(options.lanes));
const failed = tests.filter((_, at) => !passes[at]);
report();
for (const test of failed) console.log(`not recorded, because it failed: ${test}`);
process.exitCode = failed.length === 0 ? 0 : 1;
