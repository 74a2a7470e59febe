// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { offsetByTime } from "../../../../src/store/queues/time_search.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { consumeQueue } from "../parts.ts";

const COUNT = 100;

/** Searches a queue whose message n was stored at n × 10, but for those that can't be read. */
function searchPast(isLost: (n: number) => boolean) {
  const queue = consumeQueue(new MemoryFiles(), 1000);
  for (let n = 0; n < COUNT; n++) queue.put(n, n * 1000, 100, 0);
  const timeOf = ({ physicalOffset }: { physicalOffset: number }) =>
    isLost(physicalOffset / 1000) ? -1 : physicalOffset / 100;
  return (timeMs: number, boundary: "LOWER" | "UPPER" = "LOWER") =>
    offsetByTime(queue, timeOf, timeMs, boundary);
}

test("a search by time finds each message, and the places between", () => {
  const search = searchPast(() => false);
  for (let n = 0; n < COUNT; n++) {
    assert.deepEqual([search(n * 10), search(n * 10, "UPPER")], [n, n]);
    assert.deepEqual([search(n * 10 + 5), search(n * 10 + 5, "UPPER")], [n + 1, n]);
  }
});

test("a search by time skips no message where others can't be read", () => {
  const search = searchPast((n) => n >= 30 && n < 70);
  for (let n = 0; n < 30; n++) assert.equal(search(n * 10), n);
  for (let n = 30; n < COUNT; n++) {
    const found = search(n * 10);
    assert.ok(found >= 30 && found <= n, `${found} for ${n}`);
  }
  assert.equal(search(COUNT * 10), COUNT);
  assert.equal(searchPast(() => true)(500), 0);
});

test("a search by time continues where the disk can't read a message, and fails where it can't read at all", () => {
  const searchWith = (code: string) =>
    searchPast((n) => {
      if (n !== 50) return false;
      throw Object.assign(new Error(code), { code });
    });
  const search = searchWith("EIO");
  for (let n = 0; n < COUNT; n++) assert.equal(search(n * 10), n === 51 ? 50 : n);
  assert.throws(() => searchWith("EMFILE")(0), { code: "EMFILE" });
});

test("a search by time skips no message before a gap in the queue", () => {
  const queue = consumeQueue(new MemoryFiles(), 1000);
  for (let n = 0; n < 20; n++) queue.put(n, n * 1000, 100, 0);
  for (let n = 80; n < COUNT; n++) queue.put(n, n * 1000, 100, 0);
  const search = (timeMs: number) =>
    offsetByTime(queue, ({ physicalOffset }) => physicalOffset / 100, timeMs, "LOWER");
  for (let n = 0; n < 20; n++) assert.equal(search(n * 10), n);
  assert.equal(search(COUNT * 10), COUNT);
});
