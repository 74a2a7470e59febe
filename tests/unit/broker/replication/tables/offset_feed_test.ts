// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConsumerOffsets } from "../../../../../src/broker/offsets/consumer_offsets.ts";
import { jsonOf, tableOf } from "../../../../../src/broker/offsets/offset_table.ts";
import { OffsetFeed } from "../../../../../src/broker/replication/tables/offset_feed.ts";
import { OffsetReader } from "../../../../../src/broker/replication/tables/offset_reader.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { MAX_FRAME_BYTES } from "../../../../../src/remoting/frame.ts";
import { MasterApi } from "../../../../../src/requests/master_api.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

const TOPIC = "T".repeat(127);
/** Enough rows for more than one part. */
const MANY_GROUPS = 5000;
const groupAt = (index: number) => String(index).padStart(120, "g");

function newMaster(groupCount: number) {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/config");
  const offsets = ConsumerOffsets.open({ files, clock, directory: "/config", flushIntervalMs: 5000 });
  for (let i = 0; i < groupCount; i++) offsets.commit(groupAt(i), TOPIC, 0, 10);
  const feed = new OffsetFeed(clock, offsets);

  function newSlave() {
    const link = {
      connection: new MemoryConnection(),
      rowCount: 0,
      sizes: [] as number[],
      afterPart: [] as (() => void)[],
    };
    const api = new MasterApi({
      async request({ code, fields }) {
        const request = link.connection.incoming({ code, fields });
        const part = await feed.answer(request) as { offsetTable: Map<string, unknown> };
        const body = encodeJson(part);
        link.rowCount += part.offsetTable.size;
        link.sizes.push(body.length);
        link.afterPart.shift()?.();
        return { ...request.command, code: 0, body };
      },
    });
    const reader = new OffsetReader(clock);
    /** Checks that a read yields the master's table, and returns the number of rows transferred. */
    async function copy(): Promise<number> {
      link.rowCount = 0;
      const { table, version } = await (await reader.read(api)).whole();
      assert.deepEqual(new Map(jsonOf(tableOf(table))), new Map(jsonOf(tableOf(offsets.all()))));
      assert.deepEqual(version, offsets.dataVersion);
      return link.rowCount;
    }
    return { link, api, copy, read: () => reader.read(api) };
  }
  return { clock, offsets, newSlave, ...newSlave() };
}

for (const size of [100, 1000]) {
  test(`after the first copy of ${size} rows, only changed rows are transferred`, async () => {
    const { offsets, copy } = newMaster(size);
    assert.deepEqual([await copy(), await copy()], [size, 0]);
    offsets.commit(groupAt(0), TOPIC, 0, 3);
    offsets.commit(groupAt(1), TOPIC, 1, 10);
    offsets.commit("new", TOPIC, 0, 1);
    offsets.removeGroup(groupAt(2));
    assert.deepEqual([await copy(), await copy()], [4, 0]);
  });
}

test("a table larger than a frame is read in parts", { timeout: 60_000 }, async () => {
  const { clock, api, link } = newMaster(66_000);
  assert.equal((await OffsetReader.readOnce(clock, api)).table.length, 66_000);
  assert.ok(link.sizes.reduce((a, b) => a + b) > MAX_FRAME_BYTES);
  assert.ok(Math.max(...link.sizes) < 2 << 20);
});

test("a reset is reported for as long as it is pending", async () => {
  const { offsets, read } = newMaster(1);
  offsets.reset("g", "T", 0, 2);
  await read();
  assert.deepEqual((await read()).pendingResets, [{ group: "g", topic: "T", queueId: 0, offset: 2 }]);
  offsets.takeReset("g", "T", 0);
  assert.deepEqual((await read()).pendingResets, []);
});

test("a reset between two parts is not covered by the version, and arrives with the next copy", async () => {
  const { offsets, link, read, copy } = newMaster(MANY_GROUPS);
  const before = offsets.dataVersion;
  link.afterPart.push(() => offsets.reset(groupAt(0), TOPIC, 0, 2));
  assert.deepEqual((await read()).version, before);
  assert.equal(await copy(), 1);
});

test("a reconnect between two parts starts over, without the rows read before", async () => {
  const { offsets, link, copy } = newMaster(MANY_GROUPS);
  link.afterPart.push(() => {
    link.connection = new MemoryConnection();
    offsets.removeGroup(groupAt(0));
  });
  assert.ok(await copy() > MANY_GROUPS);
});

test("changes in a lost response are transferred again", async () => {
  const { offsets, link, copy } = newMaster(3);
  await copy();
  offsets.removeGroup(groupAt(0));
  link.afterPart.push(() => assert.fail("lost"));
  await assert.rejects(copy(), /lost/);
  assert.equal(await copy(), 2);
});

test("the master keeps state for eight readers, and none for one that reads once", async () => {
  const { clock, copy, newSlave } = newMaster(3);
  await copy();
  for (let i = 0; i < 8; i++) await OffsetReader.readOnce(clock, newSlave().api);
  assert.equal(await copy(), 0);
  for (let i = 0; i < 8; i++) await newSlave().copy();
  assert.equal(await copy(), 3);
});

test("a reader that stays away while many rows come and go starts over", async () => {
  const { offsets, copy } = newMaster(3);
  await copy();
  for (let i = 0; i < 10_100; i++) {
    offsets.commit(`short-lived-${i}`, "T", 0, 1);
    offsets.removeGroup(`short-lived-${i}`);
  }
  assert.deepEqual([await copy(), await copy()], [3, 0]);
});

test("a request without a cursor gets Apache's response", async () => {
  assert.deepEqual(Object.keys(await newMaster(1).api.consumerOffsets()), ["dataVersion", "offsetTable"]);
});

test("a pending reset that changes, grows or shrinks reaches the reader", async () => {
  const { offsets, read } = newMaster(1);
  const resetsAfter = async (
    change: () => unknown,
  ) => (change(),
    (await read()).pendingResets.map(({ queueId, offset }) => `${queueId}:${offset}`).sort().join());
  assert.deepEqual([
    await resetsAfter(() => offsets.reset("g", "T", 0, 2)),
    await resetsAfter(() => offsets.reset("g", "T", 0, 3)),
    await resetsAfter(() => offsets.reset("g", "T", 1, 4)),
    await resetsAfter(() => offsets.takeReset("g", "T", 0)),
  ], ["0:2", "0:3", "0:3,1:4", "1:4"]);
});

test("a reader that has left, or has lost its place, adds no work to commits", async (t) => {
  const { offsets, link, clock, newSlave, copy } = newMaster(1);
  const watch = t.mock.method(offsets.watchers, "watch");
  const watchedCount = () =>
    watch.mock.calls.filter(({ result }) => offsets.watchers.isWatching(result!)).length;
  await OffsetReader.readOnce(clock, newSlave().api);
  await copy();
  link.afterPart.push(() => assert.fail("lost"));
  await assert.rejects(copy());
  await copy();
  assert.equal(watchedCount(), 1);
  link.connection.close();
  assert.equal(watchedCount(), 0);
  await copy();
  assert.equal(watchedCount(), 0);
});

test("the reader that has read last is dropped last", async () => {
  const { copy, newSlave } = newMaster(3);
  await copy();
  for (let i = 0; i < 7; i++) await newSlave().copy();
  assert.equal(await copy(), 0);
  await newSlave().copy();
  assert.equal(await copy(), 0);
});

test("a transfer that starts over again and again is given up", async () => {
  let partCount = 0;
  const peer = {
    consumerOffsets: async () => ({
      cursor: `${++partCount}`,
      startsOver: true,
      hasMore: true,
      offsetTable: {},
    }),
  };
  await assert.rejects(OffsetReader.readOnce(new ManualClock(), peer), /started over 5 times/);
  assert.equal(partCount, 6);
});
