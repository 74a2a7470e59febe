// SPDX-License-Identifier: Apache-2.0
/** What one pop reads from one queue, from memory or from the disk, and messages that must not be delivered. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { UnreachableError } from "../../../../src/base/unreachable_error.ts";
import { MAX_DISTANCE } from "../../../../src/broker/pop/cursors/selection.ts";
import { Popped, type PopQuery } from "../../../../src/broker/pop/popped.ts";
import { withOriginalTopic } from "../../../../src/broker/pop/record_views.ts";
import { decodeRecord, measureRecord, writeRecord } from "../../../../src/protocol/message/record.ts";
import type { GetResult } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { draft } from "../../../harness/store.ts";
import { bodiesOf, PopParts } from "./parts.ts";

const query: PopQuery = {
  topic: "T",
  group: "G",
  maxCount: 32,
  invisibleMs: 60_000,
  order: "NONE",
  isRenewed: false,
  attemptId: undefined,
  filter: undefined,
  popTimeMs: 1_700_000_000_000,
};

function recordOf(queueOffset: number, body = "hello"): Uint8Array {
  const fields = draft("T", body);
  const lengths = measureRecord(fields);
  const bytes = Buffer.alloc(lengths.totalBytes);
  writeRecord(bytes, 0, fields, lengths, { queueOffset, physicalOffset: 0, storeTimestampMs: 0 });
  return bytes;
}

/** The group is at offset 2 of 5. Each read waits until the test settles it. */
async function setUp({ pairs = [] as string[], isActing = false } = {}) {
  const parts = await PopParts.open({ pairs }, isActing);
  const { store, offsets } = parts.parts;
  parts.parts.createTopic("T");
  await parts.send("T", ["a", "b", "c", "d", "e"]);
  offsets.commit("G", "T", 0, 2);
  const freed: string[] = [];
  parts.pop.onQueueFree((...place) => void freed.push(place.join("/")));
  const reads: PromiseWithResolvers<void>[] = [];
  const getMessages = store.getMessages.bind(store);
  store.getMessages = (...place) => {
    reads.push(Promise.withResolvers());
    return reads.at(-1)!.promise.then(() => getMessages(...place));
  };
  return {
    parts,
    freed,
    reads,
    read: (popped: Popped, given: Partial<PopQuery> = {}) =>
      parts.pop.reader.read({ ...query, maxCount: 1, ...given }, "T", 0, popped),
    next: () => parts.pop.cursors.nextOf("T", "G", 0),
    [Symbol.asyncDispose]: () => parts.close(),
  };
}

test("a queue being read is skipped, and waiting pops are woken when it is free", async () => {
  await using world = await setUp();
  const { read, reads, next, freed } = world;
  const [first, second] = [new Popped(), new Popped()];
  const reading = read(first);
  assert.equal(read(second), undefined);
  assert.deepEqual([second.messageCount, second.restCount], [0, 3]);
  reads[0].resolve();
  await reading;
  assert.deepEqual([first.messageCount, next(), freed], [1, 3, ["T/G"]]);
  assert.ok(read(second) instanceof Promise);
});

test("a queue skipped for its unacknowledged messages is reported as busy", async () => {
  await using world = await setUp({
    pairs: ["enablePopMessageThreshold=true", "popInflightMessageThreshold=0"],
  });
  const reading = world.read(new Popped());
  world.reads[0].resolve();
  await reading;
  for (const order of ["NONE", "QUEUE"] as const) {
    const popped = new Popped();
    assert.equal(world.read(popped, { order }), undefined);
    assert.equal(popped.sawBusy, true);
  }
});

test("a read that overlaps an offset reset is discarded", async () => {
  await using world = await setUp();
  const popped = new Popped();
  const reading = world.read(popped);
  world.parts.parts.offsets.reset("G", "T", 0, 0);
  world.reads[0].resolve();
  await reading;
  assert.deepEqual([popped.messageCount, popped.restCount, popped.hasMore, world.next()], [0, 5, true, 0]);
});

test("a queue whose reading has failed is free again", async () => {
  await using world = await setUp();
  const reading = world.read(new Popped());
  world.reads[0].reject(new Error("EIO"));
  await assert.rejects(async () => await reading, /EIO/);
  assert.equal(world.next(), 2);
  assert.ok(world.read(new Popped()) instanceof Promise);
});

test("messages are not delivered if their leases can't be stored", async () => {
  await using world = await setUp();
  const popped = new Popped();
  const reading = world.read(popped);
  world.parts.parts.store.fence("another master has taken over");
  world.reads[0].resolve();
  await reading;
  assert.deepEqual([popped.messageCount, popped.records.length, popped.queues.length], [0, 0, 0]);
  assert.deepEqual([popped.restCount, world.next()], [3, 2]);
});

test("a slave leaves out-of-range offsets unchanged", async () => {
  for (const isActing of [true, false]) {
    await using world = await setUp({ isActing });
    world.parts.parts.store.getMessages = (_topic, _queueId, offset) => {
      const place = { nextBeginOffset: Math.max(4, offset), minOffset: 4, maxOffset: 5 };
      const status = offset < 4 ? "OFFSET_TOO_SMALL" : "NO_MATCHED_MESSAGE";
      return { status, ...place, records: [], messageCount: 0, byteCount: 0 };
    };
    const popped = new Popped();
    world.read(popped);
    assert.deepEqual([popped.messageCount, popped.hasMore, world.next()], [0, !isActing, isActing ? 2 : 4]);
  }
});

test("no further queue is read for a large response", async () => {
  await using world = await setUp();
  const popped = new Popped();
  popped.byteCount = 4 << 20;
  assert.equal(world.read(popped), undefined);
  assert.equal(popped.restCount, 3);
});

test("a damaged body stays detectable when its record gets the original topic", () => {
  const pop = {
    startOffset: 0,
    popTimeMs: 1,
    invisibleMs: 1,
    reviveQueueId: 0,
    retry: "1",
    brokerName: "b",
  } as const;
  const record = Buffer.from(recordOf(0));
  const decoded = () => decodeRecord(withOriginalTopic("Original", pop, [record])[0]);
  assert.equal(typeof decoded(), "object");
  record[record.indexOf("hello")] ^= 1;
  assert.equal(decoded(), "BODY_CRC");
});

test("a read that overlaps the deletion of its topic leases nothing in the next topic of that name", async () => {
  const parts = await PopParts.open();
  const { store, offsets } = parts.parts;
  parts.parts.createTopic("T");
  await parts.send("T", ["old"]);
  const getMessages = store.getMessages.bind(store);
  const disk = Promise.withResolvers<void>();
  store.getMessages = (...place) => {
    const result = getMessages(...place);
    return disk.promise.then(() => result);
  };
  const popped = new Popped();
  const reading = parts.pop.reader.read(query, "T", 0, popped);
  store.getMessages = getMessages;
  offsets.removeTopic("T");
  store.deleteTopic("T");
  await parts.send("T", ["new"]);
  disk.resolve();
  await reading;
  assert.deepEqual(bodiesOf(await parts.popNow()), ["new"]);
  assert.equal(popped.messageCount, 0);
  await parts.close();
});

const BY_KEY = { order: "KEY" } as const;

/** Reads from memory. The first letter of a body is its message group. */
async function withKeys(bodies: readonly string[], pairs: string[] = []) {
  const broker = await PopParts.with([], { pairs });
  const { parts: { store }, pop: { reader, cursors } } = broker;
  const send = async (more: readonly string[]) => {
    for (const body of more) {
      store.append(draft("T", body, { propertyMap: new Map([["__SHARDINGKEY", body[0]]]) }));
    }
    await broker.settled();
  };
  await send(bodies);
  const getMessages = store.getMessages.bind(store);
  const reads: [offset: number, count: number][] = [];
  let minOffset = 0;
  store.minOffset = () => minOffset;
  store.getMessages = (topic, queueId, offset, limits) => {
    reads.push([offset, limits.maxCount]);
    const result = getMessages(topic, queueId, offset, limits) as GetResult;
    if (offset >= minOffset) return { ...result, minOffset };
    const nothing = { records: [], messageCount: 0, byteCount: 0 };
    return { ...result, ...nothing, status: "OFFSET_TOO_SMALL", nextBeginOffset: minOffset, minOffset };
  };
  return {
    broker,
    reads,
    send,
    expireBelow: (offset: number) => minOffset = offset,
    read(given: Partial<PopQuery> = {}, popped = new Popped()) {
      assert.equal(reader.read({ ...query, ...given }, "T", 0, popped), undefined);
      return Object.assign(popped, { offsets: popped.queues.flatMap(({ offsets }) => offsets) });
    },
    hasOnlyBusyKeys: (given: Partial<PopQuery> = {}) =>
      reader.busyKeysTest({ ...query, ...BY_KEY, ...given })?.(0) ?? false,
    pending: () => [...cursors.find("T", "G", 0)!.pending.keys()],
    [Symbol.asyncDispose]: () => broker.close(),
  };
}

test("a queue is skipped for its busy keys only while a read would find nothing in it", async () => {
  await using world = await withKeys(["a1", "a2"]);
  const { read, hasOnlyBusyKeys, broker } = world;
  const { clock, offsets, store } = broker.parts;
  assert.equal(hasOnlyBusyKeys(), false);
  read({ ...BY_KEY, maxCount: 1, attemptId: "lost" });
  assert.equal(hasOnlyBusyKeys(), false);
  assert.deepEqual(read(BY_KEY).offsets, []);
  assert.equal(hasOnlyBusyKeys(), true);
  for (
    const other of [{ order: "QUEUE" }, { order: "NONE" }, { attemptId: "lost" }, { group: "H" }] as const
  ) {
    assert.equal(hasOnlyBusyKeys(other), false);
  }
  assert.equal(broker.pop.reader.busyKeysTest({ ...query, ...BY_KEY })!(1), false);
  world.expireBelow(1);
  assert.equal(hasOnlyBusyKeys(), false);
  world.expireBelow(0);
  offsets.restartAtZero("G", "T", 1);
  assert.equal(hasOnlyBusyKeys(), false);
  offsets.takeReset("G", "T", 1);
  clock.holdUp(59_999);
  assert.equal(hasOnlyBusyKeys(), true);
  clock.holdUp(1);
  assert.equal(hasOnlyBusyKeys(), false);
  read(BY_KEY);
  assert.equal(hasOnlyBusyKeys(), true);
  store.fence("replaced");
  assert.equal(hasOnlyBusyKeys(), false);
});

test("a scan past a busy key doubles its reads, and lets other requests run after 1024 messages", async () => {
  await using world = await withKeys([...Array(2100).fill("a"), "b"]);
  const one = { ...BY_KEY, maxCount: 1 };
  world.read(one);
  world.reads.length = 0;
  const first = world.read(one);
  assert.deepEqual(world.reads.slice(0, 7).map(([, count]) => count), [1, 1, 2, 4, 8, 16, 32]);
  assert.deepEqual([first.offsets, first.hasMore, first.isLookingAhead, first.restCount], [
    [],
    true,
    true,
    1,
  ]);
  const examinedCount = world.pending().length - 1;
  assert.ok(examinedCount >= 1024 && examinedCount < 2048, String(examinedCount));
  assert.deepEqual([...world.read(one).offsets, ...world.read(one).offsets], [2100]);
});

test("a queue with only busy keys is not read again at its end", async () => {
  await using world = await withKeys(["a1", "a2"]);
  world.read(BY_KEY);
  const { sawBusy, restCount, hasMore } = world.read(BY_KEY);
  assert.deepEqual([world.reads, sawBusy, restCount, hasMore], [[[0, 32]], true, 0, false]);
});

test("the rest count has the unread messages and those that are free again, also in a full response", async () => {
  for (const order of ["QUEUE", "KEY"] as const) {
    await using world = await withKeys(["a", "b", "c", "d", "e"]);
    assert.equal(world.read({ order, maxCount: 3 }).restCount, 2);
    world.broker.parts.clock.advance(60_000);
    const full = Object.assign(new Popped(), { messageCount: 32, restCount: 10 });
    assert.deepEqual([world.read({ order }, full).restCount, full.queues], [order === "KEY" ? 15 : 13, []]);
    if (order === "KEY") assert.equal(world.read({ order, maxCount: 1 }).restCount, 4);
  }
});

test("a response names where its read began, its size and its messages, and counts them for the group", async () => {
  await using world = await withKeys(["a", "b", "c", "d"]);
  const { store, statistics } = world.broker.parts;
  const counted: unknown[][] = [];
  statistics.onDelivered = (...delivery) => void counted.push(delivery);
  statistics.onGetMiss = () => void counted.push(["miss"]);
  const { size } = store.queueEntry("T", 0, 0)!;
  for (const [group, order] of [["G", "NONE"], ["H", "QUEUE"]] as const) {
    world.broker.parts.offsets.commit(group, "T", 0, 1);
    const popped = world.read({ group, order });
    assert.deepEqual(popped.queues, [{ retry: "0", queueId: 0, startOffset: 1, offsets: [1, 2, 3] }]);
    assert.deepEqual(popped.leased, [{ topic: "T", queueId: 0, offsets: [1, 2, 3] }]);
    assert.deepEqual([popped.byteCount, popped.reads.length, popped.hasMore], [3 * size, 1, false]);
    world.broker.parts.offsets.commit(group, "T", 0, 4);
    world.read({ group, order });
    assert.deepEqual(counted.splice(0), [["T", group, 3, 3 * size], ["miss"]]);
    assert.equal(world.broker.pop.cursors.find("T", group, 0), undefined, "an empty read opens no cursor");
  }
});

for (const order of ["QUEUE", "KEY"] as const) {
  test(`leased messages that have left the log stop blocking a pop by ${order}, and later ones stay`, async () => {
    await using world = await withKeys(["a1", "a2", "a3", "a4"]);
    world.read({ order, maxCount: 3 });
    world.expireBelow(2);
    assert.deepEqual([world.read({ order }).offsets, world.pending()[0]], [[], 2]);
    world.expireBelow(3);
    assert.deepEqual([world.read({ order }).offsets, world.pending()], [[3], [3]]);
  });
}

for (const order of ["NONE", "QUEUE"] as const) {
  test(`a pop by ${order} moves a group back from beyond the end of its queue`, async () => {
    await using world = await withKeys(["a", "b"]);
    const { offsets } = world.broker.parts;
    offsets.commit("G", "T", 0, 9);
    const lines = await logged(() => assert.equal(world.read({ order }).messageCount, 0));
    assert.match(lines.join(), /T, queue 0: consumer offset 9 is out of range; continuing at \d/);
    assert.ok(offsets.query("G", "T", 0) <= 2);
    await world.send(["c"]);
    assert.equal(world.read({ order }).offsets.at(-1), 2);
  });

  test(`a pop by ${order} that a filter leaves empty says whether more is unread`, async () => {
    await using world = await withKeys(["a", "b", "c"]);
    const { store } = world.broker.parts;
    const filter = { matchesEntry: () => false } as unknown as PopQuery["filter"];
    store.getMessages = (_topic, _queueId, offset) => {
      const place = { nextBeginOffset: Math.min(3, offset + 2), minOffset: 0, maxOffset: 3 };
      return { status: "NO_MATCHED_MESSAGE", ...place, records: [], messageCount: 0, byteCount: 0 };
    };
    const results = [1, 2].map(() => {
      const { hasMore, isLookingAhead, restCount } = world.read({ order, filter });
      return [hasMore, isLookingAhead, restCount];
    });
    assert.deepEqual(results, [[true, false, 1], [false, false, 0]]);
  });
}

test("an unreadable message is tried every five seconds, and logged once for each offset", async () => {
  await using world = await withKeys(["a", "b", "c"]);
  const { store, clock, offsets } = world.broker.parts;
  const tried: number[] = [];
  store.getMessages = (_topic, _queueId, offset) => {
    tried.push(offset);
    throw offset === 0 ? Object.assign(new Error("bad sector"), { code: "EIO" }) : new UnreachableError("S3");
  };
  const lines = await logged(() => {
    for (const [ms, count] of [[0, 1], [4999, 1], [1, 2]]) {
      clock.holdUp(ms);
      world.read();
      assert.equal(tried.length, count);
    }
    offsets.reset("G", "T", 0, 1);
    world.read();
  });
  assert.deepEqual(tried, [0, 0, 1]);
  assert.deepEqual(
    lines.map((line) => line.split(" (")[0]),
    [0, 1].map((offset) =>
      `T, queue 0: the message at ${offset} can't be read, which blocks the queue for G`
    ),
  );
});

test("a disk read wakes other pops only if one has skipped its queue and can be served", async () => {
  await using world = await setUp();
  const { read, reads, freed } = world;
  const alone = read(new Popped());
  reads[0].resolve();
  await alone;
  const refused = read(new Popped());
  const skipping = new Popped();
  read(skipping, { order: "QUEUE" });
  assert.deepEqual([skipping.otherRead, skipping.sawBusy, skipping.restCount], [refused, true, 0]);
  world.parts.parts.store.fence("replaced");
  reads[1].resolve();
  await refused;
  assert.deepEqual(freed, []);
  const late = new Popped();
  assert.deepEqual([read(late), late.isRefused, late.restCount, reads.length], [undefined, true, 2, 2]);
});

test("a read that overlaps a skip is discarded, and an ordered one respects a lease that was extended", async () => {
  await using world = await setUp();
  const { read, reads, parts: { pop: { cursors }, parts: { offsets } } } = world;
  const skipped = new Popped();
  const first = read(skipped);
  offsets.advance("G", "T", 0, 3);
  reads[0].resolve();
  await first;
  assert.deepEqual([skipped.messageCount, skipped.hasMore, world.next()], [0, true, 3]);
  const second = read(new Popped(), { order: "QUEUE", invisibleMs: 0 });
  reads[1].resolve();
  await second;
  const blocked = new Popped();
  const third = read(blocked, { order: "QUEUE" });
  const cursor = cursors.find("T", "G", 0)!;
  cursors.change(cursor, 3, { ...cursor.pending.get(3)!, dueMs: 5000 });
  reads[2].resolve();
  await third;
  assert.deepEqual([blocked.messageCount, cursor.pending.get(3)!.dueMs], [0, 5000]);
});

test("a group is behind in a topic while one of its queues has a message that is free for the pop", async () => {
  await using world = await withKeys(["a", "b"]);
  const { pop: { reader }, parts: { topics, clock } } = world.broker;
  const config = { ...topics.get("T")!, readQueueNums: 2 };
  const behind = () =>
    (["NONE", "QUEUE"] as const).map((order) => reader.isBehind({ ...query, order }, config));
  assert.deepEqual(behind(), [true, true]);
  assert.equal(reader.isBehind(query, { ...config, readQueueNums: 0 }), false);
  world.read({ order: "QUEUE" });
  assert.deepEqual(behind(), [true, false]);
  clock.holdUp(60_000);
  assert.deepEqual([behind(), reader.firstFree({ ...query, order: "QUEUE" }, "T", 0)], [[true, true], 0]);
  for (const offset of [0, 1]) {
    world.broker.pop.cursors.finish(world.broker.pop.cursors.find("T", "G", 0)!, offset);
  }
  assert.deepEqual(behind(), [false, false]);
  world.read({ group: "H" });
  assert.equal(reader.isBehind({ ...query, group: "H" }, config), false);
});

test("a suspect joins no response that has messages, and makes the next pop come at once", async () => {
  await using world = await withKeys(["a", "b"]);
  const limited = { ...BY_KEY, maxAttempts: 2 };
  world.read(limited);
  world.broker.parts.clock.holdUp(60_000);
  const company = world.read(limited, Object.assign(new Popped(), { messageCount: 1 }));
  assert.deepEqual([company.offsets, company.hasMore, company.restCount], [[], true, 1]);
  const { offsets, hasSuspect, isComplete } = world.read(limited);
  assert.deepEqual([offsets, hasSuspect, isComplete], [[0], true, true]);
});

test("a pop that has passed only expired messages looks further at once, since nothing else would wake it", async () => {
  for (const order of ["NONE", "QUEUE"] as const) {
    await using world = await withKeys(["a", "b", "c"]);
    const { store } = world.broker.parts;
    const { getMessages } = store;
    let givenBackCount = 0;
    const expired = {
      status: "NO_MATCHED_MESSAGE",
      nextBeginOffset: 2,
      minOffset: 0,
      maxOffset: 3,
      records: [],
      messageCount: 0,
      byteCount: 0,
      giveBack: () => void givenBackCount++,
    };
    store.getMessages = (topic, queueId, offset, limits) =>
      offset === 0 ? expired as GetResult : getMessages(topic, queueId, offset, limits);
    const { offsets, hasMore, isLookingAhead } = world.read({ order });
    assert.deepEqual(
      [offsets, hasMore, isLookingAhead, givenBackCount],
      order === "NONE" ? [[], true, true, 0] : [[2], false, false, 1],
    );
  }
});

test("a scan past a busy key ends after a megabyte, and only its large reads count as bulk", async () => {
  await using world = await withKeys(Array(20).fill("a"));
  const { store } = world.broker.parts;
  const { getMessages } = store;
  const one = { ...BY_KEY, maxCount: 1 };
  world.read(one);
  const bulks: unknown[] = [];
  store.getMessages = (topic, queueId, offset, limits) => {
    bulks.push(limits.isBulk);
    return { ...getMessages(topic, queueId, offset, limits) as GetResult, byteCount: 1 << 18 };
  };
  assert.deepEqual([world.read(one).isLookingAhead, bulks], [true, [false, false, true, true]]);
});

test("a queue whose group has looked far enough is not read, and counts as having only busy keys", async () => {
  await using world = await withKeys(Array(300).fill("a"));
  const { parts } = world.broker;
  parts.settings = { ...parts.settings, maxWaitingMessages: 0 };
  const one = { ...BY_KEY, maxCount: 1 };
  for (const _ of [1, 2]) world.read(one);
  world.reads.length = 0;
  assert.deepEqual([world.pending().length, world.read(one).sawBusy, world.reads, world.hasOnlyBusyKeys()], [
    257,
    true,
    [],
    true,
  ]);
  parts.settings = { ...parts.settings, maxWaitingMessages: 1e6 };
  assert.equal(world.hasOnlyBusyKeys(), false);
});

test("a pending message that a read passes over is finished, and the next of its key follows in the same pop", async () => {
  await using world = await withKeys(["a1", "a2", "a3"]);
  const { store, clock } = world.broker.parts;
  world.read({ order: "QUEUE", maxCount: 2 });
  clock.holdUp(60_000);
  const { getMessages } = store;
  store.getMessages = (topic, queueId, offset, limits) =>
    offset === 0
      ? getMessages(topic, queueId, 1, { ...limits, maxCount: limits.maxCount - 1 })
      : getMessages(topic, queueId, offset, limits);
  const { offsets, attempts, queues, restCount } = world.read({ order: "QUEUE" });
  assert.deepEqual([offsets, attempts, queues[0].startOffset, restCount, world.pending()], [[1], [1], 1, 1, [
    1,
  ]]);
});

test("a pop asks only for the messages that its response still has room for", async () => {
  for (const order of ["NONE", "QUEUE"] as const) {
    await using world = await withKeys([..."abcde"]);
    world.read({ order, maxCount: 3 }, Object.assign(new Popped(), { messageCount: 1 }));
    world.broker.parts.clock.holdUp(60_000);
    world.read({ order, maxCount: 3 });
    assert.deepEqual(world.reads, order === "NONE" ? [[0, 2], [2, 3]] : [[0, 2], [0, 2], [2, 1]]);
  }
});

test("a batch ack can name a message that lies far behind where its read began", async () => {
  await using world = await withKeys(["a"]);
  const { store, offsets } = world.broker.parts;
  const startOf = (offset: number) => {
    offsets.commit("G", "T", 0, 1);
    const records = [recordOf(offset)];
    store.getMessages = () => ({
      status: "FOUND",
      records,
      messageCount: 1,
      byteCount: 1,
      nextBeginOffset: offset + 1,
      minOffset: 0,
      maxOffset: 0,
    });
    return world.read().queues[0].startOffset;
  };
  assert.deepEqual([1 + MAX_DISTANCE, 2 + MAX_DISTANCE].map(startOf), [1, 2 + MAX_DISTANCE]);
});

test("a queue that is missing leaves the group's offset alone, and one that is shorter is read again from its own", async () => {
  for (const order of ["NONE", "QUEUE"] as const) {
    await using world = await withKeys(["a"]);
    const { store, offsets } = world.broker.parts;
    offsets.commit("G", "T", 0, 9);
    const after = (status: GetResult["status"], records: Uint8Array[]) => {
      store.getMessages = () => ({
        status,
        records,
        messageCount: records.length,
        byteCount: 0,
        nextBeginOffset: 4 * records.length,
        minOffset: 0,
        maxOffset: 4,
      });
      const { messageCount, hasMore } = world.read({ order });
      return [messageCount, hasMore, offsets.query("G", "T", 0)];
    };
    assert.deepEqual([after("NO_MATCHED_LOGIC_QUEUE", []), after("FOUND", [recordOf(3)])], [[0, false, 9], [
      0,
      true,
      3,
    ]]);
  }
});

test("a suspect that a consumer may not take yet is noted, so that its pop is woken later", async () => {
  await using world = await withKeys(["a"]);
  const { pop: { lone }, parts: { clock } } = world.broker;
  const limited = { ...BY_KEY, maxAttempts: 2 };
  let leftCount = 0;
  lone.onLeft = () => void leftCount++;
  world.read(limited);
  clock.holdUp(60_000);
  lone.takesSuspect = () => false;
  assert.deepEqual([world.read(limited).hasMore, leftCount], [false, 1]);
  await world.send(["a2"]);
  assert.deepEqual([world.read(limited).offsets, leftCount], [[], 2]);
});

test("a pop by key keeps the acks that came early, and only a pop of the whole queue that has room undoes them", async () => {
  for (
    const [order, messageCount, pending] of [["KEY", 0, [0]], ["QUEUE", 32, [0]], ["QUEUE", 0, [
      0,
      1,
    ]]] as const
  ) {
    await using world = await withKeys(["a", "b"]);
    const { broker } = world;
    await broker.ack((await broker.popNow({ header: { order: "true" } }))[1]);
    world.read({ order: "QUEUE" });
    assert.deepEqual(world.pending(), [0], "not while a lease runs");
    broker.parts.clock.holdUp(60_000);
    world.read({ order, invisibleMs: 0 }, Object.assign(new Popped(), { messageCount }));
    if (order === "KEY") world.read({ order: "QUEUE" });
    assert.deepEqual(world.pending(), pending);
  }
});
