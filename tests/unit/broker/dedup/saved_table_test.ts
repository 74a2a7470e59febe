// SPDX-License-Identifier: Apache-2.0
/** The cache of the table. A broker that can't use it reads the log, so only these tests see whether it works. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { RecentTable } from "../../../../src/broker/dedup/recent_table.ts";
import { type Coverage, SavedTable, type SavedWindow } from "../../../../src/broker/dedup/saved_table.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const WINDOWS: SavedWindow[] = [["T", 1000, 0]];
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at);

/** A log whose records are one byte long. Each has an entry, with its offset as the hash. */
class Cache {
  readonly files = new MemoryFiles();
  readonly log = {
    writtenOffset: 0,
    storeTimestampMs: 1,
    recordBefore: (offset: number) =>
      offset === 0
        ? undefined
        : { physicalOffset: offset - 1, totalBytes: 1, storeTimestampMs: this.log.storeTimestampMs },
  };
  readonly place = { files: this.files, directory: "/dedup", log: this.log as never };
  saved = new SavedTable();
  table: RecentTable;
  nowSeconds = 100;

  constructor(public capacity = 100) {
    this.table = new RecentTable(28 * capacity);
  }

  coverage(windows = WINDOWS): Coverage {
    return { seed: 7, endOffset: this.log.writtenOffset, windows };
  }

  /** Adds messages that count for ten seconds, and saves. */
  add(count: number, windows = WINDOWS): this {
    for (; count > 0; count--, this.log.writtenOffset++) {
      this.table.add(this.log.writtenOffset, this.log.writtenOffset, this.nowSeconds + 10, this.nowSeconds);
    }
    this.saved.save(this.place, this.table, this.coverage(windows), this.nowSeconds);
    return this;
  }

  restart(isUsable = true): Coverage | undefined {
    [this.saved, this.table] = [new SavedTable(), new RecentTable(28 * this.capacity)];
    return this.saved.load(this.place, this.table, this.nowSeconds, () => isUsable);
  }

  /** The offsets that have an entry. */
  known(): number[] {
    return range(0, this.log.writtenOffset).filter((at) =>
      this.table.offsetsOf(at, this.nowSeconds)[0] === at
    );
  }

  names(): string {
    return this.files.list("/dedup").sort().join();
  }
}

test("blocks are appended, also after a start, and give back every entry once", async () => {
  const lines = await logged(() => {
    const cache = new Cache().add(0);
    assert.equal(cache.restart(), undefined);
    cache.add(3).add(0).add(2);
    assert.deepEqual([cache.restart(), cache.known()], [cache.coverage(), range(0, 5)]);
    cache.add(4);
    assert.deepEqual([cache.restart(), cache.known(), cache.table.count, cache.names()], [
      cache.coverage(),
      range(0, 9),
      9,
      "0",
    ]);
    assert.deepEqual([cache.restart(false), cache.table.count], [undefined, 0]);
    cache.nowSeconds = 110;
    assert.deepEqual([cache.restart()?.endOffset, cache.table.count], [9, 9]);
    cache.nowSeconds = 111;
    assert.deepEqual([cache.restart()?.endOffset, cache.table.count], [9, 0]);
  });
  assert.deepEqual(lines, []);
});

test("the windows are written only when they change, and a start gets the last ones", () => {
  const wider: SavedWindow[] = [["T", 2000, 3]];
  const cache = new Cache().add(1).add(1).add(1, wider).add(1, wider);
  assert.equal(new TextDecoder().decode(cache.files.read("/dedup/0")).match(/"windows"/g)!.length, 2);
  assert.deepEqual(cache.restart()!.windows, wider);
  cache.log.writtenOffset += 10;
  const isBehind = (bytes: number, windows = wider) => cache.saved.isBehind(cache.coverage(windows), bytes);
  assert.deepEqual([isBehind(10), isBehind(9), isBehind(10, WINDOWS)], [false, true, true]);
  cache.saved.forget();
  assert.ok(isBehind(10));
});

test("a start takes the blocks that are whole and match the log, and the next block follows them", () => {
  for (const harm of ["a cut log", "a torn file", "zeros", "a wrong byte"]) {
    const cache = new Cache().add(2).add(2);
    const lastAt = cache.files.read("/dedup/0").length;
    const bytes = cache.add(2).files.read("/dedup/0");
    if (harm === "a cut log") cache.log.writtenOffset = 5;
    else if (harm === "a torn file") cache.files.replace("/dedup/0", bytes.subarray(0, -1));
    else if (harm === "zeros") cache.files.damage("/dedup/0", lastAt, new Uint8Array(bytes.length - lastAt));
    else cache.files.damage("/dedup/0", bytes.length - 1, Uint8Array.of(9));
    assert.deepEqual([cache.restart()?.endOffset, cache.known()], [4, range(0, 4)], harm);
    cache.log.writtenOffset = 4;
    assert.deepEqual([cache.add(3).restart()?.endOffset, cache.known()], [7, range(0, 7)], harm);
    cache.log.storeTimestampMs++;
    assert.equal(cache.restart(), undefined, "another log");
  }
});

test("a file with a table's worth of entries is followed by another, and two files are kept", () => {
  const cache = new Cache(4).add(2);
  const namesAfter = (count: number) => (cache.restart(), cache.add(count).names());
  assert.deepEqual([1, 1, 3, 1, 1].map(namesAfter), ["0", "0", "0,1", "0,1", "1,2"]);
  assert.deepEqual([cache.restart(), cache.known(), cache.table.evictedCount], [
    cache.coverage(),
    range(5, 9),
    0,
  ]);
  for (let count = 0; count < 9; count++) cache.add(4);
  cache.files.replace("/dedup/11.tmp", new Uint8Array(1));
  assert.deepEqual([cache.names(), cache.restart()?.endOffset], ["10,11.tmp,9", 45]);
  cache.files.remove("/dedup/9");
  assert.equal(cache.restart(), undefined, "the last file alone lacks entries");
});

test("a large file is followed by another once the one before it has expired", () => {
  const LARGE = 1 << 16;
  const cache = new Cache(4 * LARGE).add(LARGE).add(LARGE);
  const namesAt = (nowSeconds: number) => Object.assign(cache, { nowSeconds }).add(1).names();
  assert.equal(namesAt(110), "0,1");
  cache.restart();
  assert.deepEqual([namesAt(110), namesAt(111), namesAt(999)], ["0,1", "1,2", "1,2"]);
});

test("a table that was cleared is saved whole, in place of all files", () => {
  const cache = new Cache(4).add(4).add(1);
  cache.table.clear();
  cache.saved.forget();
  assert.deepEqual([cache.add(1).names(), cache.restart()?.endOffset, cache.known()], ["0", 6, [5]]);
});

test("a disk that fails is logged once each time, and loses no entry", async () => {
  const cache = new Cache().add(1);
  const lines = await logged(() => {
    for (const times of [2, 1]) {
      cache.files.fail({ operation: "write", code: "ENOSPC", times });
      cache.add(1).add(1).add(1);
    }
    assert.deepEqual([cache.restart()?.endOffset, cache.known()], [7, range(0, 7)]);
    cache.files.fail({ operation: "read", code: "EIO" });
    assert.equal(cache.restart(), undefined);
  });
  assert.deepEqual(lines.map((line) => /can't (write|be read)/.exec(line)![1]), [
    "write",
    "write",
    "be read",
  ]);
});

test("blocks that don't follow each other are not taken, files count by their numbers, and none stays open", () => {
  const cache = new Cache(2);
  for (let count = 0; count < 11; count++) cache.add(2);
  const ninth = cache.files.read("/dedup/9");
  cache.files.remove("/dedup/9");
  for (const name of ["9", "x8"]) cache.files.replace(`/dedup/${name}`, ninth);
  assert.deepEqual([cache.restart()?.endOffset, cache.files.openPaths], [22, []]);
  cache.add(2).files.replace("/dedup/10", ninth);
  assert.equal(cache.restart(), undefined);
});

test("a table that forgets its entries forgets what it has saved of them", () => {
  const cache = new Cache().add(1);
  const recent = Object.assign(new RecentMessages(), { saved: cache.saved });
  assert.equal(cache.saved.isBehind(cache.coverage(), 0), false);
  recent.forget();
  assert.equal(cache.saved.isBehind(cache.coverage(), 0), true);
});
