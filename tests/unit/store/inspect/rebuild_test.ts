// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { readLong } from "../../../../src/protocol/message/record.ts";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import type { Files } from "../../../../src/store/files/files.ts";
import { readLayout } from "../../../../src/store/inspect/layout.ts";
import { diskReader, type StoreReader } from "../../../../src/store/inspect/reader.ts";
import {
  isInterrupted,
  rebuild,
  type RebuildOptions,
  type RebuildResult,
  undoInterrupted,
} from "../../../../src/store/inspect/rebuild.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { RebuildNote } from "../../../../src/store/queues/rebuild_note.ts";
import { bodiesOf, draft, openStore, snapshot, temporaryDirectory, visible } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";
import { copyOf } from "../parts.ts";
import {
  copyStore,
  fill,
  indexFiles,
  LOG_FILE_BYTES,
  longBytes,
  makeStore,
  patch,
  patchEntry,
  QUEUE_FILE_BYTES,
  queueFile,
  told,
  TOPICS,
  verify,
} from "./planted_store.ts";

const INDEX = { slotCount: 100, entryCount: 400 };

let sound: { path: string; remove(): void };

before(async () => {
  sound = await makeStore();
});

after(() => sound.remove());

/** Builds what a check finds wrong, or what is asked for. */
async function repair(path: string, given: Partial<RebuildOptions> = {}): Promise<RebuildResult> {
  const { verified } = await verify(path);
  const reader = diskReader();
  try {
    return await rebuild({
      reader,
      files: diskFiles,
      clock: systemClock,
      layout: readLayout(reader, path, join(path, "commitlog")),
      queues: verified.queues.filter((queue) => queue.isWrong),
      queueFileBytes: () => QUEUE_FILE_BYTES,
      index: verified.isIndexWrong ? INDEX : undefined,
      indexTags: false,
      delayLevelsMs: [1000, 5000],
      onProgress: () => Promise.resolve(true),
      ...given,
    });
  } finally {
    reader.close();
  }
}

/** All bodies of all queues, as a consumer gets them from a broker's store. */
async function consumeAll(path: string): Promise<string[]> {
  const store = await openStore(path);
  const bodies: string[] = [];
  for (const topic of TOPICS) {
    for (const queueId of store.queueIdsOf(topic)) bodies.push(...await bodiesOf(store, topic, queueId));
  }
  await store.close();
  return bodies.sort();
}

async function consumeAllOfCopy(path: string): Promise<string[]> {
  const copy = copyStore(path);
  try {
    return await consumeAll(copy.path);
  } finally {
    copy.remove();
  }
}

function logBytes(path: string): [string, number, Uint8Array][] {
  return readdirSync(join(path, "commitlog")).sort().map((name) => {
    const file = join(path, "commitlog", name);
    return [name, statSync(file).mtimeMs, readFileSync(file)];
  });
}

/** A disk in memory, as `diskReader` reads the system's. */
function readerOf(files: Files): StoreReader {
  return {
    list: (directory) => files.list(directory),
    stat: (path) => files.stat(path),
    read: (path) => files.read(path),
    readAt(path, target, position) {
      const file = files.open(path);
      try {
        return file.readAt(target, position);
      } finally {
        file.close();
      }
    },
    close() {},
  };
}

const queueDirectory = (path: string, topic: string, queueId: number) =>
  join(path, "consumequeue", topic, String(queueId));

test("damaged queues and index are rebuilt, and a broker finds every message", async () => {
  const everything = await consumeAllOfCopy(sound.path);
  const defects: ((path: string) => void)[] = [
    (path) => patchEntry(path, "TopicA", 1, 60, 0, longBytes(99)),
    (path) => patchEntry(path, "SCHEDULE_TOPIC_XXXX", 1, 2, 12, longBytes(7)),
    (path) => rmSync(queueDirectory(path, "TopicB", 0), { recursive: true }),
    (path) => rmSync(join(path, "consumequeue"), { recursive: true }),
    (path) => {
      const directory = queueDirectory(path, "TopicB", 0);
      renameSync(join(directory, "0".repeat(20)), join(directory, `${"0".repeat(18)}10`));
    },
    (path) => patch(indexFiles(path)[0], 40 + 400 + 20 * 9, longBytes(12345)),
    (path) => patch(indexFiles(path)[1], 0, longBytes(-1)),
  ];
  for (const plant of defects) {
    const copy = copyStore(sound.path);
    plant(copy.path);
    assert.ok((await verify(copy.path)).findings.wrongCount > 0);
    const log = logBytes(copy.path);
    await repair(copy.path);
    assert.deepEqual(logBytes(copy.path), log, "the log is only read");
    const { findings } = await verify(copy.path);
    assert.deepEqual(told(copy.path, findings), []);
    assert.deepEqual(await consumeAll(copy.path), everything);
    copy.remove();
  }
});

test("the start after a repair checks all queues", async () => {
  const copy = copyStore(sound.path);
  try {
    const states = join(copy.path, "rmq", "queues.json");
    assert.ok(statSync(states).size > 0);
    await repair(copy.path, { queues: [{ topic: TOPICS[0], queueId: 0 }] });
    assert.equal(statSync(states, { throwIfNoEntry: false }), undefined);
  } finally {
    copy.remove();
  }
});

test("messages are found by key in an index that was rebuilt", async () => {
  const copy = copyStore(sound.path);
  rmSync(join(copy.path, "index"), { recursive: true });
  const { indexedCount } = await repair(copy.path, { index: INDEX });
  assert.equal(indexedCount, 300);
  const store = await openStore(copy.path);
  for (const number of [1, 150, 298]) {
    const { records } = store.queryByKey("TopicA", `more-${number}`, 10, 0, Date.now());
    assert.equal(records.length, number % 3 === 0 ? 0 : 1, String(number));
  }
  await store.close();
  copy.remove();
});

test("a repair preserves indexed tags", async () => {
  const copy = copyStore(sound.path);
  assert.equal((await verify(copy.path)).verified.hasIndexedTags, false);
  await repair(copy.path, { index: INDEX, indexTags: true });
  const { findings, verified } = await verify(copy.path);
  assert.equal(findings.wrongCount, 0, told(copy.path, findings).join("\n"));
  assert.equal(verified.hasIndexedTags, true);
  copy.remove();
});

test("queues that are rebuilt have the bytes that the broker wrote", async () => {
  const copy = copyStore(sound.path);
  const { verified } = await verify(copy.path);
  const { queueCount, entryCount } = await repair(copy.path, { queues: verified.queues });
  assert.deepEqual([queueCount, entryCount], [4, 300]);
  for (const name of readdirSync(join(sound.path, "consumequeue"), { recursive: true, encoding: "utf8" })) {
    const path = join("consumequeue", name);
    if (!statSync(join(sound.path, path)).isFile()) continue;
    assert.deepEqual(readFileSync(join(copy.path, path)), readFileSync(join(sound.path, path)), name);
  }
  copy.remove();
});

test("replaced files are kept until they are discarded", async () => {
  const copy = copyStore(sound.path);
  patchEntry(copy.path, "TopicA", 1, 60, 0, longBytes(99));
  const file = queueFile("", "TopicA", 1, 60);
  const damaged = readFileSync(join(copy.path, file));
  const { keptIn } = await repair(copy.path);
  assert.deepEqual(readFileSync(join(keptIn, file)), damaged);
  assert.ok(isInterrupted(diskReader(), copy.path));
  undoInterrupted(diskFiles, copy.path);
  assert.ok(!isInterrupted(diskReader(), copy.path));
  assert.deepEqual(told(copy.path, (await verify(copy.path)).findings), []);
  copy.remove();
});

test("undoing an interrupted repair restores files without a replacement", async () => {
  const copy = copyStore(sound.path);
  new RebuildNote(diskFiles, copy.path).begin([{ topic: "TopicA", queueId: 0, isBatched: false }]);
  const moved = join(copy.path, "rmq-repair", "old", "consumequeue", "TopicA", "0");
  mkdirSync(dirname(moved), { recursive: true });
  renameSync(queueDirectory(copy.path, "TopicA", 0), moved);
  mkdirSync(join(copy.path, "rmq-repair", "old", "index"), { recursive: true });
  mkdirSync(join(copy.path, "rmq-repair", "new", "consumequeue", "TopicA", "0"), { recursive: true });
  writeFileSync(join(copy.path, "rmq-repair", "new", "consumequeue", "TopicA", "0", "0".repeat(20)), "half");
  assert.ok((await verify(copy.path)).findings.wrongCount > 0);
  undoInterrupted(diskFiles, copy.path);
  assert.deepEqual(told(copy.path, (await verify(copy.path)).findings), []);
  copy.remove();
});

test("a broker has all messages after a repair interrupted at any step", async () => {
  const everything = await consumeAllOfCopy(sound.path);
  let hasEnded = false;
  for (let calls = 0; !hasEnded; calls++) {
    const copy = copyStore(sound.path);
    patchEntry(copy.path, "TopicA", 1, 60, 0, longBytes(99));
    patchEntry(copy.path, "TopicB", 0, 3, 0, longBytes(99));
    let left = calls;
    const files: Files = Object.create(diskFiles, {
      rename: {
        value(from: string, to: string) {
          if (left-- <= 0) throw Object.assign(new Error("killed"), { code: "EIO" });
          diskFiles.rename(from, to);
        },
      },
    });
    hasEnded = await repair(copy.path, { files }).then(() => true, () => false);
    // one that does not look at more than it must
    const store = await openStore(copy.path, { queueKinds: () => () => false });
    await store.close();
    assert.deepEqual(await consumeAll(copy.path), everything, `after ${calls} renames`);
    assert.ok(!existsSync(join(copy.path, "rmq", "rebuilding.json")));
    copy.remove();
  }
});

test("a queue of a topic that was deleted since a repair was interrupted does not come back", async () => {
  const copy = copyStore(sound.path);
  const files: Files = Object.create(diskFiles, {
    rename: {
      value(from: string, to: string) {
        if (from.includes("new")) throw Object.assign(new Error("killed"), { code: "EIO" });
        diskFiles.rename(from, to);
      },
    },
  });
  await assert.rejects(repair(copy.path, { files, queues: [{ topic: "TopicB", queueId: 0 }] }), /killed/);
  assert.ok(!existsSync(queueDirectory(copy.path, "TopicB", 0)));
  const store = await openStore(copy.path);
  assert.equal(store.maxOffset("TopicB", 0), 100);
  store.deleteTopic("TopicB");
  await store.close();
  undoInterrupted(diskFiles, copy.path);
  assert.ok(!existsSync(queueDirectory(copy.path, "TopicB", 0)));
  copy.remove();
});

test("a broker has the old or the new index after an interrupted repair", async () => {
  const clock = new ManualClock(1_700_000_000_000);
  const open = (files: Files) =>
    openStore("/store", {
      files,
      clock,
      consumeQueueFlushIntervalMs: 100,
      consumeQueueFlushThoroughIntervalMs: 1000,
    });
  const files = new MemoryFiles();
  const store = await open(files);
  const keys = ["settled", "later"];
  const appended = async (key: string) => {
    store.append(draft("TopicA", key, { keys: key }));
    await visible(store);
  };
  await appended(keys[0]);
  const indexTimestamp = () => readLong(Buffer.from(files.read("/store/checkpoint")), 16);
  await until(() => {
    clock.advance(100);
    return indexTimestamp() > 0;
  });
  clock.advance(10);
  await appended(keys[1]);
  const killed = copyOf(files);
  await store.close();
  for (const [what, left] of [["stopped", files], ["killed", killed]] as const) {
    for (let calls = 0, hasEnded = false; !hasEnded; calls++) {
      for (const isPowerCut of [false, true]) {
        const copy = copyOf(left);
        copy.dieAt(copy.changeCount + calls);
        const reader = readerOf(copy);
        const building = rebuild({
          reader,
          files: copy,
          clock,
          layout: readLayout(reader, "/store", "/store/commitlog"),
          queues: [],
          queueFileBytes: () => QUEUE_FILE_BYTES,
          index: INDEX,
          indexTags: false,
          delayLevelsMs: [],
          onProgress: () => Promise.resolve(true),
        });
        hasEnded = await building.then(() => true, () => false);
        const started = await open(isPowerCut ? copy.crash(new SeededRandom(calls)) : copy.kill());
        for (const key of keys) {
          const { records } = started.queryByKey("TopicA", key, 10, 0, Infinity);
          assert.equal(records.length, 1, `${key}, ${what}, after ${calls} calls, ${isPowerCut}`);
        }
        await started.close();
      }
    }
  }
});

test("a repair that is cancelled or runs out of space changes nothing", async () => {
  const copy = copyStore(sound.path);
  patchEntry(copy.path, "TopicA", 1, 60, 0, longBytes(99));
  const list = () => {
    const names = readdirSync(copy.path, { recursive: true, encoding: "utf8" }).sort();
    return names.map((name) => [name, statSync(join(copy.path, name))] as const)
      .filter(([, stat]) => stat.isFile()).map(([name, stat]) => [name, stat.mtimeMs]);
  };
  const earlier = list();
  const stopped = await repair(copy.path, { onProgress: () => Promise.resolve(false) });
  assert.ok(stopped.isStopped);
  assert.deepEqual(list(), earlier);
  const full: Files = {
    ...diskFiles,
    syncDirectory: (path) => diskFiles.syncDirectory(path),
    create() {
      throw Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
    },
  };
  await assert.rejects(repair(copy.path, { files: full }), /ENOSPC/);
  assert.deepEqual(list(), earlier);
  copy.remove();
});

test("queues whose first messages have expired begin at the same number", async () => {
  const copy = copyStore(sound.path);
  rmSync(join(copy.path, "commitlog", "0".repeat(20)));
  const before = await verify(copy.path);
  assert.equal(before.findings.wrongCount, 0, told(copy.path, before.findings).join("\n"));
  const rest = await consumeAllOfCopy(copy.path);
  await repair(copy.path, { queues: before.verified.queues });
  const { findings, verified } = await verify(copy.path);
  assert.equal(findings.wrongCount, 0, told(copy.path, findings).join("\n"));
  const bounds = (queues: typeof verified.queues) => {
    return queues.map(({ topic, queueId, minOffset, maxOffset }) => [topic, queueId, minOffset, maxOffset]);
  };
  assert.deepEqual(bounds(verified.queues), bounds(before.verified.queues));
  assert.ok(verified.queues.every(({ minOffset }) => minOffset > 0));
  assert.deepEqual(await consumeAll(copy.path), rest);
  copy.remove();
});

test("a fully expired queue keeps its offsets", async () => {
  const directory = temporaryDirectory();
  const store = await openStore(directory.path);
  for (let number = 0; number < 70; number++) store.append(draft("Old", `old ${number}`));
  for (let number = 0; number < 200; number++) store.append(draft("TopicA", `new ${number}`));
  await visible(store);
  await store.close();
  rmSync(join(directory.path, "commitlog", "0".repeat(20)));
  const topics = ["Old", "TopicA"];
  const { verified } = await verify(directory.path, { topics });
  const old = verified.queues.filter(({ topic }) => topic === "Old");
  assert.deepEqual([old[0].minOffset, old[0].maxOffset], [70, 70]);
  patchEntry(directory.path, "Old", 0, 30, 0, longBytes(3));
  await repair(directory.path, { queues: old });
  const again = await openStore(directory.path);
  assert.deepEqual([again.minOffset("Old", 0), again.maxOffset("Old", 0)], [70, 70]);
  assert.equal(again.append(draft("Old", "next")).queueOffset, 70);
  await visible(again);
  await again.close();
  directory.remove();
});

test("a recreated topic gets only its new messages", async () => {
  const directory = temporaryDirectory();
  const store = await openStore(directory.path);
  await fill(store);
  store.deleteTopic("TopicB");
  for (let number = 0; number < 7; number++) store.append(draft("TopicB", `again ${number}`));
  await visible(store);
  await store.close();
  rmSync(queueDirectory(directory.path, "TopicB", 0), { recursive: true });
  await repair(directory.path);
  assert.equal((await verify(directory.path)).findings.wrongCount, 0);
  const again = await openStore(directory.path);
  assert.deepEqual(
    await bodiesOf(again, "TopicB"),
    Array.from({ length: 7 }, (_, number) => `again ${number}`),
  );
  await again.close();
  directory.remove();
});

test("a queue that got nothing since its topic was recreated stays empty", async () => {
  const directory = temporaryDirectory();
  const store = await openStore(directory.path);
  await fill(store);
  store.deleteTopic("TopicA");
  const deletedUpTo = new Map([["TopicA", store.maxPhysicalOffset]]);
  store.append(draft("TopicA", "again"));
  await visible(store);
  await store.close();
  const queues = [0, 1].map((queueId) => ({ topic: "TopicA", queueId }));
  const { entryCount } = await repair(directory.path, { queues, deletedUpTo });
  assert.equal(entryCount, 1);
  assert.ok(!existsSync(queueDirectory(directory.path, "TopicA", 1)));
  const again = await openStore(directory.path);
  assert.deepEqual(await bodiesOf(again, "TopicA"), ["again"]);
  await again.close();
  directory.remove();
});

test("after a crash the start of a broker keeps an index that was rebuilt", async () => {
  const directory = temporaryDirectory();
  const store = await openStore(directory.path);
  await fill(store);
  const killed = snapshot(directory.path);
  await store.close();
  rmSync(join(killed.path, "index"), { recursive: true });
  await repair(killed.path, { index: INDEX });
  const names = indexFiles(killed.path);
  const again = await openStore(killed.path);
  const { records } = again.queryByKey("TopicA", "key-1", 10, 0, Date.now());
  assert.equal(records.length, 1);
  await again.close();
  assert.deepEqual(indexFiles(killed.path).slice(0, names.length), names);
  killed.remove();
  directory.remove();
});

test("lost messages in the middle of a queue are skipped in the queue rebuilt", async () => {
  const copy = copyStore(sound.path);
  rmSync(join(copy.path, "commitlog", String(LOG_FILE_BYTES).padStart(20, "0")));
  const { verified } = await verify(copy.path);
  await repair(copy.path, { queues: verified.queues });
  const { findings, verified: after } = await verify(copy.path);
  const kinds = new Set(findings.list.map(({ kind }) => kind));
  assert.deepEqual([...kinds].sort(), ["LOG_FILE_MISSING", "QUEUE_OFFSET_GAP"]);
  assert.ok(after.queues.every(({ isWrong }) => !isWrong));
  assert.deepEqual(
    after.queues.map(({ maxOffset }) => maxOffset),
    verified.queues.map(({ maxOffset }) => maxOffset),
  );
  copy.remove();
});
