// SPDX-License-Identifier: Apache-2.0
/** How to start a script of this project on the runtime that runs the tests. */
import { execFileSync } from "node:child_process";
import process from "node:process";

const BUN = "bun@1.4.5";

/** Deno would otherwise check every installed package again, which takes as long as the rest of a start. */
export const DENO_OPTIONS = ["-A", "--node-modules-dir=manual"];

/** The arguments of `process.execPath` that precede a script. */
export const RUN_ARGS = "Deno" in globalThis ? ["run", ...DENO_OPTIONS] : ["run"];

/** The command that precedes a script. */
export const RUNTIME = [process.execPath, ...RUN_ARGS];

export function bunPath(): string {
  return execFileSync("npx", ["-y", BUN, "--print", "process.execPath"], { encoding: "utf8" }).trim();
}
