// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { afterEach, beforeEach, describe, test } from "node:test";
import { readLong } from "../../../../src/protocol/message/record.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import {
  type DurableMark,
  DurableMarkFile,
  durableRecordOf,
  readDurableMarks,
} from "../../../../src/store/checkpoint/durable_mark.ts";
import type { MessageDraft } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";
import { logBytes } from "../../broker/replication/log_shipping/parts.ts";
import { copyOf } from "../parts.ts";

const PATH = "/store/rmq/settled";
const LOG_BYTES = 64 * 1024;
const LOG_FILE = `/store/commitlog/${"0".repeat(20)}`;
const QUEUE_FILE = `/store/consumequeue/T/0/${"0".repeat(20)}`;
const THOROUGH_MS = 1000;

describe("after a crash", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let store: MessageStore | undefined;

  async function open(given: Partial<StoreOptions> = {}): Promise<MessageStore> {
    return store = await openStore("/store", {
      files,
      clock,
      commitLogFileBytes: LOG_BYTES,
      consumeQueueFlushIntervalMs: 100,
      consumeQueueFlushThoroughIntervalMs: THOROUGH_MS,
      ...given,
    });
  }

  async function append(from: number, count: number): Promise<void> {
    for (let n = from; n < from + count; n++) store!.append(draft("T", `m${n}`.padEnd(200)));
    await visible(store!);
  }

  /** Syncs everything and writes the checkpoint. */
  async function settle(): Promise<void> {
    const end = store!.maxPhysicalOffset;
    // A checkpoint written only for the index does not advance the log's end.
    const settledEnd = () => readLong(Buffer.from(files.read("/store/checkpoint")), 32);
    await passUntil(() => settledEnd() === end);
  }

  async function passUntil(condition: () => boolean): Promise<void> {
    for (let round = 0; !condition(); round++) {
      assert.ok(round < 1000, `never so: ${condition}`);
      clock.advance(100);
      await new Promise<void>((resolve) => setTimeout(resolve));
    }
  }

  /** Stores messages that are far from where any scan begins. */
  async function bury(messages: readonly MessageDraft[]): Promise<void> {
    for (const message of messages) store!.append(message);
    await visible(store!);
    const end = store!.maxPhysicalOffset + 2 * LOG_BYTES;
    clock.advance(10_000);
    while (store!.maxPhysicalOffset < end) await append(0, 50);
    clock.advance(10_000);
    await append(0, 10);
    await settle();
  }

  /** The files as a killed process leaves them; the old store no longer affects the clock. */
  function killed(): MemoryFiles {
    clock = new ManualClock(clock.nowMs());
    store = undefined;
    return files = files.kill();
  }

  /** The range of the log scanned on opening, and the logged lines. */
  async function opened(given: Partial<StoreOptions> = {}): Promise<{ bytes: number; notes: string[] }> {
    const notes = await logged(async () => {
      await open(given);
    }, "info");
    const [, bytes] = /unclean stop: ([0-9]+) bytes checked/.exec(notes.join("\n")) ?? [];
    return { bytes: Number(bytes), notes };
  }

  beforeEach(async () => {
    files = new MemoryFiles();
    clock = new ManualClock(1_700_000_000_000);
    await open();
    await append(0, 50);
    await settle();
  });

  afterEach(() => store?.close());

  test("only what came after the checkpoint is walked", async () => {
    const settledEnd = store!.maxPhysicalOffset;
    await append(50, 3);
    const end = store!.maxPhysicalOffset;
    killed();
    const { bytes } = await opened();
    assert.equal(bytes, end - settledEnd);
    assert.equal((await bodiesOf(store!, "T")).length, 53);
    assert.equal(store!.append(draft("T", "next")).queueOffset, 53);
  });

  test("messages before it are found by key", async () => {
    store!.append(draft("T", "with a key", { keys: "K1" }));
    await append(50, 3);
    clock.advance(1);
    await settle();
    store!.append(draft("T", "with another", { keys: "K2" }));
    await visible(store!);
    killed();
    const { bytes } = await opened();
    assert.ok(bytes < 500, String(bytes));
    for (const key of ["K1", "K2"]) {
      assert.equal(store!.queryByKey("T", key, 10, 0, Infinity).records.length, 1);
    }
  });

  test("the mark is used if a clock set back gave all messages one store time", async () => {
    clock.setBack(3_600_000);
    for (const from of [50, 60]) {
      for (let round = 0; round < 3; round++) {
        await append(from + round, 1);
        await settle();
      }
      const settledEnd = store!.maxPhysicalOffset;
      await append(from + 3, 1);
      const end = store!.maxPhysicalOffset;
      killed();
      assert.equal((await opened()).bytes, end - settledEnd);
      await settle();
    }
  });

  test("without new messages nothing is scanned, and store times continue", async () => {
    killed();
    const { bytes } = await opened();
    assert.equal(bytes, 0);
    assert.equal((await bodiesOf(store!, "T")).length, 50);
  });

  test("a power cut at any time loses nothing before the mark", async () => {
    const places: number[] = [];
    for (let seed = 0; seed < 50; seed++) {
      await append(50 + seed, 1);
      if (seed % 7 === 0) void settle().catch(() => {});
      clock = new ManualClock(clock.nowMs());
      files = files.crash(new SeededRandom(seed));
      const { bytes } = await opened();
      places.push(bytes);
      assert.ok((await bodiesOf(store!, "T")).length >= 50);
    }
    assert.ok(places.every((bytes) => bytes < LOG_BYTES / 4), String(places));
  });

  test("a start keeps marks that match, and erases those that it can't trust or has outdated", async () => {
    const left = killed();
    const text = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));
    const cases: [what: string, differ: () => void, isKept: boolean][] = [
      ["nothing", () => {}, true],
      ["a queue that the replay completes", () => files.remove(QUEUE_FILE), true],
      ["another checkpoint", () => files.damage("/store/checkpoint", 3, Uint8Array.of(0)), false],
      ["an interrupted rebuild", () => {
        files.replace("/store/rmq/rebuilding.json", text([{ topic: "T", queueId: 0, isBatched: false }]));
      }, false],
      ["a clean stop of another broker", () => {
        for (const name of ["abort", "rmq/in_use"]) files.remove(`/store/${name}`);
      }, false],
    ];
    for (const [what, differ, isKept] of cases) {
      files = copyOf(left);
      differ();
      await opened();
      assert.equal(readDurableMarks(files, PATH).length > 0, isKept, what);
      assert.equal((await bodiesOf(store!, "T")).length, 50, what);
      await store!.close();
    }
  });

  test("any difference makes the start scan more", async () => {
    const settledEnd = store!.maxPhysicalOffset;
    await append(50, 3);
    const left = killed();
    const differences: [string, () => void][] = [
      ["no place", () => files.remove(PATH)],
      ["no file", () => (files.remove(PATH), files.makeDirectory(PATH))],
      ["a place of which bits have changed", () => {
        const bytes = files.read(PATH);
        for (const at of [20, 4096 + 20]) files.damage(PATH, at, Uint8Array.of(bytes[at] ^ 1));
      }],
      ["a checkpoint that something else has written", () => {
        const [last] = files.read("/store/checkpoint").subarray(7);
        files.damage("/store/checkpoint", 7, Uint8Array.of(last ^ 1));
      }],
      ["a queue that lacks an entry", () => files.damage(QUEUE_FILE, 49 * 20, new Uint8Array(20))],
      ["a queue that is gone", () => files.remove(QUEUE_FILE)],
      ["an index that is gone", () => {
        for (const name of files.list("/store/index")) files.remove(`/store/index/${name}`);
      }],
    ];
    for (const [what, differ] of differences) {
      files = copyOf(left);
      differ();
      const { bytes } = await opened();
      assert.ok(bytes >= settledEnd, `${what}: ${bytes} bytes walked`);
      assert.equal((await bodiesOf(store!, "T")).length, 53, what);
      await store!.close();
      store = undefined;
    }
  });

  describe("damaged durable entries at the end of a queue", () => {
    const OLD_FILE = `/store/consumequeue/Old/0/${"0".repeat(20)}`;
    const COUNT = 9;
    const bodies = Array.from({ length: COUNT }, (_, n) => `old ${n}`);

    const damages: [string, () => void][] = [
      ["lost", () => files.damage(OLD_FILE, (COUNT - 4) * 20, new Uint8Array(4 * 20))],
      ["garbage", () => files.damage(OLD_FILE, (COUNT - 4) * 20, new Uint8Array(4 * 20).fill(0x5a))],
      ["all lost", () => files.damage(OLD_FILE, 0, new Uint8Array(COUNT * 20))],
      ["without their file", () => files.remove(OLD_FILE)],
      ["of another queue", () => files.damage(OLD_FILE, 5 * 20, files.read(QUEUE_FILE).subarray(0, 12 * 20))],
    ];
    for (const [what, damage] of damages) {
      test(`${what}: they are detected and rebuilt from the log`, async () => {
        await bury(bodies.map((body) => draft("Old", body)));
        killed();
        damage();
        await opened({ queueKinds: () => () => false });
        assert.deepEqual(await bodiesOf(store!, "Old"), bodies);
        assert.equal(store!.append(draft("Old", "next")).queueOffset, COUNT);
      });
    }
  });

  test("unrecoverable entries are searched for only once", async () => {
    await bury([draft("Old", "expired since")]);
    killed();
    files.remove(LOG_FILE);
    files.remove(`/store/consumequeue/Old/0/${"0".repeat(20)}`);
    assert.match((await opened()).notes.join("\n"), /that were durable/);
    killed();
    assert.doesNotMatch((await opened()).notes.join("\n"), /that were durable/);
  });

  test("a light queue that lost its file is rebuilt, although it has no topic", async () => {
    const light = "%LMQ%light";
    await store!.close();
    await open({ multiDispatch: true });
    const message = draft("Old", "also light", { propertyMap: new Map([["INNER_MULTI_DISPATCH", light]]) });
    await bury([message]);
    killed();
    files.remove(`/store/consumequeue/${light}/0/${"0".repeat(20)}`);
    await opened({ multiDispatch: true, queueKinds: () => (topic) => topic === light ? undefined : false });
    assert.deepEqual(await bodiesOf(store!, light), ["also light"]);
  });

  test("a topic that was deleted before it does not look like damage", async () => {
    for (const isFlushUnderWay of [false, true]) {
      await bury([draft("Old", "to be deleted")]);
      if (isFlushUnderWay) {
        store!.append(draft("T", "makes a flush necessary"));
        await visible(store!);
        const syncs = files.holdSyncs();
        clock.advance(THOROUGH_MS);
        await until(() => syncs.waitingCount > 0);
        store!.deleteTopic("Old");
        syncs.release();
        await settle();
      } else {
        store!.deleteTopic("Old");
      }
      killed();
      const { notes } = await opened();
      assert.doesNotMatch(notes.join("\n"), /that were durable/);
      assert.equal(store!.maxOffset("Old", 0), 0);
    }
  });

  test("a mark without a checkpoint is not mistaken for a later one", async () => {
    store!.append(draft("Old", "to be deleted"));
    await append(50, 1);
    await settle();
    store!.deleteTopic("Old");
    clock.advance(1);
    await append(51, 1);
    await store!.flush();
    // The first time it is written for the index alone.
    files.fail({ operation: "write", code: "EIO", path: /checkpoint/, skip: 1, times: Infinity });
    await passUntil(() => readDurableMarks(files, PATH).length > 0);
    killed();
    await opened();
    // Without a new message, the next mark names the same message.
    await store!.close();
    await open();
    await append(52, 1);
    killed();
    assert.doesNotMatch((await opened()).notes.join("\n"), /that were durable/);
  });

  for (const deletedBefore of [0, 1001]) {
    test(`a topic that was made again does not get the messages of its former life back, after ${deletedBefore} others`, async () => {
      await bury([draft("Old", "of its first life")]);
      await store!.close();
      await open();
      const left = files.read("/store/rmq/queues.json");
      for (let n = 0; n < deletedBefore; n++) store!.deleteTopic(`Other${n}`);
      store!.deleteTopic("Old");
      assert.deepEqual(
        files.read("/store/rmq/queues.json"),
        left,
        "all queues were written down for one topic",
      );
      await append(0, 1);
      await settle();
      // From now on there is no durable mark.
      store!.deleteTopic("Another");
      killed();
      await opened({ queueKinds: () => () => false });
      assert.equal(store!.maxOffset("Old", 0), 0);
      assert.equal(store!.append(draft("Old", "of its second life")).queueOffset, 0);
    });
  }

  test("a topic that another broker has deleted does not look like damage", async () => {
    await bury([draft("Old", "to be deleted")]);
    await store!.close();
    files.remove(`/store/consumequeue/Old/0/${"0".repeat(20)}`);
    for (const directory of ["Old/0", "Old"]) files.removeDirectory(`/store/consumequeue/${directory}`);
    await open();
    killed();
    const { notes } = await opened();
    assert.doesNotMatch(notes.join("\n"), /that were durable/);
  });

  test("a topic that was recreated on its master does not look like damage on a slave", async () => {
    const master = store!;
    await bury(["one", "two", "three"].map((body) => draft("Old", body)));
    const settledEnd = master.maxPhysicalOffset;
    master.deleteTopic("Old");
    master.append(draft("Old", "of its second life"));
    await visible(master);
    const masterEnd = master.maxPhysicalOffset;
    clock = new ManualClock(clock.nowMs());
    files = new MemoryFiles();
    const slave = await open();
    slave.becomeCopy();
    await copyLog(master, slave, settledEnd);
    await settle();
    const settled = copyOf(files);
    await copyLog(master, slave, masterEnd);
    killed();
    // as after a crash between the log and its queues
    const lastFile = `/store/commitlog/${files.list("/store/commitlog").sort().at(-1)}`;
    settled.damage(lastFile, 0, files.read(lastFile));
    for (const left of [files, settled]) {
      files = left;
      for (let start = 0; start < 2; start++) {
        const { notes } = await opened();
        assert.doesNotMatch(notes.join("\n"), /that were durable/);
        assert.deepEqual(await bodiesOf(store!, "Old"), ["of its second life"]);
        killed();
      }
    }
    await master.close();
  });

  test("a slave's queue that starts after the mark does not look like damage", async () => {
    const master = store!;
    await bury(["one", "two", "three"].map((body) => draft("Old", body)));
    const settledEnd = master.maxPhysicalOffset;
    master.append(draft("Old", "four"));
    await visible(master);
    clock = new ManualClock(clock.nowMs());
    files = new MemoryFiles();
    const slave = await open();
    slave.becomeCopy();
    await copyLog(master, slave, settledEnd, LOG_BYTES);
    await settle();
    await copyLog(master, slave, master.maxPhysicalOffset);
    clock.advance(100);
    const queueFile = `/store/consumequeue/Old/0/${"0".repeat(20)}`;
    await until(() => files.stat(queueFile) !== undefined && files.read(queueFile).some((byte) => byte > 0));
    killed();
    const { notes } = await opened();
    assert.doesNotMatch(notes.join("\n"), /that were durable/);
    assert.deepEqual(await bodiesOf(store!, "Old"), ["four"]);
    await master.close();
  });

  test("a damaged message at the mark is reported, and ends the log", async () => {
    await append(50, 3);
    killed();
    const [place] = readDurableMarks(files, PATH);
    files.damage(LOG_FILE, place.lastRecordOffset + 100, Uint8Array.of(0xff));
    const { notes } = await opened();
    assert.match(
      notes.join("\n"),
      /the log ends at offset [0-9]+; messages stored up to .* had been flushed and are lost/,
    );
    assert.equal((await bodiesOf(store!, "T")).length, 49);
  });

  test("the log is never truncated if flushed messages with the same time follow the damage", async () => {
    clock.setBack(3_600_000);
    await append(50, 1);
    await settle();
    await append(51, 2);
    killed();
    const lastRecordOffset = Math.max(...readDurableMarks(files, PATH).map((it) => it.lastRecordOffset));
    files.damage(LOG_FILE, lastRecordOffset + 100, Uint8Array.of(0xff));
    for (let start = 0; start < 3; start++) {
      await assert.rejects(open(), /messages that had been flushed follow/);
      killed();
    }
  });

  test("progress is logged if recovery takes over a second", async () => {
    killed();
    files.remove(PATH);
    class Slow extends ManualClock {
      override monotonicMs(): number {
        this.advance(1100);
        return super.monotonicMs();
      }
    }
    const { notes } = await opened({ clock: new Slow(clock.nowMs()) });
    assert.ok(
      notes.some((note) => /recovering: [0-9]+ of at most [0-9]+ MB of the log/.test(note)),
      notes.join("\n"),
    );
  });
});

/** Brings a slave's log up to an offset. */
async function copyLog(
  master: MessageStore,
  slave: MessageStore,
  end: number,
  from = slave.maxPhysicalOffset,
): Promise<void> {
  for (let at = from; at < end;) {
    const fileEnd = at - at % LOG_BYTES + LOG_BYTES;
    const bytes = await logBytes(master, at, Math.min(end, fileEnd));
    slave.appendReplicated(at, bytes);
    at += bytes.length;
  }
  slave.writeReplicated();
  await visible(slave);
}

describe("the durable mark file", () => {
  const place = (lastRecordOffset: number): DurableMark => ({
    lastRecordOffset,
    indexEnd: 7,
    queueCount: 2,
    queueEnds: 9,
    physicMsgTimestampMs: lastRecordOffset + 1,
    logicsMsgTimestampMs: 5,
  });

  test("keeps the last two", async () => {
    const files = new MemoryFiles();
    const file = new DurableMarkFile(files, "/rmq/settled");
    for (const offset of [1, 2, 3]) await file.write(place(offset));
    file.close();
    const kept = () => readDurableMarks(files, "/rmq/settled").map((it) => it.lastRecordOffset).sort();
    assert.deepEqual(kept(), [2, 3]);
    const next = new DurableMarkFile(files, "/rmq/settled");
    await next.write(place(4));
    next.close();
    assert.deepEqual(kept(), [3, 4]);
  });

  test("a power cut loses at most the mark being written", async () => {
    for (let seed = 0; seed < 30; seed++) {
      const files = new MemoryFiles();
      const file = new DurableMarkFile(files, "/rmq/settled");
      await file.write(place(1));
      await file.write(place(2));
      void file.write(place(3)).catch(() => {});
      const cut = files.crash(new SeededRandom(seed));
      assert.ok(readDurableMarks(cut, "/rmq/settled").some((it) => it.lastRecordOffset === 2));
    }
  });

  test("marks that can't be erased are not added to, until a later try erases both", async () => {
    const files = new MemoryFiles();
    const file = new DurableMarkFile(files, "/rmq/settled");
    const kept = () => readDurableMarks(files, "/rmq/settled").map((it) => it.lastRecordOffset).sort();
    file.forget();
    assert.equal(files.stat("/rmq/settled"), undefined);
    for (const offset of [1, 2]) await file.write(place(offset));
    file.forgetStale();
    files.fail({ operation: "write", code: "EIO", times: 2 });
    assert.equal((await logged(() => [file.forget(), file.forgetStale()])).length, 1);
    await file.write(place(3));
    assert.deepEqual(kept(), [1, 2]);
    file.forgetStale();
    assert.deepEqual([kept(), files.crash(new SeededRandom(1)).read("/rmq/settled").includes(10)], [
      [],
      false,
    ]);
  });

  test("a mark with a changed number counts for nothing", async () => {
    const files = new MemoryFiles();
    await new DurableMarkFile(files, "/rmq/settled").write(place(777));
    const at = new TextDecoder().decode(files.read("/rmq/settled")).indexOf("777");
    files.damage("/rmq/settled", at, new TextEncoder().encode("8"));
    assert.deepEqual(readDurableMarks(files, "/rmq/settled"), []);
  });

  test("a file of another size is recreated", async () => {
    const files = new MemoryFiles();
    files.makeDirectory("/rmq");
    files.create("/rmq/settled", 3).close();
    const file = new DurableMarkFile(files, "/rmq/settled");
    await file.write(place(1));
    file.close();
    assert.deepEqual(readDurableMarks(files, "/rmq/settled"), [place(1)]);
  });

  test("a mark with a negative or fractional number counts for nothing, whatever its checksum", async () => {
    for (const [indexEnd, count] of [[0, 1], [-1, 0], [0.5, 0]]) {
      const files = new MemoryFiles();
      await new DurableMarkFile(files, "/settled").write({ ...place(1), indexEnd });
      assert.equal(readDurableMarks(files, "/settled").length, count);
    }
  });

  test("after a restart the older mark is overwritten, whichever slot has it", async () => {
    const files = new MemoryFiles();
    for (const offset of [0, 1, 2, 3]) {
      const file = new DurableMarkFile(files, "/settled");
      await file.write(place(offset));
      file.close();
      const kept = readDurableMarks(files, "/settled").map((it) => it.lastRecordOffset).sort();
      assert.deepEqual([kept, files.openPaths], [offset === 0 ? [0] : [offset - 1, offset], []]);
    }
  });

  test("erasing creates no file, is durable, and is repeated only after a new mark", async () => {
    const files = new MemoryFiles();
    new DurableMarkFile(files, "/settled").forget();
    assert.equal(files.stat("/settled"), undefined);
    const file = new DurableMarkFile(files, "/settled");
    for (const offset of [1, 2]) {
      await file.write(place(offset));
      file.forgetStale();
      assert.equal(readDurableMarks(files, "/settled").length, 1);
      file.forget();
    }
    const { changeCount } = files;
    file.forget();
    assert.deepEqual([files.changeCount, file.forgetCount], [changeCount, 3]);
    assert.deepEqual(readDurableMarks(files.crash(new SeededRandom(1)), "/settled"), []);
  });

  test("the mark that counts has both times of the checkpoint, and is the later of two", () => {
    const checkpoint = { values: { physicMsgTimestampMs: 2, logicsMsgTimestampMs: 5 } } as never;
    const later = { ...place(1), lastRecordOffset: 9 };
    const others = [place(7), { ...later, logicsMsgTimestampMs: 6 }];
    const found = [others, [...others, place(1)], [place(1), later], [later, place(1)]];
    assert.deepEqual(found.map((marks) => durableRecordOf(marks, checkpoint)), [-1, 1, 9, 9]);
  });
});
