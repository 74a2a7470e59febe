// SPDX-License-Identifier: Apache-2.0
/** A large table of consumer offsets, whose changes go to a journal. */
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import {
  ConsumerOffsets,
  type ConsumerOffsetsOptions,
} from "../../../../src/broker/offsets/consumer_offsets.ts";
import {
  type CommittedOffset,
  NO_OFFSET,
  parseOffsets,
} from "../../../../src/broker/offsets/offset_table.ts";
import { readTables } from "../../../../src/cli/store/tables.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { parseJsonObject } from "../../../../src/protocol/java_json.ts";
import type { StoreReader } from "../../../../src/store/inspect/reader.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

const PATH = "/store/config/consumerOffset.json";
const INTERVAL_MS = 5000;
const GROUP_COUNT = 40;

function byKey(positions: Iterable<CommittedOffset>): Map<string, number> {
  return new Map(
    [...positions].map(({ group, topic, queueId, offset }) => [`${topic}@${group}/${queueId}`, offset]),
  );
}

describe("a large table of consumer offsets", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let offsets: ConsumerOffsets;

  function open(given: Partial<ConsumerOffsetsOptions> = {}): void {
    clock = new ManualClock();
    const place = { files, clock, directory: "/store/config" };
    offsets = ConsumerOffsets.open({ ...place, flushIntervalMs: INTERVAL_MS, maxPlainBytes: 0, ...given });
  }

  async function newStore(groupCount = GROUP_COUNT): Promise<void> {
    files = new MemoryFiles({ sectorBytes: 64 });
    files.makeDirectory("/store/config");
    for (const directory of ["/", "/store", "/store/config"]) files.syncDirectory(directory);
    open();
    for (let n = 0; n < groupCount; n++) {
      for (const queueId of [0, 1]) offsets.commit(`g${n}`, `t${n % 8}`, queueId, 100);
    }
    await offsets.flush();
  }

  async function tick(count = 1): Promise<void> {
    for (let n = 0; n < count; n++) {
      clock.advance(INTERVAL_MS);
      await turns(10);
    }
  }

  const journals = () => files.list("/store/rmq");
  const text = (path: string) => new TextDecoder().decode(files.read(path));
  const inFile = () => byKey(parseOffsets(parseJsonObject(files.read(PATH))));

  beforeEach(() => newStore());

  test("keeps the mark, or its loss, in the journal", async () => {
    for (const mark of [new Set<string>(), new Set(["0@t@g"]), undefined]) {
      await newStore();
      offsets.setMark(mark);
      offsets.commit("g0", "t0", 0, 101);
      await offsets.flush();
      assert.equal(journals().length, 1);
      files = files.kill();
      open();
      assert.deepEqual(offsets.mark, mark);
    }
  });

  test("writes only the rows that changed, and nothing for a repeated commit", async () => {
    const table = text(PATH);
    offsets.commit("g1", "t1", 0, 101);
    offsets.commit("g2", "t2", 0, 100);
    await tick();
    const entry = JSON.parse(text(`/store/rmq/${journals()[0]}`).slice(9));
    assert.deepEqual(entry.offsetTable, { "t1@g1": { 0: 101, 1: 100 } });
    assert.equal(text(PATH), table);
    const { changeCount } = files;
    offsets.commit("g1", "t1", 0, 101);
    await tick();
    assert.equal(files.changeCount, changeCount);
  });

  test("completes Apache's file at a clean stop, after a crash and within a minute", async () => {
    const restart = () => {
      files = files.kill();
      open();
    };
    for (const [n, end] of [() => tick(13), restart, () => offsets.close()].entries()) {
      offsets.commit("g1", "t1", 0, n);
      await offsets.flush();
      assert.equal(journals().length, 1);
      await end();
      assert.deepEqual(inFile(), byKey(offsets.all()));
      assert.equal(inFile().get("t1@g1/0"), n);
      assert.deepEqual([journals(), files.openPaths], [[], []]);
    }
  });

  test("keeps the journal no larger than the table plus one flush", async () => {
    for (let round = 0; round < 10; round++) {
      for (let n = 0; n < GROUP_COUNT / 2; n++) offsets.commit(`g${n}`, `t${n % 8}`, 0, round);
      await tick();
      for (const name of journals()) assert.ok(text(`/store/rmq/${name}`).length < 2 * text(PATH).length);
    }
  });

  test("a kill or a power cut at any call of the disk loses no flushed offset, reset or deletion", async () => {
    const rounds = [
      () => offsets.commit("g1", "t1", 0, 200),
      () => offsets.reset("g1", "t1", 0, 7),
      () => offsets.removeGroup("g2"),
      () => offsets.removeTopic("t3"),
      () => offsets.clone("g1", "g9", "t1"),
      () => offsets.cutAbove((topic, queueId) => topic !== "t4" ? Infinity : queueId - 1),
      () => offsets.commit("g2", "t2", 1, 1),
      () => offsets.rewindQueue("t5", 1),
      () => offsets.adoptHigher([{ group: "new", topic: "t", queueId: 0, offset: 1 }], () => true),
    ];
    let deathCount = 0;
    for (let at = 0; at === deathCount; at++) {
      for (const cutsPower of [false, true]) {
        await newStore();
        files.dieAt(files.changeCount + at);
        let flushed = byKey(offsets.all());
        let version = offsets.dataVersion;
        await logged(async () => {
          for (const [n, round] of rounds.entries()) {
            round();
            // The table is rewritten in between.
            if (n === 4) clock.advance(70_000);
            // Disk calls of a dead process never finish.
            await Promise.race([offsets.flush().catch(() => {}), turns(30)]);
            if (files.isDead) return;
            flushed = byKey(offsets.all());
            version = offsets.dataVersion;
          }
          await offsets.close().catch(() => {});
        });
        if (files.isDead && cutsPower) deathCount++;
        const [latest, latestVersion] = [byKey(offsets.all()), offsets.dataVersion];
        files = cutsPower ? files.crash(new SeededRandom(at)) : files.kill();
        const inspected = readTables(files as unknown as StoreReader, "/store").consumerOffsets;
        open();
        const found = byKey(offsets.all());
        assert.deepEqual(byKey(inspected), found);
        const isLatest = offsets.dataVersion.equals(latestVersion) && !latestVersion.equals(version);
        for (const key of new Set([...found.keys(), ...flushed.keys(), ...latest.keys()])) {
          const allowed = isLatest ? [latest.get(key)] : [flushed.get(key), latest.get(key)];
          assert.ok(allowed.includes(found.get(key)), `call ${at}: ${key} is ${found.get(key)}`);
        }
      }
    }
    assert.ok(deathCount > 25, `${deathCount} deaths`);
  });

  test("a rewind that a killed broker had not synced survives a power cut after the restart", async () => {
    for (let seed = 0; seed < 10; seed++) {
      await newStore();
      files.holdSyncs();
      offsets.reset("g1", "t1", 0, 7);
      await Promise.race([offsets.flush(), turns(10)]);
      files = files.kill();
      open();
      assert.equal(offsets.query("g1", "t1", 0), 7);
      files = files.crash(new SeededRandom(seed));
      open();
      assert.equal(offsets.query("g1", "t1", 0), 7, `seed ${seed}`);
    }
  });

  test("a flush that takes several entries advances the version only with the last", async () => {
    await newStore(8000);
    const before = offsets.dataVersion;
    for (let n = 0; n < 3900; n++) offsets.reset(`g${n}`, `t${n % 8}`, 0, 1);
    await offsets.flush();
    const path = `/store/rmq/${journals()[0]}`;
    files.damage(path, text(path).length - 20, new Uint8Array(1));
    files = files.kill();
    open();
    assert.deepEqual([offsets.query("g0", "t0", 0), offsets.query("g3899", "t3", 0)], [1, 100]);
    assert.ok(offsets.dataVersion.equals(before));
  });

  test("ignores the journal if the file was changed after the crash, even with the same version", async () => {
    offsets.commit("g1", "t1", 0, 500);
    await offsets.flush();
    files = files.kill();
    files.replace(PATH, new TextEncoder().encode(text(PATH).replace('"t1@g1":{"0":100', '"t1@g1":{"0":999')));
    open();
    assert.equal(offsets.query("g1", "t1", 0), 999);
    assert.deepEqual(journals(), []);
  });

  test("is written in full if the journal fails, and at the next flush if both fail", async () => {
    for (const [n, operation] of (["create", "write", "sync"] as const).entries()) {
      const fault = files.fail({ operation, code: "EIO", path: /journal/ });
      offsets.commit("g1", "t1", 0, n);
      assert.match((await logged(() => offsets.flush())).join(), /writing the whole table instead/);
      assert.deepEqual([fault.hits, inFile().get("t1@g1/0")], [1, n]);
      files.fail({ operation, code: "ENOSPC", times: 2 });
      offsets.removeGroup(`g${10 + n}`);
      await logged(() => assert.rejects(offsets.flush(), /ENOSPC/));
      await offsets.flush();
      assert.deepEqual([inFile(), journals()], [byKey(offsets.all()), []]);
    }
  });

  test("does not count as flushed while a journal that could undo the change remains", async () => {
    offsets.commit("g1", "t1", 0, 500);
    await offsets.flush();
    offsets.commit("g1", "t1", 0, 100);
    files.fail({ operation: "remove", code: "EIO", path: /journal/ });
    await logged(async () => {
      clock.advance(70_000);
      await turns(10);
    });
    await offsets.flush();
    files = files.crash(new SeededRandom(1));
    open();
    assert.equal(offsets.query("g1", "t1", 0), 100);
  });

  test("journals only the rows in which an adopted table differs", async () => {
    const masters = [...offsets.all()].filter(({ group }) => group !== "g2")
      .map((position) => position.group === "g1" ? { ...position, offset: 5 } : position);
    offsets.adopt(masters, new DataVersion(0, 1, 77));
    await offsets.flush();
    const entry = JSON.parse(text(`/store/rmq/${journals()[0]}`).slice(9));
    assert.deepEqual(entry.offsetTable, { "t1@g1": { 0: 5, 1: 5 }, "t2@g2": {} });
    assert.equal(entry.dataVersion.counter, 77);
  });

  test("keeps the journal's changes when light queues are enabled after a crash", async () => {
    offsets.removeGroup("g1");
    await offsets.flush();
    files = files.kill();
    open({ lightQueues: true });
    assert.equal(offsets.query("g1", "t1", 0), NO_OFFSET);
    for (const offset of [1, 2]) {
      offsets.commit("%LMQ%g", "%LMQ%t", 0, offset);
      await offsets.flush();
    }
    files = files.kill();
    open({ lightQueues: true });
    assert.equal(offsets.query("%LMQ%g", "%LMQ%t", 0), 2);
  });

  test("keeps the offsets whenever light queues are turned on or off", async () => {
    for (const [turn, lightQueues] of [true, false, true, true, false].entries()) {
      offsets.commit("g0", "t0", 0, 200 + turn);
      await offsets.flush();
      files = files.kill();
      open({ lightQueues });
      assert.equal(offsets.query("g0", "t0", 0), 200 + turn);
    }
  });

  test("takes the newer of the two tables that Apache has left, whatever the order of their files", () => {
    const write = (name: string, timestamp: number) => {
      const table = { dataVersion: { counter: 1, timestamp }, offsetTable: { "t@g": { 0: timestamp } } };
      files.replace(`/store/config/${name}.json`, new TextEncoder().encode(JSON.stringify(table)));
    };
    const names = ["consumerOffset", "lmqConsumerOffset"];
    for (const lightQueues of [true, false]) {
      for (const [newer, older] of [names, names.toReversed()]) {
        write(newer, 2000);
        write(older, 1000);
        open({ lightQueues });
        assert.equal(offsets.query("g", "t", 0), 2000);
      }
    }
  });

  test("finds the groups of a topic after any additions and removals", () => {
    const random = new SeededRandom(1);
    for (let step = 0; step < 1000; step++) {
      const [group, topic] = [`g${random.between(0, 3)}`, `t${random.between(0, 3)}`];
      const choice = random.between(0, 5);
      if (choice === 0) offsets.removeGroup(group);
      else if (choice === 1) offsets.removeTopic(topic);
      else offsets.commit(group, topic, 0, step);
      const scanned = offsets.groups().filter((name) => offsets.topicsOf(name).includes(topic));
      assert.deepEqual(offsets.groupsOf(topic).sort(), scanned.sort());
    }
  });
});
