// SPDX-License-Identifier: Apache-2.0
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { runQuietly, TSC } from "./tools.ts";

/** `deno task check` checks the types. */
const EMIT_ONLY = ["--declaration", "--emitDeclarationOnly", "--noCheck", "--ignoreConfig"];
const LANGUAGE = ["--target", "esnext", "--module", "nodenext", "--allowImportingTsExtensions"];

/** Writes the .d.ts files of these modules of src/, and of those that their declarations import. */
export function writeDeclarations(sources: readonly string[], out: string): void {
  const all = `${out}-all`;
  let cause: unknown;
  try {
    runQuietly([...TSC, ...EMIT_ONLY, ...LANGUAGE, "--rootDir", "src", "--outDir", all, ...sources]);
  } catch (error) {
    // tsc skips a module whose inferred types it can't write down. That matters only if the module is public.
    cause = error;
  }
  // The loop also visits the modules that it adds.
  const modules = new Set(sources.map((source) => relative("src", source).replace(/\.ts$/, "")));
  for (const module of modules) {
    const file = join(all, `${module}.d.ts`);
    if (!existsSync(file)) throw new Error(`tsc wrote no declarations for src/${module}.ts`, { cause });
    const text = readFileSync(file, "utf8").replace(/"(\.[^"]+)\.ts"/g, (_, path) => {
      modules.add(join(dirname(module), path));
      return `"${path}.js"`;
    });
    mkdirSync(join(out, dirname(module)), { recursive: true });
    writeFileSync(join(out, `${module}.d.ts`), text);
  }
  rmSync(all, { recursive: true });
}
