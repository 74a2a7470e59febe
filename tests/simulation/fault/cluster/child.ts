// SPDX-License-Identifier: Apache-2.0
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { IdleCounts } from "./idle.ts";
import { RUN_ARGS } from "../../../harness/runtime.ts";

function argumentsToRun(file: string): string[] {
  return [...RUN_ARGS, fileURLToPath(new URL(file, import.meta.url))];
}

/** Runs the simulation in a process of its own, because it replaces parts of the runtime. */
export async function simulate(
  options: Record<string, string | number>,
  onLine: (line: string) => void = () => {},
): Promise<{ isPassed: boolean; lines: string[] }> {
  const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const child = spawn(process.execPath, [...argumentsToRun("main.ts"), ...args], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const closed = once(child, "close");
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line);
    onLine(line);
  }
  const [status] = await closed;
  return { isPassed: status === 0, lines };
}

/** Runs a cluster with these features and without clients. @returns what each server does in a minute */
export async function simulateIdleMinute(...features: string[]): Promise<Record<string, IdleCounts>> {
  const { stdout } = await promisify(execFile)(process.execPath, [
    ...argumentsToRun("idle_main.ts"),
    ...features,
  ]);
  return JSON.parse(stdout);
}
