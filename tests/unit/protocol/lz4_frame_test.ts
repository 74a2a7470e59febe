// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { MalformedError } from "../../../src/protocol/header.ts";
import { unpackLz4Frame } from "../../../src/protocol/lz4_frame.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";

const HEAD = Buffer.from("04224d1860407000".slice(0, 14), "hex");

/** A frame of blocks, each stored as it is or packed. */
function frame(...blocks: { stored?: Buffer; packed?: Buffer }[]): Buffer {
  const parts: Buffer[] = [HEAD];
  for (const { stored, packed } of blocks) {
    const size = Buffer.alloc(4);
    const data = stored ?? packed!;
    size.writeUInt32LE(stored === undefined ? data.length : (data.length | 0x80000000) >>> 0);
    parts.push(size, data);
  }
  return Buffer.concat([...parts, Buffer.alloc(4)]);
}

const unpack = (bytes: Uint8Array, maxBytes = 1 << 20) =>
  Buffer.from(unpackLz4Frame(bytes, maxBytes)).toString();

test("blocks follow each other, packed or stored as they are", () => {
  const packed = Buffer.from([0x30, ...Buffer.from("xyz")]);
  assert.equal(
    unpack(frame({ stored: Buffer.from("ab") }, { packed }, { stored: Buffer.from("!") })),
    "abxyz!",
  );
  assert.equal(unpack(frame()), "");
});

test("a match may overlap what it makes, have any length, and reach into the block before", () => {
  // two literals, then 4 + 15 + 255 + 3 bytes from two back, then one literal
  const packed = Buffer.from([0x2f, 0x61, 0x62, 2, 0, 255, 3, 0x10, 0x21]);
  assert.equal(unpack(frame({ packed })), "ab".repeat(140).slice(0, 2 + 277) + "!");
  const back = Buffer.from([0x00, 3, 0, 0x10, 0x21]);
  assert.equal(unpack(frame({ stored: Buffer.from("abc") }, { packed: back })), "abcabca!");
});

test("invalid, truncated and oversized frames and bad distances are rejected", () => {
  const whole = frame({ packed: Buffer.from([0x2f, 0x61, 0x62, 2, 0, 255, 3, 0x10, 0x21]) });
  for (let end = 0; end < whole.length; end++) {
    assert.throws(() => unpack(whole.subarray(0, end)), MalformedError, String(end));
  }
  assert.throws(() => unpack(whole, 279), MalformedError);
  assert.equal(unpack(whole, 280).length, 280);
  for (const distance of [0, 3]) {
    assert.throws(
      () => unpack(frame({ packed: Buffer.from([0x20, 0x61, 0x62, distance, 0, 0x00]) })),
      MalformedError,
    );
  }
});

test("arbitrary bytes cause no other error and no large allocation", () => {
  const random = new SeededRandom(3);
  for (let round = 0; round < 3000; round++) {
    const bytes = Buffer.concat([
      HEAD,
      Buffer.from(Array.from({ length: random.between(0, 60) }, () => random.between(0, 255))),
    ]);
    if (round % 2 === 0 && bytes.length > 12) bytes.writeUInt32LE(bytes.length - 12, 7);
    try {
      unpackLz4Frame(bytes, 1 << 16);
    } catch (error) {
      assert.ok(error instanceof MalformedError, String(error));
    }
  }
});
