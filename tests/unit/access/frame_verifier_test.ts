// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { FrameVerifier } from "../../../src/access/gate/frame_verifier.ts";
import fc from "../../harness/fast_check.ts";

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

/** Signs `signed` and the body, and sends `text` as the only value. */
function verifies(
  text: string,
  signed: string,
  { secret = "secret", bodyBytes = 1, more = "" } = {},
): boolean {
  const body = Buffer.alloc(bodyBytes, 7);
  const signature = createHmac("sha1", secret).update(signed, "latin1").update(body).digest("base64") + more;
  const bytes = Buffer.concat([Buffer.from(`..${signature}${text}`, "latin1"), body]);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const request = { bytes, view, headerStart: 2, headerEnd: bytes.length - bodyBytes, bodyEnd: bytes.length };
  const values = [{ start: signature.length, end: signature.length + text.length }];
  return new FrameVerifier(secret).verifies(request, {
    values,
    signature: { start: 0, end: signature.length },
  });
}

test("a value is verified as JSON means it, or else left to the parser", () => {
  for (const before of ["", "a", "abc", "abcde"]) {
    for (const [text, meant] of [["\\u007f", "\x7f"], ["\\u004Aabcd", "Jabcd"], ["!#[]~", "!#[]~"]]) {
      assert.ok(verifies(before + text, before + meant), text);
    }
    const left = [
      ["\\n0041", "A"],
      ["\\u1041", "A"],
      ["\\u0141", "A"],
      ["\\u00e9", "é"],
      ["éabc", "éabc"],
      ['"abc', '"abc'],
      ["\\\\abc", "\\\\abc"],
      ["\\u00zz", "\xff"],
    ];
    for (const [text, signed] of left) assert.ok(!verifies(before + text, before + signed), text);
  }
});

test("an escape does not reach beyond its value, and a signature has nothing after it", () => {
  const bytes = Buffer.from(`\\u0041${createHmac("sha1", "secret").update("A").digest("base64")}`);
  const request = {
    bytes,
    view: new DataView(bytes.buffer, bytes.byteOffset),
    headerStart: 0,
    headerEnd: 34,
    bodyEnd: 34,
  };
  const endingAt = (end: number) =>
    new FrameVerifier("secret").verifies(request, {
      values: [{ start: 0, end }],
      signature: { start: 6, end: 34 },
    });
  assert.deepEqual([endingAt(6), endingAt(5), verifies("a", "a", { more: "x" })], [true, false, false]);
});

test("a body and a password may have any size, but a very long header is left to the parser", () => {
  const ROOM = (16 << 10) - 64;
  for (const bodyBytes of [0, ROOM - 2, ROOM - 1, ROOM]) {
    assert.ok(verifies("a", "a", { bodyBytes }), `${bodyBytes}`);
  }
  for (const length of [63, 64, 65]) {
    assert.ok(verifies("a", "a", { secret: "x".repeat(length) }), `${length}`);
  }
  assert.deepEqual([ROOM - 28, ROOM + 8].map((length) => verifies("a".repeat(length), "a".repeat(length))), [
    true,
    false,
  ]);
});

test("every character of a signature counts", () => {
  const signature = createHmac("sha1", "secret").update("a").digest("base64");
  const passes = (text: string) => {
    const bytes = Buffer.from(`a${text}`);
    const request = {
      bytes,
      view: new DataView(bytes.buffer, bytes.byteOffset),
      headerStart: 0,
      headerEnd: 29,
      bodyEnd: 29,
    };
    return new FrameVerifier("secret").verifies(request, {
      values: [{ start: 0, end: 1 }],
      signature: { start: 1, end: 29 },
    });
  };
  assert.deepEqual(
    [signature, ...Array.from(signature, (_, at) => [...signature].with(at, "-").join(""))].filter(passes),
    [signature],
  );
});

test("a value that is refused half way is not verified by what precedes it", () => {
  for (const text of ["\\n", '"', "é"]) {
    for (const signed of ["", "a"]) assert.ok(!verifies(`a${text}`, signed));
  }
});
