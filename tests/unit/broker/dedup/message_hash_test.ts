// SPDX-License-Identifier: Apache-2.0
/** What a message's hash depends on, and which messages are compared at all. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { messageHashOf, recallHashOf, topicHashOf } from "../../../../src/broker/dedup/message_hash.ts";
import { RecentTable } from "../../../../src/broker/dedup/recent_table.ts";
import { isRepeat, recalledKeyOf } from "../../../../src/broker/dedup/repeat_rule.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";

const TIMER = "rmq_sys_wheel_timer";

/** The properties lie between bytes that would continue them. */
function hashOf(properties: Record<string, string>, { bodyCrc = 1, topicHash = 1 } = {}) {
  const text = encodeProperties(Object.entries(properties)).replace(/.$/s, "");
  const before = "DEDUP_KEY\x01before";
  return messageHashOf(
    topicHash,
    bodyCrc,
    Buffer.from(`${before}${text}x\x02DEDUP_KEY\x01after`),
    before.length,
    before.length + text.length,
  );
}

test("a hash is of the key wherever it stands, and of no property that only resembles it", () => {
  for (const name of ["UNIQ_KEY", "DEDUP_KEY"]) {
    const alone = hashOf({ [name]: "key" });
    assert.equal(typeof alone, "number");
    for (let length = 1; length < 24; length++) {
      assert.equal(
        hashOf({ a: "DEDUP_KEY_UNIQ_KEY_DEDUP".slice(-length), [`MY_${name}`]: "x", [name]: "key", z: "z" }),
        alone,
      );
    }
    assert.equal(hashOf({ [`X${name}`]: "x", [`X${name.slice(1)}`]: "x", [`${name}S`]: "x" }), undefined);
  }
  const emptyKey = Buffer.from("DEDUP_KEY\x01\x02UNIQ_KEY\x01key");
  assert.equal(messageHashOf(1, 1, emptyKey, 0, emptyKey.length), hashOf({ UNIQ_KEY: "key" }));
});

test("each byte of a key, its scope, the topic and the seed count; the body only without DEDUP_KEY", () => {
  const keys = Array.from({ length: 11 }, (_, at) => `${"0".repeat(at)}1`.padEnd(11, "0"));
  const hashes = [
    ...keys.map((UNIQ_KEY) => hashOf({ UNIQ_KEY })),
    ...[{}, { bodyCrc: 2 }, { topicHash: 2 }].map((more) => hashOf({ UNIQ_KEY: "k" }, more)),
    ...[{}, { originMqttTopic: "a" }, { originMqttTopic: "b" }].map((scope) =>
      hashOf({ DEDUP_KEY: "k", ...scope })
    ),
    ...[recallHashOf(1, "k"), recallHashOf(1, "l"), recallHashOf(2, "k")],
    ...[topicHashOf(1, "T"), topicHashOf(2, "T"), topicHashOf(1, "U")],
  ];
  assert.equal(new Set(hashes).size, hashes.length);
  assert.equal(hashOf({ UNIQ_KEY: "a", DEDUP_KEY: "k" }, { bodyCrc: 2 }), hashOf({ DEDUP_KEY: "k" }));
});

test("hashes stay as the saved tables have them", () => {
  // MurmurHash3's own test vector, which has no bytes after its last word.
  assert.equal(topicHashOf(0x9747b28c, "aaaa") >>> 0, 0x5a97808a);
  assert.deepEqual([hashOf({ UNIQ_KEY: "7F00000100002A9F00" }), hashOf({ DEDUP_KEY: "order-1" })], [
    1530511812,
    906553456,
  ]);
});

test("recalls, transactions and the broker's copies of waiting messages are never repeats", () => {
  const message = (properties: Record<string, string>, topic = "T", sysFlag = 0) => (
    {
      topic,
      queueId: 0,
      flag: 0,
      sysFlag,
      body: new Uint8Array(),
      propertyMap: new Map(Object.entries({ DEDUP_KEY: "k", ...properties })),
    }
  );
  const plain = message({});
  const repeats = (other: typeof plain) => [isRepeat(other, plain), isRepeat(plain, other)];
  for (
    const other of [
      message({ TRAN_MSG: "false", DELAY: "0" }),
      message({ TIMER_OUT_MS: "1" }, TIMER),
      message({ DELAY: "1" }, "SCHEDULE_TOPIC_XXXX"),
    ]
  ) {
    assert.deepEqual(repeats(other), [true, true]);
  }
  const marks = [{ TRAN_MSG: "True" }, { TIMER_DEL_UNIQKEY: "k" }, { TIMER_DEQUEUE_MS: "1" }, {
    TIMER_OUT_MS: "1",
  }, { DELAY: "1" }];
  for (const other of [message({}, "T", 4), message({}, "T", 8), ...marks.map((mark) => message(mark))]) {
    assert.deepEqual(repeats(other), [false, false]);
  }
  assert.deepEqual([TIMER, "T"].map((topic) => recalledKeyOf(message({ TIMER_DEL_UNIQKEY: "k" }, topic))), [
    "k",
    undefined,
  ]);
});

test("one lookup looks at 64 entries and returns 8, whatever producers have sent", () => {
  const table = new RecentTable(28 * 200);
  for (let offset = 0; offset < 10; offset++) table.add(1, offset, 5, 0);
  assert.deepEqual(table.offsetsOf(1, 5), [9, 8, 7, 6, 5, 4, 3, 2]);
  for (let count = 0; count < 62; count++) table.add(2, 0, 5, 0);
  assert.deepEqual(table.offsetsOf(1, 5), [9, 8]);
});

test("only an entry that still counts is evicted", () => {
  const table = new RecentTable(28);
  const evictedAfter = (nowSeconds: number) => (table.add(1, 0, 5, nowSeconds), table.evictedCount);
  assert.deepEqual([0, 5, 6].map(evictedAfter), [0, 1, 1]);
});
