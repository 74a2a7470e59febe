// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeaderPattern } from "../../../src/remoting/header_pattern.ts";
import fc from "../../harness/fast_check.ts";

const BEFORE = 3;

/** The bytes, behind and before others. */
function viewOf(bytes: Uint8Array): DataView {
  const around = new Uint8Array(bytes.length + 2 * BEFORE).fill(0xaa);
  around.set(bytes, BEFORE);
  return new DataView(around.buffer);
}

test("a header fits when it differs from the one remembered in nothing but the values", () => {
  const bytes = fc.uint8Array({ minLength: 4, maxLength: 40 });
  const places = fc.array(fc.tuple(fc.nat(39), fc.nat(12)), { maxLength: 3 });
  const changes = fc.array(fc.tuple(fc.nat(39), fc.nat(255)), { maxLength: 3 });
  fc.assert(fc.property(bytes, places, changes, (header, starts, changes) => {
    const values = starts.map(([start, length]) => ({ start, end: start + length }));
    const pattern = new HeaderPattern(header, values);
    const next = header.slice();
    for (const [at, byte] of changes) next[at] = byte;
    const isValue = (at: number) => values.some(({ start, end }) => at >= start && at < end);
    const expected = next.every((byte, at) => byte === header[at] || isValue(at));
    assert.equal(pattern.fits(viewOf(next), BEFORE, BEFORE + next.length), expected);
    assert.equal(pattern.fits(viewOf(next), BEFORE, BEFORE + next.length - 1), false);
  }));
});
