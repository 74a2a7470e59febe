// SPDX-License-Identifier: Apache-2.0
/** Peeks and notifications show what a pop would get, and consume nothing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { draft } from "../../../harness/store.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

/** A topic with two queues. The group has popped "a", and "b" and "c" follow it. */
async function broker(...pairs: string[]): Promise<PopParts> {
  const parts = await PopParts.open({ pairs });
  parts.parts.createTopic("T", 2);
  await parts.send("T", ["a", "b", "c"]);
  await parts.popNow({ header: { queueId: "0", maxMsgNums: "1", order: "true", attemptId: "first" } });
  return parts;
}

async function peek(parts: PopParts, header: Record<string, string> = {}) {
  const response = await parts.ask(RequestCode.PEEK_MESSAGE, parts.popping({ header }));
  return [bodiesOf(messagesOf(response)).join(""), Number(response.fields!.restNum)];
}

async function hasMessage(
  parts: PopParts,
  header: Record<string, string | undefined> = {},
): Promise<boolean> {
  return (await parts.ask(RequestCode.NOTIFICATION, parts.popping({ header }))).fields!.hasMsg === "true";
}

test("a peek reads queue after queue and then the retries, and counts all that is unread", async () => {
  await using parts = await broker();
  await parts.parts.send({ topic: "T", body: "d", header: { queueId: "1" } });
  parts.parts.createTopic("%RETRY%G_T");
  await parts.send("%RETRY%G_T", ["r", "s"]);
  assert.deepEqual(await peek(parts), ["bcdrs", 5]);
  assert.deepEqual(await peek(parts, { queueId: "0" }), ["bcrs", 4]);
  assert.deepEqual(await peek(parts, { queueId: "1" }), ["drs", 3]);
  assert.deepEqual(await peek(parts, { consumerGroup: "new" }), ["abcd", 4]);
  for (const [maxMsgNums, bodies] of [["0", "b"], ["2", "bc"], ["4", "bcdr"]]) {
    assert.deepEqual(await peek(parts, { maxMsgNums }), [bodies, 5]);
  }
});

test("a peek shows at most 32 messages, and counts no backlog beyond the end of a queue", async () => {
  await using parts = await PopParts.with(Array(33).fill("x"));
  assert.deepEqual(await peek(parts, { maxMsgNums: "100" }), ["x".repeat(32), 33]);
  parts.parts.offsets.commit("G", "T", 0, 40);
  assert.equal((await peek(parts))[1], 0);
});

test("peeks and notifications look into the V1 retry topic only while pops read it", async () => {
  for (const [isV2, readsV1, expected] of [[false, false, "21"], [true, true, "21"], [true, false, "2"]]) {
    await using parts = await PopParts.with([]);
    parts.parts.settings = { ...parts.parts.settings, popRetryTopicV2: isV2, popReadsRetryTopicV1: readsV1 };
    for (const topic of ["%RETRY%G_T", "%RETRY%G+T"]) parts.parts.createTopic(topic, 2);
    await parts.send("%RETRY%G_T", ["1"]);
    assert.equal(await hasMessage(parts), expected === "21");
    parts.parts.store.append(draft("%RETRY%G+T", "2"));
    await parts.settled();
    assert.deepEqual([(await peek(parts))[0], await hasMessage(parts)], [expected, true]);
  }
});

test("a notification looks at the queue that it names, as a pop in its order would", async () => {
  await using parts = await broker();
  assert.equal(await hasMessage(parts, { queueId: "0" }), true);
  assert.equal(await hasMessage(parts, { queueId: "1" }), false);
  assert.equal(await hasMessage(parts, { order: "true" }), false);
  assert.equal(await hasMessage(parts, { order: "true", attemptId: "first" }), true);
});

test("a notification by key sees past a busy key", async () => {
  await using parts = await PopParts.with(["a"]);
  await parts.popNow({ header: { order: "true", orderByKey: "true" } });
  await parts.send("T", ["b"], { __SHARDINGKEY: "b" });
  assert.equal(await hasMessage(parts, { order: "true" }), false);
  assert.equal(await hasMessage(parts, { order: "true", orderByKey: "true" }), true);
});

test("a notification filters only with a whole expression, and only if the broker allows it", async () => {
  await using parts = await broker();
  assert.equal(await hasMessage(parts, { exp: "other" }), false);
  assert.equal(await hasMessage(parts, { exp: "other", expType: undefined }), true);
  parts.parts.settings = { ...parts.parts.settings, notificationsFilter: false };
  assert.equal(await hasMessage(parts, { exp: "other" }), true);
});

test("held pops are counted by queue, and a notification beyond the limit is rejected", async () => {
  await using parts = await PopParts.with([], { pairs: ["popPollingSize=1"] });
  parts.popLater({ header: { queueId: "0" } });
  const countAt = async (queueId: string) =>
    (await parts.ask(RequestCode.POLLING_INFO, parts.popping({ header: { queueId } }))).fields!.pollingNum;
  await parts.settled();
  assert.deepEqual([await countAt("0"), await countAt("-1")], ["1", "0"]);
  const ask = () => parts.ask(RequestCode.NOTIFICATION, parts.popping({ header: { pollTime: "9000" } }));
  const [first, , third] = [ask(), ask(), ask()];
  assert.deepEqual((await third).fields, { hasMsg: "false", pollingFull: "true" });
  parts.pop.stopWaiting();
  assert.equal((await first).fields!.hasMsg, "false");
});

test("a missing topic or an unreadable broker refuses each of these requests", async () => {
  await using parts = await PopParts.with(["a"]);
  const codes = (topic: string) =>
    Promise.all(
      [RequestCode.NOTIFICATION, RequestCode.POLLING_INFO, RequestCode.PEEK_MESSAGE].map(async (code) =>
        (await parts.ask(code, parts.popping({ topic }))).code
      ),
    );
  assert.deepEqual(await codes("none"), Array(3).fill(ResponseCode.TOPIC_NOT_EXIST));
  parts.parts.settings = { ...parts.parts.settings, brokerPermission: Perm.WRITE };
  assert.deepEqual(await codes("T"), Array(3).fill(ResponseCode.NO_PERMISSION));
});

test("a peek of a group beyond the end of its queue shows what the store continues at, and an empty one says so", async () => {
  await using parts = await PopParts.with([..."ab"]);
  const { store } = parts.parts;
  const getMessages = store.getMessages.bind(store);
  for (const status of ["OFFSET_TOO_SMALL", "OFFSET_OVERFLOW_BADLY", "NO_MATCHED_MESSAGE"] as const) {
    store.getMessages = (topic, queueId, offset, limits) =>
      offset === 1 ? getMessages(topic, queueId, offset, limits) : {
        status,
        records: [],
        messageCount: 0,
        byteCount: 0,
        nextBeginOffset: 1,
        minOffset: 0,
        maxOffset: 2,
      };
    const response = await parts.ask(RequestCode.PEEK_MESSAGE, parts.popping());
    assert.deepEqual(
      [response.code, bodiesOf(messagesOf(response))],
      status === "NO_MATCHED_MESSAGE" ? [ResponseCode.PULL_NOT_FOUND, []] : [0, ["b"]],
    );
  }
});

test("a notification looks at each tag of a backlog below the limit, and trusts an entry that it can't read", async () => {
  await using parts = await PopParts.with([], { pairs: ["maxMessageFilterNumForNotification=4"] });
  for (const TAGS of "abc") await parts.send("T", [TAGS], { TAGS });
  const found = async () =>
    (await Promise.all([..."abcx"].map(async (exp) => await hasMessage(parts, { exp }) ? exp : ""))).join("");
  assert.equal(await found(), "abc");
  await parts.send("T", ["d"], { TAGS: "d" });
  assert.equal(await found(), "abcx");
  parts.parts.offsets.commit("G", "T", 0, 1);
  assert.equal(await found(), "bc");
  parts.parts.store.queueEntry = () => undefined;
  assert.equal(await found(), "abcx");
});

test("a held notification takes no room of its connection, and wakes only for its own queue", async () => {
  await using parts = await PopParts.open();
  parts.parts.createTopic("T", 2);
  const connection = new MemoryConnection();
  const held = parts.ask(
    RequestCode.NOTIFICATION,
    parts.popping({ header: { pollTime: "9000", queueId: "1" } }),
    null,
    connection,
  );
  await parts.send("T", ["a"]);
  assert.deepEqual([
    connection.releasedCount,
    connection.responses,
    parts.pop.notifications.countAt("T", "G", 1),
  ], [1, [], 1]);
  await parts.parts.send({ topic: "T", body: "b", header: { queueId: "1" } });
  assert.deepEqual((await held).fields, { hasMsg: "true", pollingFull: "false" });
  assert.deepEqual(
    (await parts.ask(RequestCode.NOTIFICATION, parts.popping({ group: "H", header: { exp: "x" } }))).fields,
    { hasMsg: "false", pollingFull: "false" },
  );
});
