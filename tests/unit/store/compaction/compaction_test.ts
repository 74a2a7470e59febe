// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { tagsCodeOf } from "../../../../src/protocol/message/java_string.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodyOf } from "../../../harness/requests.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { draft, recordsOf } from "../../../harness/store.ts";
import { turns } from "../../../harness/until.ts";
import { CompactedStore, COMPACTION, COPY, latestOf, TOPIC, UNITS } from "./compacted_store.ts";

/** 27 messages in three full segments, and two in the newest. */
const KEYS = "xabababab" + "abababayb" + "ababababa" + "ab";
const COMPACTED = ["x=0", "y=16", "b=25", "a=26", "a=27", "b=28"];
const FIRST = "0".repeat(20);

async function compacted(): Promise<CompactedStore> {
  const opened = await CompactedStore.open();
  await opened.send(KEYS);
  await opened.compact();
  return opened;
}

function removeAll(files: MemoryFiles, path: string): void {
  if (files.stat(path)?.kind === "file") return files.remove(path);
  for (const name of files.list(path)) removeAll(files, `${path}/${name}`);
  files.removeDirectory(path);
}

test("compaction keeps the last message of each key, with its offset, and the newest segment", async () => {
  const opened = await compacted();
  assert.deepEqual(await opened.bodies(), COMPACTED);
  assert.deepEqual((await opened.records()).map(({ queueOffset }) => queueOffset), [0, 16, 25, 26, 27, 28]);
  assert.deepEqual(await opened.bodies(17), COMPACTED.slice(2));
  await opened.store.close();
  assert.deepEqual(opened.files.openPaths, []);
});

test("small segments are merged, and a small key map only takes more passes", async () => {
  const compaction = { ...COMPACTION, keyMapBytes: 170 };
  const opened = await CompactedStore.open(undefined, undefined, { compaction });
  await opened.send(KEYS);
  await opened.compact();
  assert.deepEqual(await opened.bodies(), COMPACTED);
  for (let round = 0; round < 5; round++) {
    await opened.send("ababababa");
    await opened.compact();
  }
  assert.ok(opened.files.list(COPY).length <= 3, opened.files.list(COPY).join());
  assert.deepEqual(opened.files.list(UNITS).sort(), opened.files.list(COPY).sort());
  assert.deepEqual(latestOf(await opened.bodies()), { x: "0", y: "16", a: "73", b: "72" });
});

test("messages younger than the interval displace nothing", async () => {
  const opened = await CompactedStore.open();
  await opened.send(KEYS);
  await opened.store.compacted.copyAll();
  await opened.store.compacted.compactAll();
  assert.equal((await opened.bodies()).length, KEYS.length);
});

test("keys outlive the CommitLog, and are found by offset, time and tag", async () => {
  const before = await compacted();
  const [x, y] = await before.records();
  assert.equal(bodyOf(before.store.readMessage(y.physicalOffset)!), "y=16", "a retry finds the same message");
  const opened = await before.reopenExpired();
  const { store } = opened;
  assert.ok(store.minPhysicalOffset > y.physicalOffset);
  assert.deepEqual(await opened.bodies(), COMPACTED);
  assert.equal((await opened.records())[0].physicalOffset, -1, "no other message is retried in its place");
  assert.equal(store.minOffset(TOPIC, 0), 0);
  assert.equal(store.earliestTimestampOf(TOPIC, 0), x.storeTimestampMs);
  assert.equal(store.offsetByTime(TOPIC, 0, 0, "LOWER"), 0);
  assert.equal(store.offsetByTime(TOPIC, 0, x.storeTimestampMs + 1, "LOWER"), 16);
  assert.equal(store.offsetByTime(TOPIC, 0, y.storeTimestampMs + 12, "LOWER"), 28);
  const filter = { matchesEntry: (code: number) => code === tagsCodeOf("y") };
  assert.deepEqual((await opened.records(0, filter)).map(bodyOf), ["y=16"]);
});

test("a log file stays until its messages are copied, even on a full disk", async () => {
  const given = { diskCleanForciblyPercent: -1, cleanIntervalMs: 10, consumeQueueFlushIntervalMs: 10 };
  const opened = await CompactedStore.open(undefined, undefined, {
    ...given,
    consumeQueueFlushThoroughIntervalMs: 10,
  });
  const clean = async () => {
    for (let round = 0; round < 20; round++) {
      opened.clock.advance(10);
      await turns(10);
    }
  };
  await opened.send(KEYS);
  const fault = opened.files.fail({ operation: "write", path: /compactionLog/, code: "ENOSPC", times: 1 });
  await assert.rejects(opened.store.compacted.copyAll(), /ENOSPC/);
  assert.equal(fault.hits, 1);
  await clean();
  assert.equal(opened.store.minPhysicalOffset, 0);
  await opened.store.compacted.copyAll();
  await clean();
  assert.ok(opened.store.minPhysicalOffset > 0);
  assert.equal((await opened.bodies()).length, KEYS.length);
});

test("a read while log files are being deleted skips no key", async () => {
  const opened = await CompactedStore.open(undefined, undefined, {
    diskCleanForciblyPercent: -1,
    cleanIntervalMs: 10,
    commitLogDeletePauseMs: 1000,
    consumeQueueFlushIntervalMs: 10,
    consumeQueueFlushThoroughIntervalMs: 10,
  });
  await opened.send(KEYS + KEYS + KEYS);
  await opened.store.compacted.copyAll();
  while (opened.store.minPhysicalOffset === 0) {
    opened.clock.advance(10);
    await turns(10);
  }
  assert.equal((await opened.bodies()).length, 3 * KEYS.length);
});

test("unflushed messages are read, but not copied", async () => {
  const opened = await CompactedStore.open();
  await opened.send("a");
  opened.store.append(draft(TOPIC, "b=1", { keys: "b" }));
  await turns(3);
  await opened.store.compacted.copyAll();
  assert.deepEqual(await opened.bodies(), ["a=0", "b=1"]);
  assert.equal(opened.store.compacted.keepFrom(), (await opened.records())[1].physicalOffset);
});

test("queues rebuilt after their messages expired continue at the offset of the copy", async () => {
  const before = await compacted();
  for (let count = 0; count < 30; count++) before.store.append(draft("other", "filler"));
  const { store, files, clock } = await before.reopenExpired();
  await store.close();
  for (const path of ["/store/consumequeue", "/store/rmq"]) removeAll(files, path);
  const opened = await CompactedStore.open(files, clock);
  await opened.send("z");
  assert.deepEqual(await opened.bodies(), [...COMPACTED, "z=29"]);
});

test("a copy that is ahead of a restored log is cut; one of another log is set aside", async () => {
  const older = await CompactedStore.open();
  const newer = await CompactedStore.open();
  const other = await CompactedStore.open(undefined, new ManualClock(1_800_000_000_000));
  await Promise.all([older.send(KEYS.slice(0, 12)), newer.send(KEYS), other.send("pq")]);
  await Promise.all([older, newer, other].map(({ store }) => store.close()));
  for (const { files } of [older, other]) {
    for (const directory of [COPY, UNITS]) {
      for (const name of newer.files.list(directory)) {
        files.replace(`${directory}/${name}`, newer.files.read(`${directory}/${name}`));
      }
    }
  }
  const cut = await CompactedStore.open(older.files, older.clock);
  await cut.send("z".repeat(20));
  assert.deepEqual(latestOf(await (await cut.reopenExpired()).bodies()), {
    x: "0",
    a: "11",
    b: "10",
    z: "31",
  });
  const aside = await CompactedStore.open(other.files, other.clock);
  assert.deepEqual(await aside.bodies(), ["p=0", "q=1"]);
  assert.equal(other.files.list("/store/compaction/stale").length, 1);
});

test("a deleted topic starts empty, also if it is deleted during a read or a compaction", async () => {
  for (let delay = 0; delay < 30; delay += 3) {
    const opened = await CompactedStore.open();
    await opened.send(KEYS);
    const compacting = opened.compact();
    await turns(delay);
    const reading = opened.store.getMessages(TOPIC, 0, 0, { maxCount: 1 });
    opened.store.deleteTopic(TOPIC);
    await opened.send("p".repeat(19));
    await Promise.all([compacting, reading]);
    await opened.compact();
    assert.deepEqual(await opened.bodies(), ["p=17", "p=18"]);
  }
});

test("deleting a topic whose name is a path removes nothing", async () => {
  const opened = await (await compacted()).reopenExpired();
  for (const name of [`../compactionLog/${TOPIC}`, `../../consumequeue/${TOPIC}`]) {
    opened.store.deleteTopic(name);
  }
  assert.deepEqual(await (await opened.reopenExpired()).bodies(), COMPACTED);
});

test("a read during the replacement of its segment returns whole messages", async () => {
  const opened = await compacted();
  await opened.send("y".repeat(20));
  let isDone = false;
  const compacting = opened.compact().finally(() => isDone = true);
  while (!isDone) {
    const result = await opened.store.getMessages(TOPIC, 0, 0, { maxCount: 1 });
    assert.deepEqual(recordsOf(result).map(bodyOf), ["x=0"]);
    await turns(1);
  }
  await compacting;
});

test("a damaged record is skipped, and a missing file stops the start", async () => {
  const opened = await (await compacted()).reopenExpired();
  opened.files.damage(`${COPY}/${FIRST}`, 88, Uint8Array.of(0));
  assert.deepEqual(await opened.bodies(), COMPACTED.slice(1));
  await opened.store.close();
  opened.files.remove(`${UNITS}/${FIRST}`);
  await assert.rejects(CompactedStore.open(opened.files, opened.clock), /this compaction file is missing/);
});

for (const end of ["kill", "power cut", "disk error"]) {
  test(`no key is lost to a ${end} at any step of copying and compacting`, async () => {
    const keys = "cdcdzababababwabababa";
    const expected = latestOf([...KEYS + keys].map((key, offset) => `${key}=${offset}`));
    for (let step = 0;; step++) {
      const opened = await (await compacted()).reopenExpired();
      await opened.send(keys);
      let { files } = opened;
      const operation = (["write", "sync", "rename", "remove"] as const)[step % 4];
      const rule = { operation, path: /compaction/, code: "EIO" as const, skip: step >> 2 };
      if (end === "disk error") files.fail(rule);
      else files.dieAt(files.changeCount + step);
      const before = files.changeCount;
      let isOver = false;
      void opened.compact().catch(() => {}).then(() => isOver = true);
      while (!isOver && !files.isDead) await turns(1);
      if (end === "disk error") {
        await opened.compact().catch(() => opened.compact());
        assert.deepEqual(latestOf(await opened.bodies()), expected, `step ${step}`);
      }
      const isLast = end === "disk error" ? step === 80 : files.changeCount - before < step;
      files = end === "kill" ? files.kill() : files.crash(new SeededRandom(step));
      const next = await CompactedStore.open(files, opened.clock);
      assert.deepEqual(latestOf(await next.bodies()), expected, `step ${step}`);
      await next.compact();
      const bodies = await (await next.reopenExpired()).bodies();
      assert.deepEqual(latestOf(bodies), expected, `step ${step}`);
      assert.equal(bodies.length, 13, `step ${step}: ${bodies}`);
      if (isLast) return assert.ok(step > 40);
    }
  });
}
