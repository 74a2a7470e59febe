// SPDX-License-Identifier: Apache-2.0
/** What a slave's write path does when its bytes or its disk fail. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { LogCopy } from "../../../../src/store/log/log_copy.ts";
import { Refusal } from "../../../../src/store/log/refusal.ts";
import { ReplicaError, StoreRefusedError } from "../../../../src/store/types.ts";

function newCopy() {
  const steps: string[] = [];
  const refusal = new Refusal();
  const log = { appendedOffset: 0, writtenOffset: 0 };
  const replica = {
    storeTimestampMs: 0,
    append: (offset: number): unknown => steps.push(`append ${offset}`),
    dropUnfinished: () => steps.push("drop"),
  };
  const turn = { end: (): unknown => (steps.push("write"), log.writtenOffset = log.appendedOffset) };
  const appender = { lastStoreTimestampMs: 50 };
  const failures = { onWriteFailed: (cause: Error) => new StoreRefusedError("WRITE_FAILED", cause.message) };
  return {
    copy: new LogCopy({ log, replica, turn, refusal, failures, appender } as never),
    steps,
    refusal,
    log,
    replica,
    turn,
    appender,
  };
}

const BYTES = Buffer.alloc(1);

test("a slave copies on a disk that is too full for messages, but not on one that is too full for copies", () => {
  const { copy, refusal, steps } = newCopy();
  refusal.lackRoomFor(["message"], "90 %");
  copy.append(1, BYTES);
  refusal.lackRoomFor(["message", "copy"], "95 %");
  assert.throws(() => copy.append(2, BYTES), { reason: "DISK_FULL", message: "95 %" });
  assert.deepEqual([steps, refusal.of("state")], [["append 1"], undefined]);
  refusal.refuse("REPLACED", "replaced", false);
  assert.equal(refusal.of("copy")!.reason, "REPLACED");
});

test("bad bytes are the master's fault and other errors the disk's; either drops the partial record, and store times never go back", () => {
  for (
    const [error, kind] of [[new ReplicaError(0, "bad"), ReplicaError], [
      new Error("EIO"),
      StoreRefusedError,
    ]] as const
  ) {
    const { copy, replica, appender, steps } = newCopy();
    copy.append(0, BYTES);
    assert.equal(appender.lastStoreTimestampMs, 50);
    replica.append = () => {
      replica.storeTimestampMs = 60;
      throw error;
    };
    assert.throws(() => copy.append(1, BYTES), kind);
    assert.deepEqual([steps, appender.lastStoreTimestampMs], [["append 0", "drop"], 60]);
  }
});

test("a write ends the turn only if there is something to write, and throws unless all of it is written", () => {
  const { copy, log, turn, refusal, steps } = newCopy();
  copy.write();
  log.appendedOffset = 10;
  copy.write();
  assert.deepEqual(steps, ["write"]);
  turn.end = () => log.appendedOffset = log.writtenOffset;
  const writing = () => (log.appendedOffset = 20, copy.write());
  assert.throws(writing, { reason: "WRITE_FAILED" });
  refusal.refuse("DISK_FULL", "full", false);
  assert.throws(writing, { reason: "DISK_FULL", message: "full" });
});
