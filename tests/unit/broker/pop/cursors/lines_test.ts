// SPDX-License-Identifier: Apache-2.0
/** The heap and the index of pending messages, against scans of plain lists. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Heap, type HeapNode, NOT_IN_HEAP } from "../../../../../src/broker/pop/cursors/heap.ts";
import { waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";
import fc from "../../../../harness/fast_check.ts";
import { cursorWith, lease } from "./leases.ts";

test("a heap has its lowest node first after any additions and removals, also among equal ranks", () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(2), fc.nat(9)), { maxLength: 80, size: "max" }), (steps) => {
      const heap = new Heap<HeapNode>();
      const nodes: HeapNode[] = [];
      for (const [kind, number] of steps) {
        if (kind > 0) heap.add(nodes[nodes.push({ rank: number, heapIndex: NOT_IN_HEAP }) - 1]);
        else for (const node of nodes.splice(number, 1)) heap.remove(node);
        const ranks = nodes.map(({ rank }) => rank).sort();
        assert.deepEqual([Array.from(heap.ascending(), ({ rank }) => rank), heap.first?.rank, heap.size], [
          ranks,
          ranks[0],
          ranks.length,
        ]);
      }
    }),
    { numRuns: 40 },
  );
});

const STEP = fc.record({
  kind: fc.constantFrom("add", "add", "change", "finish", "wait"),
  index: fc.nat(5),
  key: fc.nat(2),
  leftMs: fc.option(fc.integer({ min: 1, max: 4 }), { freq: 3 }),
  attemptId: fc.constantFrom(undefined, "a", "b"),
  isLast: fc.boolean(),
});

test("the index tells what a scan of the pending messages would", () => {
  fc.assert(
    fc.property(fc.boolean(), fc.array(STEP, { maxLength: 50, size: "max" }), (isOrdered, steps) => {
      const cursor = cursorWith({});
      let nowMs = 0;
      for (const { kind, index, key, leftMs, attemptId, isLast } of steps) {
        const one = leftMs === null
          ? waitingLease(key)
          : lease({ key, dueMs: nowMs + leftMs, attemptId, isLast });
        const offset = [...cursor.pending.keys()].at(index);
        if (kind === "wait") nowMs++;
        else if (kind === "add") cursor.hold(cursor.next++, one);
        else if (offset !== undefined && kind === "change") cursor.hold(offset, one);
        else if (offset !== undefined) cursor.finish(offset);

        const lines = cursor.linesAt(nowMs, isOrdered);
        const running = [...cursor.pending.values()].filter(({ dueMs }) => dueMs > nowMs);
        const byLine = Map.groupBy(cursor.pending, ([offset, { key }]) => isOrdered ? key : offset);
        const ready = [...byLine.values()].filter((line) => line.every(([, { dueMs }]) => dueMs <= nowMs));
        assert.deepEqual(
          Array.from(lines.ready(), (line) => Array.from({ length: line.size }, (_, at) => line.at(at))),
          ready.map((line) => line.map(([offset]) => offset)),
        );
        assert.deepEqual([lines.readyCount, lines.runningCount, lines.nextDueMs], [
          ready.length,
          running.length,
          Math.min(...running.map(({ dueMs }) => dueMs)),
        ]);
        assert.deepEqual(
          lines.spent,
          new Set(
            [...cursor.pending].filter(([, { dueMs, isLast }]) => isLast && dueMs <= nowMs).map(([offset]) =>
              offset
            ),
          ),
        );
        for (const id of ["a", undefined]) {
          const heldCount = running.filter(({ attemptId }) => id !== undefined && attemptId === id).length;
          assert.deepEqual([lines.isHeldBy(id), lines.heldBy(id).values().reduce((a, b) => a + b, 0)], [
            heldCount > 0,
            heldCount,
          ]);
        }
      }
    }),
    { numRuns: 60 },
  );
});
