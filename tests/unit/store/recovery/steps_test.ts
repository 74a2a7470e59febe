// SPDX-License-Identifier: Apache-2.0
/** The steps of recovery that read the whole log, replace a topic's queues, or look for missing files. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { Checkpoint } from "../../../../src/store/checkpoint/checkpoint.ts";
import type { QueueTable } from "../../../../src/store/queues/queue_table.ts";
import { cutLog } from "../../../../src/store/recovery/log_cut.ts";
import { requireLastFiles } from "../../../../src/store/recovery/missing_files.ts";
import { queuesEndingElsewhere, rebuildQueues } from "../../../../src/store/recovery/queue_rebuild.ts";
import { reopenQueues } from "../../../../src/store/recovery/reopen_queues.ts";
import { StoreCorruptError } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { commitLog, segmentFiles } from "../parts.ts";
import { numberAt, numbersIn, placeOf, range, Scene, timeOf } from "./scene.ts";

const optionsOf = (scene: Scene, queues: QueueTable) => ({
  log: scene.log(),
  queues,
  checkBodyCrc: true,
  delayLevelsMs: [],
  multiDispatch: true,
  monotonicMs: () => 0,
});
const LIGHT = {
  properties: "INNER_MULTI_DISPATCH\x01%LMQ%a\x02INNER_MULTI_QUEUE_OFFSET\x010\x02TAGS\x01a\x02",
};

/** @returns the queues as the next start finds them after a power cut */
function rebuilt(scene: Scene, topics: string[], endOffset = scene.endOffset): QueueTable {
  const queues = scene.loadedQueues();
  rebuildQueues(
    optionsOf(scene, queues),
    new Set(topics.map((topic) => queues.getOrCreate(topic, 0))),
    endOffset,
  );
  scene.files = scene.files.crash(new SeededRandom(1));
  return scene.loadedQueues();
}

test("a rebuild gives its queues the records before the end that belong there, durably, and leaves the others alone", () => {
  const scene = new Scene().add("T", [0], LIGHT).add("Old", [0]).add("T", [1], {
    sysFlag: SysFlag.TRANSACTION_PREPARED,
  }).add("T", [1], { queueId: 1 }).add("T", [1, 2]).queue("T", [3]);
  const queues = rebuilt(scene, ["T", "%LMQ%a"], placeOf(5));
  assert.deepEqual(["T", "%LMQ%a", "Old"].map((topic) => numbersIn(queues, topic)), [[0, 4], [0], []]);
  assert.equal(queues.get("T", 0)!.entry(0)!.tagsCode, 97);
});

test("a rebuilt queue keeps its offset only if its last message has expired and the log has none of its own", () => {
  for (const isBatched of [false, true]) {
    const endAfter = (numbers: number[], ...later: number[]) => {
      const scene = new Scene().add("Old", range(0, 4)).add("T", [0]).add("Old", later);
      scene.kinds.set("Old", isBatched);
      return rebuilt(scene.queue("Old", numbers).expireFirstFile(), ["Old"]).get("Old", 0)?.maxOffset ?? 0;
    };
    assert.deepEqual([
      endAfter([0, 1, 2, 3]),
      endAfter([0, 1, 2, 3], 4),
      endAfter([0, 1, 2, 3], 0),
      endAfter([0, 1, 2, 4]),
    ], [4, 5, 1, 0]);
  }
});

test("a rebuilt batch queue counts the messages of each record, and replaces the files of the other kind", () => {
  const scene = new Scene().add("T", [0, 3], {
    sysFlag: SysFlag.INNER_BATCH,
    properties: "INNER_NUM\x013\x02INNER_BASE\x010\x02",
  }).queue("T", [0]);
  scene.kinds.set("T", true);
  const queues = rebuilt(scene, ["T"]);
  assert.deepEqual([queues.get("T", 0)!.maxOffset, [...queues.misplacedTopics]], [6, []]);
});

test("a queue ends elsewhere if the log has a later message for it; one without files only if files may be lost", () => {
  const scene = new Scene().add("T", [0, 1]).add("Whole", [0]).add("Old", [0], LIGHT).add("Deleted", [0]).add(
    "Blank",
    [0],
  ).queue("T", [0]).queue("Whole", [2]);
  const endingElsewhere = (mayLackAll: boolean) => {
    const queues = scene.loadedQueues();
    queues.getOrCreate("Blank", 0);
    return queuesEndingElsewhere(optionsOf(scene, queues), scene.endOffset, mayLackAll).map(({ topic }) =>
      topic
    );
  };
  assert.deepEqual([endingElsewhere(false), endingElsewhere(true)], [["T"], ["T", "Old", "%LMQ%a"]]);
});

/** T has records 0 to 2, of which the second can't be read, and an offset that was given out but is not dispatched. */
function reopening(isBatched: boolean) {
  const scene = new Scene().add("T", [0, 1, 2]);
  scene.kinds.set("T", isBatched);
  const queues = scene.queue("T", [0, 1, 2]).loadedQueues();
  const from = Object.assign(queues.get("T", 0)!, { nextOffset: 4 });
  const steps: string[] = [];
  const reopen = () =>
    reopenQueues("T", {
      queues,
      dispatcher: {
        replaceQueue: (old, next) =>
          void steps.push(`replaced ${old === from && next === queues.get("T", 0)}`),
      },
      derived: { forget: ([old]) => void steps.push(`forgot ${old === from}`) },
      lookup: {
        readMessage: (offset) =>
          offset === placeOf(1)
            ? undefined
            : { queueOffset: numberAt(offset), storeTimestampMs: 1, properties: "" } as never,
      },
    });
  return { scene, queues, from, steps, reopen };
}

test("queues of the wrong kind are replaced durably by ones with the readable messages and the same next offset", () => {
  for (const isBatched of [false, true]) {
    const { scene, queues, steps, reopen } = reopening(isBatched);
    reopen();
    assert.deepEqual(steps, [], "they are of the right kind");
    scene.kinds.set("T", !isBatched);
    reopen();
    assert.deepEqual([steps, queues.get("T", 0)!.nextOffset, [...queues.misplacedTopics]], [
      ["replaced true", "forgot true"],
      4,
      [],
    ]);
    scene.files = scene.files.crash(new SeededRandom(1));
    const after = scene.loadedQueues();
    const { maxOffset, lastPhysicalEnd } = after.get("T", 0)!;
    assert.deepEqual([after.get("T", 0)!.minOffset, maxOffset, lastPhysicalEnd, [...after.misplacedTopics]], [
      0,
      3,
      3000,
      [],
    ]);
  }
});

test("a replacement that can't be written leaves the old queue in use", () => {
  const { scene, queues, from, steps, reopen } = reopening(false);
  scene.kinds.set("T", true);
  scene.files.fail({ operation: "create", code: "ENOSPC" });
  assert.throws(reopen, { code: "ENOSPC" });
  assert.deepEqual([queues.get("T", 0) === from, numbersIn(queues, "T"), steps], [true, [0, 1, 2], []]);
});

test("a later file is missing if the last one is full and the checkpoint names a later time or place", () => {
  const isMissing = (recordCount: number, physicMsgTimestampMs: number, logicsPhysicalOffset = 0) => {
    const scene = new Scene().add("T", range(0, recordCount)).damage(5);
    scene.files.remove(scene.log().path(placeOf(8)));
    try {
      return requireLastFiles(scene.log(), { physicMsgTimestampMs, logicsPhysicalOffset } as never) ?? false;
    } catch (error) {
      return error instanceof StoreCorruptError;
    }
  };
  assert.deepEqual([isMissing(9, timeOf(7) + 1), isMissing(9, 1, placeOf(8))], [true, true]);
  assert.deepEqual([
    isMissing(9, timeOf(7)),
    isMissing(9, 1, placeOf(8) - 1),
    isMissing(9, 0, placeOf(8)),
    isMissing(8, timeOf(9)),
  ], [false, false, false, false]);
});

test("a last file whose final 16 MiB are empty is not scanned for that", () => {
  const files = new MemoryFiles();
  const { log } = commitLog(files, (16 << 20) + 1000);
  log.appendRaw(Buffer.alloc(1000, 1), 0, 1000);
  log.write();
  files.fail({ operation: "read", code: "EIO", range: { from: 0, end: 1000 } });
  requireLastFiles(segmentFiles(files, log.fileBytes), { physicMsgTimestampMs: 1 } as never);
});

/** Cuts the log before a record. The checkpoint covers the log up to record 4, and the queues up to record 0. */
async function cut(scene: Scene, from: number, dispatchedOffset: number) {
  const { files } = scene;
  const checkpoint = Checkpoint.open(files, "/checkpoint", new ManualClock(timeOf(9)));
  checkpoint.update({
    physicMsgTimestampMs: timeOf(4),
    logicsMsgTimestampMs: timeOf(0),
    logicsPhysicalOffset: 7,
    confirmPhysicalOffset: 7,
  });
  await checkpoint.flush();
  files.makeDirectory("/store/rmq");
  for (const name of ["clean_stop.json", "cut.tmp"]) files.replace(`/store/rmq/${name}`, Uint8Array.of(1));
  let hasMarks = true;
  const directory = { path: "/store", cleanStop: "/store/rmq/clean_stop.json" };
  const store = {
    files,
    directory,
    checkpoint,
    dispatchedOffset,
    segments: scene.log(),
    endOffset: scene.endOffset,
    markFile: { forget: () => hasMarks = false } as never,
  };
  const lines = await logged(() => cutLog(store, { offset: placeOf(from), epoch: 7 }));
  assert.ok(!files.openPaths.some((path) => path.includes("cut")));
  const { physicMsgTimestampMs, logicsMsgTimestampMs, confirmPhysicalOffset, logicsPhysicalOffset } =
    Checkpoint.open(files, "/checkpoint", new ManualClock(timeOf(9))).values;
  return {
    lines,
    notes: [
      hasMarks,
      files.list("/store/rmq").sort().join(),
      physicMsgTimestampMs,
      logicsMsgTimestampMs,
      confirmPhysicalOffset,
      logicsPhysicalOffset,
    ],
  };
}

test("a cut takes back the notes of progress only if it removes what was dispatched", async () => {
  const notesAfter = async (from: number, dispatchedOffset: number) =>
    (await cut(new Scene().add("T", range(0, 6)), from, dispatchedOffset)).notes;
  assert.deepEqual(await notesAfter(2, 2000), [true, "clean_stop.json,cut", timeOf(4), timeOf(0), 7, 7]);
  assert.deepEqual(await notesAfter(2, 2001), [false, "cut", timeOf(1), timeOf(0), 2000, 0]);
  assert.deepEqual(await notesAfter(0, 1), [false, "cut", 0, 0, 0, 0]);
});

test("a cut keeps even a damaged body, never replaces the file of an earlier cut, and leaves none if it removes nothing", async () => {
  const scene = new Scene().add("T", range(0, 6)).damage(3);
  assert.deepEqual((await cut(scene, 6, 0)).lines, []);
  assert.deepEqual(scene.files.list("/store/rmq/cut"), []);
  for (const name of ["7-2000", "7-2000.2"]) scene.files.replace(`/store/rmq/cut/${name}`, Uint8Array.of(1));
  assert.match(
    (await cut(scene, 2, 0)).lines.join(),
    /the 4 removed messages are in \/store\/rmq\/cut\/7-2000\.3$/,
  );
  assert.equal(scene.files.read("/store/rmq/cut/7-2000.3").length, 4000);
});
