// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import codec from "mqtt-packet";
import { Framer } from "../../../src/mqtt/wire/framer.ts";

const PIECE_BYTES = 100_000;

test("a framer frees the buffers that it has outgrown, but none that holds a packet", () => {
  const payload = Buffer.alloc(10 * PIECE_BYTES, "x");
  const packet = codec.generate({ cmd: "publish", topic: "t", payload, qos: 0, dup: false, retain: false });
  const stream = Buffer.concat([packet, packet, packet]);
  const framer = new Framer();
  const buffers = new Set<Buffer>();
  const packets: Buffer[] = [];
  for (let at = 0; at < stream.length; at += PIECE_BYTES) {
    framer.push(stream.subarray(at, at + PIECE_BYTES));
    if (at > 0) buffers.add(framer.bytes);
    while (framer.next(Infinity)) packets.push(framer.bytes.subarray(framer.start, framer.end));
  }
  assert.deepEqual(packets.map((one) => one.equals(packet)), [true, true, true]);
  const kept = [...buffers].filter(({ length }) => length > 0).map(({ buffer }) => buffer);
  assert.deepEqual(new Set(kept), new Set(packets.map(({ buffer }) => buffer)));
  assert.ok(buffers.size > kept.length);
});
