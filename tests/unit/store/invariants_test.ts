// SPDX-License-Identifier: Apache-2.0
/** Each test misuses a part of the store as a defect would, and expects that nothing wrong is stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { InvariantError } from "../../../src/base/invariant.ts";
import { Cleaner } from "../../../src/store/cleaning/cleaner.ts";
import { type DispatchEntry, Dispatcher } from "../../../src/store/dispatch/dispatcher.ts";
import { LogTurn } from "../../../src/store/log/log_turn.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { append, bodyOf, commitLog } from "./parts.ts";

const FILE_BYTES = 1024;

function dispatcherAt(dispatchedOffset: number): Dispatcher {
  const rest = { dispatchedTimestampMs: 0, lastRecordOffset: -1, onRestart: () => {} };
  return new Dispatcher({ index: undefined, dirty: new Set(), dispatchedOffset, ...rest });
}

test("a log file is not deleted in place of the one that was copied", async () => {
  const { log } = commitLog(new MemoryFiles({ nowMs: () => 0 }), FILE_BYTES);
  for (let count = 0; count < 4; count++) append(log, bodyOf(800));
  log.write();
  log.markFlushed(log.writtenOffset);
  const options = { deleteAtHours: [], fileReservedHours: 1, deleteBatchMaxFiles: 1, cleanForcibly: false };
  const cleaner = new Cleaner(log, new ManualClock(), options);
  const deleting = cleaner.deleteOne(
    { cleanNow: true, cleanForcibly: false },
    Infinity,
    () => log.deleteOldestFile().then(() => true),
  );
  await assert.rejects(deleting, InvariantError);
  assert.equal(log.minOffset, FILE_BYTES);
});

test("the flushed watermark does not pass the written one", () => {
  const { log } = commitLog(new MemoryFiles(), FILE_BYTES);
  append(log, "a");
  assert.throws(() => log.markFlushed(log.appendedOffset), InvariantError);
  assert.equal(log.flushedOffset, 0);
});

test("what consumers could read is not taken back", () => {
  assert.throws(() => dispatcherAt(100).drop(99), InvariantError);
  dispatcherAt(100).drop(100);
});

test("no write crosses the end of a file", () => {
  const { segments } = commitLog(new MemoryFiles(), FILE_BYTES);
  segments.add(0);
  segments.write(new Uint8Array(8), FILE_BYTES - 8);
  assert.throws(() => segments.write(new Uint8Array(9), FILE_BYTES - 8), InvariantError);
});

test("records enter their queues in the order of the log", () => {
  const dispatcher = dispatcherAt(100);
  dispatcher.add({ physicalOffset: 99, bytes: 100 } as DispatchEntry);
  assert.throws(() => dispatcher.dispatchUpTo(Infinity), InvariantError);
  assert.equal(dispatcher.dispatchedOffset, 100);
});

test("no queue points past the end of the log", () => {
  const { log } = commitLog(new MemoryFiles(), FILE_BYTES);
  const rest = { flusher: { request: () => {} }, describe: () => {}, onWriteFailed: () => {} };
  const turn = new LogTurn({ log, dispatcher: dispatcherAt(1), flushMode: "ASYNC", ...rest });
  assert.throws(turn.end, InvariantError);
});

test("after a failed sync the log takes no record, and counts nothing as flushed", () => {
  const { log } = commitLog(new MemoryFiles(), FILE_BYTES);
  append(log, "a");
  log.write();
  log.markSyncFailed();
  assert.throws(() => append(log, "b"), InvariantError);
  assert.throws(() => log.markFlushed(log.writtenOffset), InvariantError);
});
