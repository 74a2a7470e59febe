// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { expireAsideStores, planSetAside } from "../../../../src/store/checkpoint/set_aside.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { draft, openStore } from "../../../harness/store.ts";

const LOG = "/store/commitlog";
const placesIn = (files: MemoryFiles) => ({ files, storeDirectory: "/store", commitLogDirectory: LOG });
const open = (files: MemoryFiles) => openStore("/store", { files, clock: new ManualClock() });
const contentsOf = (files: MemoryFiles, directory: string) =>
  files.list(directory).sort().map((name) => files.read(`${directory}/${name}`));

/** A closed store with three log files, of which the master had `sharedFiles`. */
async function planned(sharedFiles = 3) {
  const files = new MemoryFiles();
  const store = await open(files);
  while (store.maxPhysicalOffset <= 2 * store.logFileBytes) store.append(draft("T", "x".repeat(5000)));
  const endOffset = store.maxPhysicalOffset;
  planSetAside(placesIn(files), {
    endOffset,
    sharedOffset: Math.min(endOffset, sharedFiles * store.logFileBytes),
  });
  await store.close();
  return { files, endOffset, aside: `/store/aside/${endOffset}`, log: contentsOf(files, LOG) };
}

async function assertEmpty(files: MemoryFiles): Promise<void> {
  const store = await open(files);
  assert.deepEqual([store.maxPhysicalOffset, store.maxOffset("T", 0)], [0, 0]);
  await store.close();
}

test("after a power cut at any step, the store opens empty and the whole old log is aside", async () => {
  for (let step = 0, isDone = false; !isDone; step++) {
    const { files, aside, log } = await planned();
    files.dieAt(files.changeCount + step);
    await open(files).then((store) => store.close()).catch(() => {});
    isDone = !files.isDead;
    const rebooted = files.crash(new SeededRandom(step + 1));
    await assertEmpty(rebooted);
    assert.deepEqual(contentsOf(rebooted, `${aside}/commitlog`), log, `step ${step}`);
  }
});

test("only expired log files that the master had in whole are deleted", async () => {
  const { files, aside, log } = await planned(1.5);
  await assertEmpty(files);
  await expireAsideStores(placesIn(files), -1);
  assert.deepEqual(contentsOf(files, `${aside}/commitlog`), log);
  assert.deepEqual(await expireAsideStores(placesIn(files), Infinity), [
    { path: aside, sizeBytes: 2 * log[0].length, mayBeOnlyCopy: true },
  ]);
  assert.deepEqual(contentsOf(files, `${aside}/commitlog`), log.slice(1));
});

test("compacted messages are set aside and never expire", async () => {
  const { files, aside } = await planned();
  files.makeDirectory("/store/compaction/compactionLog");
  files.replace("/store/compaction/compactionLog/keys", Uint8Array.of(1));
  await assertEmpty(files);
  assert.deepEqual(await expireAsideStores(placesIn(files), Infinity), [{
    path: aside,
    sizeBytes: 1,
    mayBeOnlyCopy: true,
  }]);
});

test("a log on another file system is set aside there", async () => {
  const { files, endOffset, log } = await planned();
  const rename = files.rename.bind(files);
  files.rename = (from, to) => {
    if (from.startsWith(LOG) && !to.startsWith(LOG)) throw Object.assign(new Error(), { code: "EXDEV" });
    rename(from, to);
  };
  await assertEmpty(files);
  assert.deepEqual(contentsOf(files, `${LOG}/aside-${endOffset}`), log);
  assert.deepEqual(await expireAsideStores(placesIn(files), Infinity), []);
  assert.deepEqual([files.list("/store/aside"), files.stat(`${LOG}/aside-${endOffset}`)], [[], undefined]);
});
