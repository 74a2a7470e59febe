// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { configurationPages } from "../../../src/config/documentation.ts";

for (const name of Object.keys(configurationPages())) {
  test(`docs/${name} is up to date`, () => {
    const page = readFileSync(new URL(`../../../docs/${name}`, import.meta.url), "utf8");
    assert.ok(page === configurationPages()[name], "run `deno task docs`");
  });
}

test("every table row has as many cells as its header", () => {
  let width = 0;
  for (const line of Object.values(configurationPages()).join("\n").split("\n")) {
    if (!line.startsWith("|")) {
      width = 0;
      continue;
    }
    const cells = line.replaceAll("\\|", "").split("|").length;
    if (width === 0) width = cells;
    assert.equal(cells, width, line);
  }
});
