// SPDX-License-Identifier: Apache-2.0
/** Stores that a command has left unfinished, or that need one before a broker may open them. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import {
  importablePaths,
  rejectTiered,
  rejectUnsupported,
} from "../../../../src/store/checkpoint/store_contents.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

function storeWith(contents: Record<string, string>): MemoryFiles {
  const files = new MemoryFiles({ nowMs: () => 1000 });
  for (const [name, text] of Object.entries(contents)) {
    files.makeDirectory(dirname(`/store/${name}`));
    files.replace(`/store/${name}`, new TextEncoder().encode(text));
  }
  return files;
}

test("an unfinished store is refused with the command that finishes it", () => {
  const cases = {
    "rmq-restoring": /run rmq store restore again/,
    "rmq-converting": /repeat that rmq store import/,
    "rmq-import/databases": /an import was interrupted; run rmq store import \/store again/,
    "dledger-n0/data/0": /DLedger's format.*rmq store import \/store -c FILE --to NEW_STORE/,
  };
  for (const [name, error] of Object.entries(cases)) {
    assert.throws(() => rejectUnsupported(storeWith({ [name]: "" }), "/store"), error);
  }
  const harmless = storeWith({
    "my-dledger-n0/0": "",
    "rocksdbstore/1.log": "",
    "rocksdbstore/1.sst.txt": "x",
  });
  for (const name of ["dledger-n0", "rmq-import"]) harmless.makeDirectory(`/store/${name}`);
  rejectUnsupported(harmless, "/store");
  rejectTiered(harmless, "/store");
  assert.throws(() => rejectTiered(storeWith({ "rmq/tiered": "" }), "/store"), /Set tieredStoreUrl/);
});

test("an import takes each database once, also those that an interrupted one has listed", () => {
  const databases = {
    "consumequeue/CURRENT": "x",
    "rocksdbstore/1.sst": "x",
    "rocksdbstore/2.log": "x",
    "kvStore/x": "",
  };
  assert.deepEqual(importablePaths(storeWith(databases), "/store"), [
    "rocksdbstore",
    "consumequeue",
    "kvStore",
  ]);
  assert.deepEqual(
    importablePaths(storeWith({ "rmq-import/databases": "config/rdb\nkvStore", "kvStore/x": "" }), "/store"),
    ["config/rdb", "kvStore"],
  );
});

test("databases that the first release ignored stop only a store that Apache has served last", () => {
  const files = storeWith({ "config/metadata/x": "", "lock": "", "rmq/x": "" });
  const pathsIfLocked = (laterMs: number) => {
    files.setModified("/store/lock", files.stat("/store/rmq")!.modifiedMs + laterMs);
    return importablePaths(files, "/store");
  };
  assert.deepEqual([-1, 0].map(pathsIfLocked), [[], ["config/metadata"]]);
});
