// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import * as wire from "../../../../../../src/broker/replication/log_shipping/controlled/wire.ts";
import { encodeReport as classicReport } from "../../../../../../src/broker/replication/log_shipping/wire.ts";

const HELLO = { memberId: 3, isLearner: true, copiesTables: false };

function read(...pieces: Buffer[]): unknown[] {
  const events: unknown[] = [];
  const reader = new wire.SlaveReader({
    onHello: (hello) => events.push(hello),
    onReport: (at) => events.push(at),
  });
  for (const piece of pieces) reader.read(piece);
  return events;
}

test("a slave's stream may be split anywhere", () => {
  const bytes = Buffer.concat([wire.encodeHello(HELLO), wire.encodeReport(2 ** 40)]);
  assert.equal(bytes.toString("hex"), "00000001000000010000000000000003" + "000000020000010000000000");
  for (let at = 0; at <= bytes.length; at++) {
    assert.deepEqual(read(bytes.subarray(0, at), bytes.subarray(at)), [HELLO, 2 ** 40]);
  }
});

test("a classic peer and a malformed history are rejected with their reason", () => {
  assert.throws(() => read(classicReport(4096)), /enableControllerMode/);
  assert.throws(() => read(wire.encodeHello({ ...HELLO, memberId: 0 })), /no member id/);
  assert.throws(() => wire.decodeHistory(Buffer.alloc(12)), /enableControllerMode/);
  const history = { endOffset: 9, epochs: [{ epoch: 1, startOffset: 5 }, { epoch: 4, startOffset: 5 }] };
  const bytes = wire.encodeHistory(history);
  assert.deepEqual(wire.decodeHistory(bytes), history);
  assert.equal(wire.decodeHistory(bytes.subarray(0, -1)), undefined);
  assert.throws(
    () => wire.decodeHistory(wire.encodeHistory({ ...history, epochs: history.epochs.toReversed() })),
    /malformed/,
  );
  bytes.writeInt32BE(12 << 20, 4);
  assert.throws(() => wire.decodeHistory(bytes), /malformed/);
});

test("a hello keeps each flag, and a read with several reports gives the last", () => {
  const hello = { memberId: 1, isLearner: false, copiesTables: true };
  assert.deepEqual(
    read(Buffer.concat([wire.encodeHello(hello), wire.encodeReport(1), wire.encodeReport(2)])),
    [hello, 2],
  );
  assert.throws(() => read(Buffer.of(0, 0, 0, 3)), /enableControllerMode/);
  assert.throws(() => read(wire.encodeHello({ ...hello, memberId: 2 ** 53 })), /no member id/);
});

test("a history has its last epoch in its head, and from none to a thousand entries", () => {
  const historyOf = (length: number) => ({
    endOffset: 0,
    epochs: Array.from({ length }, (_, epoch) => ({ epoch, startOffset: 0 })),
  });
  for (const length of [0, 1000]) {
    const bytes = wire.encodeHistory(historyOf(length));
    assert.deepEqual([wire.decodeHistory(bytes), bytes.readInt32BE(16)], [historyOf(length), length - 1]);
    assert.deepEqual([3, 19].map((end) => wire.decodeHistory(bytes.subarray(0, end))), [
      undefined,
      undefined,
    ]);
  }
  assert.throws(() => wire.decodeHistory(Buffer.alloc(4)), /enableControllerMode/);
  for (const [at, value] of [[4, 5], [4, -12], [4, 12 * 1001], [8, -1]]) {
    const bytes = wire.encodeHistory(historyOf(1));
    bytes.writeInt32BE(value, at);
    assert.throws(() => wire.decodeHistory(bytes), /malformed/);
  }
});

test("a frame's head reads back at any place, Apache's offset -1 is the start, and other bytes are no frame", () => {
  const { SET_HEAD } = wire;
  const bytes = Buffer.alloc(40 + SET_HEAD.bytes);
  wire.writeSetHead(bytes, 1, 2, 40, { epoch: 3, startOffset: 4 }, 5);
  const head = bytes.subarray(40);
  const readers = [
    SET_HEAD.offsetOf,
    SET_HEAD.bodyBytesOf,
    SET_HEAD.epochOf,
    SET_HEAD.epochStartOf,
    SET_HEAD.confirmedOf,
  ];
  assert.deepEqual(readers.map((readFrom) => readFrom(head)), [1, 2, 3, 4, 5]);
  assert.equal(SET_HEAD.offsetOf(head.fill(0xff)), 0);
  assert.throws(() => SET_HEAD.bodyBytesOf(head), /something other than its log/);
});
