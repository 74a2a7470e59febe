// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownSlaves, MissingLogNote } from "../../../../../src/broker/replication/classic/replica_files.ts";
import { JsonFile } from "../../../../../src/broker/state/json_file.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

function directory() {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/rmq");
  return {
    files,
    open: (bootId: string | undefined) =>
      new KnownSlaves(new JsonFile(files, clock, "/rmq/slaves.json"), bootId),
  };
}

test("slaves are remembered, and a reboot is detected", () => {
  const { open } = directory();
  open("boot-1").keep(["10.0.0.3:10911", "10.0.0.2:10911"]);
  const same = open("boot-1");
  assert.deepEqual(same.addresses, ["10.0.0.2:10911", "10.0.0.3:10911"]);
  assert.equal(same.machineWasRestarted, false);
  const next = open("boot-2");
  assert.equal(next.machineWasRestarted, true);
  next.keep(next.addresses);
  assert.equal(open("boot-2").machineWasRestarted, false);
});

test("a reboot is assumed without a boot id or a file", () => {
  const { open } = directory();
  assert.equal(open("boot-1").machineWasRestarted, true);
  open(undefined).keep(["10.0.0.2:10911"]);
  assert.equal(open(undefined).machineWasRestarted, true);
});

test("a master without slaves writes nothing, and nothing is written twice", () => {
  const { files, open } = directory();
  const slaves = open("boot-1");
  slaves.keep([]);
  assert.equal(files.stat("/rmq/slaves.json"), undefined);
  slaves.keep(["10.0.0.2:10911"]);
  files.remove("/rmq/slaves.json");
  slaves.keep(["10.0.0.2:10911"]);
  assert.equal(files.stat("/rmq/slaves.json"), undefined);
});

test("a replaced master is remembered until it rejoins as a slave", () => {
  const { open } = directory();
  const slave = open("boot-1");
  slave.keep(["10.0.0.1:10911"]);
  slave.succeed("10.0.0.1:10911", 5000);
  const master = open("boot-1");
  assert.deepEqual(master.addresses, [], "who was its slave before may have been the master since");
  assert.equal(master.isFormerMaster("10.0.0.1:10911"), true);
  assert.equal(master.isFormerMaster("10.0.0.2:10911"), false);
  assert.equal(master.formerMaster, "10.0.0.1:10911");
  master.keep(["10.0.0.1:10911"]);
  assert.equal(open("boot-1").isFormerMaster("10.0.0.1:10911"), false);
  master.keep(["10.0.0.3:10911"]);
  assert.equal(open("boot-1").isFormerMaster("10.0.0.1:10911"), false, "also when it is away");
  assert.equal(open("boot-1").promotedMs, 5000);
});

test("a log that has not grown since another broker was master may be missing messages", () => {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/rmq");
  const open = () => new MissingLogNote(new JsonFile(files, clock, "/rmq/lacking.json"), "broker-a@C");
  open().note({ slave: "10.0.0.2:10911", endOffset: 800, asMasterFrom: 1000 });
  assert.equal(open().beyond(1000)?.slave, "10.0.0.2:10911");
  assert.equal(open().beyond(900)?.slave, "10.0.0.2:10911", "a power cut has taken its end");
  assert.equal(open().beyond(1100), undefined);
});

test("a broker that follows the new master lacks only that master's tail, and a forgotten range is written once", () => {
  const { files } = directory();
  const open = () =>
    new MissingLogNote(new JsonFile(files, new ManualClock(), "/rmq/lacking.json"), "broker-a@C");
  const writes = (change: (note: MissingLogNote) => void) => {
    const note = open();
    files.remove("/rmq/lacking.json.bak");
    change(note);
    return files.stat("/rmq/lacking.json.bak") !== undefined;
  };
  open().followsNow();
  open().forget();
  assert.deepEqual(files.list("/rmq"), []);
  open().note({ slave: "s:1", endOffset: 800, asMasterFrom: 0 });
  assert.deepEqual([writes((note) => note.followsNow()), writes((note) => note.followsNow())], [true, false]);
  assert.deepEqual([open().beyond(799)?.asMasterFrom, open().beyond(800)], [-1, undefined]);
  assert.deepEqual([writes((note) => note.forget()), writes((note) => note.forget()), open().beyond(0)], [
    true,
    false,
    undefined,
  ]);
});

test("a replaced master stays known while other slaves come and go", () => {
  const { open } = directory();
  open("boot-1").succeed("m:1", 5000);
  open("boot-1").keep(["s:1"]);
  assert.equal(open("boot-1").formerMaster, "m:1");
  open("boot-1").keep([]);
  assert.deepEqual(open("boot-1").addresses, []);
});
