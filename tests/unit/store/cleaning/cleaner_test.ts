// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cleaner, type CleanOptions } from "../../../../src/store/cleaning/cleaner.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, bodyOf, commitLog } from "../parts.ts";

const HOUR_MS = 3_600_000;
const WELL = { cleanNow: false, cleanForcibly: false };

/** A log of four files, all of them durable. */
function newCleaner(given: Partial<CleanOptions> = {}) {
  const clock = new ManualClock(new Date(2026, 0, 5, 12).getTime());
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  const { log } = commitLog(files, 1024);
  for (let count = 0; count < 4; count++) append(log, bodyOf(800));
  log.write();
  log.markFlushed(log.writtenOffset);
  const options = {
    deleteAtHours: [4],
    fileReservedHours: 72,
    deleteBatchMaxFiles: 10,
    cleanForcibly: true,
    ...given,
  };
  return { cleaner: new Cleaner(log, clock, options), log, clock, files };
}

test("files are deleted at the configured hour, or when the disk fills", () => {
  const { cleaner, clock } = newCleaner({ deleteAtHours: [4, 15] });
  assert.equal(cleaner.isDue(WELL), false);
  assert.equal(cleaner.isDue({ cleanNow: true, cleanForcibly: false }), true);
  assert.equal(cleaner.isDue({ cleanNow: false, cleanForcibly: true }), true);
  clock.advance(3 * HOUR_MS);
  assert.equal(cleaner.isDue(WELL), true);
});

test("after an operator's command, some rounds delete at any hour", () => {
  const { cleaner } = newCleaner();
  cleaner.deleteAtNextRounds();
  for (let round = 0; round < 20; round++) assert.equal(cleaner.isDue(WELL), true);
  assert.equal(cleaner.isDue(WELL), false);
});

test("a file is deleted once it has been unmodified for the retention time", async () => {
  const { cleaner, log, clock } = newCleaner();
  clock.advance(72 * HOUR_MS - 1);
  assert.equal(await cleaner.deleteOne(WELL, Infinity), false);
  clock.advance(1);
  assert.equal(await cleaner.deleteOne(WELL, Infinity), true);
  assert.equal(log.minOffset, 1024);
});

test("a file removed by an operator is dropped at any hour", async () => {
  const { cleaner, log, files } = newCleaner();
  files.remove(`/log/${"0".padStart(20, "0")}`);
  assert.equal(cleaner.isDue(WELL), true);
  assert.equal(await cleaner.deleteOne(WELL, Infinity), true);
  assert.deepEqual([log.minOffset, cleaner.isDue(WELL)], [1024, false]);
});

test("nothing is deleted while all files are missing, since the disk may return", async () => {
  const { cleaner, log, files } = newCleaner();
  for (const name of files.list("/log")) files.remove(`/log/${name}`);
  assert.equal(cleaner.isDue(WELL), false);
  const full = { cleanNow: true, cleanForcibly: true };
  for (const disk of [WELL, full]) assert.equal(await cleaner.deleteOne(disk, Infinity), false);
  assert.equal(log.minOffset, 0);
});

test("files are deleted oldest first; an unexpired file protects later ones", async () => {
  const { cleaner, log, clock, files } = newCleaner();
  clock.advance(100 * HOUR_MS);
  files.setModified(`/log/${"1024".padStart(20, "0")}`, clock.nowMs());
  assert.deepEqual([await cleaner.deleteOne(WELL, Infinity), await cleaner.deleteOne(WELL, Infinity)], [
    true,
    false,
  ]);
  assert.equal(log.minOffset, 1024);
});

test("the last file stays, whatever happens", async () => {
  const { cleaner, log, clock } = newCleaner();
  clock.advance(1000 * HOUR_MS);
  const full = { cleanNow: true, cleanForcibly: true };
  for (let round = 0; round < 10; round++) await cleaner.deleteOne(full, Infinity);
  assert.equal(log.minOffset, 3 * 1024);
});

test("a full disk also deletes unexpired files, unless that is disabled", async () => {
  const full = { cleanNow: true, cleanForcibly: true };
  assert.equal(await newCleaner().cleaner.deleteOne(full, Infinity), true);
  assert.equal(await newCleaner({ cleanForcibly: false }).cleaner.deleteOne(full, Infinity), false);
});

test("a file whose messages the queues may still need stays", async () => {
  const { cleaner, clock } = newCleaner();
  clock.advance(100 * HOUR_MS);
  assert.equal(await cleaner.deleteOne(WELL, 1023), false);
  assert.equal(await cleaner.deleteOne(WELL, 1024), true);
});

test("a file that can't be deleted is still there, and retried", async () => {
  const { cleaner, log, clock, files } = newCleaner();
  clock.advance(100 * HOUR_MS);
  files.fail({ operation: "remove", code: "EACCES" });
  await assert.rejects(cleaner.deleteOne(WELL, Infinity), { code: "EACCES" });
  assert.equal(log.minOffset, 0);
  assert.equal(await cleaner.deleteOne(WELL, Infinity), true);
});

test("a loss is foreseen only if the disk forces the deletion of a file that has not expired", async () => {
  const full = { cleanNow: true, cleanForcibly: true };
  const { cleaner, clock } = newCleaner();
  assert.deepEqual([full, WELL].map((disk) => cleaner.wouldLoseMessages(disk)), [true, false]);
  assert.equal(newCleaner({ cleanForcibly: false }).cleaner.wouldLoseMessages(full), false);
  const early: boolean[] = [];
  const deleteOne = () => cleaner.deleteOne(full, Infinity, async (isEarly) => early.push(isEarly) > 0);
  const expiresMs = clock.nowMs() + 72 * HOUR_MS;
  assert.match((await logged(deleteOne)).join(), /starts at 0 before it expires/);
  clock.advance(72 * HOUR_MS);
  assert.equal(cleaner.wouldLoseMessages(full), false);
  assert.deepEqual([await logged(deleteOne), early, cleaner.lacksUntilMs], [[], [true, false], expiresMs]);
});

test("a log of one file has nothing to lose", async () => {
  const full = { cleanNow: true, cleanForcibly: true };
  const { cleaner } = newCleaner();
  while (await cleaner.deleteOne(full, Infinity));
  assert.equal(cleaner.wouldLoseMessages(full), false);
});
