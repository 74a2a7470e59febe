// SPDX-License-Identifier: Apache-2.0
/** Where a start reads the log from, which queues it rebuilds, and when it stops trusting the marks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CleanStop } from "../../../../src/store/checkpoint/clean_stop.ts";
import { QueueStates } from "../../../../src/store/queues/queue_states.ts";
import { RebuildNote } from "../../../../src/store/queues/rebuild_note.ts";
import {
  recover,
  type RecoveryOptions,
  type RecoveryResult,
} from "../../../../src/store/recovery/recovery.ts";
import { logged } from "../../../harness/logged.ts";
import { FILE_BYTES, numberAt, numbersIn, placeOf, range, Scene, timeOf } from "./scene.ts";

const [OLD, ALL_OF_T] = [[0, 1], range(2, 14)];
/** The topic Old has the first two of 14 records. */
const withoutQueues = () => new Scene().add("Old", [0, 1]).add("T", range(0, 12));
const whole = () => withoutQueues().queue("Old", OLD).queue("T", ALL_OF_T);
const timesAt = (number: number) => ({
  physicMsgTimestampMs: timeOf(number),
  logicsMsgTimestampMs: timeOf(number),
  indexMsgTimestampMs: 0,
});
/** All was durable up to record 9, the second of the third file. */
const MARK = {
  ...timesAt(9),
  lastRecordOffset: placeOf(9),
  queueCount: 2,
  queueEnds: 10,
  indexEnd: placeOf(9),
};
const END = { endOffset: placeOf(14), storeTimestampMs: timeOf(13), lastRecordOffset: placeOf(13) };
const STOP = {
  ...timesAt(13),
  logEnd: END.endOffset,
  lastRecordOffset: END.lastRecordOffset,
  queueCount: 2,
  queueEnds: 14,
};
const CLEAN = { isClean: true, cleanStop: STOP, durableMarks: [], times: timesAt(13) };

type Given = Partial<RecoveryOptions> & { times?: object; indexEnd?: number };

/** By default after a crash. `replayedFrom` is the first record that the index is given, and `steps` are notes to the store. */
async function start(scene: Scene, { times = timesAt(9), indexEnd = MARK.indexEnd, ...given }: Given = {}) {
  const steps = new Set<string>();
  const indexed: (number | undefined)[] = [];
  const queues = scene.queues(given.isClean ?? false);
  const rebuildNote = new RebuildNote(scene.files, "/store");
  const begin = rebuildNote.begin.bind(rebuildNote);
  rebuildNote.begin = (
    noted,
  ) => (steps.add(`rebuild ${Array.from(noted, ({ topic }) => topic)}`), begin(noted));
  let result: RecoveryResult | undefined;
  const lines = await logged(() => {
    result = recover({
      log: scene.log(),
      queues,
      rebuildNote,
      isClean: false,
      nowMs: timeOf(99),
      checkBodyCrc: true,
      requireRecordCrc: false,
      delayLevelsMs: [],
      multiDispatch: false,
      index: {
        lastUpdatePhysicalOffset: indexEnd,
        put: (...entry: unknown[]) => indexed.push(numberAt(entry[3] as number)),
      } as never,
      checkpoint: { values: { logicsPhysicalOffset: 0, ...times } } as never,
      cleanStop: undefined,
      durableMarks: [MARK],
      doubtfulFrom: undefined,
      savedQueues: () => undefined,
      statesAtStop: () => undefined,
      monotonicMs: () => 0,
      onOpened: ({ topic }) => steps.add(`opened ${topic}`),
      forgetMarks: () => steps.add("forget marks"),
      onBehind: () => steps.add("doubt checkpoint"),
      onDoubt: (offset) => steps.add(`doubt log ${offset}`),
      ...given,
    });
  });
  const contents = () => [numbersIn(queues, "Old"), numbersIn(queues, "T")];
  return { result, queues, rebuildNote, lines, contents, replayedFrom: indexed[0], steps: () => [...steps] };
}

test("with a mark that fits, a start replays only what follows it, and keeps the mark", async () => {
  const scene = withoutQueues().queue("Old", OLD).queue("T", range(2, 10));
  const { result, replayedFrom, steps, contents, lines } = await start(scene, {
    statesAtStop: () => assert.fail("the mark is newer"),
  });
  assert.deepEqual([result, replayedFrom, steps(), contents(), lines], [END, 10, [], [OLD, ALL_OF_T], []]);
});

test("a start that finds nothing after the mark goes on from the mark's record", async () => {
  const { result, replayedFrom } = await start(whole(), {
    times: timesAt(13),
    index: undefined,
    durableMarks: [{ ...MARK, ...STOP }],
  });
  assert.deepEqual([result, replayedFrom], [END, undefined]);
});

test("an index that is behind the mark is replayed from the start of a file, and the queues stay trusted", async () => {
  const scene = whole();
  const { replayedFrom, steps, contents } = await start(scene, {
    indexEnd: MARK.indexEnd - 1,
    statesAtStop: () => assert.fail("the mark is newer"),
  });
  assert.deepEqual([replayedFrom, steps(), contents()], [8, [], [OLD, ALL_OF_T]]);
});

test("a replay begins before the mark even if the checkpoint's time covers later files", async () => {
  const times = timesAt(13);
  const durableMarks = [{ ...MARK, ...times }];
  const behind = await start(whole(), { times, durableMarks, indexEnd: 0 });
  assert.deepEqual([behind.replayedFrom, behind.steps()], [8, []]);
  const lacking = await start(withoutQueues().queue("Old", OLD).queue("T", range(2, 9)), {
    times,
    durableMarks,
  });
  assert.deepEqual([lacking.replayedFrom, lacking.steps(), lacking.contents()], [8, ["doubt checkpoint"], [
    OLD,
    ALL_OF_T,
  ]]);
});

test("without a mark that fits, a start replays from the last file that the checkpoint covers, and erases the marks", async () => {
  for (
    const durableMarks of [
      [],
      [{ ...MARK, ...timesAt(8) }],
      [{ ...MARK, lastRecordOffset: placeOf(9) + 1 }],
      [{ ...MARK, lastRecordOffset: placeOf(30) }],
    ]
  ) {
    const { replayedFrom, steps, contents } = await start(whole(), { durableMarks });
    assert.deepEqual([replayedFrom, steps(), contents()], [8, ["forget marks"], [OLD, ALL_OF_T]]);
  }
});

test("entries that the replay restores before it reaches the mark need no rebuild", async () => {
  const { replayedFrom, steps, contents, lines } = await start(
    withoutQueues().queue("Old", OLD).queue("T", range(2, 9)),
  );
  assert.deepEqual([replayedFrom, steps(), contents(), lines], [8, [], [OLD, ALL_OF_T], []]);
});

test("a queue that has lost entries which no replay reaches is rebuilt, unless its topic was deleted", async () => {
  const withoutOld = () => withoutQueues().queue("T", ALL_OF_T);
  for (const scene of [withoutOld(), withoutOld().queue("Old", [0])]) {
    const { steps, contents, rebuildNote } = await start(scene);
    assert.deepEqual([steps(), contents(), rebuildNote.isEmpty], [["rebuild Old", "forget marks"], [
      OLD,
      ALL_OF_T,
    ], true]);
  }
  const deleted = withoutOld();
  deleted.kinds.delete("Old");
  const { steps, contents } = await start(deleted);
  assert.deepEqual([steps(), contents()], [["forget marks"], [[], ALL_OF_T]]);
});

test("with a mark, lost queues are rebuilt one by one even if none has files", async () => {
  const { replayedFrom, steps, contents } = await start(withoutQueues());
  assert.deepEqual([replayedFrom, steps(), contents()], [8, ["rebuild T,Old", "forget marks"], [
    OLD,
    ALL_OF_T,
  ]]);
});

test("a rebuild that was interrupted is repeated, and ends the trust in a mark that fits", async () => {
  for (const given of [{}, CLEAN, { ...CLEAN, savedQueues: () => assert.fail("no start is fast now") }]) {
    const scene = whole();
    new RebuildNote(scene.files, "/store").begin([{ topic: "T", queueId: 0, isBatched: false }]);
    const { steps, contents, rebuildNote } = await start(scene, given);
    assert.deepEqual([steps().sort(), contents(), rebuildNote.isEmpty], [["forget marks", "rebuild T"], [
      OLD,
      ALL_OF_T,
    ], true]);
  }
});

test("a topic that was created again after the mark begins anew, which outdates the mark", async () => {
  const { steps, contents } = await start(whole().add("Old", [0]));
  assert.deepEqual([steps(), contents()], [["forget marks"], [[14], ALL_OF_T]]);
});

test("a gap after the mark is a reason to rebuild, unless the topic was created again after it", async () => {
  const withGap = () => withoutQueues().add("T", [20, 21]).queue("Old", OLD).queue("T", ALL_OF_T);
  assert.deepEqual((await start(withGap())).steps(), ["rebuild T", "forget marks"]);
  const { steps, contents } = await start(withGap().add("T", [0, 1]));
  assert.deepEqual([steps(), contents()], [["forget marks"], [OLD, [16, 17]]]);
});

test("a queue whose first records have expired begins where the log has it, without a rebuild", async () => {
  const { steps, queues, contents } = await start(withoutQueues().expireFirstFile(), { durableMarks: [] });
  assert.deepEqual([steps(), contents(), queues.get("T", 0)!.minOffset], [
    ["doubt checkpoint", "forget marks"],
    [[], range(4, 14)],
    2,
  ]);
});

test("a queue that is shorter than at the last clean stop is rebuilt, if the log that it lacks is trusted", async () => {
  const statesAtStop = () => whole().loadedQueues().states();
  const shortOld = () => withoutQueues().queue("Old", [0]).queue("T", ALL_OF_T);
  for (const given of [{ durableMarks: [] }, { ...CLEAN }]) {
    const { steps, contents } = await start(shortOld(), { ...given, statesAtStop });
    assert.deepEqual([steps().sort(), contents()], [["forget marks", "rebuild Old"], [OLD, ALL_OF_T]]);
  }
});

test("batch queues are suspect if only the queues have changed since a clean stop", async () => {
  const stepsAfter = async (cleanStop: CleanStop) => {
    const scene = withoutQueues();
    scene.kinds.set("Old", true);
    return (await start(scene.queue("Old", [0]).queue("T", ALL_OF_T), { ...CLEAN, cleanStop })).steps();
  };
  assert.deepEqual(await stepsAfter(STOP), ["forget marks", "rebuild Old"]);
  assert.deepEqual(await stepsAfter({ ...STOP, indexMsgTimestampMs: 1 }), ["forget marks"]);
});

test("a batch queue alone shows that the queues were not removed", async () => {
  const scene = withoutQueues();
  scene.kinds.set("Old", true);
  assert.equal((await start(scene.queue("Old", OLD), { durableMarks: [] })).replayedFrom, 8);
});

test("while the queues are in doubt, damage in the files that the log's own time covers is reported and skipped", async () => {
  const times = { ...timesAt(9), logicsMsgTimestampMs: 0 };
  const { result, replayedFrom, lines } = await start(withoutQueues().damage(7), { times });
  assert.deepEqual([result, replayedFrom, lines[0]], [
    END,
    0,
    `damage in the log: ${placeOf(7)} to ${placeOf(8)}`,
  ]);
  const uncovered = { ...times, physicMsgTimestampMs: timeOf(8) + 2999 };
  await assert.rejects(
    start(withoutQueues().damage(7), { times: uncovered }),
    /messages that had been flushed follow/,
  );
});

test("a clean stop that fits needs no replay, and queues begin where the log does", async () => {
  const { result, replayedFrom, steps, contents } = await start(whole().expireFirstFile().damage(12), CLEAN);
  assert.deepEqual([result, replayedFrom, steps(), contents()], [END, undefined, [], [[], range(4, 14)]]);
});

test("after another broker's clean stop, only the records that no queue has are replayed", async () => {
  const { result, replayedFrom, steps, contents } = await start(
    withoutQueues().queue("Old", OLD).queue("T", range(2, 11)),
    { ...CLEAN, cleanStop: undefined },
  );
  assert.deepEqual([result, replayedFrom, steps(), contents()], [END, 11, [
    "forget marks",
    "doubt checkpoint",
  ], [OLD, ALL_OF_T]]);
});

test("an entry counts only if the log has a record of its size and its queue there, or has had one", async () => {
  const cleanly = { ...CLEAN, cleanStop: undefined };
  for (const at of [3, 15]) {
    const scene = withoutQueues().add("Old", [2]).add("T", [12]).queue("Old", [0, 1, 14]).queue("T", ALL_OF_T)
      .damage(14, at);
    assert.deepEqual(
      (await start(scene, { ...cleanly, times: timesAt(0) })).contents()[0],
      OLD,
      `byte ${at}`,
    );
  }
});

/** Starts with the queues' saved states, as they were before `harm`. */
function fastStart(harm: (scene: Scene) => unknown = () => {}, stop = STOP) {
  const scene = whole();
  const states = scene.loadedQueues().states();
  harm(scene);
  return start(scene, {
    ...CLEAN,
    cleanStop: { ...stop, queues: { minPhysicalOffset: 0 } as never },
    savedQueues: () => states,
  });
}

test("a fast start opens each queue at its first use, from where the log begins by then", async () => {
  const { result, queues, steps, contents } = await fastStart((scene) => scene.expireFirstFile());
  assert.deepEqual([result, [...queues.opened()]], [END, []]);
  assert.deepEqual([contents(), steps()], [[[], range(4, 14)], ["opened Old", "opened T"]]);
});

test("no start is fast if the log or the totals differ from the clean stop, or a topic has changed its kind", async () => {
  const starts = [
    await fastStart((scene) => scene.add("T", [12])),
    await fastStart(() => {}, { ...STOP, queueCount: 1 }),
    await fastStart(() => {}, { ...STOP, queueEnds: 15 }),
    await fastStart((scene) => scene.kinds.set("Old", true)),
  ];
  for (const { queues, contents } of starts) {
    assert.deepEqual([[...queues.opened()].length, contents()[0]], [2, OLD]);
  }
});

test("a queue that has lost its files since the clean stop is rebuilt, and keeps its offset even if its messages have expired", async () => {
  for (const isExpired of [false, true]) {
    const { queues, steps, contents, rebuildNote } = await fastStart((scene) => {
      scene.files.remove(`/queues/Old/0/${"0".repeat(20)}`);
      if (isExpired) scene.expireFirstFile();
    });
    assert.deepEqual([contents()[0], queues.get("Old", 0)!.nextOffset, rebuildNote.isEmpty], [
      isExpired ? [] : OLD,
      2,
      true,
    ]);
    assert.deepEqual(steps(), ["opened T", "rebuild Old", "forget marks", "opened Old"]);
  }
});

test("a rebuilt queue goes on from its saved offset only if that is ahead, by a gap that it can fill", async () => {
  const nextOffsetIfSaved = async (maxOffset: number) => {
    const scene = whole();
    const states = scene.loadedQueues().states();
    states.set("Old", new QueueStates([0, 0, maxOffset, placeOf(1) + 1000]));
    const { queues } = await start(scene, {
      ...CLEAN,
      cleanStop: { ...STOP, queueEnds: 12 + maxOffset, queues: { minPhysicalOffset: 0 } as never },
      savedQueues: () => states,
    });
    return queues.get("Old", 0)!.nextOffset;
  };
  // The queue has 2 entries, and a file holds 10.
  for (const [saved, next] of [[1, 2], [3, 3], [12, 12], [13, 2]]) {
    assert.equal(await nextOffsetIfSaved(saved), next, `saved ${saved}`);
  }
});

test("a doubt about files that have expired since covers only those that are left", async () => {
  const scene = whole().expireFirstFile();
  const log = scene.log();
  const calls: number[][] = [];
  log.rewrite = (...offsets) => void calls.push(offsets);
  log.syncFrom = (offset) => void calls.push([offset]);
  await start(scene, { log, doubtfulFrom: 5 });
  assert.deepEqual(calls, [[FILE_BYTES, END.endOffset], [FILE_BYTES]]);
});

test("an empty log has no last record, whatever a clean stop says", async () => {
  const { result } = await start(new Scene(), {
    ...CLEAN,
    savedQueues: () => assert.fail("there is no log"),
  });
  assert.deepEqual(result, { endOffset: 0, storeTimestampMs: 0, lastRecordOffset: -1 });
});

test("a full last file is a reason to look for a later one unless rmq wrote the checkpoint and has one directory", async () => {
  const outcomeOf = async (given: Given, isSpread = false) => {
    const scene = whole();
    scene.files.remove(scene.log().path(placeOf(12)));
    const log = Object.defineProperty(scene.log(), "isSpread", { value: isSpread });
    return await start(scene, { log, times: timesAt(13), ...given }).then(
      ({ result }) => result!.endOffset,
      ({ message }) => /is missing/.exec(message)?.[0],
    );
  };
  const own = { durableMarks: [MARK, { ...MARK, ...STOP }] };
  assert.deepEqual([await outcomeOf({}), await outcomeOf(own), await outcomeOf(own, true)], [
    "is missing",
    placeOf(12),
    "is missing",
  ]);
});
