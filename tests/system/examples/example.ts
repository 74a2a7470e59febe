// SPDX-License-Identifier: Apache-2.0
/** Runs the programs in `examples/` as their readers do, against a broker of the test's own. */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { compileJava, startJava } from "../../harness/processes/apache.ts";
import { Child, PATIENCE_MS } from "../../harness/processes/child.ts";
import { RUN_ARGS } from "../../harness/runtime.ts";

const examples = fileURLToPath(new URL("../../../examples", import.meta.url));

/** What `examples/typescript/NAME.ts` prints, line by line. */
export function runTypeScript(name: string, ...args: string[]): Promise<string[]> {
  return runScript(join(examples, "typescript", `${name}.ts`), name, args);
}

/** What the command `rmq` prints, line by line. */
export function runRmq(...args: string[]): Promise<string[]> {
  return runScript(join(examples, "../src/main.ts"), "rmq", args);
}

export async function runScript(path: string, name: string, args: string[]): Promise<string[]> {
  const run = "Deno" in globalThis
    ? [...RUN_ARGS, `--config=${join(examples, "../deno.json")}`, path]
    : ["run", path];
  return await linesOf(new Child(process.execPath, [...run, ...args], { name }));
}

/** What the class of `examples/java/NAME.java` prints, with the clients of Apache 5.5.0. */
export async function runJava(name: string, ...args: string[]): Promise<string[]> {
  const sources = (await readdir(join(examples, "java"))).filter((file) => file.endsWith(".java"));
  return await runJavaFiles(sources.map((file) => join(examples, "java", file)), name, ...args);
}

/** What the class `name` in these source files prints, with the clients of Apache 5.5.0. */
export async function runJavaFiles(files: string[], name: string, ...args: string[]): Promise<string[]> {
  const home = await mkdtemp(join(tmpdir(), "rmq-example-"));
  try {
    const classes = await compileJava("5.5.0", files);
    // consumers look for new queues every 20 seconds otherwise
    const systemProperties = { "rocketmq.client.rebalance.waitInterval": "1000" };
    return await linesOf(await startJava("5.5.0", name, args, { name, home, classes, systemProperties }));
  } finally {
    await rm(home, { recursive: true, force: true, maxRetries: 5 });
  }
}

async function linesOf(child: Child): Promise<string[]> {
  const lines: string[] = [];
  child.onLine((line) => lines.push(line));
  const timer = setTimeout(() => void child.kill(), PATIENCE_MS);
  const end = await child.ended;
  clearTimeout(timer);
  if (end !== "exit code 0") throw new Error(`${child.name}: ${end}\n${child.tail()}`);
  return lines;
}
