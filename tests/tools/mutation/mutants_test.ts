// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { root } from "../../../packaging/tools.ts";
import { mergedLines, parseLcov, sourceFilesIn } from "./coverage.ts";
import { AREAS, instrument, type Mutant, mutated } from "./mutants.ts";
import { type Case, parseReach, select } from "./reach.ts";
import type { TestRun } from "./test_process.ts";
import { noticedBy } from "./trial.ts";

test("a mutant replaces one expression and keeps the precedence; wording is left alone", async () => {
  const source = '// é\nconst text = "a";\nexport const all = a && b && c;\n';
  const { mutants, probed } = await instrument({ "a.ts": source });
  assert.match(probed["a.ts"], /reachMutants\?\.\(0,1,2\)/);
  const lastLines = mutants.map((one) => mutated(source, one).split("\n")[2]);
  assert.ok(lastLines.includes("export const all = (a || b) && c;"), lastLines.join("\n"));
  assert.ok(!lastLines.includes("export const all = a && b && c;"));
});

test("every area has its sources and tests", () => {
  const files = sourceFilesIn(root, "tests");
  for (const { sources, tests } of Object.values(AREAS)) {
    for (const folder of sources) assert.notEqual(sourceFilesIn(root, `src/${folder}`).length, 0);
    for (const start of tests) assert.ok(files.some((file) => file.startsWith(`tests/${start}`)), start);
  }
});

test("the cases that reach a mutant are tried, the nearest and quickest first", () => {
  const reachOf = (test: string, ...cases: [name: string, cpuMs: number, reached: string][]) => {
    const lines = cases.map(([name, cpuMs, reached]) =>
      `(case) ${cpuMs} ${reached}\n(${name === "red" ? "fail" : "pass"}) ${name} [1.00ms]`
    );
    return { test, version: "", ...parseReach(["(setup) 100 [2]", ...lines].join("\n")) };
  };
  const reaches = [
    reachOf("tests/far_test.ts", ["far", 10, "[0]"]),
    reachOf("tests/pop/a_test.ts", ["slow", 900, "[0]"], ["quick", 10, "[0]"], ["red", 1, "[0]"], [
      "other",
      1,
      "[1]",
    ]),
  ];
  const mutants = ["a", "b", "b"].map((name) => ({ file: `src/pop/${name}.ts` }) as Mutant);
  const names = (index: number, budgetMs: number) =>
    select(reaches, mutants, index, budgetMs).map(({ cases }) => cases.map(({ name }) => name));
  assert.deepEqual(names(0, 0), [["quick"]]);
  assert.deepEqual(names(0, 500), [["quick"], ["far"]]);
  assert.deepEqual(names(0, 5000), [["quick", "slow"], ["far"]]);
  assert.deepEqual(names(2, 5000), [["other"], ["far"]]);
});

test("a mutant is caught only by what fails twice with it, and passes without it", async () => {
  const judge = (...results: TestRun["result"][]) =>
    noticedBy([{ name: "one" } as Case], async () => {
      const result = results.shift()!;
      return { result, durationMs: 0, output: result === "failed" ? "(fail) one" : "" };
    });
  assert.equal(await judge("failed", "passed", "failed"), "one");
  assert.equal(await judge("timed out", "passed", "timed out"), "timed out");
  assert.equal(await judge("passed"), undefined);
  assert.equal(await judge("failed", "passed", "passed"), undefined);
  assert.equal(await judge("timed out", "timed out"), undefined);
});

test("a line is covered if any test has run it", () => {
  const records = ["DA:1,2\nDA:2,0\nDA:3,0", "DA:1,0\nDA:2,1\nDA:3,0"].map((lines) =>
    parseLcov(`SF:tests/a.ts\nDA:1,1\nend_of_record\nSF:src/a.ts\n${lines}\nend_of_record\n`)
  );
  assert.deepEqual(
    mergedLines(records),
    new Map([["src/a.ts", new Map([[1, true], [2, true], [3, false]])]]),
  );
});
