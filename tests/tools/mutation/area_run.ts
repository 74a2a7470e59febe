// SPDX-License-Identifier: Apache-2.0
/**
 * Runs the mutants of one area. Every step is saved in `dist/mutants`, and holds until the area's sources change. So
 * a run can be resumed, and a second one only tries the survivors against test files that are new or changed.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../../../packaging/tools.ts";
import { inParallel } from "../../../src/base/loop/in_parallel.ts";
import { TEARDOWN_NAME } from "../../harness/teardown.ts";
import { sourceFilesIn } from "./coverage.ts";
import { AREAS, instrument, type Instrumented, type Mutant, mutated } from "./mutants.ts";
import { type Case, parseReach, type Reach, select } from "./reach.ts";
import { runTestFile, type TestRun } from "./test_process.ts";
import type { TreeCopies } from "./tree_copies.ts";
import { noticedBy } from "./trial.ts";

const PROBE_TIMEOUT_MS = 5 * 60_000;

export interface Verdict {
  caughtBy?: string;
  /** The cases that did not notice, each with the version of its file. */
  readonly passed: string[];
}

const hashOf = (text: string) => createHash("sha256").update(text).digest("hex").slice(0, 12);

export class AreaRun {
  readonly #area: string;
  readonly #copies: TreeCopies;
  readonly #directory: string;
  readonly #sources: Record<string, string>;
  #instrumented: Instrumented = { mutants: [], probed: {} };
  #reaches: Reach[] = [];

  constructor(area: string, copies: TreeCopies) {
    this.#area = area;
    this.#copies = copies;
    const files = AREAS[area].sources.flatMap((folder) => sourceFilesIn(copies.original, `src/${folder}`));
    this.#sources = Object.fromEntries(files.map((file) => [file, copies.read(file)]));
    this.#directory = join(root, "dist/mutants", `${area}-${hashOf(JSON.stringify(this.#sources))}`);
    mkdirSync(this.#directory, { recursive: true });
  }

  get mutants(): readonly Mutant[] {
    return this.#instrumented.mutants;
  }

  /** Finds the mutants, and runs the area's tests once to learn which cases reach each. */
  async probe(lanes: number): Promise<void> {
    this.#instrumented = await this.#saved("mutants", () => instrument(this.#sources));
    const tests = sourceFilesIn(this.#copies.original, "tests").filter((file) =>
      file.endsWith("_test.ts") && AREAS[this.#area].tests.some((start) => file.startsWith(`tests/${start}`))
    );
    this.#reaches = await inParallel(tests, (test) => {
      const version = hashOf(test + this.#copies.read(test));
      return this.#saved(`reach-${version}`, () => this.#probeFile(test, version));
    }, lanes);
  }

  async #probeFile(test: string, version: string): Promise<Reach> {
    const { result, output, durationMs } = await this.#copies.with(
      this.#instrumented.probed,
      (copy) =>
        runTestFile(copy, test, {
          timeoutMs: PROBE_TIMEOUT_MS,
          options: ["--preload=./tests/tools/mutation/probe.ts"],
        }),
    );
    console.log(`probed ${test}: ${result} (${(durationMs / 1000).toFixed(1)} s)`);
    return { test, version, ...parseReach(output) };
  }

  /** The indexes of the mutants that no test reaches. */
  unreached(): number[] {
    const works = this.#reaches.flatMap(({ setup, cases }) => [setup, ...cases]);
    const reached = new Set(works.flatMap(({ reached }) => reached));
    return [...this.mutants.keys()].filter((index) => !reached.has(index));
  }

  async judge(index: number, budgetMs: number): Promise<Verdict> {
    const mutant = this.mutants[index];
    const texts = { mutated: { [mutant.file]: mutated(this.#sources[mutant.file], mutant) }, original: {} };
    const verdict = await this.#saved<Verdict>(`verdict-${index}`, async () => ({ passed: [] }));
    for (const { reach, cases } of select(this.#reaches, this.mutants, index, budgetMs)) {
      const keyOf = ({ name }: Case) => `${reach.version} ${name}`;
      const untried = cases.filter((one) => !verdict.passed.includes(keyOf(one)));
      if (verdict.caughtBy !== undefined || untried.length === 0) continue;
      const noticed = await noticedBy(
        untried,
        (some, source) => this.#copies.with(texts[source], (copy) => runCases(copy, reach, some)),
      );
      if (noticed === undefined) verdict.passed.push(...untried.map(keyOf));
      else verdict.caughtBy = `${reach.test}: ${noticed}`;
      this.#save(`verdict-${index}`, verdict);
    }
    return verdict;
  }

  async #saved<T>(name: string, make: () => Promise<T>): Promise<T> {
    const path = join(this.#directory, `${name}.json`);
    if (!existsSync(path)) this.#save(name, await make());
    return JSON.parse(readFileSync(path, "utf8"));
  }

  #save(name: string, value: unknown): void {
    const path = join(this.#directory, `${name}.json`);
    writeFileSync(`${path}.tmp`, JSON.stringify(value));
    renameSync(`${path}.tmp`, path);
  }
}

function runCases(copy: string, { test, setup }: Reach, cases: readonly Case[]): Promise<TestRun> {
  // Bun prints " > " after the name of a `describe`, but matches a space.
  const patternOf = (name: string) => name.replaceAll(/[^\w >]/g, "\\$&").replaceAll(" > ", " (> )?");
  const names = [...cases.map(({ name }) => patternOf(name)), `.*${patternOf(TEARDOWN_NAME)}`];
  const usualMs = cases.reduce((sum, { durationMs }) => sum + durationMs, setup.cpuMs);
  return runTestFile(copy, test, {
    timeoutMs: 2 * usualMs + 6000,
    options: ["--bail", `--test-name-pattern=^ ?(${names.join("|")})$`],
  });
}
