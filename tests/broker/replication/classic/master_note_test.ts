// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { JsonFile } from "../../../../src/broker/state/json_file.ts";
import { MasterNote } from "../../../../src/broker/replication/classic/master_note.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const PLACE = { address: "10.0.0.1:10911", haAddress: "10.0.0.1:10912" };

function noteOn(files: MemoryFiles): MasterNote {
  return new MasterNote(new JsonFile(files, new ManualClock(), "/rmq/master.json"));
}

test("the note survives a restart", () => {
  const files = new MemoryFiles();
  files.makeDirectory("/rmq");
  assert.equal(noteOn(files).place, undefined);
  noteOn(files).keep(PLACE);
  assert.deepEqual(noteOn(files).place, PLACE);
  const unknown = { address: "10.0.0.1:10911", haAddress: undefined };
  noteOn(files).keep(unknown);
  assert.deepEqual(noteOn(files).place, unknown);
});

test("a failed write does not stop the slave", () => {
  const files = new MemoryFiles();
  files.makeDirectory("/rmq");
  const note = noteOn(files);
  files.fail({ operation: "create", code: "ENOSPC", path: /master/ });
  note.keep(PLACE);
  assert.deepEqual(note.place, PLACE);
});
