// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { EntryBlock } from "../../../../src/store/inspect/entry_block.ts";
import type { StoreReader } from "../../../../src/store/inspect/reader.ts";

const ENTRY_BYTES = 4;
const FILE_BYTES = 5 * ENTRY_BYTES;

/** Files of five numbers each, which are the entries' indexes; there are none of 5 to 9. */
function newBlock() {
  const starts = [0, 2 * FILE_BYTES, 3 * FILE_BYTES];
  const disk = new Map(starts.map((start) => {
    const bytes = Buffer.alloc(FILE_BYTES);
    for (let at = 0; at < FILE_BYTES; at += ENTRY_BYTES) bytes.writeInt32BE((start + at) / ENTRY_BYTES, at);
    return [`/queue/${start}`, bytes];
  }));
  let reads = 0;
  const reader: Pick<StoreReader, "readAt"> = {
    readAt(path, target, position) {
      reads++;
      return disk.get(path)!.copy(target, 0, position);
    },
  };
  const files = starts.map((start) => ({ path: `/queue/${start}`, start, sizeBytes: FILE_BYTES }));
  const segments = { directory: "/queue", fileBytes: FILE_BYTES, files };
  const block = new EntryBlock({ reader, segments, entryBytes: ENTRY_BYTES, blockEntries: 3 });
  const entry = (index: number, fresh = false) => {
    const at = block.find(index, fresh);
    return at < 0 ? undefined : block.bytes.readInt32BE(at);
  };
  return { disk, block, entry, reads: () => reads };
}

test("entries that follow each other are read together, but not beyond a file's end", () => {
  const { entry, reads } = newBlock();
  assert.deepEqual([10, 11, 12, 13, 14, 15].map((index) => entry(index)), [10, 11, 12, 13, 14, 15]);
  assert.equal(reads(), 3);
  assert.equal(entry(14), 14, "from the file before");
});

test("entries without a file are not found", () => {
  const { entry } = newBlock();
  assert.deepEqual([4, 5, 9, 20].map((index) => entry(index)), [4, undefined, undefined, undefined]);
});

test("a fresh read bypasses the cache", () => {
  const { disk, entry } = newBlock();
  entry(0);
  disk.get("/queue/0")!.writeInt32BE(77, ENTRY_BYTES);
  assert.deepEqual([entry(1), entry(1, true)], [1, 77]);
});

test("placeOf() names the file and the byte in it; only the directory where there is no file", () => {
  const { block } = newBlock();
  assert.deepEqual(block.placeOf(11), {
    file: `/queue/${2 * FILE_BYTES}`,
    position: ENTRY_BYTES,
    within: "/queue",
  });
  assert.deepEqual(block.placeOf(6), { file: "/queue" });
});
