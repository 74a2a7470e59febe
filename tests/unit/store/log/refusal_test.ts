// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Refusal } from "../../../../src/store/log/refusal.ts";
import { type RefusalReason, StoreRefusedError } from "../../../../src/store/types.ts";

test("appends are rejected only while a reason exists", () => {
  const refusal = new Refusal();
  refusal.check();
  refusal.refuse("DISK_FULL", "the disk is full", false);
  assert.throws(
    () => refusal.check(),
    (error) =>
      error instanceof StoreRefusedError && error.reason === "DISK_FULL" &&
      error.message === "the disk is full",
  );
  refusal.accept("WRITE_FAILED");
  assert.equal(refusal.now?.reason, "DISK_FULL");
  refusal.accept("DISK_FULL");
  refusal.check();
});

test("a final reason cannot be cleared", () => {
  for (const reason of ["WRITE_FAILED", "SYNC_FAILED"] as const) {
    const refusal = new Refusal();
    refusal.refuse(reason, "broken", true);
    refusal.refuse("DISK_FULL", "full", false);
    refusal.accept("DISK_FULL");
    refusal.accept(reason);
    assert.deepEqual([refusal.now, refusal.isFinal], [{ reason, message: "broken" }, true]);
  }
});

test("a failed sync outranks a full disk", () => {
  const refusal = new Refusal();
  refusal.refuse("DISK_FULL", "full", false);
  refusal.refuse("SYNC_FAILED", "broken", true);
  assert.equal(refusal.now?.reason, "SYNC_FAILED");
  refusal.accept("DISK_FULL");
  assert.equal(refusal.now?.reason, "SYNC_FAILED");
});

test("a store that is shut down stays so", () => {
  const refusal = new Refusal();
  refusal.refuse("DISK_FULL", "full", false);
  refusal.refuse("SHUT_DOWN", "shut down", false);
  refusal.refuse("SYNC_FAILED", "broken", true);
  refusal.accept("DISK_FULL");
  assert.deepEqual([refusal.now?.reason, refusal.isFinal], ["SHUT_DOWN", true]);
});

test("clearing one source's reason keeps the other reasons", () => {
  const refusal = new Refusal();
  refusal.refuse("DISK_FULL", "a write failed", false, "writes");
  refusal.refuse("DISK_FULL", "95 % are used", false);
  refusal.refuse("WRITE_FAILED", "queues can't be written", false);
  assert.equal(refusal.now?.message, "queues can't be written");
  refusal.accept("writes");
  refusal.accept("WRITE_FAILED");
  assert.deepEqual(refusal.now, { reason: "DISK_FULL", message: "95 % are used" });
  refusal.accept("DISK_FULL");
  refusal.check();
});

test("a source's reason is replaced only by a more severe one, and among equals the first is reported", () => {
  const refusal = new Refusal();
  const messageAfter = (
    reason: RefusalReason,
    message: string,
    by = "writes",
  ) => (refusal.refuse(reason, message, false, by), refusal.now!.message);
  assert.deepEqual(
    [
      messageAfter("DISK_FULL", "a"),
      messageAfter("DISK_FULL", "b"),
      messageAfter("DISK_FULL", "c", "other"),
      messageAfter("WRITE_FAILED", "d"),
      messageAfter("DISK_FULL", "e"),
    ],
    ["a", "a", "a", "d", "d"],
  );
  assert.equal(refusal.isFinal, false);
});
