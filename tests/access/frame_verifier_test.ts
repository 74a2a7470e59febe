// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { FrameVerifier } from "../../src/access/gate/frame_verifier.ts";
import fc from "../harness/fast_check.ts";

const VARYING = ["abcdefgh", "\\u0001ab", "ab\\u0002", "12345678", 'abc"efgh'];

/** Eight bytes each: fixed, varying, fixed, varying, fixed. */
function layoutWith(fixed) {
  const values = [0, 1, 2, 3, 4].map((at) => ({ start: at * 8, end: at * 8 + 8, isFixed: at % 2 === 0 }));
  return { fixed, values, signature: { start: 40, end: 68 } };
}

test("a verdict does not depend on the headers that were verified before", () => {
  const layouts = [layoutWith("fixed--1"), layoutWith("\\u0001-2")];
  const secrets = ["one", "two"];
  const verifiers = secrets.map((secret) => new FrameVerifier(secret));
  const send = fc.record({
    layout: fc.constantFrom(...layouts),
    user: fc.nat(1),
    signer: fc.nat(1),
    first: fc.constantFrom(...VARYING),
    second: fc.constantFrom(...VARYING),
    body: fc.string({ minLength: 1 }),
  });
  fc.assert(
    fc.property(send, ({ layout, user, signer, first, second, body }) => {
      const text = [layout.fixed, first, layout.fixed, second, layout.fixed].join("");
      const signed = text.replace(/\\u000(\d)/g, (_, digit) => String.fromCharCode(digit)) + body;
      const bytes = Buffer.from(
        text + createHmac("sha1", secrets[signer]).update(signed).digest("base64") + body,
      );
      const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
      const request = { bytes, view, headerStart: 0, headerEnd: 68, bodyEnd: bytes.length };
      assert.equal(verifiers[user].verifies(request, layout), user === signer && !text.includes('"'));
    }),
    { numRuns: 2000 },
  );
});
