// SPDX-License-Identifier: Apache-2.0
/** Pops in the order of a whole queue, and in the order of each message group. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const SECOND = 1000;
const BY_QUEUE = { order: "true", invisibleTime: "5000" };
const BY_KEY = { ...BY_QUEUE, orderByKey: "true" };

/** The first letter of a body is its message group. */
async function send(parts: PopParts, bodies: readonly string[]): Promise<void> {
  for (const body of bodies) await parts.send("T", [body], { __SHARDINGKEY: body[0] });
}

async function broker(...bodies: string[]): Promise<PopParts> {
  const parts = await PopParts.open();
  parts.parts.createTopic("T");
  await send(parts, bodies);
  return parts;
}

/** The messages of a pop, and their bodies with a `+` for each earlier attempt. */
async function pop(parts: PopParts, header: Record<string, string>) {
  const response = await parts.popRaw({ header });
  const messages = messagesOf(response);
  const items = response.fields!.orderCountInfo.split(";");
  const shown = messages.map(({ body, queueOffset }) => {
    const item = items.find((one) => one.startsWith(`0 qo0%${queueOffset} `));
    return body + "+".repeat(Number(item?.split(" ")[2] ?? 0));
  });
  return { messages, shown };
}

function killed({ parts }: PopParts): Promise<PopParts> {
  return PopParts.open({ files: parts.files.kill(), clock: new ManualClock(parts.clock.nowMs() + 1) });
}

test("a queue is blocked until its batch is acknowledged, and then a held pop is served", async () => {
  const parts = await broker("a1", "b1", "c1");
  const { messages } = await pop(parts, { ...BY_QUEUE, maxMsgNums: "2" });
  const later = parts.popLater({ header: BY_QUEUE });
  await parts.ack(messages[1]);
  await parts.settled();
  assert.equal(later.response, undefined);
  await parts.ack(messages[0]);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["c1"]);
  await parts.close();
});

test("in the order of a queue, all that follows an unacknowledged message comes again after it", async () => {
  const parts = await broker("m1", "m2", "m3", "m4");
  const { messages: [first, second, third] } = await pop(parts, { ...BY_QUEUE, maxMsgNums: "3" });
  await parts.ack(first);
  await parts.ack(third);
  await parts.changeInvisibleTime(second, SECOND);
  await parts.pass(SECOND);
  const again = await pop(parts, BY_QUEUE);
  assert.deepEqual(again.shown, ["m2+", "m3+", "m4"]);
  for (const message of again.messages.toReversed()) await parts.ack(message);
  await parts.pass(6 * SECOND);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, []);
  await parts.close();
});

test("after a kill only unacknowledged messages come again, and their attempts survive", async () => {
  let parts = await broker("a1", "b1", "c1");
  await parts.ack((await pop(parts, BY_QUEUE)).messages[1]);
  parts = await killed(parts);
  await send(parts, ["d1"]);
  await parts.pass(5 * SECOND);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, ["a1+", "c1+", "d1"]);
  parts = await killed(parts);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, []);
  await parts.pass(5 * SECOND);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, ["a1++", "c1++", "d1+"]);
  await parts.close();
});

test("a change of the invisible time moves the end of the wait, also if the clock is set back", async () => {
  const parts = await broker("a1");
  const { messages: [message] } = await pop(parts, BY_QUEUE);
  await parts.changeInvisibleTime(message, 8 * SECOND);
  const later = parts.popLater({ header: BY_QUEUE });
  parts.parts.clock.setBack(3600 * SECOND);
  await parts.pass(7 * SECOND);
  assert.equal(later.response, undefined);
  await parts.pass(2 * SECOND);
  await parts.changeInvisibleTime(messagesOf(later.response!)[0], 0);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, ["a1++"]);
  await parts.close();
});

for (const [name, header] of Object.entries({ queue: BY_QUEUE, key: BY_KEY })) {
  test(`by ${name}, a repeated attempt id gets the same messages and counts nothing`, async () => {
    let parts = await broker("a1", "a2", "b1");
    await pop(parts, { ...header, attemptId: "one" });
    parts = await killed(parts);
    assert.deepEqual((await pop(parts, { ...header, attemptId: "two" })).shown, []);
    assert.deepEqual((await pop(parts, { ...header, attemptId: "one" })).shown, ["a1", "a2", "b1"]);
    await parts.close();
  });

  test(`a group that becomes ordered by ${name}, and unordered again, strands nothing`, async () => {
    const parts = await broker("a1");
    await parts.popNow({ header: { invisibleTime: "1000" } });
    await parts.pass(2 * SECOND);
    await send(parts, ["b1"]);
    assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["a1", "b1"]);
    await parts.pass(6 * SECOND);
    const early = await parts.popNow();
    await parts.pass(SECOND);
    const again = [...early, ...await parts.popNow()].map((one) => [one.body, one.reconsumeTimes]);
    assert.deepEqual(again.sort(), [["a1", 2], ["b1", 1]]);
    await parts.close();
  });
}

test("a slow key holds up only itself", async () => {
  const parts = await broker("a1");
  const { messages: [slow] } = await pop(parts, BY_KEY);
  await send(parts, ["a2", "b1", "a3", "c1"]);
  assert.deepEqual((await pop(parts, BY_KEY)).shown, ["b1", "c1"]);
  assert.deepEqual((await pop(parts, BY_QUEUE)).shown, []);
  const later = parts.popLater({ header: BY_KEY });
  await parts.ack(slow);
  await until(() => later.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["a2", "a3"]);
  await parts.close();
});

test("a failing message comes alone, and costs the later ones of its key no attempt", async () => {
  const parts = await broker("a1", "a2", "b1", "a3");
  const first = await pop(parts, BY_KEY);
  await parts.ack(first.messages[2]);
  await parts.pass(5 * SECOND);
  assert.deepEqual((await pop(parts, BY_KEY)).shown, ["a1+"]);
  await parts.ack(first.messages[1]);
  await parts.pass(5 * SECOND);
  const third = await pop(parts, BY_KEY);
  assert.deepEqual(third.shown, ["a1++"]);
  await parts.ack(third.messages[0]);
  assert.deepEqual((await pop(parts, BY_KEY)).shown, ["a2", "a3"]);
  await parts.close();
});

test("a lease of the whole queue blocks all keys", async () => {
  const parts = await broker("a1", "b1");
  await pop(parts, { ...BY_QUEUE, maxMsgNums: "1" });
  assert.deepEqual((await pop(parts, BY_KEY)).shown, []);
  await parts.pass(5 * SECOND);
  assert.deepEqual((await pop(parts, BY_KEY)).shown, ["a1+", "b1"]);
  await parts.close();
});

test("a pop for one key gets no other, from any queue", async () => {
  const parts = await broker("a1", "b1", "a2", "c1", "b2");
  const responses = [];
  for (let count = 0; count < 4; count++) {
    responses.push((await pop(parts, { ...BY_KEY, oneKey: "true" })).shown);
  }
  assert.deepEqual(responses, [["a1", "a2"], ["b1", "b2"], ["c1"], []]);
  await parts.close();
});

test("a leased message that is beyond its retention does not block its key", async () => {
  const parts = await broker("a1", "a2");
  const { retention } = parts.parts.store;
  retention.rules = { ...retention.rules, msOf: (topic) => topic === "T" ? 10 * SECOND : undefined };
  const { messages: [held] } = await pop(parts, { ...BY_KEY, maxMsgNums: "1", invisibleTime: "3600000" });
  parts.parts.clock.advance(11 * SECOND);
  await send(parts, ["a3"]);
  assert.deepEqual((await pop(parts, BY_KEY)).shown, ["a3"]);
  assert.equal((await parts.ack(held)).code, 0);
  await parts.close();
});

test("after a restart, a message whose consumer renews its lease blocks its key only until it expires", async () => {
  let parts = await broker();
  await parts.send("T", ["a1"], { __SHARDINGKEY: "a", TTL_MS: "8000" });
  await send(parts, ["a2"]);
  const header = { ...BY_KEY, maxMsgNums: "1", renewed: "true" };
  const { messages: [held] } = await pop(parts, header);
  parts = await killed(parts);
  const shownLater = async () => {
    await parts.pass(3 * SECOND);
    await parts.changeInvisibleTime(held, 60 * SECOND);
    return (await pop(parts, header)).shown;
  };
  assert.deepEqual(await shownLater(), []);
  parts = await killed(parts);
  const { retention } = parts.parts.store;
  retention.rules = { ...retention.rules, isDelivered: () => true };
  assert.deepEqual([await shownLater(), await shownLater()], [[], ["a2"]]);
  await parts.close();
});

test("waiting messages take nothing from other groups, and have a limit of their own", async () => {
  const parts = await PopParts.open({ pairs: ["maxPendingMessages=100"] });
  parts.parts.settings = { ...parts.parts.settings, maxWaitingMessages: 450 };
  parts.parts.createTopic("T");
  await Promise.all(Array.from({ length: 400 }, (_, at) => send(parts, [`a${at}`])));
  await send(parts, ["b0"]);
  const { messages: [first] } = await pop(parts, { ...BY_KEY, maxMsgNums: "1" });
  assert.deepEqual((await pop(parts, BY_KEY)).shown, []);
  const { waitingCount } = parts.pop.cursors.find("T", "G", 0)!;
  assert.ok(waitingCount > 300 && waitingCount <= 332, `${waitingCount} wait`);
  for (let count = 0; count < 3; count++) assert.equal((await parts.popNow({ group: "other" })).length, 32);
  assert.deepEqual(parts.pop.groupsAtLimit(), []);
  // A queue at that limit still drains, and then looks further.
  await parts.ack(first);
  const bodies = [];
  while (bodies.length < 400) {
    const { messages } = await pop(parts, BY_KEY);
    assert.notEqual(messages.length, 0);
    for (const message of messages) await parts.ack(message);
    bodies.push(...bodiesOf(messages));
  }
  assert.equal(bodies.at(-1), "b0");
  await parts.close();
});
