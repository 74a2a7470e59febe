// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConsumeQueue } from "../../../../src/store/queues/consume_queue.ts";
import { AHEAD_ENTRIES, EntriesAhead } from "../../../../src/store/read/entries_ahead.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { consumeQueue } from "../parts.ts";

const PER_FILE = 1000;

/** Entry n points to byte n × `step`. */
function put(queue: ConsumeQueue, upTo: number, step = 1000): void {
  for (let n = queue.maxOffset; n < upTo; n++) queue.put(n, n * step, 100, n);
}

/** A queue of several files, and some entries in memory. */
function longQueue() {
  const files = new MemoryFiles();
  const queue = consumeQueue(files, PER_FILE);
  put(queue, 2500);
  queue.entries.write();
  put(queue, 2600);
  return { files, queue };
}

test("returns the queue's entries in any access order", () => {
  const { queue } = longQueue();
  const ahead = new EntriesAhead();
  const random = new SeededRandom(1);
  for (let round = 0, from = 0; round < 2000; round++) {
    const count = random.between(1, random.next() < 0.1 ? 800 : 40);
    const bytes = ahead.read(queue, from, count);
    assert.deepEqual(bytes, queue.read(from, count), `${count} from ${from}`);
    put(queue, queue.maxOffset + random.between(0, 2));
    from = random.next() < 0.9 ? from + bytes.length / 20 : random.between(0, queue.maxOffset);
  }
});

test("sequential reads share one file read", () => {
  const { files, queue } = longQueue();
  const ahead = new EntriesAhead();
  const second = files.fail({ operation: "read", code: "EIO", path: /queue/, skip: 1 });
  for (let from = 0; from + 32 <= AHEAD_ENTRIES; from += 32) ahead.read(queue, from, 32);
  assert.equal(second.hits, 0);
  ahead.read(queue, AHEAD_ENTRIES, 32);
  assert.equal(second.hits, 1);
});

test("large reads share one file read too", () => {
  const { files, queue } = longQueue();
  const ahead = new EntriesAhead();
  const second = files.fail({ operation: "read", code: "EIO", path: /queue/, skip: 1 });
  for (const from of [0, 500]) assert.equal(ahead.read(queue, from, 500).length, 500 * 20);
  assert.equal(second.hits, 0);
});

test("an unreadable region does not hide earlier entries", () => {
  const { files, queue } = longQueue();
  const range = { from: 100 * 20, end: 101 * 20 };
  files.fail({ operation: "read", code: "EIO", path: /queue/, range, times: Infinity });
  const ahead = new EntriesAhead();
  assert.equal(ahead.read(queue, 60, 32).length, 32 * 20);
  assert.throws(() => ahead.read(queue, 80, 32), { code: "EIO" });
});

test("truncated entries are dropped from the cache", () => {
  const { queue } = longQueue();
  const ahead = new EntriesAhead();
  ahead.read(queue, 0, 10);
  queue.restartAt(5);
  assert.equal(ahead.read(queue, 0, 10).length, 5 * 20);
  put(queue, 600, 7000);
  assert.deepEqual(ahead.read(queue, 0, 10), queue.read(0, 10));
  queue.clear();
  assert.equal(ahead.read(queue, 0, 10).length, 0);
});
