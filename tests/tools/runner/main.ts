// SPDX-License-Identifier: Apache-2.0
/**
 * The test runner: `main.ts [--bun] [--core | --second-runtime | --quick] [--strict] [FILE or FOLDER]…`. The runtimes'
 * own runners give each file a core, although the slow files mostly wait. This one overlaps them in several processes.
 * `--core` runs the files of `core.ts`, unless others are named. With `--strict`, a skip that `../../harness/skips.ts` does not
 * expect is a failure.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { apacheMissing } from "../../harness/processes/apache.ts";
import { isLongRun } from "../../harness/skips.ts";
import { compileDriver } from "../../interop/driver.ts";
import { WHAT_ALL_ADDS } from "./core.ts";
import { findJobs, type Job, type Scope } from "./plan.ts";
import { groups, killGroup, killGroupsAtExit } from "./process_groups.ts";
import { measureIdleCores, schedule } from "./schedule.ts";
import { type Counts, failedTestsOf, type Outcome, readOutcome } from "./summary.ts";
import { bunPath, DENO_OPTIONS } from "../../harness/runtime.ts";

const JOB_TIMEOUT_MS = (isLongRun ? 180 : 25) * 60_000;
/** More failures than this are no accident of timing. */
const MAX_FAILED_JOBS_TO_RETRY = 4;
/** Most test files end before Bun's last compiler and its parallel collector pay off: a fifth less CPU time. */
const SHORT_LIVED = { BUN_JSC_useFTLJIT: "0", BUN_JSC_useConcurrentGC: "0", BUN_JSC_numberOfGCMarkers: "1" };
/** The files whose Java tests run with RMQ_INTEROP=smoke. */
const SMOKE = /^tests\/interop\/(clients|kinds|transactions)_test\.ts$/;

const { values: options, positionals } = parseArgs({
  options: {
    bun: { type: "boolean" },
    core: { type: "boolean" },
    "second-runtime": { type: "boolean" },
    quick: { type: "boolean" },
    strict: { type: "boolean" },
  },
  allowPositionals: true,
});
const defaultLevel = positionals.length > 0 ? "" : "smoke";
const scope = scopeOf();
const interop = scope === "core" || scope === "quick" ? "none" : process.env.RMQ_INTEROP ?? defaultLevel;
const [runtime, ...testArgs] = options.bun
  ? [bunPath(), "test", "--timeout=120000"]
  : [process.execPath, "test", ...DENO_OPTIONS, "--no-check", "--preload=./tests/harness/uncaught.ts"];
const finished = new Set<Job>();
/** The tests that failed in the last try of a job that had failures. */
const failedTests = new Map<Job, string[]>();

function scopeOf(): Scope {
  if (options.quick) return "quick";
  if (options["second-runtime"]) return "secondRuntime";
  return options.core && positionals.length === 0 ? "core" : "all";
}

function fileArgs({ files }: Job): string[] {
  const paths = files.map((file) => `./${file}`);
  return options.bun || paths.length === 1 ? paths : ["./tests/tools/runner/together.ts", "--", ...paths];
}

function nameOf({ files }: Job): string {
  return files.length > 1 ? `${files[0]} and ${files.length - 1} more` : files[0];
}

function withFailedTests(job: Job): string {
  return [nameOf(job), ...failedTests.get(job)?.slice(0, 5) ?? []].join(" | ");
}

function fileCountOf(some: Iterable<Job>): number {
  return [...some].reduce((count, { files }) => count + files.length, 0);
}

function describe({ passed, failed, skipped }: Counts): string {
  return `${passed} passed, ${failed} failed, ${skipped} skipped`;
}

function timeSince(startMs: number): string {
  return `${((performance.now() - startMs) / 1000).toFixed(1)} s`;
}

/** Prints one line for the job, after its whole output if it failed. */
async function runJob(job: Job): Promise<Outcome> {
  const startMs = performance.now();
  const level = interop === "smoke" && !SMOKE.test(job.files[0]) ? "none" : interop;
  const tuning = job.kind === "interop" || job.kind === "simulation" ? {} : SHORT_LIVED;
  const child = spawn(runtime, [...testArgs, ...fileArgs(job)], {
    env: { ...tuning, ...process.env, NO_COLOR: "1", RMQ_INTEROP: level },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  const pid = child.pid!;
  groups.add(pid);
  let output = "";
  for (const pipe of [child.stdout, child.stderr]) {
    pipe.setEncoding("utf8").on("data", (text) => output += text);
  }
  const timer = setTimeout(() => {
    output += `\nkilled after ${JOB_TIMEOUT_MS} ms`;
    killGroup(pid);
  }, JOB_TIMEOUT_MS);
  child.once("exit", () => killGroup(pid));
  const [status] = await once(child, "close");
  clearTimeout(timer);
  groups.delete(pid);
  const outcome = readOutcome(output, status);
  if (outcome.failed > 0) {
    console.log(output);
    failedTests.set(job, failedTestsOf(output));
  }
  const verdict = outcome.failed > 0 ? "FAILED" : "ok";
  const progress = `${fileCountOf(finished.add(job))}/${fileCountOf(jobs)} files`;
  console.log(`${verdict} ${nameOf(job)}: ${describe(outcome)} (${timeSince(startMs)}) [${progress}]`);
  return outcome;
}

/** Downloads and compiles once what the first test files would otherwise each prepare. */
async function prepareJava(): Promise<void> {
  await Promise.all((["5.5.0", "5.4.0", "4.9.7"] as const).map(async (version) => {
    const reason = await apacheMissing(version);
    if (reason) console.log(`tests that need Apache RocketMQ ${version} are skipped: ${reason}`);
    else await compileDriver(version);
  }));
}

function usageError(message: string): never {
  console.error(message);
  process.exit(2);
}

killGroupsAtExit();

const paths = positionals.length > 0 ? positionals : ["tests"];
for (const path of paths) if (!existsSync(path)) usageError(`no such file or folder: ${path}`);
const cores = Number(process.env.RMQ_TEST_CORES) || Math.min(availableParallelism(), 8);
const jobs = findJobs(paths, { scope, scopesHooks: options.bun === true });
if (jobs.length === 0) usageError(`no *_test.ts files to run in ${paths.join(", ")}`);
if (scope === "core") {
  console.log(
    `Running the ${fileCountOf(jobs)} core test files, which takes about two minutes on two cores.`,
  );
}
if (interop !== "none" && jobs.some((job) => job.kind === "interop")) await prepareJava();

const results = new Map<Job, Outcome>();
const failedJobs = () => jobs.filter((job) => results.get(job)!.failed > 0);

/**
 * Foreign programs have timeouts, which a busy machine can exceed, and a download that fails shows as a skip.
 * A test of our own code alone gets no second try.
 */
function needsRetry(job: Job): boolean {
  const { failed, unexpectedSkips } = results.get(job)!;
  return job.hasForeignPrograms && (failed > 0 || (options.strict === true && unexpectedSkips.length > 0));
}

// RMQ_TEST_CORES is a limit, so idle cores beyond it get no job.
const idleCores = process.env.RMQ_TEST_CORES ? undefined : measureIdleCores;
await schedule(jobs, cores, async (job) => void results.set(job, await runJob(job)), idleCores);

const mayRetry = jobs.length > 1 && failedJobs().length <= MAX_FAILED_JOBS_TO_RETRY &&
  failedJobs().every(needsRetry);
const retriedJobs = mayRetry ? jobs.filter(needsRetry) : [];
for (const job of retriedJobs) {
  console.log(`retrying alone: ${nameOf(job)}`);
  results.set(job, await runJob(job));
}

const sum = (key: keyof Counts) => [...results.values()].reduce((total, counts) => total + counts[key], 0);
const total = { passed: sum("passed"), failed: sum("failed"), skipped: sum("skipped") };
const unexpectedSkips = jobs.flatMap((job) =>
  results.get(job)!.unexpectedSkips.map((name) => `  ${nameOf(job)}: ${name}`)
);
console.log();
if (unexpectedSkips.length > 0) {
  console.log(`UNEXPECTED SKIPS, which fail in CI (tests/harness/skips.ts):\n${unexpectedSkips.join("\n")}`);
  if (options.strict) {
    total.failed += unexpectedSkips.length;
    total.skipped -= unexpectedSkips.length;
  }
}
if (scope === "core") console.log(WHAT_ALL_ADDS);
for (const job of retriedJobs) console.log(`RETRIED ${withFailedTests(job)}`);
for (const job of failedJobs()) console.log(`FAILED ${withFailedTests(job)}`);
console.log(`${describe(total)}, ${retriedJobs.length} retried (${timeSince(0)})`);
process.exit(total.failed === 0 ? 0 : 1);
