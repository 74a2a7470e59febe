// SPDX-License-Identifier: Apache-2.0
/** Runs one test file on Bun, without Java. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { findBun } from "../../packaging/tools.ts";
import { failedTestsOf } from "../harness/runner/summary.ts";

const [BUN, ...BUN_ARGS] = findBun();
/** Each run is a process group, so that its servers end with it. */
const groups = new Set<number>();

export interface TestRun {
  readonly result: "passed" | "failed" | "timed out";
  readonly durationMs: number;
  readonly failedTests: string[];
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // The group is already empty.
  }
}

export function endRunsAtExit(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => process.exit(1));
  process.on("exit", () => groups.forEach(killGroup));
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

/** Works through `items` in `count` lanes, each one item at a time. */
export async function inLanes<T>(
  count: number,
  items: readonly T[],
  work: (item: T, lane: number) => Promise<void>,
): Promise<void> {
  const remaining = items.values();
  await Promise.all(Array.from({ length: count }, async (_, lane) => {
    for (const item of remaining) await work(item, lane);
  }));
}
