// SPDX-License-Identifier: Apache-2.0
/** When a scan of a revive queue settles a checkpoint and commits it, with the test as the store and the timers. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { NO_OFFSET } from "../../../../../src/broker/offsets/offset_table.ts";
import { Revive } from "../../../../../src/broker/pop/apache/revive.ts";
import type { Failure } from "../../../../../src/broker/pop/retries.ts";
import {
  type CheckPoint,
  encodeCheckPoint,
  reviveTimeMs,
} from "../../../../../src/protocol/bodies/check_point.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import type { MessageRecord } from "../../../../../src/protocol/message/record.ts";
import { StoreRefusedError } from "../../../../../src/store/types.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";
import { fields, recordBytes } from "../../../store/parts.ts";

const NOW_MS = 1_000_000;
const HOST = { ip: Uint8Array.of(127, 0, 0, 1), port: 10911 };

function newRevive({ storesRemotely = false } = {}) {
  const clock = new ManualClock(NOW_MS);
  const entries: Buffer[] = [];
  /** `revived` has the offsets of the copied messages. A copy ends at `copyEndOffset` in the log. */
  const world = {
    clock,
    revived: [] as string[],
    rewritten: [] as CheckPoint[],
    committed: NO_OFFSET,
    deliveredMs: NOW_MS,
    formerMs: undefined as number | undefined,
    copyEndOffset: 0,
    readLimit: 32,
    minOffset: 0,
    duringRead: (_topic: string): unknown => undefined,
  };
  const listeners = { flushed() {}, lost() {} };
  const store = {
    flushedOffset: Infinity,
    onWatermark: (listener: () => void) => listeners.flushed = listener,
    onLoss: (listener: () => void) => listeners.lost = listener,
    queueIdsOf: () => [0],
    minOffset: () => world.minOffset,
    maxOffset: () => entries.length,
    storeTimestampOf: () => -1,
    queueEntry: () => undefined,
    async getMessages(topic: string, _queueId: number, offset: number) {
      const records = topic === "T"
        ? [recordBytes(fields(""), { queueOffset: offset })]
        : entries.slice(offset, offset + world.readLimit);
      await world.duringRead(topic);
      return {
        status: "FOUND",
        records,
        messageCount: records.length,
        nextBeginOffset: offset + records.length,
      };
    },
  };
  const revive = new Revive({
    store,
    leased: store,
    clock,
    storesRemotely,
    brokerName: "own",
    reviveTopic: "revive",
    unreadable: { watch: () => ({ givesUp: () => false }) },
    retries: {
      isWanted: () => true,
      store: (
        { isLocal }: Failure,
        { queueOffset }: MessageRecord,
      ) => (world.revived.push(`${isLocal ? "" : "remote "}${queueOffset}`), world.copyEndOffset),
    },
    deletedTopics: { ends: new Map() },
    offsets: { query: () => world.committed, commit: (...commit: number[]) => world.committed = commit[3] },
    reviveLog: {
      appendCheckPoint: (
        checkPoint: CheckPoint,
      ) => (world.rewritten.push(checkPoint), { endOffset: world.copyEndOffset }),
    },
    deliveredUpToMs: () => world.deliveredMs,
    formerTimeMs: () => world.formerMs,
    remote: async (_: CheckPoint, queueOffset: number) => ({ queueOffset }),
    counts: { onGot() {} },
    formerTopics: () => [],
    settings: () => ({
      timersEnabled: true,
      reviveQueueCount: 1,
      reviveIntervalMs: 1000,
      reviveScanMs: 100,
      timerMaxDelayMs: 1e9,
    }),
  } as never);

  /** The checkpoint of the messages at these offsets arrives; their invisible time ends `inMs` from `NOW_MS`. Entry n lies at 1000 × n. */
  function arrive(offsets: number[], inMs = -3000, more: Partial<CheckPoint> = {}, bornHost = HOST): void {
    const checkPoint = {
      topic: "T",
      group: "G",
      queueId: 0,
      startOffset: offsets[0],
      offsets,
      popTimeMs: NOW_MS + inMs - 10,
      invisibleMs: 10,
      brokerName: "own",
      acked: 0,
      rePutTimes: 0,
      ...more,
    };
    const properties = encodeProperties([["TAGS", "ck"], [
      "TIMER_DELIVER_MS",
      `${reviveTimeMs(checkPoint) - 1000}`,
    ]]);
    entries.push(
      recordBytes(fields(encodeCheckPoint(checkPoint), { properties, bornHost }), {
        queueOffset: entries.length,
        physicalOffset: 1000 * entries.length,
      }),
    );
  }
  /** @returns what it has revived */
  async function scan(): Promise<string> {
    revive.scan();
    await turns(3);
    return world.revived.splice(0).join();
  }
  function flush(offset: number): number {
    store.flushedOffset = offset;
    listeners.flushed();
    return world.committed;
  }
  return Object.assign(world, { revive, entries, listeners, arrive, scan, flush });
}

test("a checkpoint waits until timed messages are delivered to more than two seconds after its time", async () => {
  const world = newRevive();
  world.arrive([0], -5000);
  world.deliveredMs = NOW_MS - 3000;
  assert.equal(await world.scan(), "");
  world.deliveredMs++;
  assert.equal(await world.scan(), "0");
});

test("a later entry shows as well that a checkpoint's acks have all come, even while timers lag", async () => {
  const world = newRevive();
  world.deliveredMs = 0;
  world.arrive([0], -9000);
  world.arrive([1], -6000);
  assert.equal(await world.scan(), "");
  world.arrive([2], -5999);
  world.arrive([3], -50_000);
  assert.equal(await world.scan(), "0");
});

test("before the end of its queue, a scan trusts only the entries that it has read", async () => {
  const world = newRevive();
  world.readLimit = 1;
  world.arrive([0]);
  world.arrive([1], 70_000);
  world.arrive([2]);
  world.duringRead = () => world.clock.holdUp(101);
  assert.equal(await world.scan(), "", "its time is up after one read");
  assert.deepEqual([await world.scan(), world.rewritten], ["0", []]);
  world.duringRead = (topic) => topic !== "T" && world.clock.holdUp(100);
  assert.deepEqual([await world.scan(), world.rewritten.length], ["2", 1]);
});

test("a checkpoint that is up to a minute ahead keeps its place", async () => {
  const world = newRevive();
  world.arrive([0], 60_000);
  await world.scan();
  assert.deepEqual([world.rewritten, world.committed, [...world.revive.lags()]], [[], NO_OFFSET, [{
    queueId: 0,
    messages: 1,
    ms: 0,
  }]]);
});

test("a pop from before the clock was set back is settled by the former time, and only such a pop", async () => {
  const world = newRevive();
  world.arrive([0], 500_000);
  world.formerMs = NOW_MS + 498_000;
  assert.deepEqual([await world.scan(), world.rewritten], ["", []]);
  world.formerMs = NOW_MS + 502_001;
  assert.equal(await world.scan(), "0");
  world.arrive([1], 10);
  assert.equal(await world.scan(), "");
});

test("a checkpoint is committed once the log is flushed past it and all copies so far", async () => {
  const world = newRevive();
  world.flush(0);
  for (const [offset, copyEndOffset] of [0, 5000, 0].entries()) {
    world.arrive([offset]);
    world.copyEndOffset = copyEndOffset;
    await world.scan();
  }
  const { length } = world.entries[0];
  assert.deepEqual([length - 1, length, 4999, 5000].map(world.flush), [NO_OFFSET, 0, 0, 2]);
});

test("a scan begins after the committed entry, and not before the first that the queue has", async () => {
  for (
    const [committed, minOffset, revived] of [[0, 0, "1,2"], [0, 2, "2"], [NO_OFFSET, 0, "0,1,2"], [
      7,
      0,
      "",
    ]] as const
  ) {
    const world = Object.assign(newRevive(), { committed, minOffset });
    for (const offset of [0, 1, 2]) world.arrive([offset]);
    assert.equal(await world.scan(), revived);
    world.arrive([3]);
    assert.equal(await world.scan(), "3");
  }
});

test("after a failed write nothing of the time before is committed, and all since the commit is revived again", async () => {
  for (const during of ["revive", "T", "no read"]) {
    const world = newRevive();
    world.flush(0);
    world.copyEndOffset = 9000;
    world.arrive([0, 1]);
    world.duringRead = (topic) => topic === during && world.listeners.lost();
    assert.equal(await world.scan(), { revive: "", T: "0", "no read": "0,1" }[during]);
    if (during === "no read") world.listeners.lost();
    assert.equal(world.flush(1e6), NO_OFFSET);
    Object.assign(world, { duringRead() {}, copyEndOffset: 0 }).flush(1000);
    assert.deepEqual([await world.scan(), world.committed], ["0,1", 0]);
  }
});

test("a queue has one scan at a time, and a stop waits for it and settles nothing more", async () => {
  const world = newRevive();
  const read = Promise.withResolvers<void>();
  const events: string[] = [];
  world.arrive([0]);
  world.duringRead = () => (events.push("read"), read.promise);
  world.revive.start();
  world.clock.advance(2000);
  const stopping = world.revive.stop().then(() => events.push("stopped"));
  await turns(1);
  assert.deepEqual([events, world.clock.timerCount], [["read"], 0]);
  read.resolve();
  await stopping;
  assert.deepEqual(world.revived, []);
  world.revive.start();
  assert.equal(await world.scan(), "0");
});

test("a failure of a scan is logged once until a scan succeeds, and a refusal of the store not at all", async () => {
  const world = newRevive();
  const lines = await logged(async () => {
    for (
      const failure of [
        new Error("a"),
        new Error("a"),
        undefined,
        new Error("a"),
        new Error("b"),
        new StoreRefusedError("DISK_FULL", "full"),
      ]
    ) {
      world.arrive([world.entries.length]);
      world.duringRead = (topic) => topic !== "T" && failure && Promise.reject(failure);
      await world.scan();
    }
  });
  assert.deepEqual(lines.map((line) => line.at(-1)), ["a", "a", "b"]);
});

test("a checkpoint of another name is this broker's only if it was born here and never put again", async () => {
  const world = newRevive();
  const other = { brokerName: "other" };
  world.arrive([0], -3000, other);
  world.arrive([1], -3000, { ...other, rePutTimes: 1 });
  world.arrive([2], -3000, other, { ...HOST, port: 1 });
  world.arrive([3], -3000, other, { ...HOST, ip: Uint8Array.of(127, 0, 0, 2) });
  world.arrive([4], -3000, { brokerName: "", rePutTimes: 1 });
  assert.equal(await world.scan(), "0,remote 1,remote 2,remote 3,4");
  world.arrive([5], 70_000, other, { ...HOST, port: 1 });
  await world.scan();
  assert.equal(world.rewritten[0].rePutTimes, 1, "it must not come back as this broker's own");
});

test("an acting master hands over what is unacknowledged, under a broker's name, however far ahead it is", async () => {
  const world = newRevive({ storesRemotely: true });
  world.arrive([0, 1, 2], -3000, { acked: 0b010, brokerName: "", rePutTimes: 1 });
  world.arrive([3, 4], 70_000, { acked: 0b01, brokerName: "other", rePutTimes: 1 });
  assert.equal(await world.scan(), "");
  assert.deepEqual(world.rewritten.map(({ offsets, acked, brokerName }) => [offsets, acked, brokerName]), [[
    [0, 2],
    0,
    "own",
  ], [[4], 0, "other"]]);
});

test("a message that can't be read gets a checkpoint of its own, whose end is flushed before the commit", async () => {
  const world = newRevive();
  world.flush(1000);
  world.copyEndOffset = 2000;
  world.arrive([4, 5], -3000, { acked: 0b01 });
  world.duringRead = (topic) => topic === "T" && Promise.reject(new Error("EIO"));
  await world.scan();
  assert.deepEqual(
    world.rewritten.map((
      { startOffset, offsets, acked, invisibleMs },
    ) => [startOffset, offsets, acked, invisibleMs]),
    [[5, [5], 0, 10_010]],
  );
  assert.deepEqual([1999, 2000].map(world.flush), [NO_OFFSET, 0]);
});

test("a checkpoint that a failed write has taken from the queue is not revived", async () => {
  const world = newRevive();
  world.arrive([0], 1000);
  await world.scan();
  world.entries.length = 0;
  world.listeners.lost();
  world.deliveredMs += 9000;
  assert.equal(await world.scan(), "");
});

test("a scan at the end of its queue reads nothing, and one whose read brings nothing ends", async () => {
  const world = newRevive();
  let readCount = 0;
  world.duringRead = () => readCount++;
  await world.scan();
  assert.equal(readCount, 0);
  world.arrive([0]);
  world.readLimit = 0;
  await world.scan();
  assert.equal(readCount, 1);
});

test("a failed revival that is not overdue keeps its time", async () => {
  const world = newRevive();
  world.arrive([0], 500_000);
  world.formerMs = NOW_MS + 600_000;
  world.duringRead = (topic) => topic === "T" && Promise.reject(new Error("EIO"));
  await world.scan();
  assert.deepEqual(world.rewritten.map(({ invisibleMs }) => invisibleMs), [10]);
});
