// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { GrpcError } from "../../../src/grpc/grpc_error.ts";
import { fifoQueueOf } from "../../../src/protocol/fifo_queue.ts";
import { decodeSendRequest } from "../../../src/grpc/messaging/send_request.ts";
import { StatusError } from "../../../src/grpc/messaging/status.ts";
import { RequestBuffer } from "../../../src/grpc/request_buffer.ts";
import { Reader } from "../../../src/grpc/wire/reader.ts";
import { Writer } from "../../../src/grpc/wire/writer.ts";
import { frame } from "./client.ts";
import fc from "../../harness/fast_check.ts";

const RUNS = { numRuns: 200 };
const texts = fc.oneof(fc.string({ maxLength: 200, size: "max" }), fc.string({ unit: "binary" }));
const { Varint, LengthDelimited, Bit32, Bit64 } = WireType;

test("the writer produces the bytes of the library", () => {
  const paddings = fc.constantFrom(0, 100, 16_300, 262_100);
  fc.assert(
    fc.property(fc.maxSafeNat(), texts, paddings, (number, text, padding) => {
      const bytes = new Uint8Array(padding).fill(7);
      const expected = new BinaryWriter().tag(1, LengthDelimited).fork().tag(2, LengthDelimited).bytes(bytes)
        .tag(22, Varint).int64(number).tag(3, LengthDelimited).string(text).join().finish();
      const writer = new Writer();
      const start = writer.begin(1);
      return writer.bytes(2, bytes).int(22, number).string(3, text).end(start).finish().equals(
        frame(expected),
      );
    }),
    RUNS,
  );
});

test("the reader reads the bytes of the library, and skips unknown fields", () => {
  fc.assert(
    fc.property(fc.maxSafeInteger(), texts, (number, text) => {
      const bytes = new BinaryWriter().tag(90, Bit32).float(1).tag(1, Varint).int64(number).tag(91, Bit64)
        .double(1)
        .tag(2, LengthDelimited).string(text).finish();
      const read = [];
      for (const reader = new Reader(Buffer.from(bytes)); reader.next();) {
        if (reader.field < 3) read.push(reader.field === 1 ? reader.int() : reader.string());
      }
      assert.deepEqual(read, [number, text]);
    }),
    RUNS,
  );
});

test("a damaged send fails only with errors meant for clients", () => {
  const valid = Buffer.from("0a1b0a0312017412060a01611201621a091a01783a0408051005220162", "hex");
  assert.equal(decodeSendRequest(valid)[0].bornMs, 5000);
  fc.assert(
    fc.property(fc.nat(valid.length - 1), fc.nat(255), (at, byte) => {
      try {
        return decodeSendRequest(Buffer.from(valid.with(at, byte))).length > 0;
      } catch (error) {
        return error instanceof GrpcError || error instanceof StatusError;
      }
    }),
    RUNS,
  );
});

test("interleaved calls get their messages, however the bytes are split", () => {
  fc.assert(
    fc.property(fc.array(texts), fc.integer({ min: 1, max: 300 }), (messages, step) => {
      const budget = { freeBytes: 10_000, shared: { freeBytes: 20_000 }, borrower: undefined };
      const calls = [0, 1].map(() => ({ buffer: new RequestBuffer(budget, 1000), taken: [] as Buffer[] }));
      const bytes = Buffer.concat(messages.map((text) => frame(Buffer.from(text))));
      for (let at = 0; at < bytes.length; at += step) {
        for (const { buffer, taken } of calls) {
          buffer.add(bytes.subarray(at, at + step));
          for (let message; (message = buffer.take());) taken.push(message);
        }
      }
      for (const { taken } of calls) assert.deepEqual(taken.map(String), messages);
      assert.deepEqual(budget, { freeBytes: 10_000, shared: { freeBytes: 20_000 }, borrower: undefined });
    }),
    RUNS,
  );
});

test("the incomplete requests of a connection share one limit", () => {
  const budget = { freeBytes: 1000, shared: { freeBytes: Infinity }, borrower: undefined };
  const begin = () => new RequestBuffer(budget, 1000).add(frame(Buffer.alloc(1000)).subarray(0, 600));
  begin();
  begin();
  assert.throws(begin, /too many incomplete requests/);
});

test("the incomplete requests of all connections share one limit", () => {
  const shared = { freeBytes: 1000 };
  const begin = () => {
    const buffer = new RequestBuffer({ freeBytes: 1000, shared, borrower: undefined }, 1000);
    buffer.add(frame(Buffer.alloc(1000)).subarray(0, 300));
    buffer.add(Buffer.alloc(300));
  };
  begin();
  assert.throws(begin, /too many incomplete requests/);
});

test("message groups get the queues that Guava's consistentHash gives", () => {
  const groups = ["a", "order-1", "order-1234567", "订单", "polygenelubricants"];
  assert.deepEqual(groups.flatMap((group) => [8, 1000].map((count) => fifoQueueOf(group, count))), [
    0,
    346,
    3,
    489,
    5,
    859,
    7,
    50,
    2,
    185,
  ]);
});
