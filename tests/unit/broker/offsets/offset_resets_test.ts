// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { OffsetResets } from "../../../../src/broker/offsets/offset_resets.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";

const PATH = "/rmq/offset_resets.json";
const DAY_MS = 24 * 3_600_000;

function setUp() {
  const clock = new ManualClock();
  const files = new MemoryFiles();
  files.makeDirectory("/rmq");
  const open = () => new OffsetResets({ files, clock, directory: "/rmq" });
  const version = (counter: number) => new DataVersion(0, clock.nowMs(), counter);
  return { clock, files, open, version };
}

test("an older or unversioned table has missed a reset", () => {
  const { open, version } = setUp();
  const resets = open();
  resets.note("g", "T", 0, version(5));
  resets.flush();
  const again = open();
  assert.deepEqual([4, 5].map((counter) => again.isUnknownTo(version(counter), "g", "T", 0)), [true, false]);
  assert.equal(again.isUnknownTo(version(4), "g", "T", 1), false);
  assert.equal(again.isUnknownTo(DataVersion.ZERO, "g", "T", 0), true);
  assert.equal(again.isUnknownTo(DataVersion.ZERO, "g", "T", 1), false);
});

test("the file is bounded, and tables older than evicted entries are distrusted", () => {
  const { files, open, version } = setUp();
  const resets = open();
  for (let count = 1; count <= 30_000; count++) resets.note("g", `T${count}`, 0, version(count));
  resets.flush();
  assert.ok(files.read(PATH).length < 2_000_000);
  const again = open();
  assert.equal(again.isUnknownTo(version(19_999), "g", "T1", 0), true);
  assert.equal(again.isUnknownTo(version(20_000), "g", "T1", 0), false);
  assert.equal(again.isUnknownTo(version(20_000), "g", "T30000", 0), true);
});

test("a slave that was offline for longer than resets are kept is distrusted", () => {
  const { clock, open, version } = setUp();
  const resets = open();
  const before = version(4);
  resets.note("g", "T", 0, version(5));
  const after = version(5);
  clock.advance(8 * DAY_MS);
  resets.note("h", "T", 0, version(6));
  resets.flush();
  assert.equal(open().isUnknownTo(before, "g", "T", 0), true);
  assert.equal(open().isUnknownTo(after, "g", "T", 0), false);
});

test("with many entries a reset goes to a journal, and survives a power cut", async () => {
  for (let seed = 0; seed < 5; seed++) {
    const { clock, files, open, version } = setUp();
    files.syncDirectory("/");
    const first = open();
    for (let count = 1; count <= 10_100; count++) first.note("g", `T${count}`, 0, version(count));
    await first.close();
    const table = files.read(PATH);
    const resets = open();
    resets.note("g", "T200", 0, version(20_000));
    // The deferred save does not sync.
    if (seed % 2 === 0) clock.advance(0);
    resets.flush();
    assert.equal(Buffer.compare(files.read(PATH), table), 0);
    const again = new OffsetResets({ files: files.crash(new SeededRandom(seed)), clock, directory: "/rmq" });
    assert.deepEqual([19_999, 20_000].map((n) => again.isUnknownTo(version(n), "g", "T200", 0)), [
      true,
      false,
    ]);
    assert.deepEqual([99, 100].map((n) => again.isUnknownTo(version(n), "g", "other", 0)), [true, false]);
  }
});
