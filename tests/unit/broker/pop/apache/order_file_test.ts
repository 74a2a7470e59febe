// SPDX-License-Identifier: Apache-2.0
/** The ordered pops that Apache has left in `consumerOrderInfo.json`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PopParts } from "../parts.ts";

const FILE = "/store/config/consumerOrderInfo.json";
/** When the messages were stored, and the next broker starts. */
const NOW_MS = 1_700_000_000_000;

/** Opens a store with five messages, whose group is at offset 1 and has popped 1 to 3 unless `batch` differs. */
async function adopting(batch: object, { isMarked = false, isActing = false } = {}): Promise<PopParts> {
  const before = await PopParts.with([..."abcde"]);
  const { offsets, files, clock } = before.parts;
  offsets.commit("G", "T", 0, 1);
  if (!isMarked) offsets.setMark(undefined);
  await before.close();
  const table = { "T@G": { 0: { a: "id", i: 60_000, o: [1, 1, 2], popTime: NOW_MS, ...batch } } };
  const content = new TextEncoder().encode(JSON.stringify({ table }));
  for (const path of [FILE, `${FILE}.bak`]) files.replace(path, content);
  return await PopParts.open({ files, clock }, isActing);
}

const filesOf = ({ parts }: PopParts) => [FILE, `${FILE}.bak`].filter((path) => parts.files.stat(path));

test("a batch keeps its acks, attempts and deadlines, and its file is removed", async () => {
  await using broker = await adopting({ cm: 0b010, oc: { 1: 4 }, ot: { 3: NOW_MS + 9000 } });
  const { pending, next, isOrdered } = broker.pop.cursors.find("T", "G", 0)!;
  const leases = [...pending].map(([offset, { dueMs, attempts, token, attemptId, isSuspended }]) => {
    assert.deepEqual([token, attemptId, isSuspended], [NOW_MS, "id", false]);
    return [offset, dueMs, attempts];
  });
  assert.deepEqual([leases, next, isOrdered], [[[1, 60_000, 4], [3, 9000, 0]], 4, true]);
  assert.deepEqual(filesOf(broker), []);
});

test("a clock that was set back since the pop does not lengthen its lease", async () => {
  await using broker = await adopting({ popTime: NOW_MS + 3_600_000 });
  assert.equal(broker.pop.cursors.find("T", "G", 0)!.pending.get(1)!.dueMs, 60_000);
});

for (
  const [problem, batch] of Object.entries({
    "is acknowledged": { cm: 0b111 },
    "begins before the group's offset": { o: [0, 1] },
    "begins after the group's offset": { o: [2, 1] },
    "ends beyond its queue": { o: [1, 4] },
    "is older than its last message": { popTime: NOW_MS - 1 },
  })
) {
  test(`a batch that ${problem} blocks and skips nothing`, async () => {
    await using broker = await adopting(batch);
    assert.equal(broker.pop.cursors.find("T", "G", 0), undefined);
    assert.equal(broker.parts.offsets.query("G", "T", 0), 1);
  });
}

test("the file is only removed if the journal counts, and an acting master leaves it alone", async () => {
  await using marked = await adopting({}, { isMarked: true });
  assert.deepEqual([marked.pop.cursors.pendingCount, filesOf(marked)], [0, []]);
  await using acting = await adopting({}, { isActing: true });
  assert.deepEqual([acting.pop.cursors.pendingCount, filesOf(acting).length], [0, 2]);
});
