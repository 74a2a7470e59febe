// SPDX-License-Identifier: Apache-2.0
/** Stores that come from Apache, and go back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Buffer } from "node:buffer";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";

const COUNT = 40;
const CHECKPOINT = "/store/checkpoint";
const LAST_FILE = "/store/commitlog/00000000000000032768";

/** A store with three log files and none of rmq's own. */
async function leftByApache() {
  const given = { files: new MemoryFiles(), clock: new ManualClock() };
  const open = () => openStore("/store", given);
  const store = await open();
  let lastOffset = 0;
  for (let i = 0; i < COUNT; i++) {
    given.clock.advance(1);
    lastOffset = store.append(draft("T", "x".repeat(1000))).physicalOffset;
  }
  await visible(store);
  await store.close();
  removeFiles(given.files, "/store/rmq");
  return { ...given, open, lastOffset };
}

function removeFiles(files: MemoryFiles, path: string): void {
  if (files.stat(path)?.kind === "file") return files.remove(path);
  for (const name of files.list(path)) removeFiles(files, `${path}/${name}`);
}

function queuePosition(files: MemoryFiles): number {
  return Number(Buffer.from(files.read(CHECKPOINT)).readBigInt64BE(40));
}

for (const lost of [["consumequeue"], ["consumequeue", "commitlog", "index"]]) {
  test(`the queue position of Apache 5.5 is cleared after the loss of ${lost.join(", ")}`, async () => {
    const { files, open, lastOffset } = await leftByApache();
    assert.equal(queuePosition(files), lastOffset);
    for (const name of lost) removeFiles(files, `/store/${name}`);
    const store = await open();
    assert.equal(queuePosition(files), 0);
    await store.close();
    assert.equal(queuePosition(files), lost.includes("commitlog") ? 0 : lastOffset);
  });
}

for (const isKilled of [false, true]) {
  test(`a log whose last file is elsewhere is rejected after a ${isKilled ? "crash" : "stop"}`, async () => {
    const { files, open } = await leftByApache();
    // Apache 4.9 writes only the times.
    files.damage(CHECKPOINT, 24, new Uint8Array(24));
    if (isKilled) files.replace("/store/abort", new Uint8Array(0));
    const last = files.read(LAST_FILE);
    files.remove(LAST_FILE);
    for (let i = 0; i < 2; i++) {
      await assert.rejects(open(), /32768.*list them all in storePathCommitLog/);
    }
    files.replace(LAST_FILE, last);
    const store = await open();
    assert.equal((await bodiesOf(store, "T")).length, COUNT);
    await store.close();
  });
}

test("removing the checkpoint accepts the loss of the last file", async () => {
  const { files, open } = await leftByApache();
  files.remove(LAST_FILE);
  files.remove(CHECKPOINT);
  const store = await open();
  assert.equal(store.maxPhysicalOffset, 32768);
  await store.close();
});
