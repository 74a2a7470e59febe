// SPDX-License-Identifier: Apache-2.0
/** Finding records where nothing says that one begins. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { linkOf } from "../../../../src/store/log/log_link.ts";
import {
  MAGIC_PREFIX,
  nextValidRecord,
  recordAt,
  scanLog,
  scanPastDamage,
} from "../../../../src/store/log/log_scan.ts";
import { recordBefore } from "../../../../src/store/log/record_before.ts";
import { plausibleLength } from "../../../../src/store/log/record_head.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, bodyOf, commitLog, fields, OVERHEAD_BYTES, recordBytes, V6_HOSTS } from "../parts.ts";

const FIRST_FILE = `/log/${"0".repeat(20)}`;

function logOf(fileBytes: number, sizes: number[]) {
  const files = new MemoryFiles();
  const { log, segments } = commitLog(files, fileBytes);
  const offsets = sizes.map((size) => append(log, bodyOf(size - OVERHEAD_BYTES)));
  log.write();
  return { files, log, segments, offsets };
}

test("a head is plausible only if its magic number, offset and lengths fit", () => {
  for (
    const [given, bodyLengthAt] of [[{}, 84], [{
      ...V6_HOSTS,
      sysFlag: SysFlag.BORN_HOST_V6 | SysFlag.STORE_HOST_V6,
    }, 108]] as const
  ) {
    const record = recordBytes(fields("0123456789", given), { physicalOffset: 500 });
    const lengthWith = (at: number, value: number) => {
      const head = Buffer.from(record);
      head.writeInt32BE(value, at);
      return plausibleLength(head, 500);
    };
    const longest = bodyLengthAt + 4 + 10 + 2 * (2 + 0x7fff);
    assert.deepEqual([longest, longest + 1].map((bytes) => lengthWith(0, bytes)), [longest, undefined]);
    assert.deepEqual([0, 14, 15, -1].map((bytes) => lengthWith(bodyLengthAt, bytes)), [
      record.length,
      record.length,
      undefined,
      undefined,
    ]);
    assert.deepEqual([lengthWith(4, 1), plausibleLength(record, 501)], [undefined, undefined]);
    const shortest = Math.max(91, bodyLengthAt + 4);
    assert.deepEqual(
      [shortest, shortest - 1].map((bytes) => plausibleLength(record.subarray(0, bytes), 500)),
      [record.length, undefined],
    );
  }
});

test("the record before an offset is found across files, and wherever a read splits its head", () => {
  const BLOCK = 64 << 10;
  const { segments, offsets } = logOf(4 * BLOCK, [100, 200, 3 * BLOCK, 2 * BLOCK]);
  const before = (offset: number) => recordBefore(segments, offset)?.physicalOffset;
  assert.deepEqual([0, 99, 100, 299, 300, 301].map(before), [undefined, undefined, 0, 0, 100, 100]);
  for (let more = 0; more < 9; more++) assert.equal(before(100 + BLOCK + more), 100);
  assert.deepEqual([offsets[3], offsets[3] + 2 * BLOCK - 1, offsets[3] + 2 * BLOCK].map(before), [
    300,
    300,
    offsets[3],
  ]);
});

test("a scan past damage reports each damaged range before its end, and goes on", () => {
  const { files, segments } = logOf(1024, [100, 100, 100, 100, 100, 100, 900]);
  for (const offset of [100, 300, 400]) files.damage(FIRST_FILE, offset + 4, new Uint8Array(4));
  const scan = (endOffset: number) => {
    const events: unknown[] = [];
    scanPastDamage(
      segments,
      { startOffset: 0, endOffset, checkBodyCrc: true },
      (frame) => events.push(frame.physicalOffset),
      (...range) => events.push(range),
    );
    return events;
  };
  assert.deepEqual(scan(2048), [0, [100, 200], 200, [300, 500], 500, 1024]);
  assert.deepEqual([scan(1024).at(-1), scan(300)], [500, [0, [100, 200], 200]]);
});

test("a record that claims to reach past its file ends the scan", () => {
  const FILE = 5 << 20;
  const { files, segments } = logOf(FILE, [100, 100]);
  const head = recordBytes(fields(""), { physicalOffset: 100 });
  head.writeInt32BE(FILE - 99, 0);
  head.writeInt32BE(FILE - 99 - OVERHEAD_BYTES, 84);
  files.damage(FIRST_FILE, 100, head);
  const { reason, endOffset, lastRecordOffset } = scanLog(
    segments,
    { startOffset: 0, checkBodyCrc: false },
    () => {},
  );
  assert.deepEqual([reason, endOffset, lastRecordOffset], ["LENGTHS", 100, 0]);
});

test("a link tells records apart by their heads, and stays as other members compute it", () => {
  const record = recordBytes(fields("body"));
  assert.equal(linkOf(record), "20ea5113b1208290");
  assert.equal(linkOf(record.subarray(0, 88)), linkOf(record));
  assert.notEqual(linkOf(recordBytes(fields("body"), { storeTimestampMs: 1 })), linkOf(record));
});

test("every way to read gives only written bytes of one file that the log still has", async () => {
  const { log } = logOf(1024, [900, 900, 100]);
  append(log, "unwritten");
  await log.deleteOldestFile();
  const target = Buffer.alloc(4096);
  const cases: [offset: number, bytes: number, rawCount: number][] = [
    [1024, 900, 900],
    [1924, 100, 100],
    [1924, 101, 100],
    [2024, 10, 0],
    [1023, 10, 0],
  ];
  for (const [offset, bytes, rawCount] of cases) {
    assert.deepEqual([
      log.readRaw(target, 5, offset, bytes),
      await log.readRawAsync(target, 5, offset, bytes),
    ], [rawCount, rawCount]);
    assert.equal(await log.copyAsync(target, 5, offset, bytes), rawCount === bytes);
    if (rawCount < bytes) assert.equal(log.copyCached(target, 5, offset, bytes), false);
  }
  await log.readRawAsync(target.fill(0), 5, 1024, 4);
  assert.deepEqual([...target.subarray(4, 11)], [0, 0, 0, 900 >> 8, 900 & 255, 0, 0]);
  await log.deleteOldestFile();
  await assert.rejects(log.deleteOldestFile(), /never deleted/);
  assert.throws(() => log.startAt(4096), /not empty/);
  assert.throws(() => commitLog(new MemoryFiles(), 1024).log.startAt(5), /no file of the log starts at 5/);
});

test("a record at an offset counts only whole, with its body intact, and may fill its file", () => {
  const { files, segments } = logOf(1024, [100, 100]);
  const full = recordBytes(fields(bodyOf(1024 - OVERHEAD_BYTES)));
  files.damage(FIRST_FILE, 190, Uint8Array.of(0));
  assert.deepEqual([0, 1, 100, 5000].map((offset) => recordAt(segments, offset)?.totalBytes), [
    100,
    undefined,
    undefined,
    undefined,
  ]);
  files.damage(FIRST_FILE, 0, full);
  assert.equal(recordAt(segments, 0)?.totalBytes, 1024);
  files.damage(
    FIRST_FILE,
    1,
    recordBytes(fields(bodyOf(1024 - OVERHEAD_BYTES)), { physicalOffset: 1 }).subarray(0, 1023),
  );
  assert.equal(recordAt(segments, 1), undefined);
});

test("a head shorter than any record is not plausible, and each kind of host moves the body's length", () => {
  const shortest = recordBytes(fields("", { topic: "" }));
  assert.equal(plausibleLength(shortest, 0), 91);
  shortest.writeInt32BE(90, 0);
  assert.equal(plausibleLength(shortest, 0), undefined);
  const { bornHost, storeHost } = V6_HOSTS;
  for (
    const given of [{ bornHost, sysFlag: SysFlag.BORN_HOST_V6 }, {
      storeHost,
      sysFlag: SysFlag.STORE_HOST_V6,
    }, { topic: "t".repeat(200) }]
  ) {
    const record = recordBytes(fields("body", given));
    assert.equal(plausibleLength(record, 0), record.length);
  }
});

test("the search for the record before an offset passes imitations and damage, and ends at the first file", async () => {
  const { files, log, segments } = logOf(1024, [900, 300, 300, 300]);
  const before = (offset: number) => recordBefore(segments, offset)?.physicalOffset;
  files.damage(log.fileOf(1024), 300, Buffer.alloc(600, MAGIC_PREFIX));
  assert.equal(before(2000), 1024);
  files.damage(log.fileOf(1024), 0, MAGIC_PREFIX);
  assert.equal(before(2000), 0);
  await log.deleteOldestFile();
  assert.equal(before(2000), undefined);
});

test("a scan of a file that ends early stops there, and one reports its progress for each read", () => {
  const { files, log, segments } = logOf(1024, [900, 100, 500, 300]);
  files.open(log.fileOf(1024)).truncate(700);
  const offsets: number[] = [];
  const end = scanLog(segments, {
    startOffset: 0,
    checkBodyCrc: true,
    onProgress: (offset) => offsets.push(offset),
  }, () => {});
  assert.deepEqual([end.reason, end.endOffset, offsets, nextValidRecord(segments, 1024)], [
    "TRUNCATED",
    1524,
    [0, 1024],
    undefined,
  ]);
});

test("a scan past damage reports no range that lies at or beyond its end", () => {
  const { segments } = logOf(1024, [900, 900, 900]);
  const events: unknown[] = [];
  scanPastDamage(
    segments,
    { startOffset: 0, endOffset: 1024, checkBodyCrc: true },
    (frame) => events.push(frame.physicalOffset),
    (...range) => events.push(range),
  );
  assert.deepEqual(events, [0]);
});
