// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { NAMED_PATHS } from "./core.ts";
import { findJobs, type Scope } from "./plan.ts";

const filesOf = (scope: Scope) =>
  findJobs(["tests"], { scope, scopesHooks: false }).flatMap(({ files }) => files);

test("the core tests and the others together are every file, once", () => {
  assert.deepEqual([...filesOf("core"), ...filesOf("withoutCore")].sort(), filesOf("all").sort());
});

test("the choice of the core tests names only paths that exist", () => {
  assert.deepEqual(NAMED_PATHS.filter((path) => !existsSync(path)), []);
});
