// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ReceivedBytes } from "../../../../src/base/memory/received_bytes.ts";

const BYTES = 65_536;

describe("received bytes", () => {
  test("stay valid until the last reader is done", () => {
    const chunk = new Uint8Array(BYTES).fill(7);
    const received = ReceivedBytes.of(chunk);
    received.retain();
    received.retain();
    received.release();
    received.release();
    assert.equal(chunk[BYTES - 1], 7);
    received.release();
    assert.equal(chunk.length, 0);
  });

  test("are not freed if a reader may keep a slice", () => {
    const chunk = new Uint8Array(BYTES).fill(7);
    const received = ReceivedBytes.of(chunk);
    received.keep();
    received.release();
    assert.equal(chunk[BYTES - 1], 7);
  });

  test("are not freed if they are small or part of a larger buffer", () => {
    const all = new Uint8Array(2 * BYTES).fill(7);
    ReceivedBytes.of(all.subarray(0, BYTES)).release();
    assert.equal(all[BYTES], 7);
    const few = new Uint8Array(100).fill(7);
    ReceivedBytes.of(few).release();
    assert.equal(few[0], 7);
  });
});
