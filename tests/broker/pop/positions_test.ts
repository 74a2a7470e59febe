// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_OFFSET } from "../../../src/broker/offsets/offset_table.ts";
import { PopPositions } from "../../../src/broker/pop/positions.ts";

function setUp() {
  const committed = new Map<string, number>();
  const resets = new Set<string>();
  const listeners: { watermark: () => void; loss: () => void } = { watermark: () => {}, loss: () => {} };
  const store = {
    flushedOffset: 0,
    onWatermark: (listener: () => void) => void (listeners.watermark = listener),
    onLoss: (listener: () => void) => void (listeners.loss = listener),
  };
  const key = (group: string, topic: string, queueId: number) => `${topic}/${group}/${queueId}`;
  const positions = new PopPositions({
    store,
    offsets: {
      query: (group, topic, queueId) => committed.get(key(group, topic, queueId)) ?? NO_OFFSET,
      commit: (group, topic, queueId, offset) => void committed.set(key(group, topic, queueId), offset),
      pendingReset: (group, topic, queueId) => resets.has(key(group, topic, queueId)) ? 0 : undefined,
    },
  });
  const flush = (offset: number) => {
    store.flushedOffset = offset;
    listeners.watermark();
  };
  return { positions, committed, resets, flush, lose: () => listeners.loss() };
}

test("the pop offset advances immediately and is committed once its checkpoint is flushed", () => {
  const { positions, committed, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  positions.advance("T", "G", 0, 20, 2000);
  assert.equal(positions.next("T", "G", 0), 20);
  assert.equal(committed.get("T/G/0"), undefined);
  flush(1500);
  assert.equal(committed.get("T/G/0"), 10);
  assert.equal(positions.next("T", "G", 0), 20);
  flush(2000);
  assert.equal(committed.get("T/G/0"), 20);
  assert.equal(positions.count, 0);
});

test("a skipped range is committed after the earlier checkpoints", () => {
  const { positions, committed, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  positions.advance("T", "G", 0, 50);
  assert.equal(committed.get("T/G/0"), undefined);
  flush(1000);
  assert.equal(committed.get("T/G/0"), 50);
});

test("a skipped range with no earlier checkpoint is committed immediately", () => {
  const { positions, committed } = setUp();
  positions.advance("T", "G", 0, 50);
  assert.equal(committed.get("T/G/0"), 50);
  assert.equal(positions.count, 0);
});

test("lost checkpoints rewind to the committed offset", () => {
  const { positions, committed, flush, lose } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  flush(1000);
  positions.advance("T", "G", 0, 20, 2000);
  lose();
  assert.equal(positions.next("T", "G", 0), 10);
  flush(9000);
  assert.equal(committed.get("T/G/0"), 10);
  positions.advance("T", "G", 0, 12, 1100);
  flush(9001);
  assert.equal(committed.get("T/G/0"), 12);
});

test("dropped progress does not overwrite a newly set offset", () => {
  const { positions, committed, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  positions.drop("T", "G", 0);
  committed.set("T/G/0", 3);
  flush(1000);
  assert.equal(committed.get("T/G/0"), 3);
  assert.equal(positions.next("T", "G", 0), 3);
});

test("a pending reset is not overwritten", () => {
  const { positions, committed, resets, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  committed.set("T/G/0", 2);
  resets.add("T/G/0");
  flush(1000);
  assert.equal(committed.get("T/G/0"), 2);
});

test("a higher committed offset is not lowered", () => {
  const { positions, committed, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  committed.set("T/G/0", 30);
  assert.equal(positions.next("T", "G", 0), 30);
  flush(1000);
  assert.equal(committed.get("T/G/0"), 30);
});

test("deleting a topic or group drops its progress", () => {
  const { positions, committed, flush } = setUp();
  positions.advance("T", "G", 0, 10, 1000);
  positions.advance("T", "H", 0, 10, 1000);
  positions.advance("U", "H", 0, 10, 1000);
  positions.forgetTopic("T");
  positions.forgetGroup("H");
  assert.equal(positions.count, 0);
  flush(1000);
  assert.equal(committed.size, 0);
});
