// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { MasterNote } from "../../../../../src/broker/replication/classic/master_note.ts";
import { JsonFile } from "../../../../../src/broker/state/json_file.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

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

test("a divergence outlasts a restart, and only a change is written", () => {
  const written: object[] = [];
  const open = () =>
    new MasterNote(
      {
        load: (read: (json: object) => object) => written.length > 0 ? read(written.at(-1)!) : undefined,
        write: (json: object) => written.push(json),
      } as never,
    );
  open().keepOtherLog(false);
  open().keepOtherLog(true);
  assert.deepEqual([open().hasOtherLog, open().place, written.length], [true, undefined, 1]);
  for (const place of [PLACE, { ...PLACE }, { ...PLACE, address: "moved:1" }]) open().keep(place);
  assert.deepEqual([open().hasOtherLog, open().place!.address, written.length], [true, "moved:1", 3]);
  open().keepOtherLog(false);
  assert.equal(open().hasOtherLog, false);
});
