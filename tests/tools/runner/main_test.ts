// SPDX-License-Identifier: Apache-2.0
/** The runner on a small suite, with the runtime that runs this test. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { findDeno } from "../../../packaging/tools.ts";

const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));
const IMPORTS = `
  import { existsSync, writeFileSync } from "node:fs";
  import { describe, test } from "node:test";
  import { EXPECTED_SKIPS, testUnless } from ${JSON.stringify(pathOf("../../harness/skips.ts"))};
  import { teardown } from ${JSON.stringify(pathOf("../../harness/teardown.ts"))};
`;

/** @param files sources by name */
function runSuite(files: Record<string, string>, ...options: string[]) {
  const root = mkdtempSync(join(tmpdir(), "rmq-runner-"));
  try {
    for (const folder of ["harness", "interop", "unit"]) {
      mkdirSync(join(root, "tests", folder), { recursive: true });
    }
    writeFileSync(join(root, "tests/harness/uncaught.ts"), "");
    for (const [name, source] of Object.entries(files)) {
      writeFileSync(join(root, "tests/interop", name), IMPORTS + source);
    }
    if (process.versions.bun !== undefined) options.push("--bun");
    const [deno, ...words] = findDeno();
    const run = ["run", "-A", "--config", pathOf("../../../deno.json"), pathOf("main.ts")];
    const { status, stdout } = spawnSync(deno, [...words, ...run, ...options], {
      cwd: root,
      env: { ...process.env, RMQ_INTEROP: "none" },
      encoding: "utf8",
    });
    return { status, stdout, lastLine: stdout.trimEnd().split("\n").at(-1)! };
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

const SKIPPING = {
  "a_test.ts": `
    testUnless(undefined, false)("runs", () => {});
    testUnless(EXPECTED_SKIPS.longRun, "no tool")("is long", () => {});
    testUnless(undefined, "no tool")("needs a tool", () => {});
    test("bypasses the helper", { skip: EXPECTED_SKIPS.longRun }, () => {});
    teardown(() => {});
  `,
};

test("unexpected skips are listed by name, and a teardown is not a test", () => {
  const { status, stdout, lastLine } = runSuite(SKIPPING);
  assert.match(lastLine, /^1 passed, 0 failed, 3 skipped, 0 retried /, stdout);
  assert.deepEqual(stdout.match(/^ {2}tests.*/gm), [
    "  tests/interop/a_test.ts: needs a tool [skipped: no tool]",
    "  tests/interop/a_test.ts: bypasses the helper",
  ]);
  assert.equal(status, 0);
});

test("with --strict, unexpected skips fail", () => {
  const { status, stdout, lastLine } = runSuite(SKIPPING, "--strict");
  assert.match(lastLine, /^1 passed, 2 failed, 1 skipped, 0 retried /, stdout);
  assert.equal(status, 1);
});

const FLAKY = `test("passes the second time", () => {
  if (existsSync("tried")) return;
  writeFileSync("tried", "");
  throw new Error("the first time");
});`;

test("a retry shows in the closing count, and a teardown that fails is a failure", () => {
  const { stdout, lastLine } = runSuite({
    "flaky_test.ts": FLAKY,
    "stuck_test.ts": `teardown(() => { throw new Error("the server does not stop"); });`,
  });
  assert.match(lastLine, /^1 passed, 1 failed, 0 skipped, 2 retried /, stdout);
  assert.match(stdout, /^RETRIED tests\/interop\/flaky_test.ts \| passes the second time$/m);
});

test("a test of our own code alone is not retried", () => {
  const { status, stdout, lastLine } = runSuite({
    "../unit/flaky_test.ts": FLAKY,
    "other_test.ts": `test("passes", () => {});`,
  });
  assert.match(lastLine, /^1 passed, 1 failed, 0 skipped, 0 retried /, stdout);
  assert.equal(status, 1);
});

test("with --strict, a file whose installation failed gets a second try", () => {
  const { status, stdout, lastLine } = runSuite({
    "download_test.ts": `
      testUnless(!existsSync("tried") && "the download failed")("needs a download", () => {});
      writeFileSync("tried", "");
    `,
    "other_test.ts": `test("passes", () => {});`,
  }, "--strict");
  assert.match(lastLine, /^2 passed, 0 failed, 0 skipped, 1 retried /, stdout);
  assert.equal(status, 0);
});
