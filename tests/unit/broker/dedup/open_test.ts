// SPDX-License-Identifier: Apache-2.0
/** How far each role claims to have covered the log. The log's reads end when the test says. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { openDedup } from "../../../../src/broker/dedup/open.ts";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";
import { fields, OVERHEAD_BYTES, recordBytes } from "../../store/parts.ts";

const LOG = Buffer.concat(
  [0, 100, 200, 300].map((physicalOffset) =>
    recordBytes(fields(new Uint8Array(100 - OVERHEAD_BYTES)), { physicalOffset })
  ),
);
const configOf = (window: string, topic = "T") =>
  topicConfig(topic, { attributes: new Map([["dedup.window", window]]) });

const secondsOf = (clock: ManualClock) => Math.floor(clock.nowMs() / 1000);

/** The saved table covers the log up to 100, and the log ends at 200. */
function opened(
  {
    isSlave = false,
    controllerMode = true,
    recent = new RecentMessages(),
    windows = { T: "1m" } as Record<string, string>,
  } = {},
) {
  const clock = new ManualClock();
  const saves: number[] = [];
  const coverage = { seed: 1, endOffset: 100, windows: [["T", 60_000, 0], ["Late", 60_000, 50]] };
  Object.assign(recent.saved, {
    load: (_place, _table, nowSeconds, fits) =>
      nowSeconds === secondsOf(clock) && fits(coverage) ? coverage : undefined,
    save: (_place, _table, { endOffset }, nowSeconds) =>
      saves.push(nowSeconds === secondsOf(clock) ? endOffset : NaN),
  });
  const reads = Promise.withResolvers<void>();
  const store = {
    minPhysicalOffset: 0,
    writtenOffset: 200,
    maxPhysicalOffset: 200,
    logFileBytes: 1 << 20,
    nextLogFileOffset: () => 1 << 20,
    readLog: (target, at, offset, count) =>
      reads.promise.then(() => LOG.copy(target, at, offset, offset + count)),
  };
  const hooks = { change: (_: unknown[]) => {}, stop: () => Promise.resolve() };
  const topics = {
    table: new Map(Object.entries(windows).map(([topic, window]) => [topic, configOf(window, topic)])),
    has: () => true,
    onChange: (one) => hooks.change = one,
  };
  const settings = () => ({ controllerMode, dedupMaxBytes: 1 << 20, storeDirectory: "/store" });
  const context = { clock, isSlave, settings, onStop: (one) => hooks.stop = one };
  const dedup = openDedup(context, { store, topics }, recent);
  const round = async (endOffset = store.writtenOffset) => {
    store.writtenOffset = store.maxPhysicalOffset = endOffset;
    clock.advance(500);
    await turns(2);
    return saves.splice(0);
  };
  const endReads = () => (reads.resolve(), turns(2));
  return { dedup, recent, clock, hooks, saves, round, endReads };
}

test("a master holds sends and claims no more than it has read, and afterwards all that it has written", async () => {
  const { dedup, recent, hooks, saves, round, endReads } = opened();
  assert.deepEqual([dedup.mustWait("T"), dedup.mustWait("other"), await round()], [true, false, [100]]);
  await endReads();
  assert.deepEqual([dedup.mustWait("T"), await round(300), recent.coveredOffset], [false, [300], 200]);
  await hooks.stop();
  assert.deepEqual([saves.splice(0), recent.coveredOffset, await round()], [[300], 300, []]);
});

test("a master that stops while it reads leaves the rest to the next start", async () => {
  const { recent, hooks, saves, endReads } = opened();
  await Promise.all([hooks.stop(), endReads()]);
  assert.deepEqual([saves, recent.coveredOffset], [[100], 100]);
});

test("a member that is a slave reads what it has copied, and saves nothing for a window that it has not read", async () => {
  const { dedup, recent, hooks, round, endReads } = opened({ isSlave: true });
  assert.equal(dedup.mustWait("T"), false);
  await endReads();
  assert.deepEqual([await round(300), await round(400), recent.coveredOffset], [[200], [300], 400]);
  hooks.change([configOf("2m")]);
  await hooks.stop();
  assert.deepEqual(await round(), []);
});

test("a classic slave keeps no table", async () => {
  const { recent, round } = opened({ isSlave: true, controllerMode: false });
  assert.deepEqual([await round(), recent.table], [[], undefined]);
});

test("the saved table is taken only if it has every window at its full length", async () => {
  const seedWith = async (windows: Record<string, string>) => {
    const { recent, hooks, endReads } = opened({ windows });
    const state = [recent.seed === 1, recent.sinceOffsets.get("Late")];
    await Promise.all([hooks.stop(), endReads()]);
    return state;
  };
  for (const windows of [{ T: "1m" }, { T: "59s", Late: "1m" }]) {
    assert.deepEqual(await seedWith(windows), [true, 50]);
  }
  for (const windows of [{ T: "61s", Late: "1m" }, { T: "1m", New: "1s" }]) {
    assert.deepEqual(await seedWith(windows), [false, undefined]);
  }
});

test("a broker without windows has no table, no timer and no waiting sends, until a topic gets one", async () => {
  const { dedup, recent, clock, hooks, round } = opened({ windows: {} });
  const metrics = () => dedup.metrics.map((family) => [...family.samples()][0].value);
  assert.deepEqual([recent.table, clock.timerCount, dedup.held.isHolding, metrics()], [undefined, 0, false, [
    0,
    0,
    0,
  ]]);
  for (const window of ["1m", "2m"]) hooks.change([configOf(window)]);
  recent.table!.add(1, 1, 1, 1);
  assert.deepEqual([clock.timerCount, metrics()[2]], [1, 1 / recent.table!.capacity]);
  assert.deepEqual([await round(), recent.table!.count], [[200], 0]);
  hooks.change([topicConfig("T")]);
  assert.deepEqual(await round(300), []);
  await hooks.stop();
  assert.equal(clock.timerCount, 0);
  assert.deepEqual(dedup.metrics.map(({ type, hasFractions }) => [type, hasFractions]), [["counter", false], [
    "counter",
    false,
  ], ["gauge", true]]);
});

test("a round saves the table only if it is more than a megabyte behind, and a stop if it is behind at all", async () => {
  const { recent, hooks, saves, round, endReads } = opened();
  await endReads();
  recent.saved.isBehind = ({ endOffset }, bytes) => endOffset - 100 > bytes;
  assert.deepEqual([await round(100 + 2 ** 20), await round(101 + 2 ** 20), await round(200)], [[], [
    101 + 2 ** 20,
  ], []]);
  await hooks.stop();
  assert.deepEqual(saves, [200]);
});

test("a master that steps down claims only the windows that it has had from the start", async () => {
  const { recent, hooks, endReads } = opened();
  await endReads();
  hooks.change([configOf("1m", "New")]);
  await hooks.stop();
  assert.deepEqual([...recent.windowsMs], [["T", 60_000]]);
});

test("a slave that stops claims no more than it has read", async () => {
  const { recent, hooks, round, endReads } = opened({ isSlave: true });
  await Promise.all([round(400), hooks.stop(), endReads()]);
  assert.equal(recent.coveredOffset, 100);
});

test("while a master reads, its fast path takes nothing of a window's topic, and a stop fails the sends that wait", async () => {
  const { dedup, hooks, endReads } = opened();
  assert.throws(
    () => dedup.screen({} as never).appendEncodedBatch({ knownTopic: { text: "T" } } as never, {} as never),
    /may be a repeat/,
  );
  const codes: number[] = [];
  dedup.held.add(1, {
    resume: () => assert.fail("the table is not whole"),
    fail: ({ code }) => void codes.push(code),
  });
  await Promise.all([hooks.stop(), endReads()]);
  assert.deepEqual(codes, [ResponseCode.SERVICE_NOT_AVAILABLE]);
});

test("a member keeps its table through a change of role, and topics without a window don't keep it from being loaded", async () => {
  const first = opened({ isSlave: true, windows: { T: "1m", "%RETRY%G": "1m" } });
  await first.endReads();
  await first.hooks.stop();
  const { table, seed } = first.recent;
  const { dedup, recent } = opened({ recent: first.recent });
  assert.deepEqual([seed, recent.table === table, recent.coveredOffset, dedup.held.isHolding], [
    1,
    true,
    200,
    false,
  ]);
});
