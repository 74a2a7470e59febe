// SPDX-License-Identifier: Apache-2.0
/** Runs one test file on Bun, without Java. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { findBun } from "../../packaging/tools.ts";
import { groups, killGroup } from "../harness/runner/process_groups.ts";
import { failedTestsOf } from "../harness/runner/summary.ts";

const [BUN, ...BUN_ARGS] = findBun();

export interface TestRun {
  readonly result: "passed" | "failed" | "timed out";
  readonly durationMs: number;
  readonly failedTests: string[];
}

export async function runTestFile(
  root: string,
  file: string,
  { timeoutMs, options }: { timeoutMs: number; options: readonly string[] },
): Promise<TestRun> {
  const startMs = performance.now();
  const child = spawn(BUN, [...BUN_ARGS, "test", "--timeout=120000", ...options, `./${file}`], {
    cwd: root,
    env: { ...process.env, NO_COLOR: "1", RMQ_INTEROP: "none", RMQ_EXECUTABLE: undefined },
    stdio: ["ignore", "ignore", "pipe"],
    detached: true,
  });
  const pid = child.pid!;
  groups.add(pid);
  let lastOutput = "";
  child.stderr.setEncoding("utf8").on("data", (text) => lastOutput = (lastOutput + text).slice(-100_000));
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = true;
    killGroup(pid);
  }, timeoutMs);
  child.once("exit", () => killGroup(pid));
  const [status] = await once(child, "close");
  clearTimeout(timer);
  groups.delete(pid);
  const ownResult = status === 0 ? "passed" : "failed";
  return {
    result: isLate ? "timed out" : ownResult,
    durationMs: performance.now() - startMs,
    failedTests: failedTestsOf(lastOutput),
  };
}
