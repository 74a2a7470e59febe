// SPDX-License-Identifier: Apache-2.0
/** Where a classic slave resumes, at each boundary between its log and its master's. Files have 100 bytes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { compareWithMaster } from "../../../../../src/broker/replication/log_shipping/comparison.ts";

type Range = [start: number, end: number];

/** The slave's last record has 10 bytes. Null stands for a missing record or size. @returns the start offset, or the problem */
async function outcomeOf(
  [minPhysicalOffset, maxPhysicalOffset]: Range,
  [minOffset, endOffset]: Range,
  {
    startAtLastFile = false,
    wasRefused = false,
    fileBytes = 100 as number | null,
    ours = 1 as number | null,
    theirs = 1 as number | null,
  } = {},
): Promise<string> {
  const lastRecordOffset = maxPhysicalOffset - 10;
  const recordOf = (byte: number | null, offset: number) =>
    byte !== null && offset === lastRecordOffset ? Uint8Array.of(byte) : undefined;
  const store = {
    minPhysicalOffset,
    maxPhysicalOffset,
    lastRecordOffset,
    logFileBytes: 100,
    readRecord: (offset: number) => recordOf(ours, offset),
  };
  const probe = {
    range: async () => ({ minOffset, endOffset }),
    record: async (offset: number) => recordOf(theirs, offset),
    logFileBytes: async () => fileBytes ?? undefined,
  };
  const compared = await compareWithMaster({ store, probe, startAtLastFile, wasRefused } as never);
  return compared.fits ? `${compared.startOffset} to ${compared.masterEnd}` : compared.problem;
}

test("an empty slave goes on at its own offset only while the master has that", async () => {
  const at = (offset: number, master: Range) =>
    outcomeOf([offset, offset], master, { startAtLastFile: true });
  assert.deepEqual(await Promise.all([100, 200, 300, 450, 500].map((offset) => at(offset, [200, 450]))), [
    "400 to 450",
    "200 to 450",
    "300 to 450",
    "450 to 450",
    "400 to 450",
  ]);
  assert.equal(await at(0, [0, 450]), "400 to 450");
  assert.equal(await outcomeOf([500, 500], [200, 450]), "200 to 450");
  assert.equal(await outcomeOf([0, 0], [200, 450], { fileBytes: null }), "200 to 450");
  assert.match(await outcomeOf([0, 0], [200, 450], { fileBytes: 200 }), /is 100 here and 200 on the master/);
});

test("a slave with a log follows only if that ends within the master's", async () => {
  assert.equal(await outcomeOf([0, 450], [200, 450]), "450 to 450");
  assert.match(await outcomeOf([0, 451], [200, 450]), /ends at offset 451, its master's at 450/);
  assert.equal(await outcomeOf([0, 200], [200, 450], { theirs: null }), "200 to 450");
  assert.match(await outcomeOf([0, 199], [200, 450]), /has deleted everything before 200/);
  assert.match(await outcomeOf([0, 199], [200, 450], { wasRefused: true }), /has deleted the common range/);
});

test("a slave's last record must equal the master's, and a refusal outlasts that record's expiry", async () => {
  assert.match(await outcomeOf([0, 210], [200, 450], { theirs: 2 }), /at offset 200, is different in/);
  assert.match(await outcomeOf([0, 210], [200, 450], { theirs: null }), /at offset 200, is not in/);
  assert.equal(await outcomeOf([0, 210], [200, 450], { wasRefused: true }), "210 to 450");
  assert.match(await outcomeOf([0, 200], [200, 450], { wasRefused: true }), /has deleted the common range/);
  await assert.rejects(outcomeOf([0, 210], [200, 450], { ours: null }), /at offset 200, can't be read/);
});
