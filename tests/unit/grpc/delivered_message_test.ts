// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { fromBinary } from "@bufbuild/protobuf";
import { DigestType, SystemPropertiesSchema } from "../../../src/grpc/generated/definition_pb.ts";
import { ReceiveMessageResponseSchema } from "../../../src/grpc/generated/service_pb.ts";
import { writeDigest } from "../../../src/grpc/messaging/body_digest.ts";
import { DeliveredMessage } from "../../../src/grpc/messaging/delivered_message.ts";
import { Handles, parseHandle } from "../../../src/grpc/messaging/handles.ts";
import { reservedProperties } from "../../../src/protocol/message/reserved_properties.ts";
import { StatusError } from "../../../src/grpc/messaging/status.ts";
import { PREFIX_BYTES, Writer } from "../../../src/grpc/wire/writer.ts";
import { parseProperties } from "../../../src/protocol/message/properties.ts";
import { measureRecord, writeRecord } from "../../../src/protocol/message/record.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import { blankMessage } from "../../../src/store/types.ts";
import fc from "../../harness/fast_check.ts";

const RUNS = { numRuns: 1000 };
const RECEIPT = {
  startOffset: 5,
  popTimeMs: 1_700_000_000_000,
  invisibleMs: 30_000,
  reviveQueueId: 3,
  retry: "1",
  brokerName: "broker-a",
  queueId: 2,
  queueOffset: 7,
};

function deliveredOf(properties: Uint8Array, handles?: Handles, host = hostAddress("10.0.0.1", 1)) {
  const fields = { ...blankMessage(host), topic: "T", properties, propertiesEnd: properties.length };
  const lengths = measureRecord(fields);
  const bytes = Buffer.alloc(3 + lengths.totalBytes);
  writeRecord(bytes, 3, fields, lengths, { queueOffset: 7, physicalOffset: 2 ** 40, storeTimestampMs: 1 });
  const message = Object.assign(new DeliveredMessage("T", bytes, 3), { handles, leasedOffset: 7 });
  const response = message.write(new Writer(), 2).finish().subarray(PREFIX_BYTES);
  // The library rejects a string that is not UTF-8.
  return fromBinary(ReceiveMessageResponseSchema, response).content.value;
}

test("a consumer sees the properties that `parseProperties` finds in any bytes", () => {
  const pieces = fc.oneof(
    fc.constantFrom(
      "\x01",
      "\x02",
      "\x02KEYS\x01",
      "\x02TAGS\x01",
      "\x02WAIT\x01",
      "\x02a\x01",
      " ",
      "名",
      "word",
    )
      .map((text) => Buffer.from(text)),
    fc.uint8Array({ maxLength: 3 }),
  );
  fc.assert(
    fc.property(fc.array(pieces, { maxLength: 30, size: "max" }), (parts) => {
      const bytes = Buffer.concat(parts);
      const expected = parseProperties(bytes.toString());
      const { userProperties, systemProperties } = deliveredOf(bytes);
      assert.deepEqual(
        userProperties,
        Object.fromEntries([...expected].filter(([name]) => !reservedProperties("grpc").has(name))),
      );
      assert.equal(systemProperties.tag, expected.get("TAGS"));
      assert.deepEqual(systemProperties.keys, expected.get("KEYS")?.split(" ").filter(Boolean) ?? []);
    }),
    RUNS,
  );
});

test("a message is not read by the layout of an earlier one that only resembles it", () => {
  const texts = [
    "a\x01bcd\x02TAGS\x01x",
    "a\x01efg\x02TAGS\x01y",
    "a\x01b\x02d\x02TAGS\x01x",
    "a\x01名\x02TAGS\x01x",
    "a\x01bcd\x02TAGZ\x01x",
  ];
  for (const text of texts) {
    for (let count = 0; count < 100; count++) deliveredOf(Buffer.from(texts[0]));
    const { userProperties, systemProperties: { tag } } = deliveredOf(Buffer.from(text));
    assert.deepEqual(
      { ...userProperties, ...tag && { TAGS: tag } },
      Object.fromEntries(parseProperties(text)),
    );
  }
});

test("hosts of both families are shown, and give a message without a unique key its id", () => {
  const shown = ["10.0.0.1", "10.0.1.1", "::1"].map((ip) => {
    const { systemProperties } = deliveredOf(Buffer.alloc(0), undefined, hostAddress(ip, 1));
    assert.equal(systemProperties.bornHost, systemProperties.storeHost);
    assert.match(systemProperties.messageId, /01000000010000010000000000$/);
    return systemProperties.storeHost;
  });
  assert.deepEqual(shown, ["10.0.0.1:1", "10.0.1.1:1", "[0:0:0:0:0:0:0:1]:1"]);
});

test("a handle says what its receipt says", () => {
  for (const brokerName of ["broker-a", "名", "b".repeat(600)]) {
    for (const liteTopic of [undefined, "child"]) {
      const handles = new Handles({ ...RECEIPT, brokerName }, liteTopic);
      const { receiptHandle } = deliveredOf(Buffer.alloc(0), handles).systemProperties;
      assert.equal(receiptHandle, handles.textOf(7, 2 ** 40));
      assert.deepEqual(parseHandle(receiptHandle), {
        ...RECEIPT,
        brokerName,
        physicalOffset: 2 ** 40,
        liteTopic,
      });
    }
  }
});

test("Apache's forms of a handle are read, and others rejected", () => {
  const start = "5 1700000000000 30000 3 1 broker-a 2 7";
  const tails = { "": -1, " 9": 9, " 0": 0, " 0 9": 9, " -1": -1, " 0 -1": -1, " $c": -1, " 0 9 $c": 9 };
  for (const [tail, offset] of Object.entries(tails)) {
    assert.equal(parseHandle(start + tail).physicalOffset, offset);
  }
  const malformed = [
    ...[" ", " 1 9", " 0 0 9", " -2", " 9 ", " $", " x", " $c 9", " 12345678901234567"].map((tail) =>
      start + tail
    ),
    ...["", "5", start.slice(0, -2), ` ${start}`, start.replace(" 1 ", " 3 "), start.replace("broker-a", "")],
    start.replace("30000", "-3"),
  ];
  for (const text of malformed) assert.throws(() => parseHandle(text), StatusError, text);
});

test("the Java client's digest is CRC32 in upper-case hex without leading zeros", () => {
  fc.assert(
    fc.property(fc.uint8Array(), (body) => {
      const fields = writeDigest(new Writer(), 4, DigestType.CRC32, body).finish().subarray(PREFIX_BYTES);
      const { type, checksum } = fromBinary(SystemPropertiesSchema, fields).bodyDigest!;
      assert.deepEqual([type, checksum], [DigestType.CRC32, crc32(body).toString(16).toUpperCase()]);
    }),
    RUNS,
  );
});
