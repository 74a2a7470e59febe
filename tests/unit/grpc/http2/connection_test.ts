// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { ErrorCode } from "../../../../src/grpc/http2/errors.ts";
import { Flag, FrameType, MAX_STREAM_ID } from "../../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../../src/grpc/http2/hpack_encoder.ts";
import { echo, OK } from "./echo_server.ts";
import { begin, frame, HELLO, initialWindow, request, uint32, widen, Wire } from "./wire.ts";

test("the responses of one turn leave in one write", async () => {
  const wire = await new Wire({}, echo).send(HELLO);
  wire.writeCount = 0;
  await wire.send(request(1), request(3), request(5));
  assert.deepEqual([wire.ofType(FrameType.HEADERS).length, wire.writeCount], [3, 1]);
});

test("data behind a window is copied, and precedes the trailers", async () => {
  const wire = await new Wire().send(HELLO, initialWindow(2), request(1));
  const [stream] = wire.streams;
  const bytes = Buffer.from("abcde");
  assert.equal(stream.write(bytes), false);
  bytes.fill("x");
  await wire.send(widen(1, 3));
  assert.deepEqual(wire.events, ["end 0", "drain 0"]);
  stream.write(bytes);
  stream.end(OK);
  await wire.send();
  assert.deepEqual([`${wire.body(1)}`, stream.queuedBytes, wire.connection.streamCount], ["abcde", 5, 1]);
  await wire.send(initialWindow(7));
  assert.deepEqual([`${wire.body(1)}`, wire.frames.at(-1)!.type, wire.connection.streamCount], [
    "abcdexxxxx",
    FrameType.HEADERS,
    0,
  ]);
});

test("a large response does not hold up a small one", async () => {
  const wire = await new Wire().send(HELLO, initialWindow(1 << 20), request(1), request(3));
  wire.streams[0].write(Buffer.alloc(1 << 20));
  wire.streams[1].write(Buffer.from("small"));
  await wire.send(widen(0, 20_000));
  assert.equal(`${wire.body(3)}`, "small");
});

test("data waits in its stream while the socket is full", async () => {
  const wire = await new Wire().send(HELLO, initialWindow(1 << 30), widen(0, 1 << 30), request(1));
  wire.isReading = false;
  const body = Buffer.alloc(3 << 20, "seven b");
  wire.streams[0].write(body);
  await wire.send();
  assert.equal(wire.streams[0].queuedBytes, 2 << 20);
  assert.ok(wire.connection.queuedBytes >= body.length);
  await wire.readAgain();
  assert.ok(wire.body(1).equals(body));
});

test("an early response stops the request, and its frames in flight are ignored", async () => {
  const wire = await new Wire().send(HELLO, begin(1));
  wire.streams[0].end(OK);
  await wire.send(
    frame(FrameType.DATA, 0, 1, Buffer.of(1)),
    frame(FrameType.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, 1),
  );
  assert.deepEqual([wire.resets, wire.goAways, wire.events], [[[1, ErrorCode.NO_ERROR]], [], []]);
});

test("an early response can leave it to the client to close the request", async () => {
  const wire = await new Wire().send(HELLO, begin(1));
  wire.streams[0].stopsRequest = false;
  wire.streams[0].end(OK);
  await wire.send(frame(FrameType.DATA, 0, 1, Buffer.of(1)), frame(FrameType.DATA, Flag.END_STREAM, 1));
  assert.deepEqual([wire.resets, wire.goAways, wire.events], [[], [], []]);
});

test("a cancelled stream and a lost connection abort each stream once", async () => {
  const cancel = frame(FrameType.RST_STREAM, 0, 1, uint32(ErrorCode.CANCEL));
  const wire = await new Wire().send(HELLO, begin(1), begin(3), cancel, cancel);
  assert.equal(wire.streams[0].write(Buffer.of(1)), false);
  wire.socket.destroy(new Error("connection reset"));
  await wire.send();
  assert.deepEqual([wire.events, wire.closes, wire.clock.timerCount], [
    ["abort 0", "abort 1"],
    [undefined],
    0,
  ]);
});

test("a shutdown serves requests in flight, refuses later ones and ends with the last stream", async () => {
  const wire = await new Wire().send(HELLO);
  wire.connection.shutdown();
  await wire.send(request(1));
  await wire.send(frame(FrameType.PING, Flag.ACK, 0, wire.ofType(FrameType.PING)[0].payload), request(3));
  assert.deepEqual([wire.goAways, wire.resets], [[[MAX_STREAM_ID, 0], [1, 0]], [[
    3,
    ErrorCode.REFUSED_STREAM,
  ]]]);
  await wire.pass(10_000);
  assert.equal(wire.socket.writableEnded, false);
  wire.streams[0].end(OK);
  await wire.send();
  assert.deepEqual([wire.frames.at(-1)!.id, wire.socket.writableEnded], [1, true]);
});

test("only a connection without streams is idle, and it closes even if the client is silent", async () => {
  const wire = await new Wire().send(HELLO, request(1));
  await wire.pass(600_000);
  assert.deepEqual(wire.goAways, []);
  wire.streams[0].end(OK);
  await wire.send();
  for (const ms of [120_000, 1000, 1000]) await wire.pass(ms);
  assert.deepEqual([wire.goAways.length, wire.closes], [2, [undefined]]);
});

test("a paused connection reads nothing and does not time out", async () => {
  const wire = await new Wire().send(HELLO);
  wire.connection.pause();
  await wire.send(request(1));
  await wire.pass(600_000);
  assert.deepEqual([wire.events, wire.goAways], [[], []]);
  wire.connection.resume();
  await wire.send();
  assert.deepEqual(wire.events, ["end 0"]);
});

test("a listener's exception ends the connection and is not shown to the client", async () => {
  const error = new Error("secret");
  const wire = await new Wire({}, () => {
    throw error;
  }).send(HELLO, request(1));
  await wire.pass(1000);
  assert.deepEqual([wire.goAways, wire.frames.at(-1)!.payload.length, wire.closes], [
    [[1, ErrorCode.INTERNAL_ERROR]],
    8,
    [error],
  ]);
});

test("a header with a line break is not encoded", () => {
  assert.throws(() => encodeHeaders({ "x-a": "b\r\nc" }), /"x-a" is not printable/);
});
