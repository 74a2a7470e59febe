// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { findDivergence } from "../../../../../../src/broker/replication/log_shipping/controlled/divergence.ts";
import type { Epoch } from "../../../../../../src/broker/replication/log_shipping/controlled/epochs.ts";
import type { MessageStore } from "../../../../../../src/store/message_store.ts";
import { ManualClock } from "../../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../../harness/memory_files.ts";
import { SeededRandom } from "../../../../../harness/seeded_random.ts";
import { draft, openStore } from "../../../../../harness/store.ts";

const epochs = (...entries: [number, number][]): Epoch[] =>
  entries.map(([epoch, startOffset]) => ({ epoch, startOffset }));

/** Two logs with a common beginning and their own ends, of messages of random sizes. */
async function withLogs(
  seed: number,
  [commonCount, ...ownCounts]: [common: number, slave: number, master: number],
  run: (
    fork: number,
    find: (ours: Epoch[], theirs: Epoch[], minOffset?: number) => ReturnType<typeof findDivergence>,
  ) => Promise<void>,
): Promise<void> {
  const random = new SeededRandom(seed);
  const message = () => draft("T", "x".repeat(random.between(1, 6000)));
  const common = Array.from({ length: commonCount }, message);
  const stores: MessageStore[] = [];
  let fork = 0;
  for (const count of ownCounts) {
    const store = await openStore("/store", { files: new MemoryFiles(), clock: new ManualClock() });
    for (const one of common) fork = store.append(one).endOffset;
    for (let index = 0; index < count; index++) store.append(message());
    await store.flush();
    stores.push(store);
  }
  const [slave, master] = stores;
  const record = (offset: number) => Promise.resolve(master.readWrittenRecord(offset));
  await run(
    fork,
    (ours, theirs, minOffset = 0) =>
      findDivergence(slave, ours, { epochs: theirs, endOffset: master.writtenOffset, minOffset, record }),
  );
  for (const store of stores) await store.close();
}

test("the logs part where the records do, whatever the epochs propose", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await withLogs(seed, [seed % 9 + 1, seed % 4 + 1, seed % 5], async (fork, find) => {
      const first = epochs([1, 0]);
      assert.deepEqual(await find(first, epochs([1, 0], [2, fork])), { offset: fork, isSurprise: false });
      // Apache omits an epoch that starts where the last one did, and moves the start of one that it resumes.
      const hidden = await find(epochs([1, 0], [5, fork]), epochs([1, 0], [5, fork]));
      assert.deepEqual(hidden, { offset: fork, isSurprise: seed % 5 > 0 });
      assert.deepEqual(await find(epochs([1, 0], [2, 0]), epochs([1, 0], [3, 0])), {
        offset: fork,
        isSurprise: false,
      });
    });
  }
});

test("a log without a common epoch may follow, but is not cut", async () => {
  await withLogs(1, [8, 0, 3], async (fork, find) => {
    assert.deepEqual(await find([], epochs([1, 0])), { offset: fork, isSurprise: false });
  });
  const isRefused = async (found: Promise<object>) =>
    assert.match(JSON.stringify(await found), /no epoch shows/);
  await withLogs(2, [8, 1, 3], (_, find) => isRefused(find([], epochs([1, 0]))));
  await withLogs(3, [0, 5, 5], (_, find) => isRefused(find(epochs([1, 0]), epochs([9, 0]))));
});

test("a log that parts before the master's begins has expired, and is shared as far as epochs prove", () =>
  withLogs(4, [2, 1, 20], async (fork, find) => {
    const sharedWith = async (theirs: Epoch[]) => {
      const found = await find(epochs([1, 0]), theirs, 32768);
      return "expired" in found && found.expired?.sharedOffset;
    };
    assert.equal(await sharedWith(epochs([1, 0], [2, fork])), fork);
    assert.equal(await sharedWith(epochs([3, 32768])), 0);
  }));

/** Each letter is a record of 10 bytes, and a dot is filler. Files have 40 bytes. */
async function partingOf(ours: string, theirs: string, masterEpochs: Epoch[], minOffset = 0) {
  const recordIn = (log: string, offset: number) =>
    /\w/.test(log[offset / 10] ?? "") ? Uint8Array.of(log.charCodeAt(offset / 10)) : undefined;
  const log = {
    minPhysicalOffset: 0,
    writtenOffset: ours.length * 10,
    logFileBytes: 40,
    recordBefore(offset: number) {
      const count = ours.slice(0, Math.floor(offset / 10)).replace(/\.+$/, "").length;
      return count === 0 ? undefined : { physicalOffset: (count - 1) * 10, totalBytes: 10 };
    },
    readWrittenRecord: (offset: number) => recordIn(ours, offset),
  };
  const record = async (
    offset: number,
  ) => (assert.ok(offset >= minOffset, "it has expired"), recordIn(theirs, offset));
  const found = await findDivergence(log, epochs([1, 0]), {
    epochs: masterEpochs,
    endOffset: theirs.length * 10,
    minOffset,
    record,
  });
  return "problem" in found ? "refused" : `${found.offset}${found.isSurprise ? "!" : ""}`;
}

test("a filler counts as common only if the master's file ends there too", async () => {
  const fromNextFile = epochs([1, 0], [2, 40]);
  assert.deepEqual([
    await partingOf("ab..x", "ab..y", fromNextFile),
    await partingOf("ab..x", "abc.y", fromNextFile),
  ], ["40", "20!"]);
  assert.equal(await partingOf("ab..x", "ab..y", epochs([1, 0], [2, 30])), "20!");
});

test("records that agree beyond the proposed end are kept, and nothing before the master's start is compared", async () => {
  assert.equal(await partingOf("abcd", "abcx", epochs([1, 0], [2, 10])), "30");
  assert.equal(await partingOf("abcdx", "abcdy", epochs([1, 0], [2, 40]), 40), "40");
  assert.equal(await partingOf("abcdex", "abcdeyz", epochs([1, 0]), 40), "50!");
  assert.deepEqual([
    await partingOf("x", "y", epochs([1, 0], [2, 0])),
    await partingOf("x", "y", epochs([2, 0])),
  ], ["0", "refused"]);
});
