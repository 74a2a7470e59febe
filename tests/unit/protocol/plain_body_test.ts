// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { deflateSync } from "node:zlib";
import { plainBodyOf } from "../../../src/protocol/plain_body.ts";
import golden from "../../golden/compressed_bodies.json" with { type: "json" };

const PLAIN = Buffer.from(golden.plain, "base64");

for (const method of ["lz4", "zstd", "zlib"] as const) {
  test(`a body that a Java client has compressed with ${method.toUpperCase()} is what it was`, () => {
    const { flag, body } = golden[method];
    const plain = plainBodyOf({ body: Buffer.from(body, "base64"), sysFlag: 1 | flag });
    assert.deepEqual(Buffer.from(plain.body!), PLAIN);
  });
}

test("no compression type, as before 5.0, means ZLIB", () => {
  assert.deepEqual(Buffer.from(plainBodyOf({ body: deflateSync(PLAIN), sysFlag: 1 }).body!), PLAIN);
});

test("an uncompressed body is returned unchanged", () => {
  const body = Buffer.from("a");
  assert.equal(plainBodyOf({ body, sysFlag: 0x10 }).body, body);
});

test("a failed decompression reports its reason", () => {
  const body = Buffer.from("no frame at all");
  assert.match(plainBodyOf({ body, sysFlag: 1 }).problem!, /can't be unpacked \(ZLIB\)/);
  assert.match(plainBodyOf({ body, sysFlag: 0x101 }).problem!, /can't be unpacked \(LZ4\)/);
  assert.match(plainBodyOf({ body, sysFlag: 0x501 }).problem!, /not known \(5\)/);
  const bomb = deflateSync(Buffer.alloc(33 << 20));
  assert.notEqual(plainBodyOf({ body: bomb, sysFlag: 1 }).problem, undefined);
});
