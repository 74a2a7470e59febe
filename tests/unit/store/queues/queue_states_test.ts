// SPDX-License-Identifier: Apache-2.0
/** After a clean shutdown, queues are opened and checked on first use. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { StoreCorruptError } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";
import { copyOf } from "../parts.ts";

const STATES = "/store/rmq/queues.json";
const NOTE = "/store/rmq/rebuilding.json";
const QUEUES = "/store/consumequeue";
const FIRST = "0".repeat(20);
const TOPICS = ["A", "B", "%RETRY%g"];
/** One file of a queue holds fifty. */
const COUNT = 70;

describe("queues after a clean stop", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let store: MessageStore | undefined;

  async function open(given: Partial<StoreOptions> = {}): Promise<void> {
    store = await openStore("/store", { files, clock, queueKinds: () => () => false, ...given });
  }

  async function stop(): Promise<void> {
    await store?.close();
    store = undefined;
  }

  async function append(from: number, count: number, topics = TOPICS): Promise<void> {
    for (let n = from; n < from + count; n++) {
      for (const topic of topics) {
        for (const queueId of [0, 1]) {
          const { queueOffset } = store!.append(draft(topic, bodyOf(topic, queueId, n), { queueId }));
          assert.equal(queueOffset, n, `${topic} ${queueId}`);
        }
      }
      clock.advance(1);
    }
    await visible(store!);
  }

  async function checkAll(count: number, topics = TOPICS): Promise<void> {
    for (const topic of topics) {
      for (const queueId of [0, 1]) {
        const wanted = Array.from({ length: count }, (_, n) => bodyOf(topic, queueId, n));
        assert.equal(store!.maxOffset(topic, queueId), count);
        assert.deepEqual(await bodiesOf(store!, topic, queueId), wanted, `${topic} ${queueId}`);
      }
    }
  }

  /** Whether a start looks at the files of queues. */
  async function looksAtStart(): Promise<boolean> {
    const fault = files.fail({ operation: "open", code: "EIO", path: /consumequeue/ });
    const opened = await openStore("/store", { files, clock }).catch(() => undefined);
    fault.remove();
    await opened?.close();
    return fault.hits > 0;
  }

  beforeEach(async () => {
    clock = new ManualClock();
    files = new MemoryFiles({ nowMs: () => clock.nowMs() });
    await open();
    await append(0, COUNT);
    await stop();
  });

  afterEach(stop);

  test("are not opened at startup, but their bounds are known", async () => {
    assert.equal(await looksAtStart(), false);
    const fault = files.fail({ operation: "open", code: "EIO", path: /consumequeue/, times: 1000 });
    await open();
    for (const topic of TOPICS) {
      assert.deepEqual(store!.queueIdsOf(topic).sort(), [0, 1]);
      assert.deepEqual([store!.minOffset(topic, 1), store!.maxOffset(topic, 1)], [0, COUNT]);
    }
    assert.deepEqual(store!.topics().sort(), [...TOPICS].sort());
    assert.equal(store!.maxOffset("A", 2), 0);
    assert.equal(store!.maxOffset("C", 0), 0);
    assert.equal(fault.hits, 0);
    fault.remove();
    await checkAll(COUNT);
  });

  test("continue where they ended, through stops and kills, whichever of them were used", async () => {
    let count = COUNT;
    for (const [topics, isKilled] of [[["A"], false], [["B"], true], [TOPICS, false], [[], false]] as const) {
      await open();
      const before = new Map(TOPICS.map((topic) => [topic, store!.maxOffset(topic, 0)]));
      for (const topic of topics) await append(before.get(topic)!, 7, [topic]);
      count += topics.length * 7;
      if (isKilled) {
        files = files.kill();
        await open();
      }
      await stop();
    }
    await open();
    for (const topic of ["A", "B"]) await checkAll(COUNT + 14, [topic]);
    await checkAll(COUNT + 7, ["%RETRY%g"]);
    assert.equal(count, COUNT + 35);
  });

  const changes: [string, () => void][] = [
    ["an entry is lost", () => files.damage(file("A", 0, 50), (COUNT - 51) * 20, new Uint8Array(20))],
    ["a file is lost", () => files.remove(file("A", 0, 50))],
    ["the files are lost", () => [0, 50].forEach((start) => files.remove(file("A", 0, start)))],
    ["a file is empty", () => truncate(file("A", 0, 50), 0)],
    ["a file is cut short", () => truncate(file("A", 0, 50), 100)],
    [
      "the last entry is another one",
      () => files.damage(file("A", 0, 50), (COUNT - 51) * 20, files.read(file("A", 0, 0)).subarray(0, 20)),
    ],
    [
      "there are more entries",
      () => files.damage(file("A", 0, 50), (COUNT - 50) * 20, files.read(file("A", 0, 0)).subarray(0, 20)),
    ],
    [
      "another queue's files are in its place",
      () => files.damage(file("A", 0, 50), 0, files.read(file("B", 1, 50))),
    ],
    ["there is a foreign file", () => files.create(`${QUEUES}/A/0/${"1".padStart(20, "0")}`, 5).close()],
    ["a file is too long", () => truncate(file("A", 0, 0), 1001)],
    ["two topics have an older state", () => {
      for (const topic of ["A", "B"]) {
        files.damage(file(topic, 0, 50), 0, new Uint8Array(1000));
        files.damage(file(topic, 1, 50), 0, new Uint8Array(1000));
      }
    }],
  ];
  for (const [what, change] of changes) {
    test(`${what}: it is detected on first use, logged and rebuilt`, async () => {
      change();
      await open();
      const notes = await logged(() => append(COUNT, 1, ["A"]), "error");
      assert.match(notes.join("\n"), /consumequeue\/A\/[01] changed since the clean shutdown/);
      await checkAll(COUNT + 1, ["A"]);
      await checkAll(COUNT, ["B", "%RETRY%g"]);
      await stop();
      assert.equal(await looksAtStart(), false);
      await open();
      await checkAll(COUNT + 1, ["A"]);
    });

    test(`${what}: it is detected in the background`, async () => {
      change();
      await open();
      const notes = await logged(() => Promise.resolve(clock.advance(1000)), "error");
      assert.match(notes.join("\n"), /changed since the clean shutdown/);
      files = files.kill();
      await open();
      await checkAll(COUNT);
    });
  }

  /** A store whose checkpoint tells which files of the log are durable, and that has lost the files of a queue. */
  async function openWithLoss(): Promise<void> {
    files = new MemoryFiles({ nowMs: () => clock.nowMs() });
    await open();
    for (let n = 0; n < COUNT; n += 10) {
      await append(n, 10);
      clock.advance(5000);
    }
    await stop();
    for (const name of files.list(`${QUEUES}/A/0`)) files.remove(`${QUEUES}/A/0/${name}`);
    await open();
  }

  test("are rebuilt by the next start after a crash at any step of a rebuild", async () => {
    let isDead = true;
    for (let change = 0; isDead; change++) {
      await openWithLoss();
      files.dieAt(files.changeCount + change);
      await logged(() => Promise.resolve(clock.advance(11)), "error");
      isDead = files.isDead;
      await store!.close().catch(() => {});
      files = files.kill();
      await open();
      await checkAll(COUNT);
      await stop();
    }
  });

  /** The last messages are of another topic, so recovery replays nothing for the lost queue. */
  async function openWithOldLoss(lose: () => void): Promise<void> {
    files = new MemoryFiles({ nowMs: () => clock.nowMs() });
    await open();
    await append(0, COUNT, ["A"]);
    for (let n = 0; n < 4 * COUNT; n += 10) {
      clock.advance(5000);
      await append(n, 10, ["B"]);
    }
    await stop();
    lose();
    files.syncDirectory(`${QUEUES}/A/0`); // no power cut brings back a part of it
    await open();
  }

  const losses: [string, () => void][] = [
    ["its files", () => [0, 50].forEach((start) => files.remove(file("A", 0, start)))],
    ["its last file", () => files.remove(file("A", 0, 50))],
    ["its end", () => files.damage(file("A", 0, 50), (COUNT - 55) * 20, new Uint8Array(100).fill(7))],
  ];
  for (const [what, lose] of losses) {
    test(`one that has lost ${what}, and is in no late record, is whole wherever the process dies that makes it again`, async () => {
      let deaths = 0;
      for (let isDead = true; isDead; deaths++) {
        await openWithOldLoss(lose);
        files.dieAt(files.changeCount + deaths);
        await logged(() => Promise.resolve(clock.advance(11)), "error");
        isDead = files.isDead;
        await store!.close().catch(() => {});
        files = isDead && deaths % 2 === 1 ? files.crash(new SeededRandom(deaths)) : files.kill();
        await open();
        await checkAll(COUNT, ["A"]);
        await checkAll(4 * COUNT, ["B"]);
        await stop();
        assert.equal(await looksAtStart(), false, "nothing is left to be done");
      }
      assert.ok(deaths > 5);
    });
  }

  test("resume an interrupted rebuild even without their saved states", async () => {
    let noted = 0;
    for (let change = 0, isDead = true; isDead; change++) {
      await openWithOldLoss(losses[0][1]);
      files.dieAt(files.changeCount + change);
      await logged(() => Promise.resolve(clock.advance(11)), "error");
      isDead = files.isDead;
      await store!.close().catch(() => {});
      files = files.kill();
      if (files.stat(NOTE) === undefined) continue;
      files.remove(STATES);
      // A damaged note causes all queues to be rebuilt.
      if (noted++ % 2 === 1) files.damage(NOTE, 0, Uint8Array.of(0x21));
      await open();
      assert.equal(files.stat(NOTE), undefined);
      await checkAll(COUNT, ["A"]);
      await checkAll(4 * COUNT, ["B"]);
      await stop();
    }
    assert.ok(noted > 3);
  });

  test("retry a failed rebuild at the next start, unless their topic is deleted", async () => {
    for (const isDeleted of [false, true]) {
      await openWithOldLoss(losses[0][1]);
      const fault = files.fail({ operation: "create", code: "ENOSPC", path: /queue\/A\/0/, times: 1000 });
      await logged(() => Promise.resolve(clock.advance(1000)), "error");
      assert.ok(fault.hits > 0);
      assert.notEqual(files.stat(NOTE), undefined);
      fault.remove();
      if (isDeleted) store!.deleteTopic("A");
      assert.equal(files.stat(NOTE) === undefined, isDeleted);
      await stop();
      await open();
      if (isDeleted) assert.deepEqual(store!.queueIdsOf("A"), []);
      else await checkAll(COUNT, ["A"]);
      assert.equal(files.stat(NOTE), undefined);
      await stop();
    }
  });

  test("are rebuilt if they were lost and the process dies before checking them", async () => {
    await openWithOldLoss(losses[0][1]);
    await append(4 * COUNT, 1, ["B"]);
    files = files.kill();
    const warnings = await logged(() => open());
    assert.match(warnings.join("\n"), /entries are missing in "?A"?, queue 0/);
    await checkAll(COUNT, ["A"]);
    store!.deleteTopic("A");
    await stop();
    await open();
    files = files.kill();
    await open();
    assert.deepEqual(store!.queueIdsOf("A"), []);
  });

  test("that were rebuilt are whole after a power cut, whatever is lost by it", async () => {
    for (let seed = 0; seed < 10; seed++) {
      await openWithLoss();
      await logged(() => Promise.resolve(clock.advance(1000)), "error");
      files = files.crash(new SeededRandom(seed));
      await open();
      await checkAll(COUNT);
      await stop();
    }
  });

  test("that can't be opened are rejected by name, while other queues work", async () => {
    await open();
    const fault = files.fail({ operation: "open", code: "EIO", path: /queue\/A\/0/, times: 1000 });
    const notes = await logged(() => Promise.resolve(clock.advance(1000)), "error");
    assert.match(notes.join("\n"), /A, queue 0, can't be opened: .*EIO.*consumequeue\/A\/0/);
    assert.throws(() => store!.append(draft("A", "next")), /EIO.*consumequeue\/A\/0/);
    assert.throws(() => store!.getMessages("A", 0, 0, { maxCount: 1 }), /EIO/);
    await append(COUNT, 1, ["B"]);
    await checkAll(COUNT + 1, ["B"]);
    fault.remove();
    await checkAll(COUNT, ["A"]);
    await append(COUNT, 1, ["A"]);
    await stop();
    await open();
    await checkAll(COUNT + 1, ["A", "B"]);
  });

  test("that are unreadable during their check are rejected, never restarted", async () => {
    files.damage(file("A", 0, 50), (COUNT - 51) * 20, new Uint8Array(20));
    await open();
    files.fail({ operation: "read", code: "EIO", path: /queue\/A\/0/, skip: 1 });
    await logged(() => assert.throws(() => store!.append(draft("A", "next"))), "error");
    await append(COUNT, 1, ["A"]);
    await checkAll(COUNT + 1, ["A"]);
    await stop();
    await open();
    await checkAll(COUNT + 1, ["A"]);
  });

  test("are all checked if another program has used the store", async () => {
    const signs: [string, () => void][] = [
      ["a topic that is gone", () => {
        for (const queueId of [0, 1]) {
          for (const start of [0, 50]) files.remove(file("B", queueId, start));
          files.removeDirectory(`${QUEUES}/B/${queueId}`);
        }
        files.removeDirectory(`${QUEUES}/B`);
      }],
      ["a topic that is new", () => files.makeDirectory(`${QUEUES}/C`)],
      ["a checkpoint that was written", () => {
        files.setModified("/store/checkpoint", files.stat("/store/checkpoint")!.modifiedMs + 1000);
      }],
      ["no states", () => files.remove(STATES)],
      ["damaged states", () => files.damage(STATES, 10, Uint8Array.of(0x39))],
      ["an unclean stop", () => files.create("/store/abort", 1).close()],
    ];
    for (const [what, sign] of signs) {
      const before = copyOf(files);
      sign();
      assert.equal(await looksAtStart(), true, what);
      files = before;
      assert.equal(await looksAtStart(), false, what);
    }
  });

  test("with files of another size are rejected, as ever", async () => {
    await assert.rejects(open({ consumeQueueFileBytes: 20 * 40 }), StoreCorruptError);
  });

  test("are deleted with their topic, which restarts at 0 when recreated", async () => {
    await open();
    store!.deleteTopic("A");
    assert.deepEqual(files.list(`${QUEUES}/A`), []);
    assert.deepEqual(store!.queueIdsOf("A"), []);
    await append(0, 3, ["A"]);
    await stop();
    await open();
    await checkAll(3, ["A"]);
    await checkAll(COUNT, ["B"]);
  });

  test("follow the log's start when its files expire", async () => {
    await expire();
    await stop();
    assert.equal(await looksAtStart(), false);
    await open();
    const minOffset = store!.minOffset("B", 0);
    assert.ok(minOffset > 0);
    const [first] = await bodiesOf(store!, "B");
    assert.equal(first, bodyOf("B", 0, minOffset));
  });

  test("keep their offsets where log and files have lost all of their messages", async () => {
    await open();
    await append(COUNT, 200, ["B"]);
    await stop();
    await expire();
    await stop();
    for (const name of files.list(`${QUEUES}/A/0`)) files.remove(`${QUEUES}/A/0/${name}`);
    await open();
    assert.equal(store!.append(draft("A", "next")).queueOffset, COUNT);
    await visible(store!);
    assert.deepEqual([store!.minOffset("A", 0), store!.maxOffset("A", 0)], [COUNT, COUNT + 1]);
    assert.deepEqual(await bodiesOf(store!, "A"), ["next"]);
  });

  test("are synced by one call on close if there are hundreds", async () => {
    const manyIds = Array.from({ length: 300 }, (_, queueId) => queueId);
    await open();
    for (const queueId of manyIds) store!.append(draft("M", `m${queueId}`, { queueId }));
    await visible(store!);
    const before = files.changeCount;
    await stop();
    assert.ok(
      files.changeCount - before < 4 * manyIds.length,
      "directory, file and entry of each, and little more",
    );
    files = files.crash(new SeededRandom(1));
    await open();
    for (const queueId of manyIds) assert.deepEqual(await bodiesOf(store!, "M", queueId), [`m${queueId}`]);
    for (const queueId of manyIds) store!.append(draft("M", "more", { queueId }));
    await visible(store!);
    files.fail({ operation: "sync", code: "EIO", path: /consumequeue$/ });
    await logged(stop);
    assert.ok(files.stat("/store/abort") !== undefined, "a stop after a sync that failed is no clean one");
    files = files.crash(new SeededRandom(2));
    await open();
    for (const queueId of manyIds) assert.equal((await bodiesOf(store!, "M", queueId))[0], `m${queueId}`);
  });

  /** Deletes all files of the log but the last one. */
  async function expire(): Promise<void> {
    await open({ deleteAtHours: Array.from({ length: 24 }, (_, hour) => hour), fileReservedHours: -1 });
    for (let rounds = 0; rounds < 200; rounds++) {
      clock.advance(1000);
      await turns(2);
    }
    assert.ok(store!.minPhysicalOffset > 0, "no file has expired");
  }

  function file(topic: string, queueId: number, start: number): string {
    return `${QUEUES}/${topic}/${queueId}/${start === 0 ? FIRST : String(start * 20).padStart(20, "0")}`;
  }

  function truncate(path: string, sizeBytes: number): void {
    const opened = files.open(path);
    opened.truncate(sizeBytes);
    opened.close();
  }
});

function bodyOf(topic: string, queueId: number, n: number): string {
  return `${topic} ${queueId} ${n}`.padEnd(60);
}
