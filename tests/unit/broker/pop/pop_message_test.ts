// SPDX-License-Identifier: Apache-2.0
/** Which queues one pop reads, in which order, and what it does while a read waits for the disk. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrokerSettings } from "../../../../src/config/broker_settings.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { draft } from "../../../harness/store.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const V1 = "%RETRY%G_T";
const V2 = "%RETRY%G+T";
const BY_KEY = { order: "true", orderByKey: "true" };

async function broker(bodiesByTopic: Record<string, string>, settings: Partial<BrokerSettings> = {}) {
  const parts = await PopParts.with([]);
  parts.parts.settings = { ...parts.parts.settings, ...settings };
  for (const [topic, bodies] of Object.entries(bodiesByTopic)) {
    parts.parts.createTopic(topic);
    for (const body of bodies) parts.parts.store.append(draft(topic, body));
  }
  await parts.settled();
  return parts;
}

/** A pop for which every random number is `random`. @returns its bodies and its rest count */
async function popWith(parts: PopParts, random: number, header: Record<string, string> = {}) {
  const original = Math.random;
  Math.random = () => random;
  const response = await parts.popRaw({ header }).finally(() => Math.random = original);
  return `${bodiesOf(messagesOf(response)).join("")}+${response.fields!.restNum}`;
}

/** Makes the next read of `T` wait for the disk. @returns a function that ends the wait */
function slowRead({ parts: { store } }: PopParts): () => void {
  const { getMessages } = store;
  const disk = Promise.withResolvers<void>();
  store.getMessages = (...place) => {
    store.getMessages = getMessages;
    const result = store.getMessages(...place);
    return disk.promise.then(() => result);
  };
  return disk.resolve;
}

test("the configured share of pops, and every ordered one, reads retries first", async () => {
  const cases: [number, Record<string, string>, string][] = [
    [0.249, {}, "rsab+0"],
    [0.25, {}, "abrs+0"],
    [0.25, { order: "true" }, "rsab+0"],
    [0.249, { maxMsgNums: "1" }, "r+3"],
    [0.25, { maxMsgNums: "1" }, "a+1"],
    [0.25, { maxMsgNums: "1", queueId: "0" }, "a+1"],
    [0.249, { maxMsgNums: "1", queueId: "0" }, "r+3"],
    [0.25, { maxMsgNums: "1", ...BY_KEY }, "r+1"],
  ];
  for (const [random, header, expected] of cases) {
    await using parts = await broker({ T: "ab", [V1]: "rs" }, { popFromRetryPercent: 25 });
    assert.equal(await popWith(parts, random, header), expected, `${random} ${JSON.stringify(header)}`);
  }
});

test("a pop reads one retry topic: the one with a backlog, and either if both have one", async () => {
  const cases: [Record<string, string>, isV2: boolean, readsV1: boolean, expected: string[]][] = [
    [{ [V1]: "1", [V2]: "2" }, true, true, ["2+0", "1+0"]],
    [{ [V1]: "1", [V2]: "2" }, false, false, ["2+0", "1+0"]],
    [{ [V1]: "1", [V2]: "2" }, true, false, ["2+0", "2+0"]],
    [{ [V1]: "1", [V2]: "" }, true, true, ["1+0", "1+0"]],
    [{ [V1]: "", [V2]: "2" }, true, true, ["2+0", "2+0"]],
    [{ [V1]: "1" }, true, true, ["1+0", "1+0"]],
    [{ [V1]: "1" }, true, false, ["+0", "+0"]],
  ];
  for (const [bodies, popRetryTopicV2, popReadsRetryTopicV1, expected] of cases) {
    await using parts = await broker(bodies, { popRetryTopicV2, popReadsRetryTopicV1 });
    const results = [];
    for (const random of [0.49, 0.5]) {
      results.push(await popWith(parts, random));
      parts.parts.offsets.removeGroup("G");
    }
    assert.deepEqual(results, expected);
  }
});

test("a pop of all queues begins at a random one and goes round", async () => {
  await using parts = await PopParts.open();
  parts.parts.createTopic("T", 3);
  for (const queueId of [0, 1, 2]) parts.parts.store.append(draft("T", String(queueId), { queueId }));
  await parts.settled();
  for (const [random, expected] of [[0, "012+0"], [0.34, "120+0"], [0.99, "201+0"]] as const) {
    assert.equal(await popWith(parts, random, { consumerGroup: `G${expected[0]}` }), expected);
  }
});

test("a client that once asked for one ordered message at a time always gets one, and others get all", async () => {
  await using parts = await PopParts.with([..."abc"]);
  const countOf = async (header: Record<string, string>) => {
    parts.parts.offsets.commit("G", "T", 0, 0);
    return (await parts.popNow({ header: { ...BY_KEY, ...header } })).length;
  };
  assert.deepEqual([await countOf({ oneMessage: "true" }), await countOf({})], [1, 3]);
  assert.equal(await countOf({ receiver: "a" }), 3);
  assert.equal(await countOf({ receiver: "a" }), 3);
  assert.equal(await countOf({ receiver: "a", oneMessage: "true" }), 1);
  assert.deepEqual([await countOf({ receiver: "a" }), await countOf({ receiver: "b" })], [1, 3]);
  assert.equal(await countOf({ receiver: "a", order: "false" }), 3);
});

test("a pop that is able to keep the order of keys does so if its group is orderly", async () => {
  await using parts = await PopParts.with(["a"]);
  parts.parts.groups.update({ ...groupConfig("orderly"), consumeMessageOrderly: true });
  const isOrdered = async (group: string, orderByKey: string) => {
    parts.parts.offsets.commit(group, "T", 0, 0);
    const { fields } = await parts.popRaw({ group, header: { orderByKey } });
    assert.equal(fields!.orderCountInfo !== undefined, parts.pop.cursors.find("T", group, 0)!.isOrdered);
    return fields!.orderCountInfo !== undefined;
  };
  const results = [
    await isOrdered("orderly", "true"),
    await isOrdered("orderly", "false"),
    await isOrdered("G", "true"),
  ];
  assert.deepEqual(results, [true, false, false]);
});

test("a pop is too late half a second after its poll time, or after 30 seconds without one", async () => {
  await using parts = await PopParts.with([..."abc"]);
  const codeOf = async (pollTime: number, ageMs: number) => {
    const bornTime = String(parts.parts.clock.nowMs() - ageMs);
    return (await parts.popRaw({ header: { pollTime: String(pollTime), bornTime, maxMsgNums: "1" } })).code;
  };
  const { SUCCESS, POLLING_TIMEOUT } = ResponseCode;
  const codes = [];
  for (const [pollMs, ageMs] of [[0, 0], [1, 502], [1, 501], [0, 30_501], [0, 30_500]]) {
    codes.push(await codeOf(pollMs, ageMs));
  }
  assert.deepEqual(codes, [SUCCESS, POLLING_TIMEOUT, SUCCESS, POLLING_TIMEOUT, SUCCESS]);
});

test("a held pop gets a message that arrived while it waited for the disk", async () => {
  await using parts = await PopParts.with([]);
  const endRead = slowRead(parts);
  const later = parts.popLater();
  await parts.send("T", ["a"]);
  endRead();
  await parts.settled();
  await parts.settled();
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a"]);
});

test("a short poll waits for another pop's disk read instead of reporting an empty queue", async () => {
  await using parts = await PopParts.with(["a", "b"]);
  const endRead = slowRead(parts);
  const pops = [1, 2].map(() => parts.popNow({ header: { maxMsgNums: "1" } }));
  await parts.settled();
  endRead();
  assert.deepEqual((await Promise.all(pops)).map(bodiesOf), [["a"], ["b"]]);
});

test("a short poll looks past any number of messages of a busy key", async () => {
  await using parts = await broker({ T: "a".repeat(2100) });
  await parts.send("T", ["b"], { __SHARDINGKEY: "b" });
  const header = { ...BY_KEY, maxMsgNums: "1" };
  assert.deepEqual([await popWith(parts, 0, header), await popWith(parts, 0, header)], ["a+2100", "b+0"]);
});

test("a disk read that fails unexpectedly fails its pop", async () => {
  await using parts = await PopParts.with(["a"]);
  const { store } = parts.parts;
  const { getMessages } = store;
  store.getMessages = () => Promise.reject(new RangeError("unforeseen"));
  const { code, fields } = await parts.popRaw();
  store.getMessages = getMessages;
  assert.deepEqual([code, fields!.restNum], [ResponseCode.SYSTEM_ERROR, "0"]);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a"]);
});

test("a pop beyond the limit of held pops is rejected", async () => {
  await using parts = await PopParts.with([], { pairs: ["popPollingSize=1"] });
  const pops = [1, 2, 3].map(() => parts.popLater());
  await parts.settled();
  assert.deepEqual([pops[0].response, pops[2].response?.code], [undefined, ResponseCode.POLLING_FULL]);
});

test("pops read nothing while 4 MiB of responses wait for their leases to be stored", async () => {
  await using parts = await PopParts.with(["a"]);
  const { undelivered } = parts.pop.cursors;
  undelivered.enter(5 << 20);
  const pop = parts.popNow();
  await parts.settled();
  assert.equal(parts.pop.cursors.pendingCount, 0);
  undelivered.leave(5 << 20);
  assert.deepEqual(bodiesOf(await pop), ["a"]);
});
