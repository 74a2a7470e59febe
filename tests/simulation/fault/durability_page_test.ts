// SPDX-License-Identifier: Apache-2.0
/** docs/internals/guarantees.md backs each durability promise with tests, which must exist. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { test } from "node:test";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const page = readFileSync(`${ROOT}docs/internals/guarantees.md`, "utf8");

test("every test named in docs/internals/guarantees.md exists", () => {
  const named = [...page.matchAll(/`(tests\/[a-z0-9_/]+\.ts)`((?:,? "[^"]+")*)/g)];
  assert.ok(named.length > 20, `only ${named.length} names found`);
  const missing = named.flatMap(([, file, quoted]) => {
    if (!existsSync(ROOT + file)) return [file];
    const source = readFileSync(ROOT + file, "utf8");
    const names = [...quoted.matchAll(/"([^"]+)"/g)].map(([, name]) => name);
    return names.filter((name) => !source.includes(name)).map((name) => `${file}: "${name}"`);
  });
  assert.deepEqual(missing, []);
});

test("every promise in docs/internals/guarantees.md names a test", () => {
  const tables = page.split("\n\n").filter((part) => part.startsWith("| promise | tests |"));
  assert.equal(tables.length, 2);
  for (const row of tables.flatMap((table) => table.split("\n").slice(2))) {
    assert.match(row, /`tests\/[^`]+` "/, row.slice(0, 80));
  }
});
