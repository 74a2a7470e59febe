// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownMaster } from "../../../../../src/broker/replication/classic/known_master.ts";
import { logged } from "../../../../harness/logged.ts";

const MASTER = { masterAddr: "10.0.0.1:10911", haServerAddr: "10.0.0.1:10912" };

function watched(configured?: string) {
  const master = new KnownMaster(() => "10.0.0.2:10911", configured);
  let changes = 0;
  master.onChange(() => changes++);
  return { master, changes: () => changes };
}

test("any name server can report the master", () => {
  const { master, changes } = watched();
  assert.equal(master.address, undefined);
  master.answered("n1", {});
  master.answered("n2", MASTER);
  master.answered("n1", {});
  master.answered("n2", MASTER);
  assert.deepEqual([master.address, master.haAddress], ["10.0.0.1:10911", "10.0.0.1:10912"]);
  assert.equal(changes(), 1);
});

test("an unlisted master is offline, but its replication address is kept", () => {
  const { master } = watched();
  master.answered("n1", MASTER);
  master.answered("n2", MASTER);
  master.answered("n1", {});
  assert.equal(master.address, "10.0.0.1:10911");
  master.answered("n2", {});
  assert.deepEqual([master.address, master.haAddress], [undefined, "10.0.0.1:10912"]);
});

test("an unlisted master is not logged as dead, since the name server may have restarted", async () => {
  const { master } = watched();
  master.answered("n1", MASTER);
  const said = await logged(() => master.answered("n1", {}));
  assert.equal(said.length, 1);
  assert.match(said[0], /^no name server knows the master: /);
});

test("a lost name server's report is dropped when another one responds", () => {
  const { master, changes } = watched();
  master.answered("n1", {});
  master.answered("n2", MASTER);
  master.lost("n2");
  assert.equal(master.address, "10.0.0.1:10911", "it may have registered with n1 since");
  master.answered("n1", MASTER);
  assert.equal(changes(), 1);
  master.answered("n2", MASTER);
  master.lost("n2");
  master.answered("n1", {});
  assert.deepEqual([master.address, master.lastAddress], [undefined, "10.0.0.1:10911"]);
});

test("a master that moves is followed", () => {
  const { master } = watched();
  master.answered("n1", MASTER);
  master.answered("n2", { masterAddr: "10.0.0.9:10911", haServerAddr: "10.0.0.9:10912" });
  assert.deepEqual([master.address, master.haAddress], ["10.0.0.9:10911", "10.0.0.9:10912"]);
});

test("haMasterAddress wins over what name servers say", () => {
  const { master } = watched("192.168.0.1:1000");
  assert.equal(master.haAddress, "192.168.0.1:1000");
  master.answered("n1", MASTER);
  assert.deepEqual([master.address, master.haAddress], ["10.0.0.1:10911", "192.168.0.1:1000"]);
});

test("a slave does not follow itself", () => {
  const { master, changes } = watched();
  master.answered("n1", { masterAddr: "10.0.0.2:10911", haServerAddr: "10.0.0.2:10912" });
  assert.deepEqual([master.address, master.haAddress, changes()], [undefined, undefined, 0]);
});

test("the request address is kept until the replication address changes", () => {
  const { master } = watched();
  assert.equal(master.lastAddress, undefined);
  master.answered("n1", MASTER);
  assert.equal(master.lastAddress, "10.0.0.1:10911");
  master.answered("n1", {});
  assert.equal(master.lastAddress, "10.0.0.1:10911");
  master.announced("10.0.0.9:10912", undefined);
  assert.equal(master.lastAddress, undefined);
  master.announced("10.0.0.9:10912", "10.0.0.9:10911");
  assert.equal(master.lastAddress, "10.0.0.9:10911");
});

test("the master's addresses survive a restart", () => {
  const kept: unknown[] = [];
  const keep = (place: unknown) => void kept.push(place);
  const place = { address: "10.0.0.1:10911", haAddress: "10.0.0.1:10912" };
  const master = new KnownMaster(() => "10.0.0.2:10911", undefined, { place, keep });
  assert.deepEqual([master.address, master.lastAddress, master.haAddress], [
    undefined,
    "10.0.0.1:10911",
    "10.0.0.1:10912",
  ]);
  master.answered("n1", { masterAddr: "10.0.0.9:10911", haServerAddr: "10.0.0.9:10912" });
  assert.equal(master.haAddress, "10.0.0.9:10912");
  assert.deepEqual(kept, [{ address: "10.0.0.9:10911", haAddress: "10.0.0.9:10912" }]);

  const configured = new KnownMaster(() => "10.0.0.2:10911", "192.168.0.1:1000", { place, keep });
  assert.deepEqual([configured.lastAddress, configured.haAddress], ["10.0.0.1:10911", "192.168.0.1:1000"]);
  const itself = new KnownMaster(() => "10.0.0.1:10911", undefined, { place, keep });
  assert.deepEqual([itself.lastAddress, itself.haAddress], [undefined, undefined]);
});

test("announced addresses are used before the master registers", () => {
  const { master, changes } = watched();
  master.announced("10.0.0.9:10912", "10.0.0.9:10911");
  assert.deepEqual([master.address, master.haAddress, changes()], [undefined, "10.0.0.9:10912", 1]);
  master.announced("10.0.0.9:10912", "10.0.0.9:10911");
  assert.equal(changes(), 1);
  const { master: configured } = watched("192.168.0.1:1000");
  configured.announced("10.0.0.9:10912", "10.0.0.9:10911");
  assert.equal(configured.haAddress, "192.168.0.1:1000");
});

test("a master is hidden only while some name server answers without it", () => {
  const { master } = watched();
  const isHiddenAfter = (event: () => void) => (event(), master.isHidden);
  assert.deepEqual(
    [() => {}, () => master.answered("n1", {}), () => master.lost("n1"), () => master.answered("n1", MASTER)]
      .map(isHiddenAfter),
    [false, true, false, false],
  );
});

test("a new replication address is followed, and an answer without one keeps the last", async () => {
  const { master, changes } = watched();
  const warnings = await logged(() => {
    for (const haServerAddr of ["10.0.0.1:1", "10.0.0.1:2", undefined]) {
      master.answered("n1", { ...MASTER, haServerAddr });
    }
  });
  assert.deepEqual([master.haAddress, changes(), warnings], ["10.0.0.1:2", 2, []]);
  master.announced("10.0.0.9:2", undefined);
  assert.equal(master.lastAddress, MASTER.masterAddr, "it is still registered");
});
