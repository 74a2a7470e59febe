// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyDescribedProperties } from "../../../../src/protocol/message/properties.ts";
import { Dispatcher } from "../../../../src/store/dispatch/dispatcher.ts";
import { BatchRun } from "../../../../src/store/log/batch_run.ts";
import type { AnyQueue } from "../../../../src/store/queues/any_queue.ts";

/** A dispatcher that holds a run of records at 1000, 1100 and 1300, with queue offsets from 5. */
function setUp() {
  const queued: number[][] = [];
  const queue = {
    topic: "T",
    topicHash: 0,
    maxOffset: 5,
    nextOffset: 8,
    lastPhysicalEnd: 0,
    put(queueOffset: number, physicalOffset: number, bytes: number) {
      queued.push([queueOffset, physicalOffset, bytes]);
      this.maxOffset++;
    },
  };
  const start = { dispatchedOffset: 1000, dispatchedTimestampMs: 0, lastRecordOffset: -1 };
  const dispatcher = new Dispatcher({ ...start, index: undefined, dirty: new Set(), onRestart: () => {} });
  const first = { physicalOffset: 1000, endOffset: 1100, queueOffset: 5, storeTimestampMs: 1 };
  const sources = { log: { copy: () => false }, index: undefined };
  const run = new BatchRun(sources, queue as unknown as AnyQueue, first, emptyDescribedProperties());
  for (const bytes of [200, 300]) run.add(bytes, emptyDescribedProperties());
  dispatcher.add(run);
  return { dispatcher, queue, queued };
}

const ALL = [[5, 1000, 100], [6, 1100, 200], [7, 1300, 300]];

test("a run is dispatched record by record, up to the watermark", () => {
  const { dispatcher, queued } = setUp();
  const pending = () => [1000, 1100, 1101, 1300, 1600].filter((offset) => dispatcher.isPending(offset));
  assert.deepEqual(pending(), [1000, 1100, 1300]);
  dispatcher.dispatchUpTo(1599);
  assert.deepEqual([queued, pending(), dispatcher.dispatchedOffset], [ALL.slice(0, 2), [1300], 1300]);
  dispatcher.dispatchUpTo(1600);
  assert.deepEqual([queued, pending(), dispatcher.lastRecordOffset], [ALL, [], 1300]);
});

test("a listener that dispatches sees each record of a run once, in order", () => {
  const { dispatcher, queued } = setUp();
  const arrived: number[] = [];
  dispatcher.onArrival((_topic, _queueId, queueOffset) => {
    arrived.push(queueOffset);
    dispatcher.dispatchUpTo(1600);
  });
  dispatcher.dispatchUpTo(1100);
  assert.deepEqual([queued, arrived], [ALL, [5, 6, 7]]);
});

test("a dropped run gives back all its queue offsets", () => {
  const { dispatcher, queue, queued } = setUp();
  dispatcher.drop(1000);
  dispatcher.dispatchUpTo(1600);
  assert.deepEqual([queue.nextOffset, queued], [5, []]);
});
