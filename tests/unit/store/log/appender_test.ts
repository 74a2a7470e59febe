// SPDX-License-Identifier: Apache-2.0
/** The limits of one message, and the queues that an append needs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { measureRecord } from "../../../../src/protocol/message/record.ts";
import type { StoreOptions } from "../../../../src/store/message_store.ts";
import { type MessageDraft, MessageIllegalError } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { draft, openStore, visible } from "../../../harness/store.ts";

async function open(given: Partial<StoreOptions> = {}) {
  const clock = new ManualClock();
  const store = await openStore("/store", { files: new MemoryFiles(), clock, ...given });
  return { store, clock, [Symbol.asyncDispose]: () => store.close() };
}

const FILE_BYTES = 64 * 1024;
const OVERHEAD_BYTES = measureRecord(draft("T", "")).totalBytes;

const LIMITS: [what: string, limit: number, (size: number) => MessageDraft, RegExp][] = [
  ["a body", 1000, (size) => draft("T", "x".repeat(size)), /body has 1001 bytes, at most 1000/],
  ["a topic", 127, (size) => draft("T".repeat(size), ""), /topic has 128 bytes, at most 127/],
  ["a retry topic", 255, (size) => draft("%RETRY%".padEnd(size, "T"), ""), /256 bytes, at most 255/],
  [
    "a list of properties",
    32_767,
    (size) => ({ ...draft("T", ""), properties: "a\x01".padEnd(size, "x") }),
    /properties have 32768 bytes, at most 32767/,
  ],
  [
    "a copy of a stored message",
    FILE_BYTES - 8,
    (size) => draft("T", "x".repeat(size - OVERHEAD_BYTES), { wasStored: true }),
    /longer than a CommitLog file of 65536 bytes/,
  ],
];

for (const [what, limit, make, message] of LIMITS) {
  test(`${what} may have ${limit} bytes, and no more`, async () => {
    await using world = await open({ maxMessageBytes: 1000, commitLogFileBytes: FILE_BYTES });
    assert.throws(() => world.store.append(make(limit + 1)), { name: "MessageIllegalError", message });
    assert.equal(world.store.append(make(limit)).physicalOffset, 0);
  });
}

test("a queue can be required before an append, which fails for a name that none can have", async () => {
  await using world = await open();
  world.store.requireQueue("T", 3);
  assert.deepEqual(world.store.queueIdsOf("T"), [3]);
  assert.throws(() => world.store.requireQueue("a/b", 0), MessageIllegalError);
});

test("light queues number their own messages, and exist only if they are enabled", async () => {
  for (const multiDispatch of [true, false]) {
    await using world = await open({ multiDispatch });
    const { store } = world;
    for (const names of ["%LMQ%a", "%LMQ%a,%LMQ%b", "%LMQ%a"]) {
      store.append(draft("T", "", { propertyMap: new Map([["INNER_MULTI_DISPATCH", names]]) }));
    }
    await visible(store);
    const ends = ["T", "%LMQ%a", "%LMQ%b"].map((topic) => store.maxOffset(topic, 0));
    assert.deepEqual(ends, multiDispatch ? [3, 3, 1] : [3, 0, 0]);
    const disabled = "light queues are disabled (enableMultiDispatch, enableLmq)";
    assert.equal(store.lightQueueProblem("%LMQ%a", 0)?.text, multiDispatch ? undefined : disabled);
    assert.notEqual(store.lightQueueProblem("%LMQ%a", 32_767), undefined);
  }
});

test("store times stand still while a clock that was set back catches up", async () => {
  await using world = await open();
  const { store, clock } = world;
  const startMs = clock.nowMs();
  const times = [0, 100, -100, -1].map((backMs) => {
    clock.setBack(backMs);
    return store.append(draft("T", "")).storeTimestampMs - startMs;
  });
  assert.deepEqual(times, [0, 0, 0, 1]);
});
