// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadBuffers } from "../../../../src/store/read/read_buffers.ts";

test("a returned buffer is reused by the next read that fits", () => {
  const buffers = new ReadBuffers();
  const buffer = buffers.take(5000);
  assert.ok(buffer.length >= 5000);
  assert.notEqual(buffers.take(5000), buffer);
  buffers.giveBack(buffer);
  assert.equal(buffers.take(4097), buffer);
});

test("a buffer always has the requested size", () => {
  const buffers = new ReadBuffers();
  for (const bytes of [0, 1, 1023, 1024, 1025, 32_767, 32_768, 32_769, 5_000_000]) {
    const buffer = buffers.take(bytes);
    assert.ok(buffer.length >= bytes, `${buffer.length} for ${bytes}`);
    buffers.giveBack(buffer);
  }
  for (const bytes of [2, 1025, 32_768, 40_000]) assert.ok(buffers.take(bytes).length >= bytes);
});

test("the pool is bounded and keeps no large buffers", () => {
  const buffers = new ReadBuffers();
  const given = Array.from({ length: 100 }, () => buffers.take(1000));
  for (const buffer of given) buffers.giveBack(buffer);
  const again = new Set(Array.from({ length: 100 }, () => buffers.take(1000)));
  assert.equal(given.filter((buffer) => again.has(buffer)).length, 32);
  const large = buffers.take(300_000);
  buffers.giveBack(large);
  assert.notEqual(buffers.take(300_000), large);
});
