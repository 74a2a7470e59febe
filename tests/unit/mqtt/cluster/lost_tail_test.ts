// SPDX-License-Identifier: Apache-2.0
/** Where a log of several files differs from the one that another master has read. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { firstAfterMark, hasMark } from "../../../../src/mqtt/cluster/lost_tail.ts";
import { ListedLog, recordAt, recorder } from "./parts.ts";

const RECORD_BYTES = recordAt(0).length;

/** Three records fill a file. The record number n is stored at 10 n ms. */
function newLog() {
  const store = Object.assign(new ListedLog(), { logFileBytes: 3 * RECORD_BYTES });
  for (let number = 0; number < 8; number++) store.add({ storeTimestampMs: 10 * number });
  const starts: number[] = [];
  const readLog = store.readLog.bind(store);
  const endOfFile = (offset = 0) => offset - offset % store.logFileBytes + store.logFileBytes;
  store.nextLogFileOffset = endOfFile;
  store.readLog = (target, at, offset, count) => {
    starts.push(offset / RECORD_BYTES);
    return readLog(target, at, offset, Math.min(count, endOfFile(offset) - offset));
  };
  /** @returns the numbers of the record that it finds, and of the one at which it began to read */
  const search = async (storedMs: number, end: number, isStopped = false) => {
    const broker = { store, clock: recorder().clock };
    const offset = await firstAfterMark(
      broker as never,
      [null, storedMs],
      end * RECORD_BYTES,
      () => isStopped,
    );
    return [offset / RECORD_BYTES, starts.splice(0)[0]];
  };
  return { store, search };
}

test("a search begins with the last file that is not newer than the mark", async () => {
  const { store, search } = newLog();
  assert.deepEqual([await search(60, 8), await search(59, 8), await search(30, 8), await search(29, 8)], [
    [7, 6],
    [6, 3],
    [4, 3],
    [3, 0],
  ]);
  assert.deepEqual([await search(70, 8), await search(40, 4), await search(70, 6)], [[8, 6], [4, 3], [
    6,
    undefined,
  ]]);
  store.minPhysicalOffset = store.logFileBytes;
  assert.deepEqual([await search(0, 8), await search(0, 8, true)], [[3, 3], [8, undefined]]);
});

test("a mark holds only for a record with its offset and its time", () => {
  const { store } = newLog();
  const marks = [[RECORD_BYTES, 10], [RECORD_BYTES, 11], [1, 10], [null, 0]] as const;
  assert.deepEqual(marks.map((mark) => hasMark({ store } as never, mark)), [true, false, false, false]);
});
