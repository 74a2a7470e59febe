// SPDX-License-Identifier: Apache-2.0
/** Pop, ack and redelivery, from the request to the store and back. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { Subscription } from "../../../../src/broker/filter/subscription.ts";
import { Popped } from "../../../../src/broker/pop/popped.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { Perm, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { badRecord } from "../../../harness/bad_sector.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns, until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const SECOND = 1000;

/** A broker with a topic T of one queue, unless told. */
async function broker(options: { queueCount?: number; pairs?: string[] } = {}): Promise<PopParts> {
  const parts = await PopParts.open({ pairs: options.pairs });
  parts.parts.createTopic("T", options.queueCount ?? 1);
  return parts;
}

test("a message is given to one member, and to nobody else while it is invisible", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a", "b"]);
  assert.deepEqual(await parts.popNow(), []);
  await parts.pass(59 * SECOND);
  assert.deepEqual(await parts.popNow(), []);
  await parts.close();
});

test("the response has the fields that a client builds receipts from", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c"]);
  const answer = await parts.popRaw({ header: { maxMsgNums: "2" } });
  assert.equal(answer.code, ResponseCode.SUCCESS);
  assert.equal(answer.remark, "FOUND");
  assert.deepEqual(answer.fields, {
    popTime: String(parts.parts.clock.nowMs()),
    invisibleTime: "60000",
    reviveQid: "998",
    restNum: "1",
    startOffsetInfo: "0 0 0",
    msgOffsetInfo: "0 0 0,1",
  });
  const next = await parts.popRaw();
  assert.deepEqual(
    [next.fields?.reviveQid, next.fields?.startOffsetInfo, next.fields?.msgOffsetInfo],
    ["998", "0 0 2", "0 0 2"],
  );
  await parts.close();
});

test("only unacknowledged messages are redelivered, with their retry count", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c"]);
  const popped = await parts.popNow({ header: { invisibleTime: "10000" } });
  assert.equal((await parts.ack(popped[1])).code, ResponseCode.SUCCESS);
  await parts.pass(14 * SECOND);
  const again = await parts.popNow();
  assert.deepEqual(bodiesOf(again), ["a", "c"]);
  for (const message of again) {
    assert.equal(message.topic, "T");
    assert.equal(message.reconsumeTimes, 1);
    assert.equal(message.properties["1ST_POP_TIME"], popped[0].receipt.split(" ")[1]);
    assert.equal(message.properties.ORIGIN_GROUP, "G");
  }
  for (const message of again) assert.equal((await parts.ack(message)).code, ResponseCode.SUCCESS);
  await parts.pass(70 * SECOND);
  assert.deepEqual(await parts.popNow(), []);
  await parts.close();
});

test("a message that is redelivered and is not acknowledged comes a third time", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [first] = await parts.popNow({ header: { invisibleTime: "10000" } });
  await parts.pass(14 * SECOND);
  const [second] = await parts.popNow({ header: { invisibleTime: "10000" } });
  await parts.pass(14 * SECOND);
  const [third] = await parts.popNow();
  assert.deepEqual([first, second, third].map((message) => message.reconsumeTimes), [0, 1, 2]);
  assert.equal(third.properties["1ST_POP_TIME"], first.receipt.split(" ")[1]);
  await parts.close();
});

test("messages of one response are acknowledged together", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c"]);
  const answer = await parts.popRaw({ header: { invisibleTime: "10000" } });
  const { popTime, reviveQid } = answer.fields!;
  const code = (await parts.batchAck([{
    group: "G",
    topic: "T",
    retry: "0",
    queueId: 0,
    reviveQueueId: Number(reviveQid),
    invisibleMs: 10_000,
    popTimeMs: Number(popTime),
    startOffset: 0,
    offsets: [0, 2, 77],
  }])).code;
  assert.equal(code, ResponseCode.SUCCESS);
  await parts.pass(14 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["b"]);
  await parts.close();
});

test("an invisible time can be made longer, and then counts from the pop", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [message] = await parts.popNow({ header: { invisibleTime: "10000" } });
  await parts.pass(SECOND);
  const changed = await parts.changeInvisibleTime(message, 30_000);
  assert.equal(changed.code, ResponseCode.SUCCESS);
  assert.deepEqual(changed.fields, {
    popTime: String(parts.parts.clock.nowMs() - SECOND),
    invisibleTime: "31000",
    reviveQid: "998",
  });
  await parts.pass(20 * SECOND);
  assert.deepEqual(await parts.popNow(), []);
  await parts.pass(14 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a"]);
  await parts.close();
});

test("an invisible time that is changed at the moment of the pop takes effect", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [message] = await parts.popNow({ header: { invisibleTime: "10000" } });
  await parts.changeInvisibleTime(message, 5000);
  await parts.pass(20 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a"]);
  await parts.close();
});

test("a message whose invisible time was changed is acknowledged by its new receipt", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [message] = await parts.popNow({ header: { invisibleTime: "10000" } });
  const { fields } = await parts.changeInvisibleTime(message, 5000);
  const receipt = `0 ${fields!.popTime} ${fields!.invisibleTime} ${fields!.reviveQid} 0 broker-a 0 0`;
  assert.equal((await parts.ack({ ...message, receipt })).code, ResponseCode.SUCCESS);
  await parts.pass(20 * SECOND);
  assert.deepEqual(await parts.popNow(), []);
  await parts.close();
});

test("all queues are popped, or the one that is named", async () => {
  const parts = await broker({ queueCount: 3 });
  for (const queueId of ["0", "1", "2"]) {
    await parts.parts.send({ topic: "T", body: `q${queueId}`, header: { queueId } });
  }
  await parts.settled();
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { queueId: "1" } })), ["q1"]);
  assert.deepEqual(bodiesOf(await parts.popNow()).sort(), ["q0", "q2"]);
  await parts.close();
});

test("of a topic with priorities the most urgent message is given first, unless the group wants it otherwise", async () => {
  const parts = await PopParts.open();
  const { topics, groups } = parts.parts;
  const attributes = new Map([["message.type", "PRIORITY"]]);
  topics.createForSendBack("T", { queueCount: 8, perm: Perm.READ | Perm.WRITE, attributes });
  const queueIds = async (group: string) => {
    const popped = [];
    for (let n = 0; n < 8; n++) popped.push(...await parts.popNow({ group, header: { maxMsgNums: "1" } }));
    return popped.map(({ queueId }) => queueId);
  };
  for (let queueId = 0; queueId < 8; queueId++) {
    await parts.parts.send({ topic: "T", body: "x", header: { queueId: String(queueId) } });
  }
  await parts.settled();
  assert.deepEqual(await queueIds("G"), [7, 6, 5, 4, 3, 2, 1, 0]);
  parts.parts.settings = { ...parts.parts.settings, popsLastQueueFirst: false };
  assert.deepEqual(await queueIds("G2"), [0, 1, 2, 3, 4, 5, 6, 7]);
  const others = Array.from({ length: 40 }, (_, n) => `other${n}`);
  const unhurried = new Map([["+priority.factor", "0"]]);
  groups.update(...others.map((group) => ({ ...groupConfig(group), attributes: unhurried })));
  const firsts = new Set<number>();
  for (const group of others) {
    const [{ queueId }] = await parts.popNow({ group, header: { maxMsgNums: "1" } });
    firsts.add(queueId);
  }
  assert.ok(firsts.size > 1, "40 groups have begun at the same of 8 queues");
  await parts.close();
});

test("retries do not overtake messages of high priority", async () => {
  const parts = await PopParts.open({ pairs: ["popFromRetryProbability=100"] });
  const attributes = new Map([["message.type", "PRIORITY"]]);
  parts.parts.topics.createForSendBack("T", { queueCount: 1, perm: Perm.READ | Perm.WRITE, attributes });
  await parts.send("T", ["again", "new"]);
  const header = { maxMsgNums: "1", invisibleTime: "5000" };
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["again"]);
  await parts.pass(9 * SECOND);
  assert.ok(parts.parts.topics.has("%RETRY%G_T"));
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["new"]);
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["again"]);
  await parts.close();
});

test("groups don't take messages from each other", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  assert.deepEqual(bodiesOf(await parts.popNow({ group: "G" })), ["a"]);
  assert.deepEqual(bodiesOf(await parts.popNow({ group: "H" })), ["a"]);
  await parts.close();
});

test("only messages with a wanted tag are given, and the group goes past the others", async () => {
  const parts = await broker();
  for (const [body, tag] of [["a", "x"], ["b", "y"], ["c", "x"], ["d", "y"]]) {
    await parts.send("T", [body], { TAGS: tag });
  }
  const answer = await parts.popRaw({ header: { exp: "x" } });
  assert.deepEqual(bodiesOf(messagesOf(answer)), ["a", "c"]);
  assert.equal(answer.fields?.msgOffsetInfo, "0 0 0,2");
  assert.deepEqual(await parts.popNow({ header: { exp: "y" } }), []);
  await parts.close();
});

test("messages are chosen by their properties", async () => {
  const parts = await broker();
  await parts.send("T", ["a"], { amount: "5" });
  await parts.send("T", ["b"], { amount: "50" });
  const header = { expType: "SQL92", exp: "amount > 10" };
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["b"]);
  const bad = await parts.popRaw({ header: { expType: "SQL92", exp: "amount >" } });
  assert.equal(bad.code, ResponseCode.SUBSCRIPTION_PARSE_FAILED);
  await parts.close();
});

test("messages are chosen by the bitmaps of extended entries, where those were made for the group", async () => {
  const parts = await broker({ pairs: ["enableConsumeQueueExt=true", "enableCalcFilterBitMap=true"] });
  const subscription = Subscription.parse("T", "amount > 10", "SQL92", 1);
  parts.parts.filters.register("G", [subscription]);
  await parts.pass(10);
  for (const amount of ["5", "50", "6", "60"]) await parts.send("T", [amount], { amount });
  const filter = parts.parts.filters.filterOf("G", "T", subscription)!;
  const looked = await parts.parts.store.getMessages("T", 0, 0, {
    maxCount: 32,
    filter: { matchesEntry: (tagsCode, extension) => filter.matchesEntry(tagsCode, extension) },
  });
  assert.equal(looked.messageCount, 2);
  const header = { expType: "SQL92", exp: "amount > 10" };
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["50", "60"]);
  await parts.close();
});

test("with a filter, only matching unacknowledged messages are redelivered", async () => {
  const parts = await broker();
  await parts.send("T", ["a"], { TAGS: "x" });
  await parts.send("T", ["b"], { TAGS: "y" });
  await parts.send("T", ["c"], { TAGS: "x" });
  const header = { exp: "x", invisibleTime: "10000" };
  const popped = await parts.popNow({ header });
  await parts.ack(popped[0]);
  await parts.pass(14 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["c"]);
  await parts.close();
});

test("a long run of unwanted messages is skipped while the request waits", async () => {
  const parts = await broker();
  for (let n = 0; n < 900; n++) {
    void parts.parts.send({ topic: "T", body: `${n}`, properties: { TAGS: "y" } });
  }
  await parts.send("T", ["wanted"], { TAGS: "x" });
  const later = parts.popLater({ header: { exp: "x" } });
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["wanted"]);
  await parts.close();
});

test("a pop that finds nothing waits for a message", async () => {
  const parts = await broker();
  const later = parts.popLater();
  await parts.pass(5 * SECOND);
  assert.equal(later.response, undefined);
  assert.equal(parts.pop.hold.count, 1);
  await parts.send("T", ["a"]);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a"]);
  await parts.close();
});

test("a held pop times out at its deadline", async () => {
  const parts = await broker();
  const later = parts.popLater();
  await parts.pass(15 * SECOND);
  assert.equal(later.response?.code, ResponseCode.POLLING_TIMEOUT);
  assert.equal(later.response?.remark, "NO_MESSAGE_IN_QUEUE");
  assert.equal(later.response?.fields?.restNum, "0");
  await parts.close();
});

test("a group at its limit of messages in flight gets no more", async () => {
  const parts = await broker({ pairs: ["enablePopMessageThreshold=true", "popInflightMessageThreshold=2"] });
  await parts.send("T", ["a", "b", "c", "d"]);
  const header = { maxMsgNums: "3", invisibleTime: "20000" };
  const popped = await parts.popNow({ header });
  assert.deepEqual(bodiesOf(popped), ["a", "b", "c"]);
  const later = parts.popLater({ header });
  await parts.settled();
  assert.equal(later.response, undefined);
  assert.deepEqual(bodiesOf(await parts.popNow({ group: "H" })), ["a", "b", "c", "d"]);
  await parts.ack(popped[0]);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["d"]);
  assert.equal(parts.pop.cursors.find("T", "G", 0)!.pending.size, 3);
  await parts.pass(24 * SECOND);
  assert.equal(parts.pop.cursors.find("T", "G", 0)!.pending.size, 0);
  await parts.close();
});

test("acks reduce the in-flight count even after the clock is set back", async () => {
  const parts = await broker({ pairs: ["enablePopMessageThreshold=true"] });
  parts.parts.clock.setBack(3600 * SECOND);
  await parts.send("T", ["a", "b", "c"]);
  for (const message of await parts.popNow()) await parts.ack(message);
  assert.equal(parts.pop.cursors.pendingCount, 0);
  await parts.close();
});

test("two held pops share new messages", async () => {
  const parts = await broker();
  const laters = [1, 2].map(() => parts.popLater({ header: { maxMsgNums: "1" } }));
  await parts.send("T", ["a", "b"]);
  await until(() => laters.every(({ response }) => response !== undefined));
  assert.deepEqual(laters.flatMap(({ response }) => bodiesOf(messagesOf(response!))).sort(), ["a", "b"]);
  await parts.close();
});

test("a held pop receives a redelivered message", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  await parts.popNow({ header: { invisibleTime: "5000" } });
  const later = parts.popLater();
  await parts.pass(9 * SECOND);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a"]);
  await parts.close();
});

test("nothing is read for a client that has gone", async () => {
  const parts = await broker();
  const later = parts.popLater();
  await parts.settled();
  later.connection.close();
  await parts.send("T", ["a"]);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a"]);
  await parts.close();
});

test("a pop on a congested connection leaves the message to another pop", async () => {
  const parts = await broker();
  const [slow, other] = [parts.popLater(), parts.popLater()];
  await parts.settled();
  slow.connection.unsentBytes = 33 << 20;
  await parts.send("T", ["a"]);
  await until(() => other.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(other.response!)), ["a"]);
  assert.equal(slow.response!.code, ResponseCode.POLLING_TIMEOUT);
  await parts.send("T", ["b"]);
  assert.equal((await parts.popRaw({}, slow.connection)).code, ResponseCode.POLLING_TIMEOUT);
  slow.connection.unsentBytes = 0;
  assert.deepEqual(bodiesOf(messagesOf(await parts.popRaw({}, slow.connection))), ["b"]);
  await parts.close();
});

test("a new group that wants the newest begins with the first in memory, else with the last", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  assert.deepEqual(bodiesOf(await parts.popNow({ group: "A", header: { initMode: "1" } })), ["a", "b"]);
  await parts.close();
  const other = await broker({ pairs: ["initPopOffsetByCheckMsgInMem=false"] });
  await other.send("T", ["a", "b"]);
  assert.deepEqual(bodiesOf(await other.popNow({ group: "B", header: { initMode: "1" } })), ["b"]);
  assert.deepEqual(bodiesOf(await other.popNow({ group: "C", header: { initMode: "0" } })), ["a", "b"]);
  await other.close();
});

test("a group that an administrator resets pops from there", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c"]);
  await parts.popNow();
  parts.parts.offsets.reset("G", "T", 0, 1);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["b", "c"]);
  await parts.close();
});

for (const order of ["false", "true"]) {
  const how = order === "true" ? "in order" : "in any order";
  test(`a group that pops ${how} goes on where it is moved by a clone, whatever it acknowledges`, async () => {
    const parts = await broker();
    await parts.send("T", ["a", "b", "c"]);
    const popped = await parts.popNow({ header: { order } });
    const { offsets } = parts.parts;
    offsets.commit("other", "T", 0, 0);
    offsets.clone("other", "G", "T");
    for (const message of popped) await parts.ack(message);
    assert.deepEqual(bodiesOf(await parts.popNow({ header: { order } })), ["a", "b", "c"]);
    await parts.close();
  });
}

test("an ordered group is reset despite full batches and late acks", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  const before = await parts.popNow({ header: { order: "true" } });
  parts.parts.offsets.reset("G", "T", 0, 0);
  const full = new Popped();
  full.messageCount = 32;
  const wish = {
    topic: "T",
    group: "G",
    maxCount: 32,
    invisibleMs: 60_000,
    order: "QUEUE" as const,
    attemptId: undefined,
    isRenewed: false,
    filter: undefined,
    popTimeMs: parts.parts.clock.nowMs(),
  };
  await parts.pop.reader.read(wish, "T", 0, full);
  for (const message of before) await parts.ack(message);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { order: "true" } })), ["a", "b"]);
  await parts.close();
});

test("a message can be acknowledged when its queue has been taken away from the topic", async () => {
  const parts = await broker({ queueCount: 2 });
  for (const queueId of ["0", "1"]) {
    await parts.parts.send({ topic: "T", body: queueId, header: { queueId } });
  }
  await parts.settled();
  const popped = await parts.popNow({ header: { invisibleTime: "10000" } });
  parts.parts.topics.update(topicConfig("T", { readQueueNums: 1, writeQueueNums: 1 }));
  for (const message of popped) assert.equal((await parts.ack(message)).code, ResponseCode.SUCCESS);
  await parts.pass(14 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), []);
  await parts.close();
});

test("what was acknowledged is committed when its record is flushed", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c", "d"]);
  const [a, b, , d] = await parts.popNow();
  for (const message of [a, b, d]) await parts.ack(message);
  assert.equal(parts.parts.offsets.query("G", "T", 0), 0);
  await parts.parts.store.flush();
  assert.equal(parts.parts.offsets.query("G", "T", 0), 2);
  await parts.close();
});

test("an offset outside the queue is corrected", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  parts.parts.offsets.commit("G", "T", 0, 99);
  assert.deepEqual(await parts.popNow(), []);
  await parts.send("T", ["b"]);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["b"]);
  await parts.close();
});

test("retry topics get V2 names if enabled, and V1 topics are still read", async () => {
  const parts = await broker({ pairs: ["popFromRetryProbability=0"] });
  await parts.send("T", ["a", "b"]);
  const header = { invisibleTime: "5000", maxMsgNums: "1" };
  await parts.popNow({ header });
  await parts.pass(9 * SECOND);
  assert.ok(parts.parts.topics.has("%RETRY%G_T"));
  parts.parts.settings = { ...parts.parts.settings, popRetryTopicV2: true };
  await parts.popNow({ header });
  await parts.pass(9 * SECOND);
  assert.ok(parts.parts.topics.has("%RETRY%G+T"));
  const seen = new Map<string, string>();
  for (let n = 0; n < 200 && seen.size < 2; n++) {
    for (const message of await parts.popNow()) {
      seen.set(message.body, message.receipt.split(" ")[4]);
      assert.equal((await parts.ack(message)).code, ResponseCode.SUCCESS);
    }
  }
  assert.deepEqual([...seen].sort(), [["a", "1"], ["b", "2"]]);
  await parts.close();
});

test("a V2 retry topic is still read after V2 names are turned off", async () => {
  const parts = await broker({ pairs: ["enableRetryTopicV2=true"] });
  await parts.send("T", ["a"]);
  await parts.popNow({ header: { invisibleTime: "5000" } });
  await parts.pass(9 * SECOND);
  parts.parts.settings = { ...parts.parts.settings, popRetryTopicV2: false };
  const [again] = await parts.popNow();
  assert.equal(again?.body, "a");
  assert.equal((await parts.ack(again)).code, ResponseCode.SUCCESS);
  await parts.close();
});

test("a held pop receives a retry from a V2 topic at once", async () => {
  const parts = await broker({ pairs: ["enableRetryTopicV2=true"] });
  await parts.send("T", ["a"]);
  const groups = Array.from({ length: 12 }, (_, index) => `G${index}`);
  for (const group of groups) await parts.popNow({ group, header: { invisibleTime: "5000" } });
  const laters = groups.map((group) => parts.popLater({ group }));
  await parts.pass(9 * SECOND);
  assert.deepEqual(laters.filter(({ response }) => response === undefined).length, 0);
  await parts.close();
});

test("messages that come again can show the retry topic", async () => {
  const parts = await broker({ pairs: ["popResponseReturnActualRetryTopic=true"] });
  await parts.send("T", ["a"]);
  await parts.popNow({ header: { invisibleTime: "5000" } });
  await parts.pass(9 * SECOND);
  const answer = await parts.popRaw();
  const [message] = messagesOf(answer);
  assert.equal(message.topic, "%RETRY%G_T");
  assert.equal(message.properties.POP_CK, undefined);
  assert.equal(answer.fields?.startOffsetInfo, "1 0 0");
  await parts.close();
});

test("unacknowledged messages of a deleted topic or group are dropped", async () => {
  const parts = await broker();
  parts.parts.createTopic("U");
  await parts.send("T", ["a"]);
  await parts.send("U", ["b"]);
  await parts.popNow({ header: { invisibleTime: "5000" } });
  await parts.popNow({ topic: "U", header: { invisibleTime: "5000" } });
  parts.parts.topics.delete("T");
  parts.pop.forgetTopic("T");
  await parts.pass(9 * SECOND);
  assert.equal(parts.parts.topics.has("%RETRY%G_T"), false);
  assert.equal(parts.parts.topics.has("%RETRY%G_U"), true);
  await parts.close();
});

test("requests that can't be served are rejected with Apache's codes", async () => {
  const parts = await broker();
  parts.parts.createTopic("closed", 1, Perm.WRITE);
  const codeOf = async (header: Record<string, string | undefined>, topic = "T") =>
    (await parts.popRaw({ topic, header })).code;
  assert.equal(await codeOf({ maxMsgNums: "33" }), ResponseCode.INVALID_PARAMETER);
  assert.equal(await codeOf({ queueId: "1" }), ResponseCode.INVALID_PARAMETER);
  assert.equal(await codeOf({}, "none"), ResponseCode.TOPIC_NOT_EXIST);
  assert.equal(await codeOf({}, "closed"), ResponseCode.NO_PERMISSION);
  assert.equal(await codeOf({ exp: "||" }), ResponseCode.SUBSCRIPTION_PARSE_FAILED);
  assert.equal(await codeOf({ consumerGroup: "not legal" }), ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST);
  const late = String(parts.parts.clock.nowMs() - 10_000);
  assert.equal(await codeOf({ bornTime: late, pollTime: "9000" }), ResponseCode.POLLING_TIMEOUT);
  parts.parts.settings = { ...parts.parts.settings, timersEnabled: false };
  assert.equal(await codeOf({}), ResponseCode.SYSTEM_ERROR);
  parts.parts.settings = { ...parts.parts.settings, brokerPermission: Perm.WRITE };
  assert.equal(await codeOf({}), ResponseCode.NO_PERMISSION);
  await parts.close();
});

test("a client whose clock is behind is served, and its late requests are still detected", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b", "c"]);
  const pop = async (passedMs: number) => {
    const bornTime = String(parts.parts.clock.nowMs() - 3_600_000 - passedMs);
    const answer = await parts.popRaw({ header: { bornTime, pollTime: "9000", maxMsgNums: "1" } });
    return [answer.code, ...bodiesOf(messagesOf(answer))];
  };
  assert.deepEqual(await pop(5), [ResponseCode.SUCCESS, "a"]);
  assert.deepEqual(await pop(10_000), [ResponseCode.POLLING_TIMEOUT]);
  assert.deepEqual(await pop(8000), [ResponseCode.SUCCESS, "b"]);
  // our clock is set forward
  for (let second = 0; second < 60; second++) {
    await parts.pass(SECOND);
    await pop(3_600_000);
  }
  await parts.send("T", ["d"]);
  assert.equal((await pop(3_600_000))[0], ResponseCode.SUCCESS);
  await parts.close();
});

test("a pop that does not wait is served although it arrives seconds late", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  const pop = async (ageMs: number) => {
    const header = { bornTime: String(parts.parts.clock.nowMs() - ageMs), pollTime: "0", maxMsgNums: "1" };
    return bodiesOf(messagesOf(await parts.popRaw({ header })));
  };
  assert.deepEqual([await pop(0), await pop(2000)], [["a"], ["b"]]);
  await parts.close();
});

test("a client is still served after its fast clock is corrected", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  const pop = async (aheadMs: number) => {
    const bornTime = String(parts.parts.clock.nowMs() + aheadMs);
    return bodiesOf(
      messagesOf(await parts.popRaw({ header: { bornTime, pollTime: "9000", maxMsgNums: "1" } })),
    );
  };
  assert.deepEqual(await pop(3_600_000), ["a"]);
  assert.deepEqual(await pop(0), ["b"]);
  await parts.close();
});

test("invalid acks are rejected with Apache's codes", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const ack = async (given: Record<string, string>) =>
    (await parts.ask(RequestCode.ACK_MESSAGE, {
      consumerGroup: "G",
      topic: "T",
      queueId: "0",
      offset: "0",
      extraInfo: `0 ${parts.parts.clock.nowMs()} 60000 0 0 broker-a 0 0`,
      ...given,
    })).code;
  assert.equal(await ack({}), ResponseCode.SUCCESS);
  assert.equal(await ack({ topic: "none" }), ResponseCode.TOPIC_NOT_EXIST);
  assert.equal(await ack({ queueId: "7" }), ResponseCode.MESSAGE_ILLEGAL);
  assert.equal(await ack({ queueId: "-1" }), ResponseCode.MESSAGE_ILLEGAL);
  assert.equal(await ack({ offset: "2" }), ResponseCode.NO_MESSAGE);
  assert.equal(await ack({ extraInfo: "0 1 2" }), ResponseCode.SYSTEM_ERROR);
  assert.equal(await ack({ extraInfo: "0 1 2 70 0 broker-a 0 0" }), ResponseCode.MESSAGE_ILLEGAL);
  assert.equal((await parts.batchAck([])).code, ResponseCode.NO_MESSAGE);
  await parts.close();
});

test("polling info, notification and peek report held pops and available messages", async () => {
  const parts = await broker();
  const later = parts.popLater();
  await parts.settled();
  const place = { consumerGroup: "G", topic: "T", queueId: "-1" };
  assert.deepEqual((await parts.ask(RequestCode.POLLING_INFO, place)).fields, { pollingNum: "1" });
  const asked = { ...place, consumerGroup: "H", pollTime: "0", bornTime: "0" };
  const none = await parts.ask(RequestCode.NOTIFICATION, asked);
  assert.deepEqual(none.fields, { hasMsg: "false", pollingFull: "false" });
  const waiting = parts.ask(RequestCode.NOTIFICATION, { ...asked, pollTime: "15000" });
  await parts.send("T", ["a"]);
  assert.deepEqual((await waiting).fields, { hasMsg: "true", pollingFull: "false" });
  await until(() => later.response !== undefined);
  const peek = await parts.ask(RequestCode.PEEK_MESSAGE, { ...place, consumerGroup: "H", maxMsgNums: "5" });
  assert.equal(peek.code, ResponseCode.SUCCESS);
  assert.deepEqual(bodiesOf(messagesOf(peek)), ["a"]);
  const nothing = await parts.ask(RequestCode.PEEK_MESSAGE, { ...place, maxMsgNums: "5" });
  assert.equal(nothing.code, ResponseCode.PULL_NOT_FOUND);
  await parts.close();
});

/** A broker whose last batch in order is known to its client only, as after a crash of Apache. */
async function withForgottenBatch() {
  const files = new MemoryFiles();
  const parts = await PopParts.open({ files });
  parts.parts.createTopic("T");
  await parts.send("T", ["a", "b", "c"]);
  const popped = await parts.popNow({ header: { order: "true" } });
  assert.deepEqual(bodiesOf(popped), ["a", "b", "c"]);
  parts.parts.offsets.setMark(undefined);
  await parts.close();
  return {
    parts: await PopParts.open({ files, clock: parts.parts.clock }),
    popped: popped.map((message) => ({ ...message, receipt: message.receipt.replace(" 998 ", " 999 ") })),
  };
}

test("after a crash an acknowledgement in order does not skip messages before its own", async () => {
  const { parts, popped } = await withForgottenBatch();
  assert.equal((await parts.ack(popped[2])).code, ResponseCode.SUCCESS);
  assert.equal(parts.parts.offsets.query("G", "T", 0), 0);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { order: "true", maxMsgNums: "1" } })), ["a"]);
  await parts.close();
});

test("after a crash acknowledgements that come in their order go on", async () => {
  const { parts, popped } = await withForgottenBatch();
  for (const message of popped.slice(0, 2)) await parts.ack(message);
  await parts.parts.store.flush();
  assert.equal(parts.parts.offsets.query("G", "T", 0), 2);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { order: "true" } })), ["c"]);
  await parts.close();
});

test("an ordered ack of a lost message does not skip the new message at its offset", async () => {
  const { parts, popped: [lost] } = await withForgottenBatch();
  parts.parts.store.deleteTopic("T");
  parts.parts.clock.advance(1);
  await parts.send("T", ["new"]);
  assert.equal((await parts.ack(lost)).code, ResponseCode.SUCCESS);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { order: "true" } })), ["new"]);
  await parts.close();
});

test("a group and a topic whose retry topic would have too long a name are rejected, and lose nothing", async () => {
  const parts = await PopParts.open();
  const [group, topic] = ["g".repeat(121), "t".repeat(127)];
  parts.parts.createTopic(topic);
  // A group from a version that allowed longer names.
  parts.parts.groups.update(groupConfig(group));
  await parts.send(topic, ["a"]);
  const refused = await parts.popRaw({ topic, group });
  assert.equal(refused.code, ResponseCode.INVALID_PARAMETER);
  assert.match(refused.remark!, /retry topic .* longer than topic max length/);
  assert.equal(parts.parts.offsets.query(group, topic, 0), -1);
  const shorter = { topic, group: "g".repeat(120) };
  parts.parts.groups.update(groupConfig(shorter.group));
  assert.deepEqual(bodiesOf(await parts.popNow({ ...shorter, header: { invisibleTime: "5000" } })), ["a"]);
  await parts.pass(10_000);
  assert.deepEqual(bodiesOf(await parts.popNow(shorter)), ["a"]);
  await parts.close();
});

test("light queues are popped by their own offsets, and unacknowledged messages are redelivered", async () => {
  const parts = await broker({ pairs: ["enableLmq=true", "enableMultiDispatch=true"] });
  await parts.send("T", ["before", "between"]);
  await parts.send("T", ["a"], { INNER_MULTI_DISPATCH: "%LMQ%one,%LMQ%two" });
  await parts.send("T", ["b", "c"], { INNER_MULTI_DISPATCH: "%LMQ%two" });
  const popping = { topic: "%LMQ%two", header: { invisibleTime: "5000" } };
  const answer = await parts.popRaw(popping);
  assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
  assert.equal(answer.fields!.startOffsetInfo, "0 0 0");
  assert.equal(answer.fields!.msgOffsetInfo, "0 0 0,1,2");
  const { popTime, invisibleTime, reviveQid } = answer.fields!;
  const receipt = (offset: number) => `0 ${popTime} ${invisibleTime} ${reviveQid} 0 broker-a 0 ${offset}`;
  const ack = await parts.ask(RequestCode.ACK_MESSAGE, {
    consumerGroup: "G",
    topic: "%LMQ%two",
    queueId: "0",
    extraInfo: receipt(1),
    offset: "1",
  });
  assert.equal(ack.code, ResponseCode.SUCCESS, ack.remark);
  assert.deepEqual((await parts.popNow(popping)).length, 0);
  await parts.pass(10 * SECOND);
  const again = await parts.popNow(popping);
  assert.deepEqual(bodiesOf(again), ["a", "c"]);
  assert.deepEqual(again.map(({ reconsumeTimes }) => reconsumeTimes), [1, 1]);
  for (const message of again) assert.equal((await parts.ack(message)).code, ResponseCode.SUCCESS);
  await parts.pass(10 * SECOND);
  assert.deepEqual(await parts.popNow(popping), []);
  assert.equal(parts.parts.store.maxOffset("%LMQ%two", 0), 3, "in the light queue once");
  assert.deepEqual(bodiesOf(await parts.popNow({ topic: "T" })), ["before", "between", "a", "b", "c"]);
  await parts.close();
});

test("a message that was sent to a light queue by its name is popped with those that name it", async () => {
  const parts = await broker({ pairs: ["enableLmq=true", "enableMultiDispatch=true"] });
  await parts.send("T", ["a"], { INNER_MULTI_DISPATCH: "%LMQ%one" });
  await parts.send("%LMQ%one", ["b"]);
  const popping = { topic: "%LMQ%one", header: { invisibleTime: "5000" } };
  assert.deepEqual(bodiesOf(await parts.popNow(popping)), ["a", "b"]);
  await parts.pass(10 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow(popping)), ["a", "b"]);
  await parts.close();
});

test("a sector that can't be read blocks only its own queue, and is logged once", async () => {
  const before = await broker({ queueCount: 2 });
  for (const queueId of ["0", "1"]) {
    for (const n of [1, 2]) {
      await before.parts.send({ topic: "T", body: `${queueId}-${n}`, header: { queueId } });
    }
  }
  const { files, clock } = before.parts;
  await before.close();
  const parts = await PopParts.open({ files, clock });
  const bad = badRecord(parts.parts, "T", 0, 0);
  const lines = await logged(async () => {
    assert.deepEqual(bodiesOf(await parts.popNow()), ["1-1", "1-2"]);
    for (let count = 0; count < 5; count++) assert.deepEqual(await parts.popNow(), []);
  });
  assert.equal(lines.length, 1);
  assert.match(lines[0], /T, queue 0: the message at 0 can't be read, which blocks the queue for G/);
  bad.remove();
  parts.parts.clock.advance(5000);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["0-1", "0-2"]);
  await parts.close();
});

test("messages read before a queue fails to open are delivered", async () => {
  const parts = await broker({ queueCount: 2 });
  for (const queueId of ["0", "1"]) {
    await parts.parts.send({ topic: "T", body: `q${queueId}`, header: { queueId } });
  }
  await parts.settled();
  const { store } = parts.parts;
  const getMessages = store.getMessages.bind(store);
  // whichever queue comes first, the other one can't be opened
  const read: number[] = [];
  store.getMessages = (topic, queueId, ...place) => {
    read.push(queueId);
    if (queueId !== read[0]) throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
    return getMessages(topic, queueId, ...place);
  };
  assert.deepEqual(bodiesOf(await parts.popNow()), [`q${read[0]}`]);
  assert.equal(read.length, 2);
  store.getMessages = getMessages;
  assert.deepEqual(bodiesOf(await parts.popNow()), [`q${1 - read[0]}`]);
  await parts.close();
});

describe("a pop held during another pop's disk read gets the remaining messages", () => {
  let parts: PopParts;
  /** Turns that reading a topic takes. */
  const slow = new Map<string, number>();

  beforeEach(async () => {
    parts = await broker({ pairs: ["popFromRetryProbability=0"] });
    await parts.send("T", ["a", "b"]);
    await parts.popNow({ header: { invisibleTime: "5000" } });
    await parts.pass(9 * SECOND);
    const { store } = parts.parts;
    const getMessages = store.getMessages.bind(store);
    store.getMessages = (topic, ...place) => {
      const count = slow.get(topic);
      return count === undefined
        ? getMessages(topic, ...place)
        : turns(count).then(() => getMessages(topic, ...place));
    };
  });
  afterEach(async () => {
    slow.clear();
    await parts.close();
  });

  test("of the retry topic, whichever queue it waits at", async () => {
    slow.set("%RETRY%G_T", 3);
    const laters = ["-1", "0"].map((queueId) => parts.popLater({ header: { queueId, maxMsgNums: "1" } }));
    await until(() => laters.every(({ response }) => response !== undefined));
    assert.deepEqual(laters.flatMap(({ response }) => bodiesOf(messagesOf(response!))).sort(), ["a", "b"]);
  });

  test("and so does a pop that is never held", async () => {
    await parts.popNow();
    await parts.send("T", ["c", "d"]);
    slow.set("T", 3);
    const laters = ["20000", "0"].map((pollTime) =>
      parts.popLater({ header: { maxMsgNums: "1", pollTime } })
    );
    await until(() => laters.every(({ response }) => response !== undefined));
    assert.deepEqual(laters.map(({ response }) => bodiesOf(messagesOf(response!))), [["c"], ["d"]]);
  });

  test("if the group was rewound meanwhile", async () => {
    await parts.popNow();
    await parts.send("T", ["c"]);
    slow.set("T", 3);
    const later = parts.popLater();
    await turns(1);
    parts.parts.offsets.reset("G", "T", 0, 1);
    await until(() => later.response !== undefined);
    assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["b", "c"]);
  });

  test("if the queue was freed before the pop was held", async () => {
    await parts.popNow();
    await parts.send("T", ["c", "d"]);
    slow.set("T", 3).set("%RETRY%G_T", 9);
    const laters = [1, 2].map(() => parts.popLater({ header: { maxMsgNums: "1" } }));
    await until(() => laters.every(({ response }) => response !== undefined));
    assert.deepEqual(laters.flatMap(({ response }) => bodiesOf(messagesOf(response!))).sort(), ["c", "d"]);
  });
});

for (const reason of ["the disk can't read it", "its lease can't be stored"]) {
  test(`held pops don't wake each other for an undeliverable message: ${reason}`, async () => {
    const parts = await broker({ queueCount: 4 });
    parts.parts.createTopic("Other");
    for (const queueId of ["0", "1", "2", "3"]) await parts.parts.send({ topic: "T", header: { queueId } });
    await parts.settled();
    const { store } = parts.parts;
    const getMessages = store.getMessages.bind(store);
    let readCount = 0;
    store.getMessages = async (topic, ...place) => {
      if (topic !== "T") return getMessages(topic, ...place);
      readCount++;
      await turns(2);
      if (!reason.includes("disk")) return getMessages(topic, ...place);
      await parts.parts.send({ topic: "Other" });
      throw Object.assign(new Error("EIO"), { code: "EIO" });
    };
    if (!reason.includes("disk")) store.fence("another master has taken over");
    const laters = [1, 2, 3, 4, 5, 6].map(() => parts.popLater());
    await until(() => parts.pop.hold.count === 6);
    await turns(500);
    assert.ok(readCount < 50, `read ${readCount} times`);
    assert.ok(laters.every(({ response }) => response === undefined));
    await parts.close();
  });
}

test("a held pop gets nothing once the slave stops acting as master", async () => {
  for (const order of ["true", "false"]) {
    const parts = await broker();
    const later = parts.popLater({ header: { order } });
    await parts.settled();
    assert.deepEqual(later.response, undefined);
    await parts.pop.pause();
    await parts.send("T", ["a"]);
    assert.equal(codeOf(later), ResponseCode.SERVICE_NOT_AVAILABLE, `order ${order}`);
    parts.pop.start();
    assert.deepEqual(bodiesOf(await parts.popNow({ header: { order } })), ["a"]);
    await parts.close();
  }
});

function codeOf({ response }: { response: { code: number } | undefined }): number | undefined {
  return response?.code;
}
