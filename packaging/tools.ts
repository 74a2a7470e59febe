// SPDX-License-Identifier: Apache-2.0
/** Finds and runs the programs that builds need. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { commitAt } from "../src/base/own_build.ts";

/** The versions that the project is tested with. */
export const BUN_VERSION = "1.4.5";
const DENO_VERSION = "2.9.6";

const NPX = ["npx", "--yes"];
export const TSC = [...NPX, "--package=typescript@7.1.2", "tsc"];

export const root = fileURLToPath(new URL("..", import.meta.url));

/**
 * - Bytecode halves the startup time.
 * - Source maps keep file names and lines in logged stack traces.
 * - Without splitting, Bun wraps every module that the servers share with a lazily imported one.
 * - A server must not load a stray .env or bunfig.toml from its working directory.
 * - Minifying would save no time and lose the function names.
 */
export const BUN_COMPILE = [
  "build",
  "--compile",
  "--bytecode",
  "--format=esm",
  "--sourcemap=inline",
  "--splitting",
  "--no-compile-autoload-dotenv",
  "--no-compile-autoload-bunfig",
];

/** The commit that a build reports, with `-dirty` after uncommitted changes. Empty outside a git clone. */
export function buildCommit(): string {
  if (process.env.RMQ_BUILD_COMMIT !== undefined) return process.env.RMQ_BUILD_COMMIT;
  const commit = commitAt(new URL("..", import.meta.url));
  if (commit === undefined) return "";
  const changes = spawnSync("git", ["status", "--porcelain", "--untracked-files=no"], { cwd: root }).stdout;
  return changes.length > 0 ? `${commit}-dirty` : commit;
}

/** The option that makes Bun write the commit into what it builds. */
export function bunCommitOption(): string {
  return `--define=process.env.RMQ_BUILD_COMMIT=${JSON.stringify(buildCommit())}`;
}

/** Bun finds packages only in node_modules, which `deno install` creates from the imports in deno.json. */
export function installDependencies(): void {
  const { imports } = JSON.parse(readFileSync(join(root, "deno.json"), "utf8"));
  if (Object.keys(imports).every((name) => existsSync(join(root, "node_modules", name)))) return;
  console.error("Installing the dependencies");
  runQuietly([...findDeno(), "install"]);
}

export function findBun(): string[] {
  if (process.versions.bun) return [process.execPath];
  return isOnPath("bun") ? ["bun"] : [...NPX, `bun@${BUN_VERSION}`];
}

export function findDeno(): string[] {
  if (process.versions.deno) return [process.execPath];
  return isOnPath("deno") ? ["deno"] : [...NPX, `deno@${DENO_VERSION}`];
}

function isOnPath(program: string): boolean {
  return spawnSync(program, ["--version"]).status === 0;
}

export function versionOf([program, ...args]: string[]): string {
  const { stdout, error } = spawnSync(program, [...args, "--version"], { encoding: "utf8" });
  if (error) throw error;
  return stdout.split("\n")[0].replace(/^deno /, "");
}

export function run([program, ...args]: string[]): number {
  const { status, error } = spawnSync(program, args, { cwd: root, stdio: "inherit" });
  if (error) throw error;
  return status ?? 1;
}

/** @returns the standard output @throws Error with all output, if the command fails */
export function runQuietly([program, ...args]: string[], cwd = root): string {
  const { status, error, stdout, stderr } = spawnSync(program, args, { cwd, encoding: "utf8" });
  if (error) throw new Error(`${program} can't be run: ${error.message}`, { cause: error });
  if (status !== 0) throw new Error(`failed: ${[program, ...args].join(" ")}\n${stdout}${stderr}`);
  return stdout.trim();
}
