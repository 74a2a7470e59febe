// SPDX-License-Identifier: Apache-2.0
/** Which pending messages a crash has left with a copy that the journal does not know of. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { areCopiesReadable, copiedOffsets } from "../../../../../src/broker/pop/cursors/copied.ts";
import { CursorTable } from "../../../../../src/broker/pop/cursors/cursor_table.ts";
import { fields, recordBytes } from "../../../store/parts.ts";
import { cursorWith, lease, QUEUE } from "./leases.ts";

const [V1, V2] = ["%RETRY%G_T", "%RETRY%G+T"];

/** @param entries the log in order; a copy names the entry that is its origin, and null has left the log */
function logOf(...entries: [topic: string, origin?: number | null][]) {
  const placesOf = (topic: string) => [...entries.keys()].filter((at) => entries[at][0] === topic);
  const log = {
    unqueuedTopic: "",
    readCount: 0,
    queueIdsOf: (topic: string) => placesOf(topic).length > 0 ? [0] : [],
    maxOffset: (topic: string) => placesOf(topic).length,
    nextOffset: (topic: string) => placesOf(topic).length + Number(topic === log.unqueuedTopic),
    placeInOrder(topic: string, _queueId: number, offset: number) {
      log.readCount++;
      const physicalOffset = placesOf(topic).at(offset);
      return physicalOffset === undefined ? undefined : { physicalOffset, size: 1 };
    },
    readWrittenRecord(physicalOffset: number) {
      const [topic, origin] = entries[physicalOffset];
      if (origin === null) return undefined;
      const bytes = recordBytes(fields("body", { topic, preparedTransactionOffset: origin! + 1 }), {
        physicalOffset,
      });
      bytes[bytes.indexOf("body")]++;
      return bytes;
    },
  };
  return log;
}

const holding = (count: number, topic = "T") =>
  cursorWith({ ...Array(count).fill(lease()) }, new CursorTable(), { ...QUEUE, topic });

test("only the copies after the journal's last batch count, in either retry topic, and even with a damaged body", () => {
  const log = logOf(["T"], ["T"], ["T"], ["T"], [V1, 0], [V1, 1], [V2, 3], ["%RETRY%H_T", 2]);
  assert.deepEqual([3, 4, 5, 6].map((lastBatchOffset) => copiedOffsets(log, holding(4), lastBatchOffset)), [
    [0, 1, 3],
    [1, 3],
    [3],
    [],
  ]);
});

test("a pending retry is known by its origin, and one copy stands for one delivery", () => {
  const log = logOf(["T"], ["T"], [V1, 0], [V1, 1], [V1, 1], [V1, 1]);
  assert.deepEqual(copiedOffsets(log, holding(3, V1), 4), [1]);
});

test("a copy and a message that have both left the log are not taken for each other", () => {
  assert.deepEqual(copiedOffsets(logOf(["T"], [V1, null], [V1, 9]), holding(2), 0), []);
});

test("pending messages are not looked up while there is no copy, nor copies while nothing is pending", () => {
  const log = logOf(["T"], ["T"], [V1, 0], [V1, 1]);
  copiedOffsets(log, holding(2), 3);
  copiedOffsets(log, holding(0), 0);
  assert.equal(log.readCount, 1);
});

test("a cursor with pending messages waits until every copy has reached its queue", () => {
  const log = logOf(["T"], [V1, 0], [V2, 0]);
  const areReadable = (unqueuedTopic: string, cursor = holding(1)) =>
    areCopiesReadable(Object.assign(log, { unqueuedTopic }), cursor);
  assert.deepEqual([
    areReadable("T"),
    areReadable(V1),
    areReadable(V2),
    areReadable(V1, holding(0)),
    areReadable(V2, holding(1, V1)),
  ], [true, false, false, true, true]);
});
