// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { root } from "../../packaging/tools.ts";
import { mergedLines, parseLcov, sourceFilesIn } from "./coverage.ts";
import { AREAS, mutantsOf, mutated } from "./mutants.ts";

test("a mutant replaces one expression and keeps the precedence; wording is left alone", async () => {
  const source = '// é\nconst text = "a";\nexport const all = a && b && c;\n';
  const lastLines = (await mutantsOf("a.ts", source)).map((one) => mutated(source, one).split("\n")[2]);
  assert.ok(lastLines.includes("export const all = (a || b) && c;"), lastLines.join("\n"));
  assert.ok(!lastLines.includes("export const all = a && b && c;"));
});

test("every area has sources", () => {
  for (const folder of Object.values(AREAS).flat()) assert.notEqual(sourceFilesIn(root, folder).length, 0);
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
