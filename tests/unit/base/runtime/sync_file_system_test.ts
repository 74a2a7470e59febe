// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { syncFileSystem } from "../../../../src/base/runtime/sync_file_system.ts";
import { notLinux, testUnless } from "../../../harness/skips.ts";

test("a file system is synced on Linux, which reports sync errors", async () => {
  const isDone = await syncFileSystem(tmpdir());
  if (process.platform === "linux") assert.equal(isDone, true);
  else assert.equal(isDone, false);
});

testUnless(notLinux)("a missing path is an error", async () => {
  await assert.rejects(syncFileSystem(join(tmpdir(), "there is no such place")), /ENOENT/);
});
