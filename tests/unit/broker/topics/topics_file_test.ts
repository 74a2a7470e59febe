// SPDX-License-Identifier: Apache-2.0
/** A large table of topics: each change is durable when the call returns, though `topics.json` gets it later. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { Topics, type TopicsOptions } from "../../../../src/broker/topics/topics.ts";
import { Perm, topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { SlowClock } from "../../../harness/slow_clock.ts";
import { SYSTEM_TOPICS } from "../../../harness/system_topics.ts";
import { turns } from "../../../harness/until.ts";

const PATH = "/store/config/topics.json";
const JOURNAL = "/store/rmq";
/** Enough time for one disk call or one compaction. */
const FOLD_MS = 1000;

describe("a large table of topics", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let topics: Topics;

  function open(given: Partial<TopicsOptions> = {}): Topics {
    return topics = Topics.open({
      files,
      clock,
      directory: "/store/config",
      settings: () => ({ autoCreateTopic: true }),
      ...SYSTEM_TOPICS,
      maxPlainTopics: 0,
      ...given,
    });
  }

  function create(...names: string[]): void {
    for (const name of names) topics.update(topicConfig(name, { readQueueNums: 3 }));
  }

  function newDisk(): void {
    files = new MemoryFiles();
    clock = new ManualClock();
    files.makeDirectory("/store/config");
    for (const directory of ["/", "/store", "/store/config"]) files.syncDirectory(directory);
  }

  /** The names in the file that Apache reads. */
  function namesInFile(): string[] {
    if (files.stat(PATH) === undefined) return [];
    return Object.keys(JSON.parse(new TextDecoder().decode(files.read(PATH))).topicConfigTable);
  }

  const journals = () => files.list(JOURNAL).filter((name) => name.endsWith(".journal"));

  async function fold(): Promise<void> {
    clock.advance(FOLD_MS);
    await turns(30);
  }

  beforeEach(() => {
    newDisk();
    open();
  });

  afterEach(() => topics.close());

  test("is not written for each change, but a kill or a power cut loses none", async () => {
    create("a", "b");
    topics.update(topicConfig("a", { readQueueNums: 5 }));
    topics.delete("b");
    assert.ok(topics.createForSend("c", "TBW102", 4, 0));
    assert.deepEqual(namesInFile(), []);
    const { dataVersion } = topics;
    for (let seed = 0; seed < 20; seed++) {
      await topics.close().catch(() => {});
      files = seed === 0 ? files.kill() : files.crash(new SeededRandom(seed));
      open();
      assert.equal(topics.get("a")?.readQueueNums, 5);
      assert.equal(topics.has("b"), false);
      assert.equal(topics.get("c")?.readQueueNums, 4);
      assert.ok(topics.dataVersion.equals(dataVersion));
    }
  });

  test("is compacted into Apache's file shortly afterwards, once for many changes", async () => {
    create("a", "b", "c");
    topics.delete("b");
    assert.equal(journals().length, 1);
    await fold();
    assert.ok(["a", "c", "TBW102"].every((name) => namesInFile().includes(name)));
    assert.ok(!namesInFile().includes("b"));
    assert.deepEqual(journals(), []);
    const written = new TextDecoder().decode(files.read(PATH));
    create("d");
    await topics.close();
    topics = open();
    topics.delete("d");
    topics.flush();
    const again = new TextDecoder().decode(files.read(PATH));
    assert.equal(
      again.replace(/"dataVersion":\{[^}]*\}/, ""),
      written.replace(/"dataVersion":\{[^}]*\}/, ""),
    );
  });

  test("is complete after a clean stop at any time", async () => {
    for (let turnCount = 0; turnCount < 12; turnCount++) {
      create(`x${turnCount}`);
      clock.advance(FOLD_MS);
      await turns(turnCount);
      create(`y${turnCount}`);
      await topics.close();
      assert.deepEqual(journals(), []);
      assert.deepEqual(files.openPaths, []);
      assert.ok([`x${turnCount}`, `y${turnCount}`].every((name) => namesInFile().includes(name)));
      assert.deepEqual(files.list("/store/config").filter((name) => name.endsWith(".tmp")), []);
      open();
    }
  });

  test("keeps changes made during compaction in the journal", async () => {
    create("a");
    clock.advance(FOLD_MS);
    create("b");
    await turns(30);
    assert.ok(namesInFile().includes("a") && !namesInFile().includes("b"));
    assert.equal(journals().length, 1);
    files = files.kill();
    open();
    assert.ok(topics.has("a") && topics.has("b"));
    await fold();
    assert.ok(namesInFile().includes("b"));
    assert.deepEqual(journals(), []);
  });

  test("saves topics created by heartbeats soon, without losing a later admin change", async () => {
    topics.createForSendBack("%RETRY%g", { queueCount: 1, perm: Perm.READ | Perm.WRITE, soon: true });
    create("a");
    topics.update(topicConfig("a", { readQueueNums: 7 }));
    await topics.close().catch(() => {});
    files = files.crash(new SeededRandom(1));
    open();
    assert.equal(topics.get("a")?.readQueueNums, 7);
    assert.ok(topics.has("%RETRY%g"));
  });

  test("saves topics created by heartbeats during the compaction after a crash", async () => {
    for (const turnCount of [0, 1, 30]) {
      newDisk();
      open();
      create("a");
      await fold();
      create("b");
      files = files.kill();
      open();
      clock.advance(0);
      topics.createForSendBack("%RETRY%g", { queueCount: 1, perm: Perm.READ | Perm.WRITE, soon: true });
      await turns(turnCount);
      await topics.close();
      assert.ok(["a", "b", "%RETRY%g"].every((name) => namesInFile().includes(name)), `${turnCount} turns`);
      assert.deepEqual(journals(), []);
    }
  });

  test("a topic that is deleted after a crash does not come back with a power cut", () => {
    for (let seed = 0; seed < 10; seed++) {
      newDisk();
      open();
      create("a");
      files = files.kill();
      open();
      topics.delete("a");
      files = files.crash(new SeededRandom(seed));
      open();
      assert.equal(topics.has("a"), false, `seed ${seed}`);
    }
  });

  describe("loses no deletion after heartbeats create topics during compaction", () => {
    const heartbeat = (group: string) =>
      topics.createForSendBack(`%RETRY%${group}`, {
        queueCount: 1,
        perm: Perm.READ | Perm.WRITE,
        soon: true,
      });

    /** This deletion goes to the journal, which must match the written table. */
    async function deleteAndDie(name: string): Promise<void> {
      await turns(30);
      topics.delete(name);
      files = files.kill();
      open();
      assert.equal(topics.has(name), false);
    }

    test("after a crash", async () => {
      create("a");
      files = files.kill();
      open();
      clock.advance(0);
      heartbeat("new");
      await deleteAndDie("a");
    });

    test("when it had just become a large one", async () => {
      open({ maxPlainTopics: topics.table.size + 2 });
      create("a");
      heartbeat("last of a small table");
      clock.advance(0);
      heartbeat("first of a large one");
      heartbeat("second");
      await deleteAndDie("a");
    });
  });

  test("a death at any call of the disk loses nothing that was done, and brings back nothing that was deleted", async () => {
    let deaths = 0;
    for (let at = 0;; at++) {
      newDisk();
      const done = new Map<string, number>();
      const doubtful = new Map<string, number | undefined>();
      files.dieAt(at);
      const attempt = (name: string, queues: number | undefined) => {
        doubtful.clear();
        doubtful.set(name, queues);
        if (queues === undefined) topics.delete(name);
        else topics.update(topicConfig(name, { readQueueNums: queues }));
        if (queues === undefined) done.delete(name);
        else done.set(name, queues);
        doubtful.clear();
      };
      try {
        open();
        for (let n = 0; n < 4; n++) attempt(`t${n}`, 1);
        attempt("t1", undefined);
        attempt("t0", 2);
        await fold();
        for (let n = 4; n < 7; n++) attempt(`t${n}`, 1);
        clock.advance(FOLD_MS);
        attempt("t2", 3);
        await turns(30);
        attempt("t3", undefined);
        // Disk calls of a dead process never finish.
        await Promise.race([topics.close(), turns(100)]);
      } catch (error) {
        if (!files.isDead) throw error;
      }
      const isDead = files.isDead;
      files = at % 2 === 0 || !isDead ? files.kill() : files.crash(new SeededRandom(at));
      open();
      for (const n of [0, 1, 2, 3, 4, 5, 6]) {
        const name = `t${n}`;
        const found = topics.get(name)?.readQueueNums;
        const wanted = [done.get(name)];
        if (doubtful.has(name)) wanted.push(doubtful.get(name));
        assert.ok(wanted.includes(found), `call ${at}: ${name} has ${found} queues, not ${wanted}`);
      }
      const names = [...topics.table.keys()];
      await topics.close();
      if (done.size > 0) assert.deepEqual(namesInFile().sort(), names.sort());
      if (!isDead) break;
      deaths++;
    }
    assert.ok(deaths > 30, `${deaths} deaths`);
  });

  test("after a crash and another broker's changes, only topics that it lacks are added", async () => {
    create("a", "b");
    await fold();
    create("c", "d");
    topics.update(topicConfig("a", { readQueueNums: 9 }));
    topics.delete("d");
    files = files.kill();
    const table = JSON.parse(new TextDecoder().decode(files.read(PATH)));
    delete table.topicConfigTable.b;
    table.dataVersion = { counter: table.dataVersion.counter + 1, stateVersion: 0, timestamp: 1 };
    files.replace(PATH, new TextEncoder().encode(JSON.stringify(table)));
    const notes = await logged(() => Promise.resolve(void open()));
    assert.match(notes.join(), /changed externally after a crash.*added from the journal: c$/);
    assert.deepEqual([topics.get("a")?.readQueueNums, topics.has("b"), topics.has("d")], [3, false, false]);
    assert.ok(topics.has("c"));
  });

  test("is written in full if the journal fails, and is unchanged if both fail", async () => {
    create("a");
    for (const operation of ["write", "sync"] as const) {
      const fault = files.fail({ operation, code: "EIO", path: /journal/, times: 1 });
      create(`despite ${operation}`);
      assert.equal(fault.hits, 1);
      assert.ok(namesInFile().includes(`despite ${operation}`));
      const both = [
        files.fail({ operation, code: "ENOSPC", path: /journal/, times: 1 }),
        files.fail({ operation: "create", code: "ENOSPC", path: /topics.json/, times: 2 }),
      ];
      assert.throws(() => create("refused"), ResponseError);
      assert.throws(() => create("refused"), ResponseError);
      assert.equal(topics.has("refused"), false);
      for (const each of both) each.remove();
      create(`after ${operation}`);
    }
    files = files.kill();
    open();
    assert.ok(["a", "despite write", "after write", "after sync"].every((name) => topics.has(name)));
    assert.equal(topics.has("refused"), false);
  });

  test("keeps its journal and retries after a failed compaction", async () => {
    create("a");
    const fault = files.fail({ operation: "create", code: "ENOSPC", path: /topics.json/, times: 1 });
    const notes = await logged(fold);
    assert.match(notes.join(), /can't be written, will retry/);
    assert.equal(fault.hits, 1);
    assert.equal(journals().length, 1);
    clock.advance(5000);
    await turns(30);
    assert.ok(namesInFile().includes("a"));
    assert.deepEqual(journals(), []);
  });

  test("grows without being written for each topic, and is never encoded as a whole in one turn", async () => {
    clock = new SlowClock();
    open();
    let pieces = 0;
    for (let n = 0; n < 2000; n++) create(`t${n}`);
    const { changeCount } = files;
    clock.advance(FOLD_MS * 100);
    while (journals().length > 0) {
      const before = files.changeCount;
      await turns(1);
      pieces++;
      assert.ok(files.changeCount - before < 10);
    }
    assert.ok(pieces > 10, `${pieces} pieces`);
    assert.ok(files.changeCount - changeCount < 50);
    assert.equal(namesInFile().length, topics.table.size);
  });

  test("a small table is written on every change", () => {
    open({ maxPlainTopics: 200 });
    create("a");
    assert.ok(namesInFile().includes("a"));
    assert.deepEqual(journals(), []);
  });
});
