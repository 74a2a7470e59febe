// SPDX-License-Identifier: Apache-2.0
/** Which lines of `src/` each test file runs. Servers that a test spawns as processes don't count. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Line numbers from 1, by source file. */
export type Lines = Record<string, number[]>;

export interface TestCoverage {
  readonly test: string;
  readonly durationMs: number;
  readonly run: Lines;
  /** The lines with code that did not run, in the files that the test loaded. */
  readonly notRun: Lines;
}

export function parseLcov(text: string): Pick<TestCoverage, "run" | "notRun"> {
  const [run, notRun]: Lines[] = [{}, {}];
  for (const record of text.split("end_of_record")) {
    const file = /^SF:(src\/.*)$/m.exec(record)?.[1];
    if (file === undefined) continue;
    run[file] = [];
    notRun[file] = [];
    for (const [, line, count] of record.matchAll(/^DA:(\d+),(\d+)/gm)) {
      (count === "0" ? notRun : run)[file].push(Number(line));
    }
  }
  return { run, notRun };
}

export function sourceFilesIn(root: string, folder: string): string[] {
  const names = readdirSync(join(root, folder), { recursive: true, encoding: "utf8" });
  return names.filter((name) => /\.tsx?$/.test(name)).map((name) => `${folder}/${name}`).sort();
}

/** The records in `dist/coverage`. A change of `src/` moves lines, and so voids them all. */
export class CoverageRecords {
  readonly #directory: string;

  constructor(root: string) {
    const hash = createHash("sha256");
    for (const file of sourceFilesIn(root, "src")) hash.update(file).update(readFileSync(join(root, file)));
    const parent = join(root, "dist/coverage");
    this.#directory = join(parent, hash.digest("hex").slice(0, 12));
    if (!existsSync(this.#directory)) rmSync(parent, { recursive: true, force: true });
    mkdirSync(this.#directory, { recursive: true });
  }

  save(coverage: TestCoverage): void {
    const name = `${coverage.test.replaceAll("/", "-")}.json`;
    writeFileSync(join(this.#directory, name), JSON.stringify(coverage));
  }

  *all(): Generator<TestCoverage> {
    for (const name of readdirSync(this.#directory).sort()) {
      yield JSON.parse(readFileSync(join(this.#directory, name), "utf8"));
    }
  }
}

/** For each source file that a test loaded: whether each line with code ran in any test. */
export function mergedLines(records: Iterable<TestCoverage>): Map<string, Map<number, boolean>> {
  const files = new Map<string, Map<number, boolean>>();
  for (const { run, notRun } of records) {
    for (const file of Object.keys(run)) {
      const lines = files.get(file) ?? new Map<number, boolean>();
      files.set(file, lines);
      for (const line of notRun[file]) if (!lines.has(line)) lines.set(line, false);
      for (const line of run[file]) lines.set(line, true);
    }
  }
  return files;
}
