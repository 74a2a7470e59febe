// SPDX-License-Identifier: Apache-2.0
/** Which parts of the log fill the table, and what waits meanwhile. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { HeldSends } from "../../../../src/broker/dedup/held_sends.ts";
import { LogReader, offsetBefore } from "../../../../src/broker/dedup/log_reader.ts";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { topicRanges } from "../../../../src/broker/dedup/topic_ranges.ts";
import { WindowFill } from "../../../../src/broker/dedup/window_fill.ts";
import { draftHashOf, Windows } from "../../../../src/broker/dedup/windows.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { frameRecord, type RecordFrame } from "../../../../src/protocol/message/record.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";
import { fields, OVERHEAD_BYTES, recordBytes } from "../../store/parts.ts";

const [KB, MB] = [1 << 10, 1 << 20];
const configOf = (topic: string, window?: string) =>
  topicConfig(topic, { attributes: new Map(window ? [["dedup.window", window]] : []) });

/** Reads a log with records of these sizes at these offsets, and garbage between. @returns the offsets found */
async function readAll(
  records: [offset: number, bytes: number, claimed?: number][],
  fileBytes: number,
  minPhysicalOffset = 0,
) {
  const bytes = Buffer.alloc(2 * fileBytes, 1);
  for (const [offset, size, physicalOffset = offset] of records) {
    recordBytes(fields(new Uint8Array(size - OVERHEAD_BYTES)), { physicalOffset }).copy(bytes, offset);
  }
  const nextLogFileOffset = (offset: number) => offset - offset % fileBytes + fileBytes;
  const readLog = async (target: Buffer, at: number, offset: number, count: number) =>
    bytes.copy(target, at, offset, Math.min(offset + count, nextLogFileOffset(offset)));
  const found: number[] = [];
  const reader = new LogReader(
    { minPhysicalOffset, nextLogFileOffset, readLog } as never,
    (frame) => void found.push(frame.physicalOffset),
  );
  let readCount = 0;
  for (let offset = 0; offset < bytes.length; offset = await reader.read(offset, bytes.length, () => true)) {
    assert.ok(++readCount < 40, "the reader does not get on");
  }
  return found;
}

test("the reader finds each whole record, wherever damage, blocks and files end", async () => {
  const BLOCK = 512 * KB;
  for (
    const second of [
      100,
      101,
      BLOCK - 100,
      BLOCK - 50,
      BLOCK - 7,
      BLOCK - 6,
      BLOCK - 4,
      BLOCK,
      MB - 104,
      MB - 100,
    ]
  ) {
    assert.deepEqual(await readAll([[0, 100], [second, 100], [MB, 100]], MB), [0, second, MB]);
  }
  assert.deepEqual(await readAll([[0, BLOCK], [BLOCK, BLOCK + 1], [MB + 1, 100]], 2 * MB), [
    0,
    BLOCK,
    MB + 1,
  ]);
  assert.deepEqual(await readAll([[0, 100, 4096], [100, 100]], 4096), [100], "a stale record");
  assert.deepEqual(await readAll([[0, 100], [4096, 100]], 4096, 4096), [4096], "a deleted file");
});

test("the search by time ends before the first young record, and less than two blocks from it", () => {
  const recordBefore = (offset: number) => ({
    physicalOffset: offset - offset % KB - KB,
    storeTimestampMs: Math.floor(offset / KB) - 1,
  });
  const log = { minPhysicalOffset: 8 * MB, writtenOffset: 72 * MB, recordBefore } as never;
  for (const timeMs of [9000, 40 * KB - 1, 40 * KB, 71_000]) {
    const distance = timeMs * KB - offsetBefore(log, timeMs);
    assert.ok(distance > 0 && distance <= MB, `${timeMs}: ${distance}`);
  }
  assert.equal(offsetBefore(log, 0), 8 * MB);
});

test("the records of several queues make ranges in the order of the log, joined over small gaps", () => {
  const starts = [[0, 100, 600], [33, 67, 599, 700]];
  const log = {
    dispatchedOffset: 700 * KB,
    queueIdsOf: () => [0, 1],
    maxOffset: (_: string, queueId: number) => starts[queueId].length,
    offsetByTime: () => 0,
    placeInOrder: (_: string, queueId: number, at: number) => ({
      physicalOffset: starts[queueId][at] * KB,
      size: KB,
    }),
  };
  const rangesIn = (start: number, end: number) =>
    Array.from(
      topicRanges(log as never, ["T"], { start: start * KB, end: end * KB }),
      ({ start, end }) => `${start / KB}-${end / KB}`,
    ).join();
  assert.equal(rangesIn(0, 800), "0-34,67-101,599-601,700-800");
  assert.equal(rangesIn(67, 600), "67-101,599-600,600-600");
});

/** A log without records, which notes what is read. Each MB is a second younger than the one before. */
function newFill(sizeMb: number, recent = new RecentMessages()) {
  const clock = new ManualClock(sizeMb * 1000);
  const windows = new Windows(recent, 2800, clock);
  const asked: string[] = [];
  const store = {
    minPhysicalOffset: 0,
    writtenOffset: sizeMb * MB,
    maxPhysicalOffset: sizeMb * MB,
    dispatchedOffset: sizeMb * MB,
    nextLogFileOffset: (offset: number) => offset - offset % (4 * MB) + 4 * MB,
    recordBefore: (offset: number) => ({
      physicalOffset: offset - offset % MB,
      storeTimestampMs: Math.floor(offset / MB) * 1000,
    }),
    queueIdsOf: (topic: string) => (asked.push(topic), []),
    readLog: async (_: Buffer, _at: number, offset: number) => (asked.push(`${offset / MB}`), 0),
  };
  const fill = new WindowFill({ store: store as never, clock, recent, windows });
  const setWindow = (window?: string) => windows.update([configOf("T", window)], () => true, 0);
  const catchUp = async () => (await fill.catchUp(), asked.splice(0).join());
  return { fill, store, recent, windows, setWindow, catchUp };
}

test("the log is read from the window's start, then only its new part, and anew for a longer window", async () => {
  const { fill, store, recent, setWindow, catchUp } = newFill(40);
  assert.equal(fill.catchUp(), undefined);
  setWindow("7s");
  assert.equal(fill.catchUp(), fill.catchUp());
  assert.deepEqual([await catchUp(), fill.catchUp(), fill.isWider], ["32,36", undefined, false]);
  store.writtenOffset = 44 * MB;
  setWindow("5s");
  assert.equal(await catchUp(), "40");
  setWindow("11s");
  assert.deepEqual([fill.isWider, await catchUp()], [true, "28,32,36,40"]);
  setWindow();
  assert.deepEqual([await catchUp(), recent.coveredOffset], ["", undefined]);
});

test("a long part of the log is searched by the queues, also if a saved table is older than the window", async () => {
  const { recent, setWindow, catchUp } = newFill(40);
  setWindow("30s");
  assert.equal(await catchUp(), "T,rmq_sys_wheel_timer,SCHEDULE_TOPIC_XXXX");
  setWindow("3s");
  recent.coveredOffset = 24 * MB;
  assert.equal(await catchUp(), "24,28,32,36");
  recent.coveredOffset = 20 * MB;
  assert.equal(await catchUp(), "36");
});

test("a table is dropped if the log was cut below it", () => {
  const coveredAfter = (coveredOffset: number) => {
    const recent = Object.assign(new RecentMessages(), { coveredOffset });
    recent.table = recent.newTable(280);
    recent.table.add(1, 1, 1, 1);
    newFill(4, recent);
    return [recent.coveredOffset, recent.table.count];
  };
  assert.deepEqual([coveredAfter(4 * MB), coveredAfter(4 * MB + 1)], [[4 * MB, 1], [undefined, 0]]);
});

test("a stop ends the reading, and an unreadable log is skipped with an error", async () => {
  const [stopped, failing] = [newFill(8), newFill(8)];
  for (const { setWindow } of [stopped, failing]) setWindow("1m");
  void stopped.fill.catchUp();
  await stopped.fill.stop();
  assert.deepEqual([stopped.fill.catchUp(), await stopped.catchUp(), stopped.recent.coveredOffset], [
    undefined,
    "",
    0,
  ]);
  failing.store.readLog = async (_, _at, offset) => offset === 0 ? 0 : assert.fail("EIO");
  assert.match((await logged(failing.catchUp)).join(), /can't be read from offset 4194304 to 8388608/);
  assert.equal(failing.recent.coveredOffset, 8 * MB);
});

test("a window remembers since when it is as long as it is, and goes with its topic", () => {
  const recent = Object.assign(new RecentMessages(), { sinceOffsets: new Map([["Loaded", 5]]) });
  const windows = new Windows(recent, 280, new ManualClock());
  const set = (
    window: string,
    endOffset: number,
  ) => (windows.update([configOf("T", window)], () => true, endOffset), windows.of("T")!.sinceOffset);
  windows.update([configOf("U"), configOf("%RETRY%G", "1s")], () => true, 0);
  assert.deepEqual([windows.isEmpty, recent.table], [true, undefined]);
  windows.update([configOf("Loaded", "1s"), configOf("Old", "2s")], () => true, 0);
  assert.deepEqual([set("5s", 100), set("5s", 200), set("3s", 300), set("4s", 400)], [100, 100, 100, 400]);
  assert.deepEqual([windows.saved, windows.coveredLengthsMs], [[["Loaded", 1000, 5], ["Old", 2000, 0], [
    "T",
    4000,
    400,
  ]], new Map([["Old", 2000]])]);
  windows.update([configOf("Old")], (topic) => topic !== "T", 500);
  assert.deepEqual([...windows.lengthsMs.keys()], ["Loaded"]);
});

test("a message gets an entry only within its window, and loses it afterwards", async () => {
  const [recent, clock] = [new RecentMessages(), new ManualClock(100_000)];
  const windows = new Windows(recent, 280, clock);
  windows.update([configOf("T", "5s")], () => true, 0);
  for (const storedMs of [94_999, 95_000, 96_000]) windows.add(windows.of("T")!, 1, storedMs, storedMs);
  assert.deepEqual([windows.offsetsOf(1), recent.table!.count], [[96_000, 95_000], 2]);
  clock.advance(1000);
  await turns(2);
  windows.dropExpired();
  assert.equal(recent.table!.count, 1);
});

test("at most 64 MB of sends wait, and they go on in order, or all fail at a stop", async () => {
  for (const isStopped of [false, true]) {
    const [held, filled, events] = [new HeldSends(), Promise.withResolvers<void>(), [] as string[]];
    const add = (name: string, byteCount: number) =>
      held.add(byteCount, {
        resume: () => void events.push(name),
        fail: ({ code }) => void events.push(`${name} ${code}`),
      });
    assert.ok(!held.isHolding);
    held.holdUntil(filled.promise);
    add("a", 64 * MB - 2 * KB);
    add("b", 0);
    assert.throws(() => add("c", 0), { code: ResponseCode.SYSTEM_BUSY });
    if (isStopped) held.stop();
    filled.resolve();
    await filled.promise;
    const code = ResponseCode.SERVICE_NOT_AVAILABLE;
    assert.deepEqual([events, held.isHolding], [
      isStopped ? [`a ${code}`, `b ${code}`] : ["a", "b"],
      isStopped,
    ]);
    if (isStopped) assert.throws(() => add("d", 0), { code });
  }
});

test("a record gets the hash that its send gets, under the topic for which it waits", () => {
  const recent = new RecentMessages();
  const windows = new Windows(recent, 2800, new ManualClock(2000));
  windows.update([configOf("T", "5s")], () => true, 0);
  const cases: [topic: string, properties: Record<string, string>, hasEntry: boolean][] = [
    ["T", { UNIQ_KEY: "a", REAL_TOPIC: "U", TIMER_DEL_UNIQKEY: "x" }, true],
    ["U", { UNIQ_KEY: "b", REAL_TOPIC: "T" }, false],
    ["T", {}, false],
    ["SCHEDULE_TOPIC_XXXX", { DEDUP_KEY: "c", REAL_TOPIC: "T" }, true],
    ["rmq_sys_wheel_timer", { UNIQ_KEY: "d", REAL_TOPIC: "U" }, false],
    ["rmq_sys_wheel_timer", { TIMER_DEL_UNIQKEY: "e", REAL_TOPIC: "T" }, true],
  ];
  for (const [physicalOffset, [topic, given, hasEntry]] of cases.entries()) {
    const propertyMap = new Map(Object.entries(given));
    const record = fields("body", { topic, properties: encodeProperties(propertyMap) });
    const bytes = Buffer.concat([Buffer.alloc(7), recordBytes(record, { physicalOffset })]);
    windows.addRecord(frameRecord(bytes, 7, false) as RecordFrame, bytes);
    const hash = draftHashOf(windows.of("T")!, { ...record, propertyMap } as never);
    assert.deepEqual(hash === undefined ? [] : windows.offsetsOf(hash), hasEntry ? [physicalOffset] : []);
  }
  assert.equal(recent.table!.count, 3);
});

test("the reader takes a block at a time, skips the blank end of a file, and drops what is no longer wanted", async () => {
  const bytes = Buffer.alloc(2 * MB);
  for (const physicalOffset of [0, 100, 300]) {
    recordBytes(fields(new Uint8Array(100 - OVERHEAD_BYTES)), { physicalOffset }).copy(bytes, physicalOffset);
  }
  bytes.writeInt32BE(2 * MB - 200, 200);
  bytes.writeUInt32BE(0xcbd43194, 204);
  const read = async (endOffset: number, ...answers: boolean[]) => {
    const [counts, found]: number[][] = [[], []];
    const readLog = async (
      target: Buffer,
      at: number,
      offset: number,
      count: number,
    ) => (counts.push(count), bytes.copy(target, at, offset, offset + count));
    const reader = new LogReader(
      { minPhysicalOffset: 0, nextLogFileOffset: () => 2 * MB, readLog } as never,
      (frame) => void found.push(frame.physicalOffset),
    );
    return [await reader.read(0, endOffset, () => answers.shift() ?? true), counts, found];
  };
  assert.deepEqual(await read(2 * MB), [2 * MB, [512 * KB], [0, 100]]);
  assert.deepEqual(await read(100), [100, [100], [0]]);
  assert.deepEqual([await read(200, false), await read(200, true, false)], [[0, [], []], [0, [200], []]]);
});

test("a queue with a hole leaves the rest of the log to be read whole, with a warning", async () => {
  const log = {
    dispatchedOffset: 9 * MB,
    queueIdsOf: () => [0],
    maxOffset: () => 9,
    offsetByTime: () => 0,
    placeInOrder: (_: string, _queueId: number, at: number) =>
      at === 3 ? undefined : { physicalOffset: at * MB, size: KB },
  };
  const lines = await logged(() =>
    assert.deepEqual([...topicRanges(log as never, ["T"], { start: 0, end: 9 * MB })], [
      { start: 0, end: KB },
      { start: MB, end: MB + KB },
      { start: MB + KB, end: 9 * MB },
    ])
  );
  assert.match(lines.join(), /queue 0 of T has no entry at 3/);
});

test("the log is read from the start of the longest of several windows", async () => {
  const recent = new RecentMessages();
  const { fill, catchUp, windows } = newFill(40, recent);
  windows.update([configOf("A", "3s"), configOf("B", "7s"), configOf("C", "1s")], () => true, 0);
  assert.equal(await catchUp(), "32,36");
  windows.update([configOf("C", "2s")], () => true, 0);
  assert.ok(fill.isWider);
});

test("the search by time goes on past a part of the log without a whole record, and the reader past a file's last bytes", async () => {
  assert.equal(
    offsetBefore({ minPhysicalOffset: 7, writtenOffset: 9 * MB, recordBefore: () => undefined } as never, 1),
    7,
  );
  for (const restBytes of [0, 7, 8]) {
    assert.deepEqual(await readAll([[0, 100], [100, 3996 - restBytes], [4096, 100]], 4096), [0, 100, 4096]);
  }
});

test("a fill goes through every range that the queues name, and gives the table their records", async () => {
  const { store, recent, windows, setWindow, catchUp } = newFill(40);
  const record = fields("", { properties: "UNIQ_KEY\x01k" });
  const { length } = recordBytes(record);
  Object.assign(store, {
    queueIdsOf: (topic: string) => topic === "T" ? [0] : [],
    maxOffset: () => 2,
    offsetByTime: () => 0,
    placeInOrder: (_: string, _queueId: number, at: number) => ({
      physicalOffset: (20 + 10 * at) * MB,
      size: length,
    }),
    readLog: async (target: Buffer, _at: number, physicalOffset: number) =>
      recordBytes(record, { physicalOffset, storeTimestampMs: 40_000 }).copy(target),
  });
  setWindow("30s");
  assert.deepEqual([await logged(catchUp), recent.coveredOffset], [[], 40 * MB]);
  assert.deepEqual(windows.offsetsOf(draftHashOf(windows.of("T")!, record as never)!), [30 * MB, 20 * MB]);
});
