// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedError } from "../../../src/protocol/header.ts";
import {
  decodeOffsetInfo,
  decodePoppedQueues,
  decodeReceipt,
  encodeOrderCounts,
  encodePoppedQueues,
  encodeReceipt,
  retryFlagOf,
  topicOfFlag,
} from "../../../src/protocol/pop_receipt.ts";

test("a receipt is eight words, as clients make it", () => {
  const receipt = {
    startOffset: 100,
    popTimeMs: 1_700_000_000_000,
    invisibleMs: 60_000,
    reviveQueueId: 3,
    retry: "1",
    brokerName: "broker-a",
    queueId: 2,
    queueOffset: 105,
  };
  const text = "100 1700000000000 60000 3 1 broker-a 2 105";
  assert.equal(encodeReceipt(receipt), text);
  const { queueId: _queueId, queueOffset: _queueOffset, ...name } = receipt;
  assert.deepEqual(decodeReceipt(text), name);
});

test("a receipt may omit the queue id and offset", () => {
  assert.equal(decodeReceipt("1 2 3 4 0 b").brokerName, "b");
});

test("a receipt that can't be read is rejected", () => {
  for (
    const text of ["", "1 2 3 4 0", "x 2 3 4 0 b", "1 2 3 99999999999999999999 0 b", "1 2.5 3 4 0 b 0 0"]
  ) {
    assert.throws(() => decodeReceipt(text), MalformedError, text);
  }
});

test("info strings name each queue with its kind of topic", () => {
  const queues = [
    { retry: "0", queueId: 1, startOffset: 10, offsets: [10, 12] },
    { retry: "1", queueId: 0, startOffset: 3, offsets: [4] },
  ];
  const infos = { startOffsetInfo: "0 1 10;1 0 3", msgOffsetInfo: "0 1 10,12;1 0 4" };
  assert.deepEqual(encodePoppedQueues(queues), infos);
  assert.deepEqual(decodePoppedQueues(infos), queues);
  assert.throws(() => decodePoppedQueues({ ...infos, startOffsetInfo: "0 1 10" }), MalformedError);
  const queue = { retry: "0", queueId: 1, startOffset: 10, offsets: [10, 11] };
  assert.equal(encodeOrderCounts([queue], [2, 0]), "0 qo1%10 2;0 1 0");
  assert.equal(encodeOrderCounts([queue], [2, 1]), "0 qo1%10 2;0 qo1%11 1;0 1 1");
});

test("info strings are read back", () => {
  assert.deepEqual([...decodeOffsetInfo("0 1 10,12;1 0 3")], [["0@1", [10, 12]], ["1@0", [3]]]);
  assert.deepEqual([...decodeOffsetInfo("")], []);
  assert.throws(() => decodeOffsetInfo("0 1"), MalformedError);
});

test("the flag tells the kind of a topic, and leads back to it", () => {
  for (const [topic, flag] of [["T", "0"], ["%RETRY%G_T", "1"], ["%RETRY%G+T", "2"]]) {
    assert.equal(retryFlagOf(topic), flag);
    assert.equal(topicOfFlag("T", "G", flag), topic);
  }
  assert.equal(topicOfFlag("T", "G", "3"), undefined);
});
