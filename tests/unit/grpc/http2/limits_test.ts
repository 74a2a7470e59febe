// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { ErrorCode } from "../../../../src/grpc/http2/errors.ts";
import { Flag, FrameType } from "../../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../../src/grpc/http2/hpack_encoder.ts";
import { CHECK_PERIOD_MS } from "../../../../src/grpc/http2/limits.ts";
import { echo } from "./echo_server.ts";
import { begin, frame, HELLO, initialWindow, POST, request, uint32, widen, Wire } from "./wire.ts";

const LOW = { maxResetsPerPeriod: 20, maxOverheadFramesPerPeriod: 20 };
const PING = frame(FrameType.PING, 0, 0, Buffer.alloc(8));
const cancel = (id: number) => frame(FrameType.RST_STREAM, 0, id, uint32(ErrorCode.CANCEL));
const repeat = (count: number, frames: (id: number) => Buffer[]) =>
  Array.from({ length: count }, (_, index) => frames(3 + 2 * index)).flat();

async function assertCutOff(wire: Wire, reason: RegExp): Promise<void> {
  await wire.pass(1000);
  assert.match(String(wire.closes[0]), reason);
  assert.ok(wire.socket.destroyed && wire.streams.every((stream) => stream.closed));
}

const FLOODS: Record<string, (id: number) => Buffer[]> = {
  "rapid resets": (id) => [begin(id), cancel(id)],
  "provoked resets": (id) => [begin(id), widen(id, 0)],
  "malformed requests": (id) => [frame(FrameType.HEADERS, Flag.END_HEADERS, id)],
  "pings": () => [PING],
  "settings": () => [initialWindow(1)],
  "priorities": (id) => [frame(FrameType.PRIORITY, 0, id, Buffer.alloc(5))],
  "empty data frames": () => [frame(FrameType.DATA, 0, 1)],
  "unknown frames": () => [frame(99, 0, 0)],
};

for (const [name, frames] of Object.entries(FLOODS)) {
  test(`a flood of ${name} ends the connection`, async () => {
    const wire = await new Wire(LOW).send(HELLO, begin(1), ...repeat(40, frames));
    assert.equal(wire.goAways[0][1], ErrorCode.ENHANCE_YOUR_CALM);
    await assertCutOff(wire, /too many/);
  });
}

test("pings are no flood if they accompany requests or are spread over time", async () => {
  const wire = await new Wire(LOW, echo).send(
    HELLO,
    ...repeat(100, (id) => [request(id), PING, widen(0, 6)]),
  );
  for (let period = 0; period < 5; period++) {
    await wire.pass(CHECK_PERIOD_MS);
    await wire.send(...repeat(20, () => [PING]));
  }
  assert.deepEqual([wire.goAways, wire.ofType(FrameType.PING).length], [[], 200]);
});

test("continuation frames are limited in number and in size", async () => {
  for (const [count, size] of [[40, 0], [2, 10_000]]) {
    const more = repeat(count, () => [frame(FrameType.CONTINUATION, 0, 1, Buffer.alloc(size))]);
    await assertCutOff(
      await new Wire().send(HELLO, frame(FrameType.HEADERS, 0, 1, POST), ...more),
      /headers exceed/,
    );
  }
});

test("a small block that decodes to large headers ends the connection", async () => {
  const block = Buffer.concat([
    POST,
    Buffer.alloc(1000, encodeHeaders({ "accept-encoding": "gzip, deflate" })),
  ]);
  await assertCutOff(
    await new Wire().send(HELLO, frame(FrameType.HEADERS, Flag.END_HEADERS, 1, block)),
    /headers exceed/,
  );
});

test("a client that opens its window byte by byte is cut off, whether fast or slowly", async () => {
  for (const [stepMs, reason] of [[0, /too many frames/], [CHECK_PERIOD_MS, /does not read/]] as const) {
    const wire = await new Wire(LOW).send(HELLO, initialWindow(0), request(1));
    wire.streams[0].write(Buffer.alloc(1000));
    for (let step = 0; step < 30; step++) await (await wire.send(widen(1, 1))).pass(stepMs);
    await assertCutOff(wire, reason);
  }
});

test("a slow client that makes progress is served", async () => {
  const wire = await new Wire().send(HELLO, initialWindow(0), request(1));
  wire.streams[0].write(Buffer.alloc(60_000));
  for (let step = 0; step < 6; step++) await (await wire.send(widen(1, 10_000))).pass(25_000);
  assert.deepEqual([wire.body(1).length, wire.goAways], [60_000, []]);
});

test("queued responses first refuse new streams, then abort those that add more", async () => {
  const wire = await new Wire({ busyQueuedBytes: 10, maxQueuedBytes: 20 }).send(
    HELLO,
    initialWindow(0),
    begin(1),
    begin(3),
  );
  wire.streams[0].write(Buffer.alloc(21));
  await wire.send(begin(5));
  wire.streams[1].write(Buffer.of(1));
  await wire.send(cancel(1), request(7));
  assert.deepEqual(wire.resets, [[5, ErrorCode.REFUSED_STREAM], [3, ErrorCode.ENHANCE_YOUR_CALM]]);
  assert.deepEqual(wire.events, ["abort 1", "abort 0", "end 2"]);
});

test("a client that does not read its socket is not read either, and is cut off", async () => {
  const large = encodeHeaders({ ":status": "200", "x-a": "a".repeat(100_000) });
  const wire = await new Wire({}, (stream) => void stream.end(large)).send(HELLO);
  wire.isReading = false;
  await wire.send(...repeat(30, (id) => [request(id)]));
  assert.ok(wire.socket.isPaused());
  await wire.pass(65_000);
  await assertCutOff(wire, /does not read/);
});

test("a client without a valid preface is cut off", async () => {
  await assertCutOff(await new Wire().send(Buffer.from("GET / HTTP/1.1\r\n")), /does not speak HTTP\/2/);
  const silent = await new Wire().send(HELLO.subarray(0, 10));
  await silent.pass(20_000);
  await assertCutOff(silent, /no HTTP\/2 preface/);
});
