// SPDX-License-Identifier: Apache-2.0
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { runQuietly, TSC } from "./tools.ts";

/** `deno task check` checks the types. */
const EMIT_ONLY = ["--declaration", "--emitDeclarationOnly", "--noCheck", "--ignoreConfig"];
const LANGUAGE = ["--target", "esnext", "--module", "nodenext", "--allowImportingTsExtensions"];

/** Writes the .d.ts files of these modules of src/, and of those that their declarations import. */
export function writeDeclarations(sources: readonly string[], out: string): void {
  const all = `${out}-all`;
  runQuietly([...TSC, ...EMIT_ONLY, ...LANGUAGE, "--rootDir", "src", "--outDir", all, ...sources]);
  // The loop also visits the modules that it adds.
  const modules = new Set(sources.map((source) => relative("src", source).replace(/\.ts$/, "")));
  for (const module of modules) {
    const text = readFileSync(join(all, `${module}.d.ts`), "utf8").replace(/"(\.[^"]+)\.ts"/g, (_, path) => {
      modules.add(join(dirname(module), path));
      return `"${path}.js"`;
    });
    mkdirSync(join(out, dirname(module)), { recursive: true });
    writeFileSync(join(out, `${module}.d.ts`), text);
  }
  rmSync(all, { recursive: true });
}
