// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConsumeQueue } from "../../../../src/store/queues/consume_queue.ts";
import { Dispatcher } from "../../../../src/store/dispatch/dispatcher.ts";
import type { KeyIndex } from "../../../../src/store/index/message_index.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { consumeQueue } from "../parts.ts";

const SIZE = 100;

function newDispatcher(queue = consumeQueue(new MemoryFiles(), 10_000)) {
  const indexed: number[] = [];
  const arrived: number[] = [];
  const dirty = new Set<ConsumeQueue>();
  const index: KeyIndex = { put: (_topic, _uniqueKey, _keys, offset) => void indexed.push(offset) };
  const dispatcher = new Dispatcher({
    index,
    dirty,
    dispatchedOffset: 0,
    dispatchedTimestampMs: 0,
    lastRecordOffset: -1,
    onRestart: () => {},
  });
  dispatcher.onArrival((_topic, _queueId, queueOffset) => void arrived.push(queueOffset));
  const add = (count: number, lightQueues: ConsumeQueue[] = []) => {
    for (; count > 0; count--) {
      const queueOffset = queue.nextOffset++;
      dispatcher.add({
        topic: queue.topic,
        queue,
        queueOffset,
        physicalOffset: queueOffset * SIZE,
        bytes: SIZE,
        messageCount: 1,
        tagsCode: 0,
        storeTimestampMs: queueOffset + 1000,
        uniqueKey: undefined,
        keys: undefined,
        properties: new Map(),
        further: lightQueues.map((queue) => ({ queue, queueOffset })),
      });
    }
  };
  return { dispatcher, queue, index, indexed, arrived, dirty, add };
}

test("messages are dispatched in order, up to the watermark", () => {
  const { dispatcher, queue, indexed, arrived, dirty, add } = newDispatcher();
  add(5);
  dispatcher.dispatchUpTo(0);
  assert.deepEqual([queue.maxOffset, arrived.length, dirty.size], [0, 0, 0]);
  dispatcher.dispatchUpTo(3 * SIZE - 1);
  assert.deepEqual([queue.maxOffset, arrived, dispatcher.dispatchedOffset], [2, [0, 1], 2 * SIZE]);
  dispatcher.dispatchUpTo(9 * SIZE);
  assert.deepEqual([queue.maxOffset, arrived], [5, [0, 1, 2, 3, 4]]);
  assert.deepEqual(indexed, [0, 100, 200, 300, 400]);
  assert.deepEqual([...dirty], [queue]);
  const { dispatchedOffset, lastRecordOffset, dispatchedTimestampMs } = dispatcher;
  assert.deepEqual([dispatchedOffset, lastRecordOffset, dispatchedTimestampMs], [500, 400, 1004]);
});

test("a large backlog is dispatched in portions of any size", () => {
  const { dispatcher, arrived, add } = newDispatcher();
  let offset = 0;
  for (let round = 0; round < 100; round++) {
    add(97);
    dispatcher.dispatchUpTo(offset += 41 * SIZE);
  }
  dispatcher.dispatchUpTo(Infinity);
  assert.deepEqual(arrived, Array.from({ length: 9700 }, (_, n) => n));
});

test("drop() discards unwritten records and reuses their offsets", () => {
  const { dispatcher, queue, arrived, add } = newDispatcher();
  add(6);
  dispatcher.dispatchUpTo(2 * SIZE);
  dispatcher.drop(4 * SIZE);
  assert.equal(queue.nextOffset, 4);
  add(1);
  dispatcher.dispatchUpTo(Infinity);
  assert.deepEqual(arrived, [0, 1, 2, 3, 4]);
  dispatcher.drop(5 * SIZE);
  assert.deepEqual([queue.nextOffset, queue.maxOffset], [5, 5]);
});

test("a failing listener does not block later messages", async () => {
  const { dispatcher, queue, arrived, add } = newDispatcher();
  dispatcher.onArrival((_topic, _queueId, queueOffset) => {
    if (queueOffset === 1) throw new Error("a listener's fault");
  });
  add(4);
  const errors = await logged(() => dispatcher.dispatchUpTo(Infinity), "error");
  assert.deepEqual([queue.maxOffset, arrived], [4, [0, 1, 2, 3]]);
  assert.equal(errors.length, 1);
  assert.match(errors[0], /a listener's fault/);
});

test("a message whose bitmap cannot be computed is queued without one", async () => {
  const files = new MemoryFiles();
  const given: (Uint8Array | undefined)[] = [];
  const queue = consumeQueue(files, 10_000);
  Object.defineProperty(queue, "extension", { value: { isWritten: true } });
  queue.extend = (tagsCode, _storeTimestampMs, bitMap) => (given.push(bitMap), tagsCode);
  const { dispatcher, arrived, add } = newDispatcher(queue);
  const bitMap = new Uint8Array(4);
  let count = 0;
  dispatcher.calculateBitMaps(() => {
    if (count++ === 1) throw new Error("EIO: read");
    return bitMap;
  });
  add(3);
  const errors = await logged(() => dispatcher.dispatchUpTo(Infinity), "error");
  assert.deepEqual([queue.maxOffset, arrived], [3, [0, 1, 2]]);
  assert.deepEqual(given, [bitMap, undefined, bitMap]);
  assert.match(errors.join(), /EIO: read/);
});

test("messages of a topic that was deleted meanwhile go nowhere, and leave no files", () => {
  const files = new MemoryFiles();
  const { dispatcher, queue, add } = newDispatcher(consumeQueue(files, 10));
  add(3);
  queue.destroy();
  dispatcher.dispatchUpTo(Infinity);
  queue.entries.write();
  assert.deepEqual([queue.maxOffset, files.stat("/queue"), dispatcher.dispatchedOffset], [0, undefined, 300]);
});

for (
  const [failing, expected] of Object.entries({
    "queue": { ends: [0, 1, 1], indexed: [0], notified: 2, errors: 1 },
    "index": { ends: [1, 1, 1], indexed: [], notified: 3, errors: 1 },
    "listener": { ends: [1, 1, 1], indexed: [0], notified: 3, errors: 3 },
    "light queue": { ends: [1, 0, 1], indexed: [0], notified: 2, errors: 1 },
  })
) {
  test(`a failing ${failing} does not keep a message from its other destinations`, async () => {
    const { dispatcher, queue, index, indexed, add } = newDispatcher();
    const lightQueues = [0, 1].map(() => consumeQueue(new MemoryFiles(), 10));
    const fail = () => {
      throw new Error("injected");
    };
    if (failing === "queue") queue.put = fail;
    if (failing === "index") index.put = fail;
    if (failing === "listener") dispatcher.onArrival(fail);
    if (failing === "light queue") lightQueues[0].put = fail;
    let notified = 0;
    dispatcher.onArrival(() => notified++);
    add(1, lightQueues);
    const errors = await logged(() => dispatcher.dispatchUpTo(Infinity), "error");
    const ends = [queue, ...lightQueues].map(({ maxOffset }) => maxOffset);
    assert.deepEqual({ ends, indexed, notified, errors: errors.length }, expected);
    assert.match(errors[0], /injected/);
  });
}
