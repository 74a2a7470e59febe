// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { driveCacheFlusher } from "../../../../src/base/runtime/drive_cache.ts";

test("only Bun on macOS follows a sync with F_FULLFSYNC", () => {
  const calls: unknown[] = [];
  for (const platform of ["linux", "darwin"]) {
    for (const runtime of ["node", "deno", "bun"]) {
      driveCacheFlusher(platform, runtime, () => (...values) => calls.push([platform, runtime, ...values]))(
        7,
      );
    }
  }
  assert.deepEqual(calls, [["darwin", "bun", 7, 51]]);
});
