// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogTurn } from "../../../../src/store/log/log_turn.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns } from "../../../harness/until.ts";
import { append, commitLog, OVERHEAD_BYTES } from "../parts.ts";

function newTurn(flushMode: "SYNC" | "ASYNC", fileBytes = 4096, awaitsConfirmation = false) {
  const files = new MemoryFiles();
  const { log } = commitLog(files, fileBytes);
  const seen = { shownUpTo: -1, flushRequests: 0, failures: [] as unknown[], steps: [] as string[] };
  const turn = new LogTurn({
    log,
    dispatcher: {
      dispatchUpTo: (offset) => {
        seen.shownUpTo = offset;
        seen.steps.push("dispatched");
      },
    },
    flusher: { request: () => seen.flushRequests++ },
    flushMode,
    awaitsConfirmation,
    describe: () => seen.steps.push("described"),
    onWriteFailed: (error) => seen.failures.push(error),
  });
  return { files, log, turn, seen };
}

test("all that is appended in a turn is written at its end, once", async () => {
  const { log, turn } = newTurn("ASYNC");
  let ends = 0;
  const written = new Promise<void>((resolve) =>
    turn.onWritten(() => {
      ends++;
      resolve();
    })
  );
  for (const body of ["a", "b", "c"]) {
    append(log, body);
    turn.schedule();
  }
  assert.equal(log.writtenOffset, 0);
  await written;
  assert.equal(log.writtenOffset, log.appendedOffset);
  turn.endIfScheduled();
  assert.equal(ends, 1);
});

test("endIfScheduled() does not wait for the turn's end", () => {
  const { log, turn } = newTurn("ASYNC");
  append(log, "a");
  turn.endIfScheduled();
  assert.equal(log.writtenOffset, 0, "nobody has asked for a write");
  turn.schedule();
  turn.endIfScheduled();
  assert.equal(log.writtenOffset, log.appendedOffset);
});

test("under ASYNC flush consumers are shown what is written, under SYNC what is flushed", () => {
  for (const flushMode of ["SYNC", "ASYNC"] as const) {
    const { log, turn, seen } = newTurn(flushMode);
    const isSync = flushMode === "SYNC";
    append(log, "a");
    turn.end();
    assert.equal(seen.shownUpTo, isSync ? 0 : log.writtenOffset);
    assert.equal(seen.flushRequests, isSync ? 1 : 0);
    let told = 0;
    turn.onWatermark(() => told++);
    log.markFlushed(log.writtenOffset);
    turn.onFlushed();
    assert.deepEqual([seen.shownUpTo, told], [log.writtenOffset, 1]);
  }
});

test("replication is notified first", () => {
  const { log, turn, seen } = newTurn("ASYNC");
  turn.onWritten(() => seen.steps.push("written"));
  turn.onWatermark(() => seen.steps.push("watermark"));
  append(log, "a");
  turn.end();
  assert.deepEqual(seen.steps, ["written", "described", "dispatched", "watermark"]);
});

test("only a large backlog is written early, and only replication is notified", () => {
  const { log, turn, seen } = newTurn("ASYNC", 1 << 20);
  turn.onWritten(() => seen.steps.push("written"));
  append(log, "a");
  turn.writeEarly();
  assert.equal(log.writtenOffset, 0);
  append(log, "b".repeat(70_000));
  turn.writeEarly();
  turn.writeEarly();
  assert.equal(log.writtenOffset, log.appendedOffset);
  assert.deepEqual(seen.steps, ["written"]);
});

test("a failed early write is retried and reported at the end of the turn", () => {
  const { files, log, turn, seen } = newTurn("ASYNC", 1 << 20);
  append(log, "b".repeat(70_000));
  files.fail({ operation: "write", code: "ENOSPC" });
  turn.writeEarly();
  assert.deepEqual([log.writtenOffset, seen.failures.length], [0, 0]);
  turn.end();
  assert.deepEqual([log.writtenOffset, seen.failures.length], [log.appendedOffset, 0]);
});

test("a failed write is reported and dispatches nothing new", () => {
  const { files, log, turn, seen } = newTurn("ASYNC");
  append(log, "a");
  files.fail({ operation: "write", code: "EIO" });
  turn.end();
  assert.deepEqual(seen.failures.map((error) => (error as { code: string }).code), ["EIO"]);
  assert.deepEqual([seen.shownUpTo, log.writtenOffset], [0, 0]);
});

test("a failing listener does not affect other listeners", () => {
  const { log, turn } = newTurn("ASYNC");
  const told: string[] = [];
  turn.onWritten(() => {
    throw new Error("a listener's own trouble");
  });
  turn.onWritten(() => told.push("written"));
  turn.onWatermark(() => {
    throw new Error("a listener's own trouble");
  });
  turn.onWatermark(() => told.push("watermark"));
  append(log, "a");
  turn.end();
  assert.deepEqual(told, ["written", "watermark"]);
});

test("in a controlled set consumers are shown only what is confirmed, which never moves back, and a stop shows the rest", () => {
  const { log, turn, seen } = newTurn("ASYNC", 4096, true);
  append(log, "a".repeat(8));
  turn.end();
  assert.deepEqual([seen.shownUpTo, turn.confirmedOffset], [0, 0]);
  seen.steps.length = 0;
  const shown = [50, 50, 40].map((offset) => (turn.confirm(offset), seen.shownUpTo));
  assert.deepEqual([shown, seen.steps, turn.confirmedOffset], [[50, 50, 50], ["dispatched"], 50]);
  turn.dispatchAll();
  assert.equal(seen.shownUpTo, 100);
  turn.confirm(500);
  assert.equal(seen.shownUpTo, 100, "nothing beyond the written log");
});

test("a turn that has written nothing asks for no flush, and an ASYNC flush dispatches nothing", () => {
  const sync = newTurn("SYNC");
  sync.turn.end();
  const { turn, seen } = newTurn("ASYNC");
  turn.onFlushed();
  assert.deepEqual([sync.seen.flushRequests, seen.steps], [0, []]);
});

test("an early write needs 64 KiB that are unwritten, and one that fails tells replication nothing", () => {
  const { files, log, turn, seen } = newTurn("ASYNC", 1 << 20);
  turn.onWritten(() => seen.steps.push("written"));
  const writtenAfter = (
    bytes: number,
  ) => (append(log, "b".repeat(bytes - OVERHEAD_BYTES)), turn.writeEarly(), log.writtenOffset);
  assert.deepEqual([65_536, 65_535].map(writtenAfter), [65_536, 65_536]);
  files.fail({ operation: "write", code: "ENOSPC" });
  assert.deepEqual([writtenAfter(100), seen.steps], [65_536, ["written"]]);
});

test("each turn with appends ends once, and a listener that fails is logged", async () => {
  const { log, turn } = newTurn("ASYNC");
  turn.onWritten(() => assert.fail("a bug"));
  const lines = await logged(async () => {
    for (const _ of [1, 2]) {
      for (const body of "ab") append(log, body);
      turn.schedule();
      turn.schedule();
      await turns(2);
    }
  });
  assert.deepEqual([lines.length, log.writtenOffset], [2, log.appendedOffset]);
});
