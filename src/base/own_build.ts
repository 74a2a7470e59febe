// SPDX-License-Identifier: Apache-2.0
/** The version and commit of the running program. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type Build, VERSION } from "./version.ts";

/** The commit that the source in `root` has checked out. A repository that only contains `root` does not count. */
export function commitAt(root: URL): string | undefined {
  const repository = root.protocol === "file:" ? fileURLToPath(new URL(".git", root)) : undefined;
  if (repository === undefined || !existsSync(repository)) return undefined;
  const args = [`--git-dir=${repository}`, "rev-parse", "--short=12", "HEAD"];
  const { status, stdout } = spawnSync("git", args, { encoding: "utf8" });
  return status === 0 ? stdout.trim() : undefined;
}

// Builds define the variable, as empty if they know no commit. A bundler replaces it only on the global `process`.
const commit = process.env.RMQ_BUILD_COMMIT ?? commitAt(new URL("../../", import.meta.url));

export const OWN_BUILD: Build = { version: VERSION, commit: commit || undefined };
