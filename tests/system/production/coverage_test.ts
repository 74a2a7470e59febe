// SPDX-License-Identifier: Apache-2.0
/** Whatever the product declares has a case on the production cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FAMILIES } from "../../../src/cli/admin/families.ts";
import { CHANGES } from "../../../src/console/changes/routes.tsx";
import { SCREENS } from "../../../src/console/pages/routes.tsx";
import { COMMAND_CASES } from "./commands/mod.ts";
import { CHANGE_CASES } from "./pages/changes.ts";
import { SCREEN_CASES } from "./pages/screens.ts";
import type { Cases } from "./trial.ts";

function assertCovers(cases: Cases, declared: readonly string[], folder: string): void {
  const missing = declared.filter((name) => !Object.hasOwn(cases, name));
  assert.ok(
    missing.length === 0,
    `No case for: ${
      missing.join(", ")
    }. Add one under that name in tests/system/production/${folder}. It asserts ` +
      "the answer, and runs as the administrator, as a team's user and with one set stopped; see trial.ts.",
  );
  assert.deepEqual(Object.keys(cases).filter((name) => !declared.includes(name)), [], "cases of nothing");
}

test("every command that connects to a cluster has a case", async () => {
  const declared: string[] = [];
  for (const { name, isSingle, load } of FAMILIES) {
    const commands = (await load()).filter(({ isLocal }) => !isLocal);
    declared.push(...commands.map((command) => isSingle ? name : `${name} ${command.name}`));
  }
  assertCovers(COMMAND_CASES, declared, "commands/");
});

test("every page of the console has a case", () => {
  assertCovers(SCREEN_CASES, Object.keys(SCREENS), "pages/screens.ts");
  assertCovers(CHANGE_CASES, Object.keys(CHANGES), "pages/changes.ts");
});
