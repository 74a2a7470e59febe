// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LIMITS } from "../../../src/config/documented_limits.ts";

test("each documented limit equals the constant that enforces it", () => {
  for (const { value, source: [file, constant] } of LIMITS) {
    const code = readFileSync(new URL(`../../../src/${file}`, import.meta.url), "utf8");
    const literal = new RegExp(`const ${constant} = ([0-9_.]+);`).exec(code)?.[1];
    assert.equal(Number(literal?.replaceAll("_", "")), value, `${constant} in src/${file}`);
  }
});
