// SPDX-License-Identifier: Apache-2.0
/** A group that asks for the newest messages skips none that were sent after its first pop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { Perm, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { POP_FROM } from "../../../../src/protocol/pop_start.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns, until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const SECOND = 1000;
const NEWEST = { header: { initMode: "1" } };
/** As on a broker whose first log file has expired. */
const AGED = ["initPopOffsetByCheckMsgInMem=false"];

async function broker(queueCount = 1): Promise<PopParts> {
  const parts = await PopParts.open({ pairs: AGED });
  parts.parts.createTopic("T", queueCount);
  return parts;
}

async function sendTo(parts: PopParts, queueId: number, bodies: readonly string[]): Promise<void> {
  for (const body of bodies) {
    await parts.parts.send({ topic: "T", body, header: { queueId: String(queueId) } });
  }
  await parts.settled();
}

test("the first pop of one queue starts the group in all, and a kill does not undo that", async () => {
  const before = await broker(2);
  assert.deepEqual(await before.popNow({ header: { initMode: "1", queueId: "0" } }), []);
  await sendTo(before, 1, ["a", "b", "c"]);
  const clock = new ManualClock(before.parts.clock.nowMs() + 60 * SECOND);
  const parts = await PopParts.open({ files: before.parts.files.kill(), clock, pairs: AGED });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b", "c"]);
  await parts.close();
});

test("a running group misses nothing in queues that it has not read yet, on an aged topic", async () => {
  const parts = await broker(8);
  const sent: string[] = [];
  const received = bodiesOf(await parts.popNow(NEWEST));
  for (let round = 0; round < 160; round++) {
    sent.push(String(round));
    await sendTo(parts, round % 8, [String(round)]);
    if (round % 16 !== 15) continue;
    received.push(...bodiesOf(await parts.popNow({ header: { initMode: "1", maxMsgNums: "1" } })));
  }
  for (let count = 0; count < 8; count++) received.push(...bodiesOf(await parts.popNow(NEWEST)));
  assert.deepEqual(received.sort(), sent.sort());
  await parts.close();
});

test("a queue that becomes readable later starts at the group's time", async () => {
  const parts = await broker();
  parts.parts.topics.update(topicConfig("T", { readQueueNums: 1, writeQueueNums: 2 }));
  await sendTo(parts, 1, ["old"]);
  await parts.pass(6 * SECOND);
  await parts.popNow(NEWEST);
  await sendTo(parts, 1, ["a", "b"]);
  parts.parts.topics.update(topicConfig("T", { readQueueNums: 2, writeQueueNums: 2 }));
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b"]);
  await parts.close();
});

test("a broker adopts the earliest time, and waits for masters that do not respond", async () => {
  const parts = await broker();
  await sendTo(parts, 0, ["old"]);
  await parts.pass(6 * SECOND);
  const startMs = parts.parts.clock.nowMs();
  await sendTo(parts, 0, ["a", "b", "c"]);
  await parts.pass(6 * SECOND);
  parts.otherStarts = () => Promise.resolve({ timesMs: [], failure: new Error("no response") });
  const later = parts.popLater(NEWEST);
  await parts.pass(3 * SECOND);
  assert.equal(later.response, undefined);
  parts.otherStarts = () => Promise.resolve({ timesMs: [startMs + 6 * SECOND, startMs] });
  await parts.pass(2 * SECOND);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a", "b", "c"]);
  assert.equal(parts.pop.starts.timeOf("T", "G"), startMs);
  await parts.close();
});

test("a pop without a poll time is served after a slow answer", async () => {
  const parts = await broker();
  await sendTo(parts, 0, ["a"]);
  const answer = Promise.withResolvers<{ timesMs: number[] }>();
  parts.otherStarts = () => answer.promise;
  const popping = parts.popNow(NEWEST);
  await parts.pass(2 * SECOND);
  answer.resolve({ timesMs: [] });
  assert.deepEqual(bodiesOf(await popping), ["a"]);
  await parts.close();
});

test("if a set that may know the group is down, a set that has just got the topic skips nothing", async () => {
  await using parts = await broker();
  parts.parts.clock.advance(600 * SECOND);
  await sendTo(parts, 0, ["a", "b"]);
  parts.otherStarts = async () => ({ timesMs: [], unsure: ["broker-b"] });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b"]);
});

test("a new group gets no old backlog because another set is down or refuses", async () => {
  await using parts = await broker();
  await sendTo(parts, 0, ["old"]);
  parts.parts.clock.advance(600 * SECOND);
  await sendTo(parts, 0, ["recent", "last"]);
  parts.otherStarts = async () => ({ timesMs: [], unsure: ["broker-b"] });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["last"]);
});

test("if a set that may know the group is down, a set that has just returned gives all since then", async () => {
  const before = await broker();
  await sendTo(before, 0, ["old"]);
  const clock = new ManualClock(before.parts.clock.nowMs() + 600 * SECOND);
  await using parts = await PopParts.open({ files: before.parts.files.kill(), clock, pairs: AGED });
  await sendTo(parts, 0, ["a", "b"]);
  clock.advance(30 * SECOND);
  parts.otherStarts = async () => ({ timesMs: [], unsure: ["broker-b"] });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b"]);
});

test("if a master never responds, a new set skips nothing", async () => {
  const parts = await broker();
  await sendTo(parts, 0, ["a", "b"]);
  parts.otherStarts = () => Promise.resolve({ timesMs: [], failure: new Error("no response") });
  assert.deepEqual(await parts.popNow(NEWEST), []);
  await parts.pass(32 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b"]);
  await parts.close();
});

test("a group that is deleted and created again starts anew", async () => {
  const parts = await broker();
  await parts.popNow(NEWEST);
  await sendTo(parts, 0, ["a", "b"]);
  parts.parts.offsets.removeGroup("G");
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["b"]);
  await parts.close();
});

test("a new group gets every key of a compacted topic", async () => {
  const parts = await PopParts.open({ pairs: AGED });
  const attributes = new Map([["cleanup.policy", "COMPACTION"]]);
  parts.parts.topics.createForSendBack("T", { queueCount: 1, perm: Perm.READ | Perm.WRITE, attributes });
  for (const key of ["a", "b", "c"]) await parts.send("T", [key], { KEYS: key });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["a", "b", "c"]);
  await parts.close();
});

test("a start time that lies in tiered storage is looked up there", async () => {
  const parts = await broker();
  await sendTo(parts, 0, ["old", "archived"]);
  await parts.pass(6 * SECOND);
  await sendTo(parts, 0, ["local"]);
  const { store, clock } = parts.parts;
  parts.otherStarts = () => Promise.resolve({ timesMs: [clock.nowMs() - 1] });
  Object.defineProperty(store, "tiers", { value: { earlyOffsetByTime: () => 1 } });
  assert.deepEqual(bodiesOf(await parts.popNow(NEWEST)), ["archived", "local"]);
  await parts.close();
});

test("a master that does not respond is asked each second for 30 seconds, and then named in a warning", async () => {
  await using parts = await broker();
  const { pop: { starts }, parts: { clock, offsets } } = parts;
  const startMs = clock.nowMs();
  let askedCount = 0;
  parts.otherStarts = async () => (askedCount++, { timesMs: [], failure: "no response" });
  await parts.popNow(NEWEST);
  const lines = await logged(async () => {
    for (let second = 1; second <= 31; second++) {
      assert.deepEqual([askedCount, offsets.query("G", "T", 0)], [second, second <= 30 ? -1 : 0]);
      assert.equal(starts.timeOf("T", "G"), startMs);
      clock.advance(SECOND);
      await turns(1);
    }
  });
  assert.deepEqual(lines, ["G starts in T without knowing what all other brokers know of it: no response"]);
});

test("pops share one question, and a pause abandons it and its repetition", async () => {
  for (const failure of [undefined, "no response"]) {
    await using parts = await broker();
    const { starts } = parts.pop;
    const config = parts.parts.topics.get("T")!;
    let askedCount = 0;
    parts.otherStarts = async () => (askedCount++, { timesMs: [], failure });
    const first = starts.start(config, "G");
    assert.equal(starts.start(config, "G"), first);
    if (failure !== undefined) {
      assert.equal(await Promise.resolve(first).then(() => starts.start(config, "G")), false);
    }
    starts.stop();
    await parts.pass(SECOND);
    assert.deepEqual([askedCount, starts.timeOf("T", "G")], [1, undefined]);
  }
});

test("another master's time counts five seconds earlier, and never skips the newest message", async () => {
  await using parts = await broker();
  const { clock } = parts.parts;
  const firstMs = clock.nowMs();
  await sendTo(parts, 0, ["a"]);
  clock.holdUp(1);
  await sendTo(parts, 0, ["b", "c"]);
  clock.holdUp(60 * SECOND);
  for (const [laterMs, expected] of [[5000, "abc"], [5001, "bc"], [5002, "c"]] as const) {
    parts.otherStarts = async () => ({ timesMs: [firstMs + laterMs] });
    assert.equal(bodiesOf(await parts.popNow({ ...NEWEST, group: expected })).join(""), expected);
  }
});

test("a group that is set to a past time starts there, and one with older offsets misses nothing in a new queue", async () => {
  await using parts = await broker(2);
  const { clock, groups, offsets } = parts.parts;
  await sendTo(parts, 1, ["a"]);
  clock.holdUp(SECOND);
  await sendTo(parts, 1, ["b", "c"]);
  clock.holdUp(SECOND);
  const bodiesFor = async (group: string) => bodiesOf(await parts.popNow({ ...NEWEST, group })).join("");
  for (const [group, agoMs] of [["past", SECOND], ["now", 0]] as const) {
    const attributes = new Map([[`+${POP_FROM}`, String(clock.nowMs() - agoMs)]]);
    groups.update({ ...groupConfig(group), attributes });
  }
  offsets.commit("older", "T", 0, 0);
  assert.deepEqual([await bodiesFor("past"), await bodiesFor("now"), await bodiesFor("older")], [
    "bc",
    "c",
    "abc",
  ]);
});

test("a queue starts at a reset that is pending, and at its first message while that is still in memory", async () => {
  await using parts = await PopParts.with([..."abc"]);
  const { store, offsets, topics } = parts.parts;
  const startOf = (
    group: string,
  ) => (parts.pop.starts.start(topics.get("T")!, group), offsets.query(group, "T", 0));
  assert.equal(startOf("in memory"), 0);
  store.isHot = () => false;
  assert.equal(startOf("on disk"), 2);
  Object.assign(store, { isHot: () => true, minOffset: () => 1 });
  assert.equal(startOf("expired"), 2);
  store.minOffset = () => 3;
  assert.equal(startOf("empty"), 3);
  offsets.pendingReset = () => 9;
  assert.equal(startOf("reset beyond the end"), 3);
  offsets.pendingReset = () => 1;
  assert.equal(startOf("reset"), 1);
});

test("an answer that comes while cursors can't be changed is asked for again, and a start that fails is logged", async () => {
  await using parts = await broker();
  const { pop: { starts, cursors }, parts: { topics, clock } } = parts;
  let askedCount = 0;
  parts.otherStarts = async () => (askedCount++, { timesMs: [] });
  const asking = starts.start(topics.get("T")!, "G");
  Object.defineProperty(cursors, "isWritable", { value: false, writable: true });
  await asking;
  assert.deepEqual([askedCount, cursors.startMsOf("T", "G")], [1, undefined]);
  Object.assign(cursors, { isWritable: true, setStart: () => assert.fail("unforeseen") });
  parts.otherStarts = undefined;
  const lines = await logged(() => (clock.advance(SECOND), turns(1)));
  assert.deepEqual([lines.length, starts.timeOf("T", "G")], [1, undefined]);
  assert.match(lines[0], /G can't start in T, will retry/);
});
