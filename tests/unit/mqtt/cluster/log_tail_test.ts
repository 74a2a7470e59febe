// SPDX-License-Identifier: Apache-2.0
/** One walk over the end of the log serves all waiting masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogTail } from "../../../../src/mqtt/cluster/log_tail.ts";
import { ListedLog, MAPPING, recorder } from "./parts.ts";

function newTail() {
  const { note, taken } = recorder();
  const store = new ListedLog();
  const tail = new LogTail(store as never, MAPPING);
  const waitFor = (topic: string) => {
    const waiter = {
      wants: (record: { topic: string }) => record.topic === topic,
      pass: ([offset]: readonly [number | null, number], endOffset: number) =>
        note(topic, "passes", offset, endOffset),
      wake: () => note(topic, "wakes"),
    };
    tail.add(waiter);
    return waiter;
  };
  return { store, tail, waitFor, taken };
}

test("a waiter passes the records after its start, until one wakes it or it leaves", () => {
  const { store, tail, waitFor, taken } = newTail();
  store.add({ topic: "A" });
  waitFor("A");
  const other = waitFor("B");
  const offset = store.add({ topic: "A" });
  assert.deepEqual(taken(), ["A wakes", `B passes ${offset} ${store.dispatchedOffset}`]);
  tail.remove(other);
  store.readLog = () => assert.fail("read for no waiter");
  store.add({ topic: "A" });
  assert.deepEqual(taken(), []);
});

test("if the log can't be read, each waiter wakes once to read for itself, and later ones are served", () => {
  const { store, waitFor, taken } = newTail();
  const { readLog } = store;
  for (const topic of ["A", "B"]) waitFor(topic);
  store.readLog = () => assert.fail("a bad sector");
  store.add();
  store.add();
  assert.deepEqual(taken(), ["A wakes", "B wakes"]);
  store.readLog = readLog;
  waitFor("C");
  store.add({ topic: "C" });
  assert.deepEqual(taken(), ["C wakes"]);
});
