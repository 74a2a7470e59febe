// SPDX-License-Identifier: Apache-2.0
/** A consumer whose leases are renewed gets one suspect at a time, from all masters together. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { holderOf } from "../../../../src/broker/pop/cursors/lease.ts";
import { Popped, type PopQuery } from "../../../../src/broker/pop/popped.ts";
import { firstLease } from "../../../../src/broker/pop/taking.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { turns } from "../../../harness/until.ts";
import { QUEUE } from "./cursors/leases.ts";
import { PopParts } from "./parts.ts";

async function setUp() {
  const broker = await PopParts.with([]);
  const { lone, cursors } = broker.pop;
  const { clock } = broker.parts;
  const cursor = cursors.open(QUEUE, 0);
  const woken: string[] = [];
  broker.pop.onTrialEnded((group) => void woken.push(group));
  const queryOf = (clientId: string | undefined, given: Partial<PopQuery> = {}, port = 1): PopQuery => ({
    topic: "T",
    group: "G",
    maxCount: 32,
    invisibleMs: 100_000,
    order: "NONE",
    attemptId: undefined,
    isRenewed: true,
    filter: undefined,
    popTimeMs: clock.nowMs(),
    holder: holderOf(hostAddress("10.0.0.1", port), clientId),
    maxAttempts: 4,
    ...given,
  });
  /** Leases the next message, and notes it as a response. @returns its lease */
  const deliver = (query: PopQuery, { earlierCount = 2, hasSuspect = true, messageCount = 1 } = {}) => {
    const offset = cursor.next;
    cursors.lease(cursor, offset + 1, [[offset, firstLease(query, clock.monotonicMs())]]);
    const popped = Object.assign(new Popped(), { messageCount, hasSuspect });
    popped.attempts.push(earlierCount);
    popped.leased.push({ ...QUEUE, offsets: [offset] });
    lone.note(query, popped);
    return cursor.pending.get(offset)!;
  };
  /** Makes other masters exist. @returns their open questions */
  const withOthers = () => {
    const questions: { about: string; answer(isTaken: boolean): Promise<void> }[] = [];
    broker.otherTrials = (...about) =>
      new Promise((resolve) => {
        questions.push({ about: about.join(" "), answer: (isTaken) => (resolve(isTaken), turns(1)) });
      });
    return questions;
  };
  const dispose = () => broker.close();
  return { broker, lone, cursor, clock, woken, queryOf, deliver, withOthers, [Symbol.asyncDispose]: dispose };
}

test("a lease is the last only if its message has come alone for its last attempt", async () => {
  await using world = await setUp();
  const isLast = (query: Partial<PopQuery>, response = {}) =>
    world.deliver(world.queryOf("a", query), { earlierCount: 3, ...response }).isLast ?? false;
  assert.equal(isLast({}), true);
  assert.equal(isLast({ isRenewed: false }, { hasSuspect: false }), true);
  assert.equal(isLast({}, { hasSuspect: false }), false);
  assert.equal(isLast({}, { earlierCount: 2 }), false);
  assert.equal(isLast({}, { messageCount: 2 }), false);
  assert.equal(isLast({ maxAttempts: undefined }), false);
});

test("a trial keeps only its own consumer from suspects, and only in its group", async () => {
  await using world = await setUp();
  const { lone, queryOf, deliver } = world;
  const unrenewed = deliver(queryOf("b", { isRenewed: false }), { earlierCount: 3 });
  const trials = [deliver(queryOf("a")), deliver(queryOf(undefined))];
  assert.deepEqual([...trials, unrenewed].map((lease) => lone.isTrial(lease)), [true, true, false]);
  assert.deepEqual([lone.isTrying("G", "a"), lone.isTrying("G", "b")], [true, false]);
  for (const query of [queryOf("a", { topic: "U" }, 2), queryOf(undefined)]) {
    assert.equal(lone.takesSuspect(query), false);
  }
  const free = [queryOf("b"), queryOf("a", { group: "H" }), queryOf("a", { isRenewed: false })];
  for (const query of [...free, queryOf(undefined, {}, 2)]) assert.equal(lone.takesSuspect(query), true);
});

test("a trial ends with its lease, or after a minute", async () => {
  for (const [invisibleMs, endMs] of [[5000, 5000], [100_000, 60_000]]) {
    await using world = await setUp();
    world.clock.holdUp(10);
    world.deliver(world.queryOf("a", { invisibleMs }));
    world.clock.holdUp(endMs - 1);
    world.deliver(world.queryOf("b"));
    assert.equal(world.lone.isTrying("G", "a"), true);
    world.clock.holdUp(1);
    assert.equal(world.lone.isTrying("G", "a"), false);
  }
});

test("a trial ends with a reported failure, another delivery or an ack, which wakes the group", async () => {
  await using world = await setUp();
  const { lone, cursor, woken, broker: { pop } } = world;
  const lease = world.deliver(world.queryOf("a"));
  const trying = [{ renewalMs: 0 }, { token: 1 }, {}].map((change) => {
    cursor.hold(0, { ...lease, ...change });
    return lone.isTrying("G", "a");
  });
  assert.deepEqual(trying, [false, false, true]);
  pop.acknowledge(cursor, 1, world.deliver(world.queryOf("b"), { hasSuspect: false }));
  assert.deepEqual(woken, []);
  pop.acknowledge(cursor, 0, lease);
  assert.deepEqual([lone.isTrying("G", "a"), woken], [false, ["G"]]);
});

test("pops that have left a suspect during a trial are woken once, within 250 to 750 ms", async () => {
  await using world = await setUp();
  const { lone, clock, queryOf, woken } = world;
  lone.onLeft(queryOf("a"));
  world.deliver(queryOf("a"));
  for (const expected of [["G"], ["G", "G"]]) {
    lone.onLeft(queryOf("a"));
    lone.onLeft(queryOf("a"));
    clock.advance(249);
    assert.deepEqual(woken, expected.slice(1));
    clock.advance(501);
    assert.deepEqual(woken, expected);
  }
});

test("with other masters, a consumer gets a suspect only for two seconds after they have agreed", async () => {
  await using world = await setUp();
  const { lone, clock, queryOf, woken } = world;
  const questions = world.withOthers();
  const state = () => [lone.takesSuspect(queryOf("a")), lone.isTrying("G", "a")];
  assert.deepEqual([state(), lone.takesSuspect(queryOf(undefined))], [[false, false], true]);
  lone.onLeft(queryOf("a"));
  assert.deepEqual([state(), questions.map(({ about }) => about)], [[false, true], ["T G a"]]);
  await questions[0].answer(false);
  assert.deepEqual(woken, ["G"]);
  clock.advance(1999);
  assert.deepEqual([state(), lone.takesSuspect(queryOf("b"))], [[true, true], false]);
  clock.advance(1);
  assert.deepEqual(state(), [false, false]);
});

test("a claim is asked for once, withdrawn if another master has one, and used up by its suspect", async () => {
  await using world = await setUp();
  const { lone, clock, queryOf, woken } = world;
  const questions = world.withOthers();
  lone.onLeft(queryOf("a"));
  await questions[0].answer(true);
  assert.deepEqual([lone.isTrying("G", "a"), woken], [false, []]);
  clock.advance(750);
  assert.deepEqual(woken, ["G"]);
  lone.onLeft(queryOf("a"));
  lone.onLeft(queryOf("a"));
  assert.equal(questions.length, 2);
  await questions[1].answer(false);
  world.deliver(queryOf("a"));
  world.cursor.finish(0);
  assert.equal(lone.takesSuspect(queryOf("a")), false);
  clock.advance(1000);
  lone.onLeft(queryOf("a"));
  await questions[2].answer(false);
  clock.advance(1000);
  assert.equal(lone.takesSuspect(queryOf("a")), true, "the first claim's timer does not end the next");
});

test("a pause ends all claims and wakes, and ignores a late answer", async () => {
  await using world = await setUp();
  const { lone, clock, queryOf, woken } = world;
  const questions = world.withOthers();
  for (const clientId of ["a", "b", "b"]) lone.onLeft(queryOf(clientId));
  await questions[0].answer(false);
  await world.broker.pop.pause();
  await questions[1].answer(false);
  assert.deepEqual([lone.isTrying("G", "a"), lone.isTrying("G", "b")], [false, false]);
  clock.advance(2000);
  assert.deepEqual(woken, ["G"]);
});

test("a claim waits a minute longer for a consumer that works through a backlog", async () => {
  for (const [messageCount, endMs] of [[0, 2000], [32, 62_000]]) {
    await using world = await setUp();
    const { lone, clock } = world;
    const query = world.queryOf("a");
    const questions = world.withOthers();
    lone.onLeft(query);
    lone.note(query, Object.assign(new Popped(), { messageCount }));
    await questions[0].answer(false);
    clock.advance(endMs - 1);
    assert.equal(lone.takesSuspect(query), true);
    clock.advance(1);
    assert.equal(lone.takesSuspect(query), false);
  }
});
