// SPDX-License-Identifier: Apache-2.0
/** How recovery tells a queue that has lost entries from one that is only new, expired or recreated. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  incompleteQueues,
  interruptedQueues,
  wronglyNumberedQueues,
} from "../../../../src/store/recovery/incomplete_queues.ts";
import { walkProgress } from "../../../../src/store/recovery/queue_rebuild.ts";
import { QueueTotalsCheck } from "../../../../src/store/recovery/queue_totals_check.ts";
import { MessageIllegalError } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { append, commitLog } from "../parts.ts";

/** One sure queue that ends at 10, an unused one, and three doubtful ones that end at 5. */
function totalsCheck(queueCount: number, queueEnds: number) {
  const queues = [[10, 900], [0, 0], [5, 0], [5, 0], [5, 0]].map(([maxOffset, lastPhysicalEnd]) => ({
    maxOffset,
    lastPhysicalEnd,
  }));
  return {
    queues,
    check: new QueueTotalsCheck({ opened: () => queues } as never, { queueCount, queueEnds }, 1000),
  };
}

test("totals match if some of the doubtful queues can make up the difference", () => {
  const matching = (queueCount: number) =>
    [9, 10, 11, 24, 25, 26].filter((ends) => totalsCheck(queueCount, ends).check.areWholeNow());
  assert.deepEqual([0, 1, 2, 3, 4, 5].map(matching), [[], [10], [11, 24], [11, 24], [25], []]);
  assert.ok(!totalsCheck(0, 12).check.areWholeNow());
});

test("a replay is judged by the queues as they are when it reaches the mark", async () => {
  const { queues, check } = totalsCheck(1, 11);
  for (const offset of [999, 1000, 1001]) {
    check.onWalked(offset);
    queues[0].maxOffset++;
  }
  assert.deepEqual(
    await logged(() => assert.deepEqual([check.areWhole(), check.areFewer], [true, false])),
    [],
  );
  const lacking = totalsCheck(2, 99).check;
  assert.equal(lacking.areFewer, false);
  const [line] = await logged(() => assert.deepEqual([lacking.areWhole(), lacking.areFewer], [false, true]));
  assert.match(line, /they had 99 in 2 queues, and have 10 in 1\./);
});

test("a queue is incomplete if it ends before a saved state whose messages the log has", () => {
  const isIncomplete = (
    state: object,
    queue: { maxOffset: number; firstAt?: number } | "no files" | "no topic",
  ) => {
    const entry = () =>
      typeof queue === "object" && queue.firstAt !== undefined
        ? { physicalOffset: queue.firstAt }
        : undefined;
    const queues = {
      get: () => typeof queue === "object" ? { ...queue, entry } : undefined,
      hasTopic: () => queue !== "no topic",
      getOrCreate: () => ({}),
    };
    const left = new Map([["T", {
      all: () => [{ queueId: 0, maxOffset: 5, lastPhysicalEnd: 500, ...state }],
    }]]);
    return incompleteQueues(queues as never, left as never, { minOffset: 100, trustedEnd: 900 }).length === 1;
  };
  assert.deepEqual(
    [100, 101, 900, 901].map((lastPhysicalEnd) => isIncomplete({ lastPhysicalEnd }, "no files")),
    [false, true, true, false],
  );
  assert.deepEqual([isIncomplete({ maxOffset: 0 }, "no files"), isIncomplete({}, "no topic")], [
    false,
    false,
  ]);
  const queues = [{ maxOffset: 5 }, { maxOffset: 4 }, { maxOffset: 4, firstAt: 499 }, {
    maxOffset: 4,
    firstAt: 500,
  }];
  assert.deepEqual(queues.map((queue) => isIncomplete({}, queue)), [false, true, true, false]);
});

test("an interrupted rebuild goes on with the queues that can exist, or with all if its note is damaged", async () => {
  const errors: Record<string, Error> = {
    illegal: new MessageIllegalError("no such name"),
    unreadable: new Error("EIO"),
  };
  const getOrCreate = (topic: string) => {
    if (topic in errors) throw errors[topic];
    return topic;
  };
  const resumed = (isDamaged: boolean, ...topics: string[]) =>
    interruptedQueues(
      { all: () => ["T", "U"], getOrCreate } as never,
      { isDamaged, queues: topics.map((topic) => ({ topic })) } as never,
    );
  assert.deepEqual(resumed(true), ["T", "U"]);
  assert.match(
    (await logged(() => assert.deepEqual(resumed(false, "illegal", "T"), ["T"]))).join(),
    /no such name/,
  );
  assert.throws(() => resumed(false, "unreadable"), /EIO/);
});

test("a long scan logs its progress once a second", async () => {
  let nowMs = 5000;
  const onProgress = walkProgress({ endOffset: 90e6 } as never, 10e6, () => nowMs);
  const lines = await logged(() => {
    for (const [at, passedMs] of [999, 1, 999, 1].entries()) {
      nowMs += passedMs;
      onProgress((20 + at) * 1e6);
    }
  }, "info");
  assert.deepEqual(
    lines,
    [11, 13].map((done) => `recovering: ${done} of at most 80 MB of the log are checked`),
  );
});

test("a batch queue is wrongly numbered only if a readable record contradicts its last unit", () => {
  const { log, segments } = commitLog(new MemoryFiles(), 4096);
  append(log, "batch", { properties: "INNER_NUM\x013\x02INNER_BASE\x010\x02" });
  log.write();
  const isWrong = (unit: object, queue: object = {}) => {
    const lastUnit = { physicalOffset: 0, size: log.writtenOffset, baseOffset: 0, messageCount: 3, ...unit };
    return wronglyNumberedQueues([{ topic: "T", isBatched: true, lastUnit, ...queue }] as never, segments)
      .length > 0;
  };
  const wrong = { messageCount: 2 };
  assert.deepEqual([isWrong({}), isWrong(wrong), isWrong({ baseOffset: 1 })], [false, true, true]);
  for (
    const unit of [{ physicalOffset: -1 }, { physicalOffset: 1 }, { physicalOffset: 4090 }, { size: 4097 }]
  ) {
    assert.equal(isWrong({ ...wrong, ...unit }), false, JSON.stringify(unit));
  }
  for (const queue of [{ isBatched: false }, { topic: "%LMQ%light" }, { lastUnit: undefined }]) {
    assert.equal(isWrong(wrong, queue), false);
  }
});
