// SPDX-License-Identifier: Apache-2.0
/** What happens when a lease ends, and what may come between that and the copy of its message. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadlines } from "../../../../../src/broker/pop/cursors/deadlines.ts";
import { dueMsOf, type Lease, waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";
import { QueueRefusedError, StoreRefusedError } from "../../../../../src/store/types.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns, until } from "../../../../harness/until.ts";
import { PopParts } from "../parts.ts";
import { cursorWith, lease, QUEUE } from "./leases.ts";

const RETRIES = "%RETRY%G_T";
const DEAD_LETTERS = "%DLQ%G";

/** The group holds a message for each lease. `reads` has the offsets that were read since. */
async function holding(leases: readonly Lease[], { isOrdered = false, isActing = false } = {}) {
  const broker = await PopParts.with([..."abc"], {}, isActing);
  const { pop, parts } = broker;
  parts.groups.find("G");
  const cursor = pop.cursors.open(QUEUE, 0);
  cursor.isOrdered = isOrdered;
  pop.cursors.lease(cursor, leases.length, leases.map((one, offset) => [offset, one]));
  const world = {
    broker,
    pop,
    parts,
    cursor,
    reads: [] as number[],
    freedCount: 0,
    /** Runs once, during the next read. */
    duringRead: undefined as (() => unknown) | undefined,
    pending: () => [...cursor.pending.keys()],
    async pass(ms: number) {
      parts.clock.advance(ms);
      await broker.settled();
    },
    [Symbol.asyncDispose]: () => broker.close(),
  };
  pop.onQueueFree(() => world.freedCount++);
  const getMessages = parts.store.getMessages.bind(parts.store);
  parts.store.getMessages = (topic, queueId, offset, limits) => {
    if (topic === "T") {
      world.reads.push(offset);
      const { duringRead } = world;
      world.duringRead = undefined;
      duringRead?.();
    }
    return getMessages(topic, queueId, offset, limits);
  };
  return world;
}

test("each message moves to the retry topic in the millisecond in which its lease ends", async () => {
  await using world = await holding([3000, 1000, 2000].map((dueMs) => lease({ dueMs })));
  const steps = [[999, [0, 1, 2]], [1, [0, 2]], [999, [0, 2]], [1, [0]], [1000, []]] as const;
  for (const [ms, pending] of steps) {
    await world.pass(ms);
    assert.deepEqual(world.pending(), pending);
  }
  assert.deepEqual(await world.parts.bodies(RETRIES), ["b", "c", "a"]);
  assert.deepEqual([world.reads, world.freedCount], [[1, 2, 0], 3]);
});

test("a cursor has one timer, which an earlier deadline replaces and a pause cancels", async () => {
  await using world = await holding([lease({ dueMs: 5000 }), lease({ dueMs: 5000 })]);
  const { pop, cursor, parts: { clock } } = world;
  const { timerCount } = clock;
  pop.cursors.change(cursor, 0, lease({ dueMs: 6000 }));
  pop.cursors.change(cursor, 1, lease({ dueMs: 100 }));
  assert.equal(clock.timerCount, timerCount);
  await world.pass(100);
  assert.deepEqual(world.pending(), [0]);
  await pop.pause();
  await world.pass(6000);
  assert.deepEqual(world.reads, [1]);
  pop.start();
  await world.pass(0);
  assert.deepEqual(await world.parts.bodies(RETRIES), ["b", "a"]);
});

test("a lease of weeks ends on time, though no timer waits longer than an hour", () => {
  const clock = new ManualClock();
  const dueMs = 30 * 86_400_000 + 5;
  const cursor = cursorWith({ 0: lease({ dueMs }) });
  const [waitsMs, endedMs]: number[][] = [[], []];
  const after = clock.after.bind(clock);
  clock.after = (waitMs, callback) => (waitsMs.push(waitMs), after(waitMs, callback));
  const onEnded = () => endedMs.push(clock.monotonicMs());
  new Deadlines({ clock, cursors: { retriesInPlace: () => true }, onEnded } as never).watch(cursor, dueMs);
  clock.advance(2 * dueMs);
  assert.deepEqual([endedMs, Math.max(...waitsMs), clock.timerCount], [[dueMs], 3_600_000, 0]);
});

test("a copy names its first pop, and counts an attempt only for a delivery", async () => {
  await using world = await holding([lease({ awaitsReport: true }), waitingLease(0), lease({ attempts: 2 })]);
  await world.pass(1000);
  const copies = (await world.broker.popNow({ header: { queueId: "0" } })).map((
    { body, reconsumeTimes, properties },
  ) => [body, reconsumeTimes, Number(properties["1ST_POP_TIME"])]);
  assert.deepEqual(copies, [["a", 1, 7], ["b", 0, world.parts.clock.nowMs()], ["c", 3, 7]]);
});

type World = Awaited<ReturnType<typeof holding>>;

const INTERRUPTIONS: Record<string, [interrupt: (world: World) => unknown, string[], reads: number[]]> = {
  "an ack": [({ pop, cursor }) => pop.cursors.finish(cursor, 0), ["b"], [0, 1]],
  "a longer lease": [({ pop, cursor }) => pop.cursors.change(cursor, 0, lease({ dueMs: 1001 })), ["b"], [
    0,
    1,
  ]],
  "an ordered pop": [({ cursor }) => cursor.isOrdered = true, [], [0, 1]],
  "a reset": [({ parts }) => parts.offsets.reset("G", "T", 0, 0), [], [0]],
  "a failover": [({ parts }) => parts.store.fence("replaced"), [], [0]],
};

for (const [name, [interrupt, copies, reads]] of Object.entries(INTERRUPTIONS)) {
  test(`${name} during the read of a failed message prevents its copy`, async () => {
    await using world = await holding([lease(), lease()]);
    world.duringRead = () => interrupt(world);
    const lines = await logged(() => world.pass(1000));
    assert.deepEqual([await world.parts.bodies(RETRIES), world.reads], [copies, reads]);
    assert.deepEqual(lines.filter((line) => line.includes("can't retry")), []);
  });
}

test("the leases of a cursor that a reset has replaced end without a trace", async () => {
  await using world = await holding([lease()]);
  world.parts.offsets.reset("G", "T", 0, 0);
  await world.pass(1000);
  assert.deepEqual([world.reads, world.freedCount], [[], 0]);
});

for (
  const [error, waitMs, others, warningCount] of [
    [new StoreRefusedError("DISK_FULL", "the disk is full"), 1000, [1], 0],
    [new QueueRefusedError("the queue can't be opened", { cause: undefined }), 10_000, [], 1],
    [new RangeError("unforeseen"), 10_000, [], 1],
  ] as const
) {
  test(`a copy that fails because ${error.message} is tried again after ${waitMs} ms`, async () => {
    await using world = await holding([lease(), lease()]);
    const { store } = world.parts;
    const { append } = store;
    store.append = () => {
      store.append = append;
      throw error;
    };
    const lines = await logged(() => world.pass(1000));
    assert.equal(lines.filter((line) => line.includes("retry the message at 0 for G")).length, warningCount);
    await world.pass(waitMs - 1);
    assert.deepEqual(world.pending(), [0, ...others]);
    await world.pass(1);
    assert.deepEqual([world.pending(), (await world.parts.bodies(RETRIES)).sort()], [[], ["a", "b"]]);
  });
}

test("a message that has left its queue is finished without a copy, and logged", async () => {
  await using world = await holding([lease()]);
  world.parts.store.deleteTopic("T");
  const lines = await logged(() => world.pass(1000), "info");
  assert.ok(lines.includes("T, queue 0: the message at 0 was gone before G acknowledged it"), lines.join());
  assert.deepEqual([world.pending(), world.parts.topics.has(RETRIES)], [[], false]);
});

for (const isOrdered of [false, true]) {
  test(`a last attempt ends as a dead letter, unless it was suspended (ordered: ${isOrdered})`, async () => {
    const leases = [lease({ isLast: true }), lease({ isLast: true, isSuspended: true })];
    await using world = await holding(leases, { isOrdered });
    await world.pass(1000);
    assert.deepEqual(await world.parts.bodies(DEAD_LETTERS), ["a"]);
    assert.deepEqual(await world.parts.bodies(RETRIES), isOrdered ? [] : ["b"]);
    assert.deepEqual(world.pending(), isOrdered ? [1] : []);
    assert.ok(world.freedCount > 0);
  });
}

test("a deleted group gets no dead letters", async () => {
  await using world = await holding([lease({ isLast: true })]);
  world.parts.settings = { ...world.parts.settings, popSkipsDeletedGroups: true };
  world.parts.groups.delete("G");
  await world.pass(1000);
  assert.deepEqual([world.pending(), world.parts.topics.has(DEAD_LETTERS)], [[], false]);
});

for (const where of [{ isOrdered: true }, { isActing: true }]) {
  test(`a message that stays in place frees its queue once per lease (${Object.keys(where)})`, async () => {
    const isLast = "isActing" in where;
    await using world = await holding([lease({ isLast }), lease({ dueMs: 2000 })], where);
    const counts = [];
    for (const ms of [999, 1, 999, 1, 1000]) {
      await world.pass(ms);
      counts.push(world.freedCount);
    }
    assert.deepEqual([counts, world.pending(), world.reads], [[0, 1, 1, 2, 2], [0, 1], []]);
  });
}

test("a stop waits for the copy that is being made, and begins no other", async () => {
  await using world = await holding([lease(), lease()]);
  const { pop, parts: { store, clock } } = world;
  const [{ getMessages }, disk] = [store, Promise.withResolvers<void>()];
  store.getMessages = (...place) => disk.promise.then(() => getMessages(...place));
  clock.advance(1000);
  pop.cursors.change(world.cursor, 1, lease({ dueMs: 0 }));
  clock.advance(1);
  const pausing = pop.pause();
  await turns(3);
  disk.resolve();
  await pausing;
  assert.deepEqual([await world.parts.bodies(RETRIES), world.reads], [["a"], [0]]);
});

test("the copies of a long run of messages are made in slices, each with its entries in the journal", async () => {
  await using world = await holding([lease(), lease(), lease()]);
  const { store, clock } = world.parts;
  await world.pop.cursors.flush();
  const append = store.append.bind(store);
  const topics: string[] = [];
  store.append = (
    draft,
    ...rest
  ) => (clock.holdUp(2), topics.push(draft.topic === RETRIES ? "copy" : "journal"), append(draft, ...rest));
  clock.advance(1000);
  await until(() => world.pending().length === 0 && topics.at(-1) === "journal");
  assert.deepEqual(topics, ["copy", "copy", "journal", "copy", "journal"]);
});

test("a message whose topic is missing waits for it, and a failure never shortens a lease that was extended meanwhile", async () => {
  await using world = await holding([lease({ expiryMs: 1000 }), lease()]);
  world.parts.topics.delete("T");
  await world.pass(1000);
  const dues = () => [...world.cursor.pending.values()].map(dueMsOf);
  assert.deepEqual(dues(), [11_000, 11_000]);
  world.parts.createTopic("T");
  world.duringRead = () => {
    world.pop.cursors.change(world.cursor, 0, lease({ dueMs: 50_000 }));
    throw new Error("EIO");
  };
  await world.pass(10_000);
  assert.deepEqual([dues(), await world.parts.bodies(RETRIES)], [[50_000], ["b"]]);
});

test("a read that fails does not bring back a message that was acknowledged meanwhile", async () => {
  await using world = await holding([lease()]);
  world.duringRead = () => {
    world.pop.cursors.finish(world.cursor, 0);
    throw new Error("EIO");
  };
  await world.pass(1000);
  assert.deepEqual(world.pending(), []);
});

test("a cursor with thousands of messages is scanned at most once in some milliseconds, unless it has an index", async () => {
  for (const isOrdered of [false, true]) {
    await using world = await holding(Array(3000).fill(lease({ dueMs: 9000 })), { isOrdered });
    if (isOrdered) world.cursor.linesAt(0, true);
    world.pop.cursors.change(world.cursor, 0, lease({ dueMs: 1 }));
    const counts = [];
    for (const ms of [1, 1, 1]) counts.push((await world.pass(ms), world.freedCount));
    assert.deepEqual(counts, isOrdered ? [1, 1, 1] : [0, 0, 1]);
  }
});

test("a deleted group's messages are finished without a copy", async () => {
  await using world = await holding([lease()]);
  world.parts.settings = { ...world.parts.settings, popSkipsDeletedGroups: true };
  world.parts.groups.delete("G");
  await world.pass(1000);
  assert.deepEqual([world.pending(), world.parts.topics.has(RETRIES)], [[], false]);
});
