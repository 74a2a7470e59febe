// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Roster } from "../../../src/namesrv/roster.ts";
import { withDirectory } from "../config/temp_directory.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { turns } from "../../harness/until.ts";
import { broker as introduction, MemoryNameServer, topics } from "./memory_name_server.ts";

const broker = (name: string, id: number, address: string) => ({ cluster: "C", name, id, address });
const absent = (roster: Roster) => roster.absent().map(({ name, id }) => `${name}/${id}`);

function withFile(use: (path: string) => void): void {
  const directory = mkdtempSync(join(tmpdir(), "rmq-roster-"));
  try {
    use(join(directory, "brokers.json"));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("a broker is absent until another takes its name and id, or its address", () => {
  const roster = new Roster(new ManualClock());
  for (const one of [broker("a", 0, "h:1"), broker("a", 1, "h:2"), broker("b", 0, "h:3")]) {
    roster.join(one);
    roster.leave(one.name, one.address);
  }
  assert.deepEqual(absent(roster), ["a/0", "a/1", "b/0"]);
  roster.join(broker("a", 0, "h:4"));
  roster.join(broker("renamed", 0, "h:3"));
  roster.leave("b", "h:3");
  assert.deepEqual(absent(roster), ["a/1"]);
});

test("it forgets after a week, and keeps the latest 1,000", () => {
  const clock = new ManualClock();
  const roster = new Roster(clock);
  for (let id = 0; id <= 1000; id++) {
    roster.join(broker("a", id, `h:${id}`));
    roster.leave("a", `h:${id}`);
    clock.advance(1);
  }
  assert.deepEqual([absent(roster).length, absent(roster)[0]], [1000, "a/1"]);
  clock.advance(7 * 86_400_000);
  assert.deepEqual(absent(roster), []);
});

test("after a crash, registered brokers have 40 s to return", () =>
  withFile((path) => {
    const clock = new ManualClock();
    const crashed = new Roster(clock, path);
    for (const name of ["a", "b", "c"]) crashed.join(broker(name, 0, `${name}:1`));
    crashed.leave("c", "c:1");
    clock.advance(2000);
    const roster = new Roster(clock, path);
    assert.deepEqual(absent(roster), ["c/0"]);
    roster.join(broker("a", 0, "a:1"));
    clock.advance(40_000);
    assert.deepEqual(absent(roster), ["b/0", "c/0"]);
    roster.forget("c", "c:1");
    assert.deepEqual(absent(new Roster(clock, path)), ["b/0"]);
  }));

test("a file that can't be read or written stops nothing", () =>
  withFile((path) => {
    writeFileSync(path, "{");
    for (const unusable of [path, join(path, "below a file")]) {
      const roster = new Roster(new ManualClock(), unusable);
      roster.join(broker("a", 0, "h:1"));
      roster.leave("a", "h:1");
      roster.stop();
      assert.deepEqual(absent(roster), ["a/0"]);
    }
  }));

for (const returns of [true, false]) {
  test(`a restarted name server holds routes until its masters ${returns ? "are back" : "are overdue"}`, () =>
    withDirectory(async (directory) => {
      const path = join(directory, "brokers.json");
      const former = new Roster(new ManualClock(), path);
      for (const name of ["a", "b"]) former.join(broker(name, 0, `${name}0:1`));
      former.stop();
      const server = new MemoryNameServer({}, undefined, path);
      try {
        const register = (name: string, id: number) =>
          server.api().registerBroker(introduction(name, id), topics("T", "U"));
        await register("a", 0);
        await register("b", 1);
        const route = server.api().topicRoute("T");
        await turns(2);
        if (returns) await register("b", 0);
        server.clock.advance(returns ? 20 : 2500);
        assert.deepEqual((await route)!.brokerDatas.map(({ brokerAddrs }) => brokerAddrs.has(0)), [
          true,
          returns,
        ]);
      } finally {
        server.remove();
      }
    }));
}
