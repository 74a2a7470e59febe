// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { loadCachedRead } from "../../../../src/base/runtime/cached_read.ts";
import { notLinux, testUnless } from "../../../harness/skips.ts";

testUnless(notLinux)(
  "a cached read fills only its part of a buffer, up to the end of the file",
  async (t) => {
    const read = (await loadCachedRead())!;
    const directory = mkdtempSync(join(tmpdir(), "rmq-cached-"));
    writeFileSync(join(directory, "file"), Uint8Array.of(1, 2, 3, 4, 5));
    const descriptor = openSync(join(directory, "file"), "r");
    try {
      if (read(descriptor, new Uint8Array(1), 0) === 0) {
        return t.skip(
          "this file system can't tell what is cached",
        );
      }
      const bytes = new Uint8Array(6).fill(9);
      assert.equal(read(descriptor, bytes.subarray(1, 3), 2), 2);
      assert.deepEqual([...bytes], [9, 3, 4, 9, 9, 9]);
      assert.equal(read(descriptor, bytes, 3), 2);
      assert.deepEqual([...bytes], [4, 5, 4, 9, 9, 9]);
      assert.equal(read(descriptor, bytes, 2 ** 32), 0);
      assert.equal(read(descriptor, new Uint8Array(0), 0), 0);
      assert.equal(read(-1, bytes, 0), 0);
    } finally {
      closeSync(descriptor);
      rmSync(directory, { recursive: true });
    }
  },
);
