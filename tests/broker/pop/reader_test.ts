// SPDX-License-Identifier: Apache-2.0
/** Pops that wait for the disk, and messages that must not be delivered. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Popped, type PopQuery } from "../../../src/broker/pop/popped.ts";
import { withOriginalTopic } from "../../../src/broker/pop/record_views.ts";
import { draft } from "../../harness/store.ts";
import { decodeRecord, measureRecord, writeRecord } from "../../../src/protocol/message/record.ts";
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
