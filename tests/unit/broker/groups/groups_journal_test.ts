// SPDX-License-Identifier: Apache-2.0
/** A large table of groups. `topics_file_test.ts` covers the rules that it shares with topics. */
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { Groups } from "../../../../src/broker/groups/groups.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { decodeGroupTable, groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

const PATH = "/store/config/subscriptionGroup.json";
const COMPACT_MS = 1000;

describe("a large table of groups", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let groups: Groups;

  function open(): void {
    const settings = () => ({ autoCreateGroup: true, createSystemGroups: true });
    groups = Groups.open({ files, clock, directory: "/store/config", settings, maxPlainGroups: 0 });
  }

  function newDisk(): void {
    files = new MemoryFiles();
    clock = new ManualClock();
    files.makeDirectory("/store/config");
    for (const directory of ["/", "/store", "/store/config"]) files.syncDirectory(directory);
  }

  async function compact(): Promise<void> {
    clock.advance(COMPACT_MS);
    await turns(30);
  }

  const journals = () => files.list("/store/rmq");
  const snapshot = () => structuredClone([groups.table.groups, groups.table.forbidden]);

  beforeEach(() => {
    newDisk();
    open();
  });

  test("a kill or a power cut at any call of the disk loses no confirmed change to groups", async () => {
    const steps = [
      () => groups.update(groupConfig("a", { retryMaxTimes: 3, unknown: { later: [1] } }), groupConfig("b")),
      () => groups.setReadForbidden("a", "t", true),
      () => groups.setReadForbidden("not yet", "t", true),
      compact,
      () => groups.update(groupConfig("a", { attributes: new Map([["+priority.factor", "7"]]) })),
      () => groups.setReadForbidden("b", "t", true),
      () => clock.advance(COMPACT_MS),
      () => groups.delete("b"),
      () => groups.setReadForbidden("not yet", "t", false),
      () => turns(30),
      () => groups.update(groupConfig("b")),
      // Disk calls of a dead process never finish.
      () => Promise.race([groups.close(), turns(100)]),
    ];
    const states = [snapshot()];
    for (const step of steps) {
      await step();
      states.push(snapshot());
    }
    assert.deepEqual(journals(), []);
    const { groups: stored, forbidden } = decodeGroupTable(files.read(PATH));
    assert.deepEqual([stored, forbidden], states.at(-1));
    const callCount = files.changeCount;
    for (let at = 5; at < callCount; at++) {
      for (const cutsPower of [false, true]) {
        newDisk();
        open();
        files.dieAt(at);
        let done = 0;
        try {
          for (; done < steps.length && !files.isDead; done++) await steps[done]();
        } catch (error) {
          if (!files.isDead) throw error;
        }
        files = cutsPower ? files.crash(new SeededRandom(at)) : files.kill();
        clock = new ManualClock();
        open();
        const found = snapshot();
        try {
          assert.deepEqual(found, states[done]);
        } catch {
          assert.deepEqual(found, states[done + 1], `call ${at}`);
        }
      }
    }
  });

  test("is unchanged if neither the journal nor the table can be written", async () => {
    groups.update(groupConfig("a"));
    groups.setReadForbidden("a", "t", true);
    const before = snapshot();
    files.fail({ operation: "write", code: "ENOSPC", times: 4 });
    await logged(async () => assert.throws(() => groups.delete("a"), ResponseError));
    assert.deepEqual(snapshot(), before);
  });

  test("journals only the rows in which an adopted table differs", async () => {
    const many = Array.from({ length: 50 }, (_, n) => groupConfig(`g${n}`));
    groups.update(...many);
    await compact();
    const table = decodeGroupTable(files.read(PATH));
    const masters = new Map(table.groups).set("g1", groupConfig("g1", { consumeEnable: false }));
    masters.delete("g2");
    const dataVersion = new DataVersion(0, 5, 99);
    groups.adopt({ ...table, groups: masters, dataVersion });
    const entry = JSON.parse(new TextDecoder().decode(files.read(`/store/rmq/${journals()[0]}`)).slice(9));
    assert.deepEqual([entry.changed.map((row: { name: string }) => row.name), entry.gone], [["g1"], ["g2"]]);
    files = files.kill();
    open();
    assert.deepEqual(groups.table.groups, masters);
    assert.ok(groups.dataVersion.equals(dataVersion));
  });
});

test("a table of thousands is rewritten after many changes or some minutes, and a sync keeps it as it is", async () => {
  const [files, clock] = [new MemoryFiles(), new ManualClock()];
  files.makeDirectory("/store/config");
  const settings = () => ({ autoCreateGroup: true, createSystemGroups: true });
  const groups = Groups.open({ files, clock, directory: "/store/config", settings });
  const isRewrittenAfter = async (ms: number) => {
    clock.advance(ms);
    for (let step = 0; step < 3; step++) {
      clock.advance(COMPACT_MS);
      await turns(30);
    }
    return files.list("/store/rmq").length === 0;
  };
  groups.update(...Array.from({ length: 5001 }, (_, index) => groupConfig(`group-${index}`)));
  assert.ok(await isRewrittenAfter(0));
  groups.find("one-more");
  groups.sync();
  assert.ok(!await isRewrittenAfter(60_000));
  assert.ok(await isRewrittenAfter(600_000));
  await groups.close();
});
