// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { UnsyncedNames } from "../../../../src/store/files/unsynced_names.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";

/** A file in a directory of which only the name is durable. */
function newFile() {
  const files = new MemoryFiles();
  files.makeDirectory("/queue");
  files.syncDirectory("/");
  files.create("/queue/file", 100).close();
  return { files, names: new UnsyncedNames(files, ["/queue"]) };
}

test("names are durable when sync() returns, even with a concurrent sync", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const { files, names } = newFile();
    void names.sync();
    await names.sync();
    assert.deepEqual(files.crash(new SeededRandom(seed)).list("/queue"), ["file"], `seed ${seed}`);
  }
});

test("a directory that could not be synced is synced next time; one that is gone is skipped", async () => {
  const { files, names } = newFile();
  files.fail({ operation: "syncDirectory", code: "EMFILE" });
  await assert.rejects(names.sync(), { code: "EMFILE" });
  assert.equal(names.isEmpty, false);
  files.remove("/queue/file");
  files.removeDirectory("/queue");
  await names.sync();
  assert.equal(names.isEmpty, true);
});
