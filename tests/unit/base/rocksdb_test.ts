// SPDX-License-Identifier: Apache-2.0
/** The databases were written by RocksDB itself: tests/golden/RocksDbFiles.java. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import type { Change, RangeDeletion } from "../../../src/base/rocksdb/encoding.ts";
import { merge } from "../../../src/base/rocksdb/merge.ts";
import { readRocksDb, RocksDb } from "../../../src/base/rocksdb/mod.ts";
import { unpackLz4Block } from "../../../src/protocol/lz4_frame.ts";
import { temporaryDirectory } from "../../harness/store.ts";
import fc from "../../harness/fast_check.ts";

const ARCHIVE = fileURLToPath(new URL("../../golden/rocksdb.tar.gz", import.meta.url));

function withDatabase(name: string, use: (directory: string, newest: (name: RegExp) => string) => void) {
  const { path, remove } = temporaryDirectory();
  const directory = join(path, name);
  try {
    execFileSync("tar", ["xzf", ARCHIVE, "-C", path, name]);
    use(
      directory,
      (pattern) => join(directory, readdirSync(directory).sort().findLast((n) => pattern.test(n))!),
    );
  } finally {
    remove();
  }
}

test("the newest write of each key wins, across tables and the log", () => {
  const expected = new Map(
    Array.from({ length: 300 }, (_, i) => [`user${i}`, `the first value of user ${i}`]),
  );
  for (const key of ["user0", "user1", "user3"]) expected.delete(key);
  expected.set("user2", "flushed").set("user4", "logged").set("用户", "").set("long", "x".repeat(70_000));
  withDatabase("mixed", (directory) => {
    writeFileSync(join(directory, "999999.sst"), "left by an unfinished compaction");
    assert.deepEqual(new Map([...readRocksDb(directory)].map(([key, value]) => [key, `${value}`])), expected);
  });
});

test("a write that a crash cut short is left out", () => {
  withDatabase("mixed", (directory, newest) => {
    truncateSync(newest(/log$/), statSync(newest(/log$/)).size - 1);
    const values = readRocksDb(directory);
    assert.deepEqual([values.has("long"), `${values.get("user4")}`], [false, "logged"]);
  });
});

test("a damaged or missing file is named", () => {
  for (const kind of [/sst$/, /log$/, /^MANIFEST/]) {
    withDatabase("mixed", (directory, newest) => {
      const bytes = readFileSync(newest(kind));
      bytes[2] ^= 1;
      writeFileSync(newest(kind), bytes);
      const message = `can't read the RocksDB file ${newest(kind)}: wrong checksum at byte 0`;
      assert.throws(() => readRocksDb(directory), { message });
    });
  }
  withDatabase("mixed", (directory, newest) => {
    rmSync(newest(/sst$/));
    assert.throws(() => readRocksDb(directory), /\.sst: ENOENT/);
  });
});

test("compressed blocks and range deletions are read; other features are refused by name", () => {
  withDatabase("lz4", (directory) => {
    assert.throws(() => readRocksDb(directory), /compression type 4/);
    assert.equal(`${readRocksDb(directory, unpackLz4Block).get("user299")}`, "the first value of user 299");
  });
  withDatabase("range", (directory) => {
    const names = Array.from({ length: 300 }, (_, i) => `user${i}`).filter((name) =>
      !name.startsWith("user1")
    );
    assert.deepEqual([...readRocksDb(directory).keys()], names.sort());
  });
  withDatabase("mixed", (directory) => {
    assert.deepEqual([...new RocksDb(directory).entries("missing")], []);
    assert.throws(() => new RocksDb(directory).entries("other"), /checksum type 4 is not supported/);
  });
});

test("merging tables equals applying all writes in order", () => {
  const key = fc.nat(20).map((byte) => Buffer.of(byte));
  const write = fc.record({ key, end: fc.option(key, { freq: 2 }), isPut: fc.boolean(), table: fc.nat(3) });
  fc.assert(
    fc.property(fc.array(write, { maxLength: 60, size: "max" }), (writes) => {
      const expected = new Map<number, string>();
      const [tables, ranges] = [[[], [], [], []] as Change[][], [] as RangeDeletion[]];
      for (const [at, { key, end, isPut, table }] of writes.entries()) {
        const [sequence, value] = [BigInt(at), isPut ? Buffer.from(`${at}`) : undefined];
        if (end === null) tables[table].push({ key, sequence, value });
        else ranges.push({ start: key, end, sequence });
        for (let byte = key[0]; byte < (end?.[0] ?? key[0] + 1); byte++) expected.delete(byte);
        if (end === null && isPut) expected.set(key[0], `${at}`);
      }
      const merged = merge(
        tables.map((table) => table.sort((a, b) => a.key.compare(b.key)).values()),
        ranges,
      );
      assert.deepEqual(
        Array.from(merged, ([[byte], value]) => [byte, `${value}`]),
        [...expected].sort(([a], [b]) => a - b),
      );
    }),
  );
});
