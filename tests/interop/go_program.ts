// SPDX-License-Identifier: Apache-2.0
/** Builds the test programs that are written in Go. */
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { notAllInterop } from "../harness/skips.ts";
import { runToEnd } from "../harness/processes/child.ts";
import type { Workspace } from "../harness/processes/servers.ts";

/** Why tests of the module in `source` are skipped, if so. Fetches its dependencies. */
export function whyNoGo(source: string): string | undefined {
  if (notAllInterop) return notAllInterop;
  if (spawnSync("go", ["version"]).status !== 0) return "go is not installed";
  const { status, stderr } = spawnSync("go", ["mod", "download"], { cwd: source, encoding: "utf8" });
  return status === 0 ? undefined : `the Go modules cannot be fetched: ${stderr.split("\n")[0]}`;
}

/** @returns the path of the executable */
export async function buildGo(source: string, workspace: Workspace): Promise<string> {
  const program = join(workspace.path, "client");
  // No optimization, debug data or cgo: a new machine also has to compile the standard library.
  const build = ["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o", program, "."];
  await runToEnd("go", build, { name: "go", cwd: source, env: { CGO_ENABLED: "0" } });
  return program;
}
