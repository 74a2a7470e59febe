// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { SendField } from "../../../../../src/broker/send/fast/fast_header.ts";
import { RecentSends, type SendDetails } from "../../../../../src/broker/send/fast/recent_sends.ts";
import { emptyDescribedProperties } from "../../../../../src/protocol/message/properties.ts";
import { PropertyScan } from "../../../../../src/protocol/message/property_scan.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import type { FastRequest } from "../../../../../src/remoting/fast_path.ts";
import { hostAddress } from "../../../../../src/remoting/host_address.ts";
import { JsonHeaderScan } from "../../../../../src/remoting/json_header_scan.ts";
import type { EncodedMessage } from "../../../../../src/store/types.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

const HOST = hostAddress("127.0.0.1", 1);

function blank(): EncodedMessage {
  return {
    knownTopic: { text: "" },
    topic: new Uint8Array(0),
    body: new Uint8Array(0),
    bodyStart: 0,
    bodyEnd: 0,
    queueId: -1,
    flag: -1,
    sysFlag: -1,
    bornTimestampMs: -1,
    bornHost: HOST,
    storeHost: HOST,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    ...emptyDescribedProperties(),
  };
}

interface Said {
  group?: string;
  queueId?: string;
  born?: string;
  key?: string;
  keys?: string;
  tags?: string;
  opaque?: string;
}

/** A send as a Java client writes it. */
function request(said: Said): FastRequest {
  const { group = "g", queueId = "1", born = "1600000000000", key = "00AB", opaque = "17" } = said;
  const { keys = "K1", tags = "a" } = said;
  const properties =
    `KEYS\\u0001${keys}\\u0002UNIQ_KEY\\u0001${key}\\u0002WAIT\\u0001true\\u0002TAGS\\u0001${tags}\\u0002`;
  const header =
    `{"code":310,"extFields":{"a":"${group}","b":"T","c":"TBW102","d":"8","e":"${queueId}","f":"0",` +
    `"g":"${born}","h":"0","i":"${properties}","j":"0","k":"false","m":"false"},"flag":0,"language":"JAVA",` +
    `"opaque":${opaque},"serializeTypeCurrentRPC":"JSON","version":495}`;
  const bytes = Buffer.from(`before${header}body`);
  return {
    code: RequestCode.SEND_MESSAGE_V2,
    bytes,
    view: new DataView(bytes.buffer, bytes.byteOffset, bytes.length),
    headerStart: 6,
    headerEnd: bytes.length - 4,
    bodyEnd: bytes.length,
    peer: new MemoryConnection(),
    observer: undefined,
  };
}

/** A cache that holds one send. */
function remembered(said: Said): RecentSends {
  const first = request(said);
  const header = new JsonHeaderScan();
  assert.ok(header.read(first.bytes, first.headerStart, first.headerEnd));
  const properties = new PropertyScan(0);
  const { PROPERTIES } = SendField;
  assert.ok(properties.readJson(first.bytes, header.start(PROPERTIES), header.end(PROPERTIES)));
  const message = { ...blank(), knownTopic: { text: "T" }, flag: 0, sysFlag: 0 };
  properties.describe(message);
  const details = { opaque: header.opaque, keyStart: properties.uniqueKeySource, mayWait: true } as const;
  const sends = new RecentSends();
  sends.remember(first, header, properties, message, { ...details, kind: "normal", ttlMs: 0 });
  return sends;
}

function read(sends: RecentSends, next: FastRequest) {
  const message = blank();
  const details: SendDetails = { opaque: -1, keyStart: -1, mayWait: false, kind: "fifo", ttlMs: 0 };
  return sends.read(next, message, details) ? { message, details } : undefined;
}

describe("RecentSends", () => {
  test("recognizes a producer's next message", () => {
    const next = request({
      queueId: "7",
      born: "1600000000123",
      opaque: "18",
      key: "00CD",
      keys: "K2",
      tags: "b",
    });
    const { message, details } = read(remembered({}), next) ?? assert.fail("not known");
    assert.deepEqual([message.knownTopic.text, message.queueId, message.bornTimestampMs], [
      "T",
      7,
      1600000000123,
    ]);
    assert.deepEqual([details.opaque, details.mayWait, details.kind], [18, true, "normal"]);
    const properties = Buffer.from(message.properties);
    assert.equal(
      properties.toString(),
      "KEYS\u0001K2\u0002UNIQ_KEY\u000100CD\u0002WAIT\u0001true\u0002TAGS\u0001b\u0002",
    );
    assert.deepEqual(
      [
        properties.toString("latin1", message.uniqueKeyStart, message.uniqueKeyEnd),
        properties.toString("latin1", message.keysStart, message.keysEnd),
        properties.toString("latin1", message.tagsStart, message.tagsEnd),
      ],
      ["00CD", "K2", "b"],
    );
    assert.equal(next.bytes.toString("latin1", details.keyStart, details.keyStart + 4), "00CD");
  });

  const others: [string, Said][] = [
    ["a sender of another name", { group: "h" }],
    ["a number of another length", { opaque: "170" }],
    ["what is no number", { queueId: "x" }],
    ["a number that JSON doesn't have", { opaque: "07" }],
    ["a number that JSON doesn't have either", { opaque: "00" }],
    ["a key with an escape", { key: "\\n0A" }],
    ["a key with a character that takes more than one byte", { key: "\u00e90A" }],
    ["a key that ends early", { key: '0"0A' }],
    ["keys with an escape", { keys: '\\"' }],
    ["tags that end early", { tags: '"' }],
  ];
  for (const [what, said] of others) {
    test(`misses on ${what}`, () => {
      const sends = remembered({});
      assert.equal(read(sends, request(said)), undefined);
      assert.ok(read(sends, request({})));
    });
  }

  test("can be cleared", () => {
    const sends = remembered({});
    sends.clear();
    assert.equal(read(sends, request({})), undefined);
  });
});
