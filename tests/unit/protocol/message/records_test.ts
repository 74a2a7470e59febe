// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { opMessage } from "../../../../src/broker/transactions/op_message.ts";
import { measureRecord, writeRecord } from "../../../../src/protocol/message/record.ts";
import {
  decodeQueueRead,
  decodeRecords,
  mapRecords,
  requireRecord,
} from "../../../../src/protocol/message/records.ts";

function record(queueOffset: number): Buffer {
  const fields = opMessage([1], { ip: Uint8Array.of(127, 0, 0, 1), port: 1 }, Date.UTC(2024, 0));
  const lengths = measureRecord(fields);
  const bytes = Buffer.alloc(lengths.totalBytes);
  writeRecord(bytes, 0, fields, lengths, { queueOffset, physicalOffset: 0, storeTimestampMs: 0 });
  return bytes;
}

test("decodeRecords() returns the records of all blocks in order", () => {
  const blocks = [Buffer.concat([record(4), record(5)]), new Uint8Array(), record(6)];
  assert.deepEqual(decodeRecords(blocks).map(({ queueOffset }) => queueOffset), [4, 5, 6]);
});

test("mapRecords() rejects impossible sizes", () => {
  assert.throws(() => mapRecords([Buffer.alloc(200)], () => 0), { defect: "LENGTHS" });
  for (const end of [2, -1]) {
    assert.throws(() => mapRecords([record(0).subarray(0, end)], () => 0), { defect: "TRUNCATED" });
  }
});

test("decodeQueueRead() ends before a corrupt record, and throws if that is the first", () => {
  const records = [record(4), record(5), record(6)];
  assert.equal(decodeQueueRead({ records, nextBeginOffset: 9 }).nextBeginOffset, 9);
  requireRecord(records[1]).body[0] ^= 1;
  const read = decodeQueueRead({ records, nextBeginOffset: 9 });
  assert.deepEqual([read.records.length, read.nextBeginOffset], [1, 5]);
  assert.throws(() => decodeQueueRead({ records: records.slice(1), nextBeginOffset: 9 }), {
    defect: "BODY_CRC",
  });
});
