// SPDX-License-Identifier: Apache-2.0
/** The checks of what a pop or an ack names, and the counters that they leave. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PopCounts, putStatusOf } from "../../../../src/broker/pop/pop_counts.ts";
import {
  type PopTarget,
  type PopTargetOptions,
  requireAckTarget,
  requirePopTarget,
  requireReadableBroker,
  statedLimitOf,
} from "../../../../src/broker/pop/pop_target.ts";
import { GROUP_LIMIT } from "../../../../src/protocol/attempts.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";

const OPTIONS = {
  topics: {
    get: (topicName: string) =>
      topicName === "none"
        ? undefined
        : { topicName, readQueueNums: 2, perm: topicName === "unreadable" ? 2 : 6, attributes: {} },
  },
  groups: {
    find: (group: string) =>
      group === "none" ? undefined : { consumeEnable: group !== "off", retryMaxTimes: 4 },
  },
  settings: () => ({ brokerPermission: 4 }),
} as unknown as PopTargetOptions;

test("a pop is refused with the code and the reason that fit", () => {
  const popping = (more: Partial<PopTarget>) => () =>
    requirePopTarget(OPTIONS, { topic: "T", consumerGroup: "G", queueId: 1, ...more });
  assert.equal(popping({ attemptId: "a".repeat(1024) })().topicName, "T");
  popping({ topic: `%RETRY%${"t".repeat(200)}`, consumerGroup: "g".repeat(200) })();
  const refusals: [Partial<PopTarget>, number, RegExp][] = [
    [{ attemptId: "a".repeat(1025) }, ResponseCode.INVALID_PARAMETER, /attemptId is longer than 1024/],
    [{ topic: "none" }, ResponseCode.TOPIC_NOT_EXIST, /topic\[none\] not exist/],
    [{ topic: "unreadable" }, ResponseCode.NO_PERMISSION, /topic\[unreadable\] .* forbidden/],
    [{ queueId: 2 }, ResponseCode.INVALID_PARAMETER, /queueId\[2\] is illegal.*\[T\].*\[2\]/],
    [{ consumerGroup: "g".repeat(255) }, ResponseCode.INVALID_PARAMETER, /retry topic would be invalid/],
    [{ consumerGroup: "none" }, ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, /\[none\] does not exist/],
    [{ consumerGroup: "off" }, ResponseCode.NO_PERMISSION, /no permission, off/],
  ];
  for (const [more, code, message] of refusals) assert.throws(popping(more), { code, message });
  requireReadableBroker(OPTIONS);
  assert.throws(() => requireReadableBroker({ ...OPTIONS, settings: () => ({ brokerPermission: 2 }) }), {
    code: ResponseCode.NO_PERMISSION,
    message: /brokerPermission/,
  });
});

test("an ack may name a queue that is no longer read, if it has messages", () => {
  const store = { maxOffset: (_topic: string, queueId: number) => queueId === 5 ? 1 : 0 };
  const acking = (queueId: number) => () => requireAckTarget({ ...OPTIONS, store }, "T", queueId);
  for (const queueId of [0, 1, 5]) acking(queueId)();
  for (const queueId of [-1, 2]) assert.throws(acking(queueId), { code: ResponseCode.MESSAGE_ILLEGAL });
});

test("a pop's limit of attempts is its own, its group's or none", () => {
  const limitOf = (maxAttempts: number | undefined, consumerGroup = "G") =>
    statedLimitOf(OPTIONS, { topic: "T", consumerGroup, maxAttempts });
  assert.deepEqual([limitOf(undefined), limitOf(3), limitOf(GROUP_LIMIT)], [undefined, 3, 5]);
  assert.equal(limitOf(GROUP_LIMIT, "none"), undefined);
  assert.throws(() => limitOf(-1), { code: ResponseCode.INVALID_PARAMETER, message: /negative/ });
});

function linesOf(counts: PopCounts, table: "put" | "got" | "revived" = "put"): string[] {
  return [...counts.entries(table)].map((entry) => Object.values(entry).join(" "));
}

test("checkpoints, acks and retries are counted by topic and group", () => {
  const counts = new PopCounts();
  for (const [topic, group] of ["TG", "TG", "TH", "UH", "TG"]) counts.onAcknowledged(topic, group);
  counts.onPut("T", "G", "CK", putStatusOf(new Error("the disk is full")));
  counts.onGot("T", "H", "ACK", 3);
  counts.onRevived("U", "H", "PUT_OK");
  assert.deepEqual(linesOf(counts), [
    "T G ACK@PUT_OK 3",
    "T G CK@SERVICE_NOT_AVAILABLE 1",
    "T H ACK@PUT_OK 1",
    "U H ACK@PUT_OK 1",
  ]);
  assert.deepEqual([linesOf(counts, "got"), linesOf(counts, "revived")], [["T H ACK@3 1"], ["U H PUT_OK 1"]]);
});

for (const what of ["topic", "group"]) {
  test(`a deleted ${what} counts from nothing again, and frees its place among the 20,000`, () => {
    const counts = new PopCounts();
    counts.forgetTopic("unknown");
    for (let index = 1; index < 20_000; index++) counts.onRevived(`U${index % 3}`, `g${index}`, "PUT_OK");
    for (const topic of ["T", "V", "T"]) counts.onAcknowledged(topic, "G");
    assert.deepEqual(linesOf(counts), ["T G ACK@PUT_OK 2"]);
    if (what === "topic") counts.forgetTopic("T");
    else counts.forgetGroup("G");
    for (const topic of ["T", "V"]) counts.onAcknowledged(topic, "G");
    assert.deepEqual(linesOf(counts), ["T G ACK@PUT_OK 1"]);
  });
}
