// SPDX-License-Identifier: Apache-2.0
/** What follows from each kind of failed write and sync. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogFailures } from "../../../../src/store/log/log_failures.ts";
import { Refusal } from "../../../../src/store/log/refusal.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

const errorOf = (code: string) => Object.assign(new Error(code), { code });

/** @param cutFailsWith the error of the truncation after a failed write */
function newFailures(cutFailsWith?: string) {
  const [clock, refusal, events] = [new ManualClock(), new Refusal(), [] as string[]];
  const noting = (name: string) => (offset: number | string = "") =>
    void events.push(`${name} ${offset}`.trim());
  const log = {
    writtenOffset: 20,
    flushedOffset: 10,
    markSyncFailed: noting("no sync"),
    dropUnwritten() {
      if (cutFailsWith !== undefined) throw errorOf(cutFailsWith);
    },
  };
  const directory = { markDoubtful: noting("doubt") };
  const parts = {
    dispatcher: { drop: noting("drop") },
    replica: { drop: noting("drop copy") },
    flusher: { giveUp: noting("give up") },
  };
  const failures = new LogFailures({ clock, refusal, log: log as never, directory, ...parts });
  failures.onLoss((offset, { reason }) => noting(reason)(offset));
  return { failures, clock, refusal, log, directory, events };
}

test("a lack of space or descriptors refuses appends for a second, and another failure for good", () => {
  const cases = [["ENOSPC", "DISK_FULL", /is full \(ENOSPC\)/], [
    "EMFILE",
    "WRITE_FAILED",
    /can't be written: EMFILE/,
  ], ["EIO", "WRITE_FAILED", /EIO/]] as const;
  for (const [code, reason, message] of cases) {
    const { failures, clock, refusal, events } = newFailures();
    assert.match(failures.onWriteFailed(errorOf(code)).message, message);
    clock.advance(999);
    assert.deepEqual([events, refusal.now?.reason, refusal.isFinal], [
      ["drop copy 20", "drop 20", `${reason} 20`],
      reason,
      code === "EIO",
    ]);
    clock.advance(1);
    assert.equal(refusal.now === undefined, code !== "EIO");
  }
});

test("a log that can't be cut is in doubt from its last sync on, unless only a descriptor is lacking", () => {
  for (
    const [write, cut, isInDoubt] of [["ENOSPC", "EMFILE", false], ["ENOSPC", "EIO", true], [
      "EIO",
      "EMFILE",
      true,
    ]] as const
  ) {
    const { failures, refusal, events } = newFailures(cut);
    failures.onWriteFailed(errorOf(write));
    assert.deepEqual(
      events.slice(2, -1),
      isInDoubt ? ["give up", "no sync", "doubt 10", "SYNC_FAILED 10"] : [],
    );
    assert.equal(refusal.isFinal, isInDoubt);
  }
});

test("a failure is reported until a write succeeds or a minute has passed, and logged once meanwhile", async () => {
  const { failures, clock, log } = newFailures();
  const failsAgainAfter = (ms: number) => {
    clock.advance(ms);
    const isReported = failures.lastFailure !== undefined;
    failures.onWriteFailed(errorOf("ENOSPC"));
    return isReported;
  };
  const lines = await logged(() =>
    assert.deepEqual([0, 0, 59_999, 60_000].map(failsAgainAfter), [false, true, true, false])
  );
  log.writtenOffset++;
  assert.deepEqual([lines.length, failures.lastFailure], [2, undefined]);
});

test("every listener hears of a failed sync, even if its note can't be written", async () => {
  const { failures, directory, events } = newFailures();
  directory.markDoubtful = () => assert.fail("EROFS");
  failures.onLoss(() => assert.fail("a bug"));
  failures.onLoss(() => void events.push("last"));
  const lines = await logged(() => failures.onSyncFailed(errorOf("EIO")));
  assert.deepEqual(events, ["no sync", "SYNC_FAILED 10", "last"]);
  assert.match(
    lines.join("\n"),
    /^flushing the CommitLog failed.*EIO\n.*reboot the machine.*\na listener for lost messages failed/,
  );
});

test("a failure counts for a minute from its own time, and another kind is logged only once appends are tried again", async () => {
  const { failures, clock, refusal } = newFailures();
  clock.advance(100_000);
  const lines = await logged(() => {
    for (const code of ["ENOSPC", "EMFILE"]) failures.onWriteFailed(errorOf(code));
    clock.advance(1000);
    failures.onWriteFailed(errorOf("ENOSPC"));
  });
  assert.deepEqual([lines.length, failures.lastFailure], [2, lines[1]]);
  failures.onSyncFailed(errorOf("EIO"));
  clock.advance(1000);
  assert.deepEqual([refusal.now?.reason, refusal.isFinal], ["SYNC_FAILED", true]);
});

test("a failure that only a restart mends leaves no timer", () => {
  const { failures, clock } = newFailures();
  failures.onWriteFailed(errorOf("EIO"));
  assert.equal(clock.timerCount, 0);
});
