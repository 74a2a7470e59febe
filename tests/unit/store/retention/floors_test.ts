// SPDX-License-Identifier: Apache-2.0
/** Where a queue with a retention begins, what that costs, and who is told; on a queue that is a list. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { mayExpire, withoutExpired } from "../../../../src/store/retention/expired_records.ts";
import { Retention } from "../../../../src/store/retention/retention.ts";
import type { GetResult } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { fields, recordBytes } from "../parts.ts";

const NOW_MS = 10_000_000;

function recordOf(queueOffset: number, storeTimestampMs: number, expiresMs?: number, topic = "T") {
  const expiry = expiresMs &&
    { sysFlag: SysFlag.EXPIRES, properties: encodeProperties([["EXPIRES_AT_MS", `${expiresMs}`]]) };
  return recordBytes(fields("body", { topic, ...expiry }), { queueOffset, storeTimestampMs });
}

const found = (records: Uint8Array[]): GetResult => (
  {
    status: "FOUND",
    records,
    messageCount: records.length,
    byteCount: 0,
    nextBeginOffset: 0,
    minOffset: 0,
    maxOffset: 0,
  }
);

class Queue {
  readonly clock = new ManualClock(NOW_MS);
  readonly retention = new Retention(this as never, this.clock);
  readonly reports: number[][] = [];
  retentionMs: number | undefined = 1000;
  first = 0;
  searchCount = 0;
  givenBackCount = 0;
  /** The search on the disk finds no later offset. */
  searchLimit = Infinity;
  isTiered = false;
  expiresMs: number | undefined;

  /** @param agesMs of the messages, at the start */
  constructor(readonly agesMs: number[], readonly topic = "T") {
    this.retention.rules = { ...this.retention.rules, msOf: () => this.retentionMs, isDelivered: () => true };
    this.retention.onExpiry = (_topic, _queueId, ...offsets) => void this.reports.push(offsets);
  }

  minOffset() {
    return this.first;
  }

  maxOffset() {
    return this.agesMs.length;
  }

  earlyOffsetAt(_topic: string, _queueId: number, timeMs: number): number {
    this.searchCount++;
    return Math.min(this.searchLimit, this.#offsetAt(timeMs));
  }

  exactOffsetAt(_topic: string, _queueId: number, timeMs: number): Promise<number> | undefined {
    return this.isTiered ? Promise.resolve(this.#offsetAt(timeMs)) : undefined;
  }

  getMessages(_topic: string, _queueId: number, offset: number): GetResult | Promise<GetResult> {
    const bounds = {
      minOffset: this.first,
      maxOffset: this.maxOffset(),
      giveBack: () => void this.givenBackCount++,
    };
    const result: GetResult = offset < this.first
      ? { ...found([]), ...bounds, status: "OFFSET_TOO_SMALL", nextBeginOffset: this.first }
      : offset >= this.maxOffset()
      ? { ...found([]), ...bounds, status: "OFFSET_OVERFLOW_ONE", nextBeginOffset: offset }
      : {
        ...found([recordOf(offset, NOW_MS - this.agesMs[offset], this.expiresMs, this.topic)]),
        ...bounds,
        nextBeginOffset: offset + 1,
      };
    return this.isTiered ? Promise.resolve(result) : result;
  }

  start(): number {
    return this.retention.minOffset(this.topic, 0);
  }

  async read(offset: number): Promise<string> {
    const { status, records, nextBeginOffset, minOffset } = await this.retention.getMessages(
      this.topic,
      0,
      offset,
      { maxCount: 1 },
    );
    return `${decodeRecords(records)[0]?.queueOffset ?? status}, next ${nextBeginOffset}, first ${minOffset}`;
  }

  #offsetAt(timeMs: number): number {
    return Math.max(this.first, this.agesMs.filter((ageMs) => NOW_MS - ageMs < timeMs).length);
  }
}

test("a message is hidden from the ms at which its retention ends, and nothing is without rules", () => {
  const { retention } = new Queue([]);
  assert.deepEqual(
    [1000, 999].map((ageMs) => retention.hides({ topic: "T", storeTimestampMs: NOW_MS - ageMs })),
    [true, false],
  );
  assert.equal(retention.hidesRecord(new Uint8Array(200)), false);
  const bare = new Retention(new Queue([]) as never, new ManualClock());
  const { rules } = bare;
  assert.deepEqual([
    bare.hides({ topic: "T", storeTimestampMs: -5 }),
    rules.longestMs(),
    rules.all().size,
    rules.isDelivered("T"),
  ], [false, 0, 0, false]);
});

test("a queue's start is searched again after 1 % of the retention, and at least once a minute", () => {
  for (const [retentionMs, staleMs] of [[1000, 10], [9_000_000, 60_000]]) {
    const queue = new Queue([retentionMs, retentionMs - 1, 0]);
    queue.retentionMs = retentionMs;
    assert.equal(queue.start(), 1);
    queue.clock.advance(staleMs - 1);
    assert.equal(queue.start(), 1);
    queue.clock.advance(1);
    assert.equal(queue.start(), 2);
  }
});

test("empty queues, topics without a retention, and reads of young messages cost no search", async () => {
  const [empty, plain, young] = [new Queue([]), new Queue([5000]), new Queue([1])];
  plain.retentionMs = undefined;
  assert.deepEqual([empty.start(), plain.start(), await plain.read(0), await young.read(0)], [
    0,
    0,
    "0, next 1, first 0",
    "0, next 1, first 0",
  ]);
  assert.equal(await empty.read(0), "OFFSET_OVERFLOW_ONE, next 0, first 0");
  assert.deepEqual([empty, plain, young].map(({ searchCount }) => searchCount), [0, 0, 0]);
});

test("each expired message is reported once, but none that had expired before the start", () => {
  const queue = new Queue([2000, 1000, 999, 900, 800, 0]);
  const reportedAfter = (
    ms: number,
  ) => (queue.clock.advance(ms), queue.start(), queue.retention.reportedOffset("T", 0));
  assert.equal(queue.retention.reportedOffset("T", 0), 0);
  assert.deepEqual([reportedAfter(0), queue.reports], [2, []]);
  assert.equal(reportedAfter(100), 4);
  queue.retentionMs = 1500;
  assert.deepEqual([reportedAfter(0), queue.start()], [4, 1]);
  queue.retentionMs = 500;
  assert.deepEqual([reportedAfter(0), queue.reports], [5, [[2, 4], [4, 5]]]);
  queue.retention.forget("T");
  assert.equal(queue.retention.reportedOffset("T", 0), 0);
});

test("a light queue is hidden like any other, but takes no memory and is not reported", async () => {
  const queue = new Queue([900, 0], "%LMQ%$T$x");
  queue.clock.advance(100);
  assert.deepEqual([queue.start(), await queue.read(0)], [1, "1, next 2, first 1"]);
  assert.deepEqual([queue.reports, queue.retention.reportedOffset(queue.topic, 0)], [[], 0]);
});

for (const isTiered of [false, true]) {
  test(`a reader before the start goes on there, ${isTiered ? "in tiered storage" : "on the disk"}`, async () => {
    const queue = Object.assign(new Queue([3000, 2000, 1500, 500]), {
      isTiered,
      searchLimit: isTiered ? 1 : Infinity,
    });
    assert.deepEqual([await queue.read(0), queue.givenBackCount], ["3, next 4, first 3", 1]);
    assert.deepEqual([await queue.read(1), queue.givenBackCount], ["3, next 4, first 3", 1]);
    queue.clock.advance(500);
    assert.equal(await queue.read(3), "NO_MATCHED_MESSAGE, next 4, first 4");
    assert.equal(await queue.read(4), "OFFSET_OVERFLOW_ONE, next 4, first 4");
  });
}

test("messages that the disk lacks count as expired only if the first one there has", async () => {
  const queue = Object.assign(new Queue([900, 800, 700, 0]), { first: 2 });
  assert.deepEqual([await queue.read(0), queue.start()], ["OFFSET_TOO_SMALL, next 2, first 2", 2]);
  queue.clock.advance(300);
  assert.equal(await queue.read(0), "3, next 4, first 3");
});

test("an expired message that the search does not get past is skipped alone", async () => {
  const queue = Object.assign(new Queue([3000, 2000, 0]), { searchLimit: 0 });
  assert.deepEqual([await queue.read(1), queue.givenBackCount], ["NO_MATCHED_MESSAGE, next 2, first 0", 1]);
});

test("reads count the messages whose time to live has ended, and leave them to the broker's own topics", async () => {
  const queue = Object.assign(new Queue([0, 0]), { expiresMs: NOW_MS + 1 });
  assert.deepEqual([await queue.read(0), queue.retention.skippedCount], ["0, next 1, first 0", 0]);
  queue.clock.advance(1);
  assert.equal(await queue.read(0), "NO_MATCHED_MESSAGE, next 1, first 0");
  queue.isTiered = true;
  await queue.read(1);
  queue.retention.rules = { ...queue.retention.rules, isDelivered: () => false };
  assert.deepEqual([await queue.read(0), queue.retention.skippedCount], ["0, next 1, first 0", 2]);
});

test("expired records are taken out of a block, and the rest is counted anew", () => {
  const [plain, expired, living] = [recordOf(0, 1), recordOf(1, 1, 100), recordOf(2, 1, 101)];
  const shortest = recordBytes(fields("", { topic: "", sysFlag: SysFlag.EXPIRES }));
  const blocks = [[plain, plain], [plain, expired], [plain, shortest], []].map((some) =>
    found([plain, Buffer.concat(some)])
  );
  assert.deepEqual(blocks.map(mayExpire), [false, true, true, false]);
  const read = found([Buffer.concat([plain, expired, living])]);
  const rules = { msOf: () => undefined };
  const { status, records, messageCount, byteCount } = withoutExpired(read, 100, rules);
  assert.deepEqual([status, records, messageCount, byteCount], [
    "FOUND",
    [plain, living],
    2,
    plain.length + living.length,
  ]);
  assert.equal(withoutExpired(read, 99, rules), read);
});

test("a message is found in its last ms, by a search at the start as by a later one", () => {
  const queue = new Queue([1000, 999, 998]);
  const record = recordOf(0, NOW_MS - 999);
  assert.deepEqual([queue.retention.hidesRecord(record), queue.start(), queue.reports], [false, 1, []]);
  queue.clock.advance(10);
  assert.deepEqual([queue.retention.hidesRecord(record), queue.start(), queue.reports], [true, 3, [[1, 3]]]);
});

test("a record that can't be read does not count as expired", () => {
  const damaged = recordOf(0, 1, 100);
  damaged.writeInt32BE(0, 4);
  const read = found([damaged]);
  assert.equal(withoutExpired(read, 200, { msOf: () => undefined }), read);
});
