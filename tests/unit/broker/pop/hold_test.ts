// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { TagFilter } from "../../../../src/broker/filter/message_filter.ts";
import {
  type HeldPop,
  holdTimes,
  PopHold,
  type PopHoldSettings,
  requestAgeMs,
} from "../../../../src/broker/pop/hold.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { until } from "../../../harness/until.ts";

type Arrive = (topic: string, queueId: number, queueOffset?: number, tagsCode?: number) => void;

function setUp(given: Partial<PopHoldSettings> = {}, wakes: "first" | "last" = "first") {
  const clock = new ManualClock();
  let onArrival: (...arrival: [string, number, number, number, number, Map<string, string>]) => void =
    () => {};
  let onWatermark = () => {};
  const settings = {
    maxHeldPops: 100,
    maxHeldPopsPerQueue: 10,
    maxHeldPopQueues: 10,
    popForcedWakeOffsets: 0,
    ...given,
  };
  const hold = new PopHold({
    store: {
      onArrival: (listener) => void (onArrival = listener),
      onWatermark: (listener) => void (onWatermark = listener),
    },
    clock,
    settings: () => settings,
    wakes,
  });
  const woken: string[] = [];
  const pop = (name: string, place: Partial<HeldPop> = {}): HeldPop => ({
    topic: "T",
    group: "G",
    queueId: -1,
    connection: new MemoryConnection(),
    filter: undefined,
    deadlineMs: clock.monotonicMs() + 1000,
    ...place,
    wake: () => void woken.push(name),
  });
  const arrive: Arrive = (topic, queueId, queueOffset = 1, tagsCode = 0) => {
    onArrival(topic, queueId, queueOffset, tagsCode, 0, new Map());
    onWatermark();
  };
  return { clock, hold, pop, arrive, woken };
}

test("a message wakes one request of each group", () => {
  const { hold, pop, arrive, woken } = setUp();
  for (const name of ["a", "b"]) assert.equal(hold.hold(pop(name)), "HELD");
  hold.hold(pop("other", { group: "H" }));
  arrive("T", 3);
  assert.deepEqual(woken, ["a", "other"]);
  arrive("T", 3);
  assert.deepEqual(woken, ["a", "other", "b"]);
  assert.equal(hold.count, 0);
});

test("messages of other topics and queues wake no request", () => {
  const { hold, pop, arrive, woken } = setUp();
  hold.hold(pop("a", { queueId: 2 }));
  arrive("U", 2);
  arrive("T", 1);
  assert.deepEqual(woken, []);
  arrive("T", 2);
  assert.deepEqual(woken, ["a"]);
});

test("the earliest deadline is woken first, or last if so configured", () => {
  for (const wakes of ["first", "last"] as const) {
    const { clock, hold, pop, arrive, woken } = setUp({}, wakes);
    hold.hold(pop("late", { deadlineMs: clock.monotonicMs() + 900 }));
    hold.hold(pop("early", { deadlineMs: clock.monotonicMs() + 500 }));
    arrive("T", 0);
    assert.deepEqual(woken, [wakes === "first" ? "early" : "late"]);
  }
});

test("a message that does not match wakes no request, except at a forced offset", () => {
  const { hold, pop, arrive, woken } = setUp({ popForcedWakeOffsets: 800 });
  hold.hold(pop("a", { filter: new TagFilter([7]) }));
  arrive("T", 0, 1, 8);
  assert.deepEqual(woken, []);
  arrive("T", 0, 800, 8);
  assert.deepEqual(woken, ["a"]);
  hold.hold(pop("b", { filter: new TagFilter([7]) }));
  arrive("T", 0, 1, 7);
  assert.deepEqual(woken, ["a", "b"]);
});

test("at its deadline a request is woken, and held no longer", () => {
  const { clock, hold, pop, woken } = setUp();
  const late = pop("a");
  hold.hold(late);
  clock.advance(999);
  assert.deepEqual(woken, []);
  clock.advance(41);
  assert.deepEqual(woken, ["a"]);
  assert.equal(hold.hold(late), "TIMEOUT");
});

test("no timer runs while no request is held", () => {
  const { clock, hold, pop } = setUp();
  hold.hold(pop("a"));
  assert.equal(clock.timerCount, 1);
  clock.advance(2000);
  assert.equal(clock.timerCount, 0);
});

test("requests beyond the limits get FULL", () => {
  const perQueue = setUp({ maxHeldPopsPerQueue: 1 });
  assert.deepEqual(["a", "b", "c"].map((name) => perQueue.hold.hold(perQueue.pop(name))), [
    "HELD",
    "HELD",
    "FULL",
  ]);
  const inAll = setUp({ maxHeldPops: 1 });
  assert.deepEqual(["a", "b"].map((name) => inAll.hold.hold(inAll.pop(name))), ["HELD", "FULL"]);
  const queues = setUp({ maxHeldPopQueues: 1 });
  assert.equal(queues.hold.hold(queues.pop("a", { queueId: 0 })), "HELD");
  assert.equal(queues.hold.hold(queues.pop("b", { queueId: 1 })), "FULL");
  assert.equal(queues.hold.hold(queues.pop("c", { queueId: 0 })), "HELD");
});

test("a request whose connection has gone is skipped", () => {
  const { hold, pop, arrive, woken } = setUp();
  const gone = pop("gone");
  hold.hold(gone);
  hold.hold(pop("there"));
  gone.connection.close();
  arrive("T", 0);
  assert.deepEqual(woken, ["there"]);
  assert.equal(hold.count, 0);
});

test("a single request can be woken for remaining messages", async () => {
  const { hold, pop, woken } = setUp();
  hold.hold(pop("a"));
  hold.hold(pop("b"));
  hold.hold(pop("c", { queueId: 2 }));
  hold.wakeOneAtAny("T", "G", 2);
  await until(() => woken.length === 2);
  assert.deepEqual(woken, ["a", "c"]);
  hold.wakeOne("T", "H", -1);
  assert.equal(hold.countAt("T", "G", -1), 1);
});

test("a group is woken at each queue where it waits", async () => {
  const { hold, pop, woken } = setUp();
  for (const queueId of [-1, 0, 1]) hold.hold(pop(`q${queueId}`, { queueId }));
  hold.hold(pop("second"));
  hold.wakeGroup("T", "G");
  await until(() => woken.length === 3);
  assert.deepEqual(woken.sort(), ["q-1", "q0", "q1"]);
});

test("wakeTopic() wakes a topic's requests, and stop() wakes all", () => {
  const { hold, pop, woken } = setUp();
  hold.hold(pop("a"));
  hold.hold(pop("b", { topic: "U" }));
  hold.wakeTopic("T");
  assert.deepEqual(woken, ["a"]);
  hold.stop();
  assert.deepEqual(woken, ["a", "b"]);
  assert.equal(hold.hold(pop("c")), "TIMEOUT");
  assert.equal(hold.count, 0);
});

test("each request is woken once, in the order of the deadlines and then of arrival", () => {
  for (const [wakes, expected] of [["first", "bcda"], ["last", "adcb"]] as const) {
    const { clock, hold, pop, arrive, woken } = setUp({}, wakes);
    for (const [name, ms] of Object.entries({ a: 900, b: 500, c: 700, d: 700 })) {
      hold.hold(pop(name, { deadlineMs: clock.monotonicMs() + ms }));
    }
    for (let count = 0; count < 5; count++) arrive("T", 0);
    clock.advance(2000);
    assert.deepEqual([woken.join(""), hold.count, hold.arrivalCount], [expected, 0, 5]);
  }
});

test("a queue whose requests have left frees its place, and takes no other queue's requests along", () => {
  const { clock, hold, pop, arrive } = setUp({ maxHeldPopQueues: 3 });
  const places = [{ queueId: 0 }, { queueId: 1 }, { queueId: 1, group: "H" }];
  for (const leave of [() => arrive("T", 1), () => hold.wakeTopic("T"), () => clock.advance(1020)]) {
    assert.deepEqual([...places, { queueId: 2 }].map((one) => hold.hold(pop("", one))), [
      "HELD",
      "HELD",
      "HELD",
      "FULL",
    ]);
    arrive("T", 0);
    assert.deepEqual(places.map(({ queueId, group = "G" }) => hold.countAt("T", group, queueId)), [0, 1, 1]);
    leave();
  }
  assert.equal(hold.hold(pop("", { deadlineMs: clock.monotonicMs() })), "TIMEOUT");
});

test("one request can be woken for a queue and one for all queues, or every request of a group", async () => {
  const { hold, pop, woken } = setUp();
  for (const name of "abc") hold.hold(pop(name));
  for (const name of "de") hold.hold(pop(name, { queueId: 1 }));
  hold.hold(pop("other", { group: "H" }));
  hold.wakeOneAtAny("T", "G", 1);
  await until(() => woken.length > 0);
  assert.equal(woken.splice(0).join(""), "ad");
  hold.wakeAllOf("T", "G");
  await until(() => woken.length > 0);
  assert.deepEqual([woken.join(""), hold.count], ["bce", 1]);
});

test("a request's age leaves out the smallest age of the last two half minutes, which is its client's clock", () => {
  const clock = new ManualClock();
  const connection = new MemoryConnection();
  const ageOf = (apparentMs: number, afterMs = 0) => {
    clock.advance(afterMs);
    return requestAgeMs(clock, connection, clock.nowMs() - apparentMs);
  };
  assert.deepEqual([ageOf(500), ageOf(700), ageOf(-9000), ageOf(100)], [0, 200, 0, 100]);
  assert.deepEqual([ageOf(800, 30_000), ageOf(800, 29_999), ageOf(900, 1)], [800, 800, 100]);
  assert.deepEqual([0, -1].map((bornMs) => requestAgeMs(clock, connection, bornMs)), [0, Infinity]);
  const heldMs = (pollTime: number) =>
    holdTimes(clock, connection, { bornTime: clock.nowMs() - 1000, pollTime }).deadlineMs -
    clock.monotonicMs();
  assert.deepEqual([heldMs(5000), heldMs(1e9)], [5000 - 200 - 50, 300_000 - 200 - 50]);
});

test("a message looks at the filter of the request that it would wake, and skips it if its client has gone", () => {
  for (const wakes of ["first", "last"] as const) {
    const { hold, pop, arrive, woken } = setUp({}, wakes);
    const gone = pop("gone", { filter: { matchesEntry: () => false } as never });
    const line = [gone, pop("next"), pop("after")];
    for (const one of wakes === "first" ? line : line.toReversed()) hold.hold(one);
    arrive("T", 0);
    assert.deepEqual(woken, []);
    gone.connection.close();
    arrive("T", 0);
    assert.deepEqual([woken, hold.count, hold.arrivalCount], [["next"], 1, 2]);
    arrive("T", 0);
    assert.deepEqual(woken, ["next", "after"]);
  }
});
