// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  type FollowingLog,
  probeOf,
  Slave,
  type SlaveOptions,
} from "../../../../../src/broker/replication/classic/slave.ts";
import { OFFSETS_STEP } from "../../../../../src/broker/replication/tables/metadata_copy.ts";
import type { SlavePhase } from "../../../../../src/broker/replication/log_shipping/mod.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { MasterApi } from "../../../../../src/requests/master_api.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const MASTER = { masterAddr: "10.0.0.1:10911", haServerAddr: "10.0.0.1:10912" };

/** A slave without a network, which records what it follows, copies and creates. */
function newSlave(tables: ReadonlySet<string> = new Set(), more: Partial<SlaveOptions> = {}) {
  const clock = new ManualClock();
  const known = new Set<string>();
  const made: string[] = [];
  const followed: (string | undefined)[] = [];
  const phase = { now: "SEEKING" as SlavePhase, listener: () => {} };
  let copyCount = 0;
  const failing = { now: false };
  let askCount = 0;
  const log: FollowingLog = {
    get state() {
      return {
        phase: phase.now,
        masterAddress: undefined,
        problem: undefined,
        lastReadMs: 0,
        lastReportMs: 0,
        receivedBytesPerSecond: 0,
      };
    },
    follow: (master) => void followed.push(master?.haAddress),
    onPhase: (listener) => void (phase.listener = listener),
    close() {},
  };
  const slave = new Slave({
    clock,
    log,
    ownAddress: () => "10.0.0.2:10911",
    haMasterAddress: undefined,
    client: new RemotingClient(),
    steps: [{
      what: "topics",
      kind: "table",
      copy() {
        copyCount++;
        if (failing.now) return Promise.reject(new RemotingIoError("the master does not answer"));
        for (const topic of tables) known.add(topic);
        return Promise.resolve();
      },
    }],
    topics: { has: (topic) => known.has(topic) },
    makeTopic: (topic) => void made.push(topic),
    askNameServers: () => askCount++,
    ...more,
  });
  const become = async (now: SlavePhase) => {
    phase.now = now;
    phase.listener();
    await setImmediate();
  };
  const advance = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 50) {
      clock.advance(50);
      await setImmediate();
    }
  };
  return {
    slave,
    clock,
    known,
    followed,
    made,
    become,
    advance,
    failing,
    copies: () => copyCount,
    asked: () => askCount,
  };
}

test("a slave follows the reported master, and polls name servers until it does", async () => {
  const { slave, followed, become, advance, asked } = newSlave();
  slave.start();
  assert.deepEqual(followed, [undefined]);
  await advance(5000);
  assert.equal(asked(), 1);
  slave.answered("n1", MASTER);
  assert.equal(followed.at(-1), "10.0.0.1:10912");
  await become("FOLLOWING");
  await advance(20_000);
  assert.equal(asked(), 1);
  slave.answered("n1", {});
  assert.equal(followed.at(-1), "10.0.0.1:10912", "where it will come back");
  await advance(5000);
  assert.equal(asked(), 2, "it is there, and a name server that was restarted may know that by now");
  await slave.stop();
});

test("tables are copied when the log begins to follow, and not before", async () => {
  const { slave, become, advance, copies } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await advance(10_000);
  assert.equal(copies(), 0);
  await become("FOLLOWING");
  assert.equal(copies(), 1);
  await become("SEEKING");
  await advance(20_000);
  assert.equal(copies(), 1);
  await slave.stop();
});

test("the master serves consumers while it is followed or the logs have diverged", async () => {
  const { slave, become } = newSlave();
  assert.equal(slave.masterServes, false);
  await become("FOLLOWING");
  assert.equal(slave.masterServes, true);
  await become("REFUSING");
  assert.equal(slave.masterServes, true);
  await become("SEEKING");
  assert.equal(slave.masterServes, false);
});

test("a slave serves consumers if its master replicates but is unregistered", async () => {
  const { slave, become, advance, asked } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await become("FOLLOWING");
  assert.equal(slave.masterServes, true);
  slave.answered("n1", {});
  assert.equal(slave.masterServes, false);
  const before = asked();
  await advance(5000);
  assert.equal(asked(), before + 1);
  slave.answered("n1", MASTER);
  assert.equal(slave.masterServes, true);
  slave.lostNameServer("n1");
  assert.equal(slave.masterServes, true);
  await slave.stop();
});

test("a recreated topic is created locally when the master fails", async () => {
  const { slave, become, advance, made } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await become("FOLLOWING");
  slave.onUnknownTopic("T");
  await advance(5000);
  slave.onUnknownTopic("T");
  await become("SEEKING");
  assert.deepEqual(made, ["T"]);
  await slave.stop();
});

test("a message for a new topic triggers a metadata copy", async () => {
  const { slave, become, advance, copies } = newSlave(new Set(["T"]));
  slave.start();
  slave.answered("n1", MASTER);
  slave.onUnknownTopic("T");
  await become("FOLLOWING");
  const before = copies();
  slave.onUnknownTopic("U");
  await advance(100);
  assert.ok(copies() > before);
  await slave.stop();
});

test("deleted topics don't trigger repeated copies", async () => {
  const { slave, become, advance, copies, made } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await become("FOLLOWING");
  for (let message = 0; message < 50; message++) {
    slave.onUnknownTopic("deleted");
    await advance(50);
  }
  assert.ok(copies() <= 1 + 2, `${copies()} copies`);
  await become("SEEKING");
  assert.deepEqual(made, []);
  await slave.stop();
});

test("a topic that was not copied yet is created when the master fails", async () => {
  const { slave, become, made } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await become("FOLLOWING");
  slave.onUnknownTopic("T");
  assert.deepEqual(made, []);
  await become("SEEKING");
  assert.deepEqual(made, ["T"]);
  slave.onUnknownTopic("U");
  assert.deepEqual(made, ["T", "U"]);
  await slave.stop();
});

test("a failed copy does not mark a topic as deleted", async () => {
  const { slave, failing, become, advance, copies, made } = newSlave();
  slave.start();
  slave.answered("n1", MASTER);
  await become("FOLLOWING");
  failing.now = true;
  slave.onUnknownTopic("new");
  await advance(9_000);
  assert.ok(copies() >= 2 && copies() <= 4, `${copies()} copies`);
  await become("SEEKING");
  assert.deepEqual(made, ["new"]);
  await slave.stop();
});

test("a slave that knows only its master's replication address asks for the tables at the port below", () => {
  const { slave, followed } = newSlave();
  assert.equal(slave.lastMasterAddress, undefined);
  slave.announced("10.0.0.7:20912", undefined);
  assert.deepEqual([followed, slave.masterHaAddress, slave.masterAddress, slave.lastMasterAddress], [
    ["10.0.0.7:20912"],
    "10.0.0.7:20912",
    undefined,
    "10.0.0.7:20911",
  ]);
  slave.announced("10.0.0.7:20912", "10.0.0.8:1");
  assert.equal(slave.lastMasterAddress, "10.0.0.8:1");
});

test("a probe takes a file size that the master does not state for unknown", async () => {
  const sizeWith = (...pairs: [string, string][]) =>
    probeOf(() => ({ configuration: async () => new Map(pairs) }) as never).logFileBytes();
  assert.deepEqual([await sizeWith(["mappedFileSizeCommitLog", "1024"]), await sizeWith()], [
    1024,
    undefined,
  ]);
});

test("a slave that acts for its master, or does not know its request address, copies no table", async () => {
  const acting = newSlave(new Set(), { isActing: () => true });
  acting.slave.answered("n1", MASTER);
  const unaware = newSlave();
  for (const { become } of [acting, unaware]) await become("FOLLOWING");
  assert.deepEqual([acting.copies(), unaware.copies()], [0, 0]);
});

test("a slave tells its master of a failed copy of tables or offsets, but not of other progress", async (t) => {
  const reports: boolean[] = [];
  t.mock.method(
    MasterApi.prototype,
    "nextTableChange",
    async (count: number, { hasFailed }: { hasFailed: boolean }) =>
      count < 0 ? 1 : void reports.push(hasFailed),
  );
  for (const failing of ["nothing", "users", OFFSETS_STEP, "delay offsets"]) {
    const steps = ([["users", "table"], [OFFSETS_STEP, "progress"], ["delay offsets", "progress"]] as const)
      .map(([what, kind]) => (
        { what, kind, copy: async () => assert.notEqual(what, failing) }
      ));
    const { slave, become, clock } = newSlave(new Set(), { steps });
    slave.start();
    slave.answered("n1", MASTER);
    await become("FOLLOWING");
    slave.onUnknownTopic("T");
    await slave.stop();
    assert.equal(clock.timerCount, 0);
  }
  assert.deepEqual(reports, [false, true, true, false]);
});

test("a topic counts as deleted after two copies without it, and one that has come is not created", async () => {
  const madeAfter = async (ms: number, tables: string[] = []) => {
    const { slave, known, become, advance, made, copies } = newSlave(new Set());
    slave.answered("n1", MASTER);
    await become("FOLLOWING");
    slave.onUnknownTopic("T");
    for (const topic of tables) known.add(topic);
    await advance(ms);
    for (const _ of [1, 2]) await become("SEEKING");
    return [made.join(), copies() - 1];
  };
  assert.deepEqual([
    await madeAfter(50),
    await madeAfter(500),
    await madeAfter(500, ["T"]),
    await madeAfter(0, ["T"]),
  ], [["T", 1], ["", 2], ["", 1], ["", 0]]);
});

test("a probe states the master's range, and reads its records", async () => {
  const probe = probeOf(() =>
    ({ log: async () => ({ minOffset: 1, maxOffset: 2 }), record: async (offset: number) => offset }) as never
  );
  assert.deepEqual([await probe.range(), await probe.record(7)], [{ minOffset: 1, endOffset: 2 }, 7]);
});
