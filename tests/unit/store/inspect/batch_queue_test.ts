// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import { readLayout } from "../../../../src/store/inspect/layout.ts";
import { readOverview } from "../../../../src/store/inspect/overview.ts";
import { RebuildNote } from "../../../../src/store/queues/rebuild_note.ts";
import { diskReader } from "../../../../src/store/inspect/reader.ts";
import { rebuild } from "../../../../src/store/inspect/rebuild.ts";
import { select, type Selection } from "../../../../src/store/inspect/select.ts";
import { draft, openStore, temporaryDirectory, visible } from "../../../harness/store.ts";
import { copyStore, kindsOf, longBytes, patch, told, verify, type VerifyGiven } from "./planted_store.ts";

const UNIT_BYTES = 46;
const UNITS_PER_FILE = 10;
const FILE_BYTES = UNIT_BYTES * UNITS_PER_FILE;
const TABLES: VerifyGiven = { topics: ["B", "T"], tables: { batchTopics: new Set(["B"]) } };
const queueKinds = () => (topic: string) => topic === "B";

/** 60 records of B, every other one a batch of 1 to 30 messages, and as many of T. */
let sound: { path: string; remove(): void };
/** First message of each record of B. */
const bases: number[] = [];
let messageCount = 0;

before(async () => {
  sound = temporaryDirectory();
  const store = await openStore(sound.path, { queueKinds });
  for (let n = 0; n < 60; n++) {
    bases.push(messageCount);
    const size = n % 2 === 0 ? 1 + n / 2 : 1;
    if (n % 2 === 0) store.appendInnerBatch(draft("B", `batch ${n}`), size);
    else store.append(draft("B", `single ${n}`, { tags: "x" }));
    messageCount += size;
    store.append(draft("T", `plain ${n}`));
    if (n % 20 === 19) await visible(store);
  }
  await store.close();
});

after(() => sound.remove());

const directoryOf = (path: string) => join(path, "batchconsumequeue", "B", "0");
const fileOf = (path: string, index: number) => {
  const start = index - index % UNITS_PER_FILE;
  return join(directoryOf(path), String(start * UNIT_BYTES).padStart(20, "0"));
};

/** Overwrites part of a unit. */
function patchUnit(path: string, index: number, at: number, bytes: Uint8Array): void {
  patch(fileOf(path, index), (index % UNITS_PER_FILE) * UNIT_BYTES + at, bytes);
}

function short(value: number): Buffer {
  const bytes = Buffer.alloc(2);
  bytes.writeInt16BE(value);
  return bytes;
}

/** Plants a defect in a copy, then checks that a repair restores the queue. @returns the findings */
async function toldAfter(plant: (path: string) => unknown, given: VerifyGiven = {}): Promise<string[]> {
  const copy = copyStore(sound.path);
  try {
    await plant(copy.path);
    const { findings, verified } = await verify(copy.path, { ...TABLES, ...given });
    const wrong = verified.queues.filter((queue) => queue.isWrong);
    if (wrong.length > 0) {
      const reader = diskReader();
      const layout = readLayout(reader, copy.path, join(copy.path, "commitlog"));
      await rebuild({
        reader,
        layout,
        files: diskFiles,
        clock: systemClock,
        queues: wrong,
        queueFileBytes: () => FILE_BYTES,
        index: undefined,
        indexTags: false,
        delayLevelsMs: [],
        onProgress: () => Promise.resolve(true),
      });
      reader.close();
      for (const name of readdirSync(directoryOf(sound.path))) {
        const [right, built] = [sound.path, copy.path].map((path) =>
          readFileSync(join(directoryOf(path), name))
        );
        assert.deepEqual(built, right, name);
      }
      assert.deepEqual(kindsOf((await verify(copy.path, TABLES)).findings), []);
      const store = await openStore(copy.path, { queueKinds });
      assert.deepEqual([store.minOffset("B", 0), store.maxOffset("B", 0)], [0, messageCount]);
      await store.close();
    }
    return told(copy.path, findings);
  } finally {
    copy.remove();
  }
}

describe("a store with queues of inner batches", () => {
  test("verifies cleanly, and is recognized by its files if the tables are missing", async () => {
    for (const given of [TABLES, { topics: null }]) {
      const { findings, verified } = await verify(sound.path, given);
      assert.deepEqual(told(sound.path, findings), []);
      const queue = verified.queues.find(({ topic }) => topic === "B")!;
      assert.deepEqual([queue.isBatched, queue.minOffset, queue.maxOffset], [true, 0, messageCount]);
    }
  });

  test("counts all messages in the overview", async () => {
    const reader = diskReader();
    const overview = await readOverview(
      reader,
      readLayout(reader, sound.path, join(sound.path, "commitlog")),
    );
    reader.close();
    assert.deepEqual(overview.queues, [
      { topic: "T", queueId: 0, minOffset: 0, maxOffset: 60 },
      { topic: "B", queueId: 0, minOffset: 0, maxOffset: messageCount },
    ]);
  });

  test("a unit that does not match its record is reported and repaired", async () => {
    const wrong = (found: string[], what: RegExp) => {
      assert.match(found[0], /^QUEUE_ENTRY_WRONG batchconsumequeue\/B\/0\/0{17}460@184: /);
      assert.match(found[0], what);
      assert.equal(found.length, 1);
    };
    const at = 14;
    wrong(await toldAfter((path) => patchUnit(path, at, 0, longBytes(5))), /points to 5 of the log/);
    wrong(await toldAfter((path) => patchUnit(path, at, 8, Buffer.from([0, 0, 1, 1]))), /records 257 bytes/);
    wrong(await toldAfter((path) => patchUnit(path, at, 12, longBytes(77))), /tags code 77/);
    wrong(await toldAfter((path) => patchUnit(path, at, 20, longBytes(1000))), /stored at 1000; the record/);
    wrong(
      await toldAfter((path) => patchUnit(path, at, 36, short(7))),
      /records 7 messages from \d+ on.*holds 8 from/,
    );
  });

  test("units that are missing, at the end or in the middle, are reported and repaired", async () => {
    const end = await toldAfter((path) => patchUnit(path, 59, 0, Buffer.alloc(UNIT_BYTES)));
    assert.deepEqual(end.map((line) => line.replace(/at \d+ of the log/, "…")), [
      `QUEUE_ENTRY_MISSING ${fileOf("", 59)}@368: no entry for message ${bases[59]} (…)`,
    ]);
    const file = await toldAfter((path) => rmSync(fileOf(path, 59)));
    assert.match(file.join(), /QUEUE_ENTRY_MISSING .* no entry for 10 messages/);
    const all = await toldAfter((path) => rmSync(join(path, "batchconsumequeue"), { recursive: true }));
    assert.match(all.join(), /QUEUE_ENTRY_MISSING .* no entry for 60 messages/);
    const middle = await toldAfter((path) => patchUnit(path, 14, 0, Buffer.alloc(UNIT_BYTES)));
    assert.match(middle.join(), /QUEUE_ENTRY_MISSING/);
  });

  test("units after the log's end are reported", async () => {
    const found = await toldAfter((path) => {
      const unit = readFileSync(fileOf(path, 59)).subarray(9 * UNIT_BYTES);
      const file = join(directoryOf(path), String(6 * FILE_BYTES).padStart(20, "0"));
      cpSync(fileOf(path, 59), file);
      patch(file, 0, Buffer.alloc(FILE_BYTES));
      patch(file, 0, unit);
      patch(file, 0, longBytes(1e9));
      patch(file, 28, longBytes(messageCount));
    });
    assert.match(found.join(), /QUEUE_ENTRY_BEHIND_END .*points to 1000000000/);
  });

  test("files that do not match the topic's queue kind are reported", async () => {
    const { findings } = await verify(sound.path, { topics: ["B", "T"] });
    const found = told(sound.path, findings);
    assert.match(found.join("\n"), /QUEUE_KIND batchconsumequeue\/B: .*does not keep/);
    const moved = await toldAfter((path) => {
      cpSync(join(path, "consumequeue", "T"), join(path, "consumequeue", "B"), { recursive: true });
    });
    assert.match(moved.join(), /^QUEUE_KIND consumequeue\/B: /);
  });

  test("messages are selected by offset, even within a batch", async () => {
    const reader = diskReader();
    const layout = readLayout(reader, sound.path, join(sound.path, "commitlog"));
    const found = async (selection: Selection) => {
      const offsets: number[] = [];
      await select(reader, layout, { topic: "B", ...selection }, {
        found({ record }) {
          offsets.push(record.queueOffset);
          return true;
        },
        unreadable: (what) => assert.fail(what),
        pause: () => Promise.resolve(true),
      });
      return offsets;
    };
    for (const throughLog of [false, true]) {
      assert.deepEqual(await found({ throughLog }), bases);
      const within = { queueOffset: bases[20] + 3 };
      assert.deepEqual(await found({ throughLog, from: within }), bases.slice(20));
      assert.deepEqual(await found({ throughLog, to: within }), bases.slice(0, 21));
      const backlog = new Map([["B", new Map([[0, bases[20] + 3]])]]);
      assert.deepEqual(await found({ throughLog, backlog }), bases.slice(20));
    }
    reader.close();
  });

  test("a repair that was interrupted leaves nothing behind, or is undone", async () => {
    const { undoInterrupted } = await import("../../../../src/store/inspect/rebuild.ts");
    const copy = copyStore(sound.path);
    new RebuildNote(diskFiles, copy.path).begin([{ topic: "B", queueId: 0, isBatched: true }]);
    const old = join(copy.path, "rmq-repair", "old", "batchconsumequeue", "B");
    diskFiles.makeDirectory(old);
    renameSync(directoryOf(copy.path), join(old, "0"));
    undoInterrupted(diskFiles, copy.path);
    assert.equal(existsSync(fileOf(copy.path, 0)), true);
    assert.deepEqual(kindsOf((await verify(copy.path, TABLES)).findings), []);
    copy.remove();
  });
});
