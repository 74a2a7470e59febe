// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { recurringText } from "../../../../src/base/text/recurring_text.ts";

test("recurring text equals plain decoding, also where hashes collide", () => {
  for (const text of ["Aa", "BB", "Aa", "\0\0", "\0", "", "é", "x".repeat(200)]) {
    const bytes = Buffer.from(`<${text}>`);
    for (const encoding of ["latin1", "utf8"] as const) {
      assert.equal(
        recurringText(bytes, encoding, 1, bytes.length - 1),
        bytes.toString(encoding).slice(1, -1),
      );
    }
  }
});
