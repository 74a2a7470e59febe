// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { parseProperties } from "../../../src/protocol/message/properties.ts";
import type { MessageStore } from "../../../src/store/message_store.ts";
import type { GetResult } from "../../../src/store/types.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { type FaultRule, MemoryFiles } from "../../harness/memory_files.ts";
import { draft, openStore, recordsOf, visible } from "../../harness/store.ts";

const ROOT = "/store/batchconsumequeue";

function setUp(kinds: Record<string, boolean> = { B: true, T: false }) {
  const files = new MemoryFiles();
  files.makeDirectory("/store");
  const known = new Map(Object.entries(kinds));
  const open = (given = {}) =>
    openStore("/store", { files, queueKinds: () => (topic) => known.get(topic), ...given });
  return { files, known, open };
}

/** Batches of 1, 2, 3, … messages, a single one after each. @returns messages in all */
function fill(store: MessageStore, topic: string, batches: number): number {
  let count = 0;
  for (let size = 1; size <= batches; size++) {
    assert.equal(store.appendInnerBatch(draft(topic, `batch ${size}`), size).queueOffset, count);
    assert.equal(store.append(draft(topic, `single ${size}`)).queueOffset, count + size);
    count += size + 1;
  }
  return count;
}

/** Where each record begins in its queue, and its body. */
function shown(result: GetResult): string[] {
  return recordsOf(result).map(({ queueOffset, body }) => `${queueOffset} ${new TextDecoder().decode(body)}`);
}

const WHOLE = ["0 batch 1", "1 single 1", "2 batch 2", "4 single 2", "5 batch 3", "8 single 3"];

async function whole(store: MessageStore, topic: string): Promise<string[]> {
  const found: string[] = [];
  for (let at = store.minOffset(topic, 0); at < store.maxOffset(topic, 0);) {
    const result = await store.getMessages(topic, 0, at, { maxCount: 32 });
    found.push(...shown(result));
    assert.ok(result.nextBeginOffset > at, `${result.status} at ${at}`);
    at = result.nextBeginOffset;
  }
  return found;
}

/** A kill: the mark of a running process is there. */
function kill(files: MemoryFiles): void {
  files.replace("/store/abort", new TextEncoder().encode("1"));
}

describe("a queue of inner batches", () => {
  test("gives each message of a batch an offset, stored in the record", async () => {
    const { open, files } = setUp();
    const store = await open();
    const arrived: string[] = [];
    store.onArrival((topic, queueId, queueOffset) => arrived.push(`${topic}/${queueId}:${queueOffset}`));
    assert.equal(fill(store, "B", 3), 9);
    await visible(store);
    assert.deepEqual(await whole(store, "B"), WHOLE);
    assert.deepEqual([store.minOffset("B", 0), store.maxOffset("B", 0)], [0, 9]);
    assert.deepEqual(arrived, ["B/0:0", "B/0:1", "B/0:2", "B/0:4", "B/0:5", "B/0:8"]);
    const [record] = recordsOf(await store.getMessages("B", 0, 6, { maxCount: 1 }));
    const properties = parseProperties(record.properties);
    assert.deepEqual([properties.get("INNER_BASE"), properties.get("INNER_NUM")], ["5", "3"]);
    assert.equal(record.sysFlag, 0xc0);
    await store.close();
    assert.deepEqual(files.list("/store/consumequeue"), []);
    assert.deepEqual(files.list(`${ROOT}/B`), ["0"]);
  });

  test("is read from the record that holds the offset, up to the requested count", async () => {
    const { open } = setUp();
    const store = await open();
    fill(store, "B", 4);
    await visible(store);
    const read = async (offset: number, maxCount: number) => {
      const result = await store.getMessages("B", 0, offset, { maxCount });
      return [...shown(result), result.messageCount, result.nextBeginOffset];
    };
    assert.deepEqual(await read(6, 1), ["5 batch 3", 3, 8], "one record at least, however many it holds");
    assert.deepEqual(await read(6, 3), ["5 batch 3", 3, 8]);
    assert.deepEqual(await read(6, 4), ["5 batch 3", "8 single 3", 4, 9]);
    assert.deepEqual(await read(6, 7), ["5 batch 3", "8 single 3", 4, 9], "the next one holds four");
    assert.deepEqual(await read(6, 8), ["5 batch 3", "8 single 3", "9 batch 4", 8, 13]);
    assert.equal((await store.getMessages("B", 0, 14, { maxCount: 1 })).status, "OFFSET_OVERFLOW_ONE");
    assert.equal((await store.getMessages("B", 0, 15, { maxCount: 1 })).status, "OFFSET_OVERFLOW_BADLY");
    assert.equal(store.queueEntry("B", 0, 6)!.physicalOffset, store.queueEntry("B", 0, 5)!.physicalOffset);
    await store.close();
  });

  test("passes batches through tag filters, and filters single messages", async () => {
    const { open } = setUp();
    const store = await open();
    store.append(draft("B", "no", { tags: "no" }));
    store.append(draft("B", "yes", { tags: "yes" }));
    store.appendInnerBatch(draft("B", "batch"), 5);
    await visible(store);
    const filter = { matchesEntry: (tagsCode: number) => tagsCode === 119527 };
    const result = await store.getMessages("B", 0, 0, { maxCount: 32, filter });
    assert.deepEqual(shown(result), ["1 yes", "2 batch"]);
    assert.deepEqual([result.messageCount, result.nextBeginOffset], [6, 7]);
    const none = {
      ...filter,
      properties: {
        matches: () => false,
        matchesBytes: (bytes: Uint8Array, from: number, end: number) =>
          Buffer.from(bytes).toString("latin1", from, end).includes("INNER_NUM\x015"),
      },
      matchesEntry: () => true,
    };
    const expressed = await store.getMessages("B", 0, 0, { maxCount: 32, filter: none });
    assert.deepEqual([...shown(expressed), expressed.messageCount], ["2 batch", 5]);
    await store.close();
  });

  test("rejects a batch for another queue kind, or with an invalid count", async () => {
    const { open } = setUp();
    const store = await open();
    assert.throws(() => store.appendInnerBatch(draft("T", "x"), 2), { name: "MessageIllegalError" });
    assert.throws(() => store.appendInnerBatch(draft("B", "x"), 0), { name: "MessageIllegalError" });
    assert.throws(() => store.appendInnerBatch(draft("B", "x"), 32_768), { name: "MessageIllegalError" });
    assert.equal(store.appendInnerBatch(draft("B", "x"), 32_767).queueOffset, 0);
    assert.equal(store.append(draft("B", "y")).queueOffset, 32_767);
    await store.close();
  });

  test("reuses the offsets of messages that could not be written", async () => {
    const { open, files } = setUp();
    const store = await open();
    fill(store, "B", 2);
    await visible(store);
    files.fail({ operation: "write", code: "EIO" });
    const lost = new Promise<void>((resolve) => store.onLoss(() => resolve()));
    assert.equal(store.appendInnerBatch(draft("B", "lost"), 7).queueOffset, 5);
    await lost;
    await store.close();
    const again = await open();
    assert.equal(again.append(draft("B", "next")).queueOffset, 5);
    await again.close();
  });

  test("survives restarts, kills and lost files", async () => {
    const { files, open } = setUp();
    let store = await open();
    const count = fill(store, "B", 20);
    await visible(store);
    const expected = await whole(store, "B");
    assert.equal(expected.length, 40);
    await store.close();
    const check = async () => {
      store = await open();
      assert.deepEqual(await whole(store, "B"), expected);
      assert.equal(store.maxOffset("B", 0), count);
      await store.close();
    };
    await check();
    kill(files);
    await check();
    const [first, ...rest] = files.list(`${ROOT}/B/0`).sort();
    assert.ok(rest.length > 0, "files of ten units");
    files.remove(`${ROOT}/B/0/${rest.at(-1)}`);
    kill(files);
    await check();
    for (const name of [first, ...rest]) files.remove(`${ROOT}/B/0/${name}`);
    await check();
  });

  const rot: [what: string, at: number, bytes: readonly number[]][] = [
    ["says a later offset", 28 + 5, [1]],
    ["says an earlier offset", 28 + 7, [2]],
    ["counts more messages", 36, [0, 77]],
    ["counts fewer messages", 36, [0, 2]],
    ["points elsewhere", 5, [9]],
    ["has another length", 8, [0, 0, 1]],
    ["is lost", 0, new Array(46).fill(0)],
  ];
  for (const [what, at, bytes] of rot) {
    for (const how of ["a stop", "a stop, and Apache had it", "a kill"] as const) {
      // No trace of the unit remains.
      if (how !== "a stop" && at < 28) continue;
      test(`whose last unit ${what} ends where the log says after ${how}`, async () => {
        const clock = new ManualClock();
        const { files, open } = setUp();
        const given = { clock, commitLogFileBytes: 4096, batchConsumeQueueFileBytes: 46 * 10 };
        let store = await open(given);
        fill(store, "B", 2);
        assert.equal(store.appendInnerBatch(draft("B", "batch 3"), 3).queueOffset, 5);
        for (let n = 0; n < 40; n++) {
          clock.advance(1000);
          store.append(draft("T", `t${n}`.padEnd(300)));
        }
        await store.close();
        files.damage(`${ROOT}/B/0/${"0".repeat(20)}`, 4 * 46 + at, Uint8Array.from(bytes));
        if (how === "a kill") kill(files);
        if (how === "a stop, and Apache had it") files.remove("/store/rmq/clean_stop.json");
        store = await open(given);
        assert.equal(store.maxOffset("B", 0), 8);
        assert.equal(store.append(draft("B", "single 3")).queueOffset, 8);
        await visible(store);
        assert.deepEqual(await whole(store, "B"), WHOLE);
        await store.close();
      });
    }
  }

  test("coexists with lazily opened plain queues", async () => {
    const { open } = setUp();
    let store = await open();
    for (let round = 0; round < 3; round++) {
      const base = store.maxOffset("B", 0);
      assert.equal(store.appendInnerBatch(draft("B", `batch ${round}`), 4).queueOffset, base);
      for (let queueId = 0; queueId < 3; queueId++) store.append(draft("T", `${round}`, { queueId }));
      await visible(store);
      await store.close();
      store = await open();
      assert.equal(store.maxOffset("B", 0), base + 4);
      assert.equal((await whole(store, "B")).length, round + 1);
      for (let queueId = 0; queueId < 3; queueId++) assert.equal(store.maxOffset("T", queueId), round + 1);
    }
    await store.close();
  });

  test("is recognized by its records if its topic is unknown", async () => {
    const { files, open, known } = setUp();
    let store = await open();
    fill(store, "B", 3);
    await store.close();
    known.delete("B");
    for (const name of files.list(`${ROOT}/B/0`)) files.remove(`${ROOT}/B/0/${name}`);
    files.removeDirectory(`${ROOT}/B/0`);
    files.removeDirectory(`${ROOT}/B`);
    kill(files);
    store = await open();
    assert.deepEqual(await whole(store, "B"), WHOLE);
    assert.equal(store.holdsBatches("B"), true);
    await store.close();
    // and by its files
    store = await open();
    assert.deepEqual(await whole(store, "B"), WHOLE);
    await store.close();
  });

  test("replaces queues created before its topic was known", async () => {
    const { files, open, known } = setUp({});
    let store = await open();
    for (let n = 0; n < 60; n++) store.append(draft("B", `m${n}`));
    await visible(store);
    assert.deepEqual(files.list(ROOT), []);
    store.append(draft("B", "on its way"));
    known.set("B", true);
    store.reopenQueues("B");
    store.reopenQueues("unknown");
    assert.equal(store.appendInnerBatch(draft("B", "batch"), 3).queueOffset, 61);
    await visible(store);
    const expected = [
      ...Array.from({ length: 60 }, (_, n) => `${n} m${n}`),
      "60 on its way",
      "61 batch",
    ];
    assert.deepEqual(await whole(store, "B"), expected);
    assert.deepEqual(files.list("/store/consumequeue"), []);
    await store.close();
    store = await open();
    assert.deepEqual(await whole(store, "B"), expected);
    await store.close();
  });

  const refusals: FaultRule[] = [
    { operation: "create", code: "ENOSPC", path: /batchconsumequeue/ },
    { operation: "makeDirectory", code: "ENOSPC", path: /batchconsumequeue/ },
    { operation: "sync", code: "EIO", path: /batchconsumequeue/ },
  ];
  for (const rule of refusals) {
    test(`that can't be made (${rule.operation} fails) leaves the queues before it, until a start`, async () => {
      const { files, open, known } = setUp({});
      const given = { maxOpenFiles: 4, inMemoryBytes: 0 };
      let store = await open(given);
      for (const queueId of [0, 1]) {
        for (let n = 0; n < 60; n++) store.append(draft("B", `m${n}`, { queueId }));
      }
      await visible(store);
      const onItsWay = ["on its way", "and another"];
      store.append(draft("B", onItsWay[0]));
      known.set("B", true);
      const fault = files.fail({ ...rule, skip: rule.operation === "sync" ? 1 : 0, times: 1000 });
      assert.throws(() => store.reopenQueues("B"), new RegExp(rule.code));
      assert.ok(fault.hits > 0);
      fault.remove();
      assert.equal(store.append(draft("B", onItsWay[1])).queueOffset, 61);
      await visible(store);
      const expected = [
        ...Array.from({ length: 60 }, (_, n) => `${n} m${n}`),
        "60 on its way",
        "61 and another",
      ];
      assert.deepEqual(await whole(store, "B"), expected);
      await store.close();
      store = await open(given);
      assert.ok(store.holdsBatches("B"));
      assert.deepEqual(await whole(store, "B"), expected);
      assert.equal(store.maxOffset("B", 1), 60);
      await store.close();
    });
  }

  test("is built from the log where the files of its topic are of the other kind, either way", async () => {
    const { files, open, known } = setUp({});
    let store = await open();
    for (let n = 0; n < 5; n++) store.append(draft("B", `m${n}`));
    await store.close();
    const expected = Array.from({ length: 5 }, (_, n) => `${n} m${n}`);
    for (
      const [isBatched, root, other] of [[true, ROOT, "/store/consumequeue"], [
        false,
        "/store/consumequeue",
        ROOT,
      ]] as const
    ) {
      known.set("B", isBatched);
      store = await open();
      assert.equal(store.holdsBatches("B"), isBatched);
      assert.deepEqual(await whole(store, "B"), expected);
      assert.deepEqual(files.list(`${root}/B/0`).length, 1);
      assert.deepEqual(files.list(other), []);
      await store.close();
    }
  });

  test("begins again at 0 when its topic was deleted and recreated, also as the other kind", async () => {
    const { files, open, known } = setUp();
    let store = await open();
    fill(store, "B", 3);
    await visible(store);
    store.deleteTopic("B");
    assert.deepEqual(files.list(ROOT), []);
    assert.equal(store.appendInnerBatch(draft("B", "new"), 2).queueOffset, 0);
    await visible(store);
    store.deleteTopic("B");
    known.set("B", false);
    store.append(draft("B", "plain"));
    await visible(store);
    assert.deepEqual(await whole(store, "B"), ["0 plain"]);
    await store.close();
    kill(files);
    for (const name of files.list("/store/consumequeue/B/0")) files.remove(`/store/consumequeue/B/0/${name}`);
    store = await open();
    assert.deepEqual(await whole(store, "B"), ["0 plain"]);
    await store.close();
  });

  test("is the same on a slave, which may learn of the topic late", async () => {
    const master = setUp();
    const source = await master.open();
    source.append(draft("B", "first"));
    const count = 1 + fillAfterFirst(source);
    await visible(source);
    const bytes = Buffer.alloc(source.writtenOffset);
    await source.readLog(bytes, 0, 0, bytes.length);
    for (const kinds of [{ B: true }, {}] as Record<string, boolean>[]) {
      const { open, known } = setUp(kinds);
      let slave = await open();
      slave.becomeCopy();
      for (let at = 0; at < bytes.length; at += 700) slave.appendReplicated(at, bytes.subarray(at, at + 700));
      slave.writeReplicated();
      await visible(slave);
      known.set("B", true);
      slave.reopenQueues("B");
      assert.deepEqual(await whole(slave, "B"), await whole(source, "B"));
      assert.equal(slave.maxOffset("B", 0), count);
      await slave.close();
      slave = await open();
      assert.deepEqual(await whole(slave, "B"), await whole(source, "B"));
      await slave.close();
    }
    await source.close();
  });

  test("keeps its offsets when messages have expired, rebuilt or not", async () => {
    const { files, open } = setUp();
    const openSmall = () => open({ commitLogFileBytes: 4096 });
    let store = await openSmall();
    const count = fill(store, "B", 30);
    await visible(store);
    const all = await whole(store, "B");
    await store.close();
    files.remove(`/store/commitlog/${files.list("/store/commitlog").sort()[0]}`);
    store = await openSmall();
    const min = store.minOffset("B", 0);
    assert.ok(min > 0);
    assert.equal((await store.getMessages("B", 0, 0, { maxCount: 1 })).nextBeginOffset, min);
    const left = await whole(store, "B");
    assert.deepEqual(left, all.slice(-left.length));
    assert.equal(left[0].split(" ")[0], String(min));
    await store.close();
    kill(files);
    for (const name of files.list(`${ROOT}/B/0`)) files.remove(`${ROOT}/B/0/${name}`);
    store = await openSmall();
    assert.deepEqual([store.minOffset("B", 0), store.maxOffset("B", 0)], [min, count]);
    assert.deepEqual(await whole(store, "B"), left);
    await store.close();
  });

  for (const cause of ["another queue has lost its files", "nobody knows what was being built"]) {
    test(`keeps its numbers when all its messages have expired and ${cause}, as plain ones do`, async () => {
      const { files, open } = setUp();
      const openSmall = () => open({ commitLogFileBytes: 4096 });
      let store = await openSmall();
      const count = fill(store, "B", 3);
      for (let n = 0; n < 3; n++) store.append(draft("P", "plain"));
      while (store.maxPhysicalOffset < 3 * 4096) store.append(draft("T", "later"));
      await visible(store);
      await store.close();
      files.remove(`/store/commitlog/${files.list("/store/commitlog").sort()[0]}`);
      store = await openSmall();
      await store.close();
      if (cause.startsWith("another")) {
        for (const name of files.list("/store/consumequeue/T/0")) {
          files.remove(`/store/consumequeue/T/0/${name}`);
        }
        files.remove("/store/rmq/queues.json");
      } else files.replace("/store/rmq/rebuilding.json", new TextEncoder().encode("?"));
      for (let start = 0; start < 2; start++) {
        store = await openSmall();
        for (const [topic, end] of [["B", count], ["P", 3]] as const) {
          assert.deepEqual([store.minOffset(topic, 0), store.maxOffset(topic, 0)], [end, end], topic);
        }
        await store.close();
      }
      store = await openSmall();
      assert.equal(store.append(draft("B", "next")).queueOffset, count);
      assert.equal(store.append(draft("P", "next")).queueOffset, 3);
      await store.close();
    });
  }

  test("is searched by time", async () => {
    const clock = new ManualClock(1_700_000_000_000);
    const { open } = setUp();
    const store = await open({ clock });
    for (const size of [3, 1, 4]) {
      store.appendInnerBatch(draft("B", "x"), size);
      clock.advance(1000);
    }
    await visible(store);
    const at = (seconds: number, boundary: "LOWER" | "UPPER") =>
      store.offsetByTime("B", 0, 1_700_000_000_000 + seconds * 1000, boundary);
    assert.deepEqual([-1, 0, 0.5, 1, 2, 3].map((seconds) => at(seconds, "LOWER")), [0, 0, 3, 3, 4, 8]);
    assert.deepEqual([-1, 0, 0.5, 1, 2, 3].map((seconds) => at(seconds, "UPPER")), [0, 0, 0, 3, 4, 4]);
    assert.equal(store.storeTimestampOf("B", 0, 7), 1_700_000_002_000);
    assert.equal(store.earliestTimestampOf("B", 0), 1_700_000_000_000);
    await store.close();
  });
});

function fillAfterFirst(store: MessageStore): number {
  let count = 0;
  for (let size = 2; size < 12; size++, count += size) {
    store.appendInnerBatch(draft("B", `batch ${size}`), size);
    store.append(draft("B", `single ${size}`));
  }
  return count;
}

test("an outdated clean stop record does not truncate batch queues", async () => {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/store");
  const known = (topic: string) => topic === "B";
  const open = () => openStore("/store", { files, clock, queueKinds: () => known });
  const notes = ["/store/rmq/clean_stop.json", "/store/rmq/queues.json"];
  let store = await open();
  fill(store, "B", 2);
  store.append(draft("T", "plain"));
  await visible(store);
  await store.close();
  const older = notes.map((path) => files.read(path));
  store = await open();
  store.appendInnerBatch(draft("B", "batch 3"), 3);
  store.append(draft("B", "single 3"));
  store.append(draft("T", "plain"));
  await visible(store);
  await store.close();
  notes.forEach((path, at) => files.replace(path, older[at]));
  store = await open();
  assert.deepEqual(await whole(store, "B"), WHOLE);
  await store.close();
});
