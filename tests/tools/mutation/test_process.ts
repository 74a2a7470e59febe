// SPDX-License-Identifier: Apache-2.0
/** Runs one test file on Bun, without Java. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { findBun } from "../../../packaging/tools.ts";
import { groups, killGroup } from "../runner/process_groups.ts";

const [BUN, ...BUN_ARGS] = findBun();
const MAX_OUTPUT_LENGTH = 20_000_000;
/** In a process of a few seconds, these threads cost more processor time than they save. */
const FEWER_THREADS = {
  BUN_JSC_useFTLJIT: "0",
  BUN_JSC_useConcurrentGC: "0",
  BUN_JSC_numberOfGCMarkers: "1",
};

export interface TestRun {
  readonly result: "passed" | "failed" | "timed out";
  readonly durationMs: number;
  readonly output: string;
}

export async function runTestFile(
  root: string,
  file: string,
  { timeoutMs, options }: { timeoutMs: number; options: readonly string[] },
): Promise<TestRun> {
  const startMs = performance.now();
  // A test that is killed, or fails, may leave its files.
  const scratch = mkdtempSync(join(tmpdir(), "rmq-"));
  const child = spawn(BUN, [...BUN_ARGS, "test", "--timeout=120000", ...options, `./${file}`], {
    cwd: root,
    env: {
      ...process.env,
      ...FEWER_THREADS,
      TMPDIR: scratch,
      NO_COLOR: "1",
      RMQ_INTEROP: "none",
      RMQ_EXECUTABLE: undefined,
    },
    stdio: ["ignore", "ignore", "pipe"],
    detached: true,
  });
  const pid = child.pid!;
  groups.add(pid);
  let output = "";
  child.stderr.setEncoding("utf8").on("data", (text) => {
    if (output.length < MAX_OUTPUT_LENGTH) output += text;
  });
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = true;
    killGroup(pid);
  }, timeoutMs);
  child.once("exit", () => killGroup(pid));
  const [status] = await once(child, "close");
  clearTimeout(timer);
  groups.delete(pid);
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
  const ownResult = status === 0 ? "passed" : "failed";
  return {
    result: isLate ? "timed out" : ownResult,
    durationMs: performance.now() - startMs,
    output,
  };
}
