// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { NAMED_PATHS } from "./core.ts";
import { findJobs, type Scope, SLOW_SAMPLES } from "./plan.ts";

const filesOf = (scope: Scope) =>
  findJobs(["tests"], { scope, scopesHooks: false }).flatMap(({ files }) => files);

test("a second runtime runs every quick file, its half of the campaigns and the samples, each once", () => {
  const files = [...filesOf("core"), ...filesOf("secondRuntime")];
  const wanted = [...filesOf("quick"), ...SLOW_SAMPLES, "tests/simulation/fault/cluster_test.ts"];
  assert.deepEqual(wanted.filter((file) => !files.includes(file)), []);
  assert.equal(new Set(files).size, files.length);
});

test("the choice of the core tests names only paths that exist", () => {
  assert.deepEqual(NAMED_PATHS.filter((path) => !existsSync(path)), []);
});
