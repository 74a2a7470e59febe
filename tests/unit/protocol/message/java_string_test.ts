// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { javaHashCode, javaHashOfAscii } from "../../../../src/protocol/message/java_string.ts";
import fc from "../../../harness/fast_check.ts";

test("javaHashCode() is String.hashCode()", () => {
  assert.equal(javaHashCode("TagA"), 2598919);
  assert.equal(javaHashCode("polygenelubricants"), -0x80000000);
});

test("javaHashOfAscii() is the same, of a part of any bytes and behind any other text", () => {
  const ascii = fc.string({ unit: "binary-ascii", maxLength: 40 });
  fc.assert(fc.property(ascii, ascii, (before, text) => {
    const bytes = Buffer.from(`${before}${text}x`);
    const end = bytes.length - 1;
    assert.equal(
      javaHashOfAscii(bytes, before.length, end, javaHashCode(before)),
      javaHashCode(before + text),
    );
  }));
});
