// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BUN_VERSION, root } from "../../../packaging/tools.ts";

const read = (file: string) => readFileSync(join(root, "packaging", "licenses", file), "utf8");

test("every library that Bun lists has its licence text, or is named in the README", () => {
  const list = read("bun.txt");
  assert.ok(list.includes(`bun-types ${BUN_VERSION},`), "copy bun.txt from the new version of bun-types");
  const names = [...list.matchAll(/^\|[^|`]*`([^`]+)`/gm)].map(([, name]) => name);
  assert.ok(names.length > 40);
  const texts = read("bun-libraries.txt") + read("bun-polyfills.txt");
  const words = read("README.txt").split(/\s+/);
  assert.deepEqual(names.filter((name) => !texts.includes(`==== ${name} (`) && !words.includes(name)), []);
});
