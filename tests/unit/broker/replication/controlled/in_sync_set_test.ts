// SPDX-License-Identifier: Apache-2.0
/** Whom a master waits for. The test plays its slaves and its controller. Member 1 is the master. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Confirmation, Watermark } from "../../../../../src/broker/replication/controlled/confirmation.ts";
import { confirmedStore } from "../../../../../src/broker/replication/controlled/confirmed_store.ts";
import { InSyncSet } from "../../../../../src/broker/replication/controlled/in_sync_set.ts";
import { KnownSet } from "../../../../../src/broker/replication/controlled/known_set.ts";
import { LagWatch, TICK_MS } from "../../../../../src/broker/replication/controlled/lag_watch.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

const SETTINGS = {
  waitsForWholeSet: true,
  minInSyncReplicas: 1,
  slaveTimeoutMs: 3000,
  flushMode: "ASYNC",
  haMaxGapBytes: 1000,
  haMaxBehindMs: 15_000,
};

class Master {
  readonly clock = new ManualClock();
  readonly set: InSyncSet;
  readonly store = {
    writtenOffset: 100,
    flushedOffset: 100,
    confirmedOffset: 0,
    fencedFor: undefined as string | undefined,
    onWatermark: (listener: () => void) => this.#onWatermark = listener,
    confirm: (offset: number) => this.store.confirmedOffset = offset,
    fence: (reason: string) => this.store.fencedFor = reason,
    unfence: () => this.store.fencedFor = undefined,
  };
  mayAdd = true;
  #onWatermark = () => {};
  readonly #requests: string[] = [];
  #pending: { settle: PromiseWithResolvers<object>; wanted: { syncStateSetEpoch: number } } | undefined;

  constructor(members: number[], settings = {}, eligible?: number[]) {
    const alter = (wanted: { syncStateSet: number[]; syncStateSetEpoch: number }, isFence: boolean) => {
      this.#requests.push(`${wanted.syncStateSet}${isFence ? " fence" : ""}`);
      this.#pending = { settle: Promise.withResolvers(), wanted };
      return this.#pending.settle.promise;
    };
    const elected = { syncStateSet: members, syncStateSetEpoch: 1, eligible };
    const { clock, store } = this;
    this.set = new InSyncSet(
      {
        clock,
        store,
        elected,
        alter,
        settings: { ...SETTINGS, ...settings },
        ownId: 1,
        epoch: 1,
        epochs: [],
        mayAdd: () => this.mayAdd,
        awaitsHandover: () => false,
      } as never,
    );
    for (const id of members.slice(1)) this.#follow(id, 100);
  }

  /** The requests to the controller since the last look. */
  get asked(): string {
    return this.#requests.splice(0).join("; ");
  }

  write(offset: number): number {
    this.store.writtenOffset = offset;
    this.#onWatermark();
    return this.store.confirmedOffset;
  }

  /** @returns the confirmed offset */
  report(
    id: number,
    offset: number,
    { tableVersion = 0, ...given }: { tableVersion?: number; isLearner?: true } = {},
  ): number {
    this.#follow(id, offset, given);
    this.set.onTablesCopied(id, tableVersion);
    return this.store.confirmedOffset;
  }

  disconnect(id: number): void {
    (this.set.stream.followers as Map<number, object>).delete(id);
  }

  tick(count = 1): string {
    this.clock.advance(count * TICK_MS);
    return this.asked;
  }

  /** @param refusal a response code, or an error without one */
  async answer(refusal?: number | Error): Promise<void> {
    const { settle, wanted } = this.#pending!;
    if (refusal === undefined) settle.resolve({ ...wanted, syncStateSetEpoch: wanted.syncStateSetEpoch + 1 });
    else settle.reject(typeof refusal === "number" ? new ResponseError(refusal, "no") : refusal);
    await turns(1);
  }

  async answerUnchanged(): Promise<void> {
    this.#pending!.settle.resolve(this.#pending!.wanted);
    await turns(1);
  }

  #follow(memberId: number, reportedOffset: number, given = {}): void {
    const followers = this.set.stream.followers as Map<number, object & { reportCount: number }>;
    const reportCount = (followers.get(memberId)?.reportCount ?? 0) + 1;
    followers.set(
      memberId,
      {
        memberId,
        reportedOffset,
        reportCount,
        copiesTables: true,
        transfer: { sendHeartbeat() {} },
        ...given,
      } as never,
    );
  }
}

test("the log and the tables are confirmed as far as every member has them", () => {
  const master = new Master([1, 2, 3]);
  assert.deepEqual([master.write(300), master.report(2, 250), master.report(3, 200), master.report(3, 300)], [
    100,
    100,
    200,
    250,
  ]);
  const { tables } = master.set.confirmation;
  const confirmedAfter = (
    id: number,
    tableVersion: number,
  ) => (master.report(id, 300, { tableVersion }), tables.value);
  assert.deepEqual([
    master.set.changeTables(),
    confirmedAfter(2, 9),
    confirmedAfter(3, 1),
    master.set.changeTables(),
    confirmedAfter(3, 2),
  ], [1, 0, 1, 2, 1]);
  assert.deepEqual([new Master([1]).write(300), master.asked], [300, ""]);
});

test("slaves show only what a master that flushes each send has flushed", () => {
  for (const [flushMode, offset] of [["SYNC", 150], ["ASYNC", 200]] as const) {
    const master = new Master([1], { flushMode });
    const announced: number[] = [];
    master.set.stream.announce = (offset) => void announced.push(offset);
    master.store.flushedOffset = 150;
    master.write(200);
    master.write(200);
    assert.deepEqual(announced, [offset]);
  }
});

test("a slave that is stuck is waited for until the controller has removed it", async () => {
  const master = new Master([1, 2, 3]);
  master.write(200);
  master.report(2, 200);
  const lines = await logged(async () => {
    assert.deepEqual([master.tick(8), master.set.isSettled, master.tick(), master.set.isSettled], [
      "",
      true,
      "1,2",
      false,
    ]);
    for (let count = 0; count < 2; count++) {
      await master.answer(new Error("no answer"));
      assert.deepEqual([master.report(2, 200), master.asked, master.tick()], [100, "", "1,2"]);
    }
    assert.deepEqual([master.tick(), master.store.fencedFor], ["", undefined]);
    master.tick(2);
  });
  assert.match(
    lines.join("\n"),
    /^epoch 1: member 3 leaves the in-sync set: no progress for 2\.0 s\n.*has not agreed: no answer\n.*sends are rejected: member 3 does not confirm.*$/,
  );
  assert.ok(master.store.fencedFor && master.set.problem);
  await master.answer();
  assert.deepEqual([master.store.confirmedOffset, master.store.fencedFor, master.set.isSettled], [
    200,
    undefined,
    true,
  ]);
});

test("a master that is far ahead of a slave refuses sends at once", () => {
  const master = new Master([1, 2]);
  master.write(1099);
  assert.deepEqual([master.tick(), master.store.fencedFor], ["", undefined]);
  master.write(1100);
  assert.deepEqual([master.tick(), master.store.fencedFor !== undefined], ["1", true]);
});

test("a slave joins once it has the tables, and all that was confirmed while the master waited for it", async () => {
  const master = new Master([1]);
  master.write(200);
  master.tick();
  master.set.changeTables();
  master.report(2, 199);
  master.report(3, 200, { isLearner: true });
  master.report(4, 200, { tableVersion: -1 });
  master.mayAdd = false;
  master.report(2, 200);
  assert.equal(master.write(210), 210);
  master.mayAdd = true;
  master.report(2, 200);
  assert.deepEqual([master.write(300), master.report(2, 250), master.asked], [210, 250, ""]);
  master.report(2, 250, { tableVersion: 1 });
  assert.deepEqual([master.asked, master.write(400)], ["1,2", 250]);
  await master.answer();
  assert.deepEqual([master.set.known.members, master.report(2, 400, { tableVersion: 1 }), master.asked], [
    [1, 2],
    400,
    "",
  ]);
});

test("a trial holds up sends for a second, and the next one waits as long", () => {
  const master = new Master([1]);
  master.write(150);
  master.report(2, 100);
  master.write(200);
  const confirmedAfter = (count: number) => (master.tick(count), master.store.confirmedOffset);
  assert.deepEqual([confirmedAfter(3), confirmedAfter(1)], [150, 200]);
  master.report(2, 200);
  assert.deepEqual([master.tick(3), master.tick()], ["", "1,2"]);
});

test("a slave joins although the tables change during each of its slow copies, and sends don't wait for those", () => {
  const master = new Master([1]);
  const { store, set } = master;
  let [copied, offered, asked, heldTicks] = [0, set.changeTables(), "", 0];
  for (let tick = 1; tick <= 40 && asked === ""; tick++) {
    set.changeTables();
    if (tick % 10 === 0) [copied, offered] = [offered, set.tableVersion];
    master.report(2, store.writtenOffset, { tableVersion: copied });
    asked = master.tick();
    if (master.write(store.writtenOffset + 1) < store.writtenOffset && asked === "") heldTicks++;
  }
  assert.deepEqual([asked, heldTicks], ["1,2", 3]);
  assert.equal(set.confirmation.tables.value, copied);
});

test("the tables wait once for a slave whose copies fail, and again when it has made progress", () => {
  const master = new Master([1]);
  const { set } = master;
  /** The most ticks in a row for which a change was not confirmed. */
  const longestWait = (tickCount: number, tableVersion: number) => {
    let [longest, current] = [0, 0];
    for (let tick = 0; tick < tickCount; tick++) {
      set.changeTables();
      master.report(2, 100, { tableVersion });
      assert.equal(master.tick(), "");
      current = set.changeTables() > set.confirmation.tables.value ? current + 1 : 0;
      longest = Math.max(longest, current);
    }
    return longest;
  };
  const waits = [longestWait(70, 0), longestWait(400, 0), longestWait(70, 1), longestWait(200, 2)];
  assert.deepEqual(waits.map((ticks) => ticks * TICK_MS > SETTINGS.slaveTimeoutMs), [
    true,
    false,
    true,
    false,
  ]);
});

test("the tables wait for a slave that falls silent in its trial no longer than for a member", () => {
  const master = new Master([1]);
  const { set } = master;
  set.changeTables();
  master.report(2, 100, { tableVersion: 0 });
  const waitingTicks = Array.from({ length: 60 }, () => {
    master.tick();
    return set.changeTables() > set.confirmation.tables.value;
  }).filter(Boolean).length;
  assert.ok(waitingTicks > 0 && waitingTicks * TICK_MS < SETTINGS.slaveTimeoutMs, `${waitingTicks} ticks`);
});

test("a member is waited for while a request to add it may have taken effect", async () => {
  const {
    CONTROLLER_FENCED_MASTER_EPOCH,
    CONTROLLER_BROKER_ID_INVALID,
    NO_PERMISSION,
    CONTROLLER_NOT_LEADER,
    SYSTEM_ERROR,
  } = ResponseCode;
  const isWaitedFor = async (refusal: number | Error) => {
    const master = new Master([1]);
    master.report(2, 100);
    await master.answer(refusal);
    return master.write(200) === 100;
  };
  for (const code of [CONTROLLER_FENCED_MASTER_EPOCH, CONTROLLER_BROKER_ID_INVALID, NO_PERMISSION]) {
    assert.equal(await isWaitedFor(code), false);
  }
  for (
    const doubt of [
      CONTROLLER_NOT_LEADER,
      SYSTEM_ERROR,
      CONTROLLER_BROKER_ID_INVALID + 1,
      new Error("no answer"),
    ]
  ) assert.ok(await isWaitedFor(doubt));
});

test("a doubtful member that goes away needs a new set epoch, or else a new epoch", async () => {
  const master = new Master([1]);
  master.report(2, 100);
  await master.answer(new Error("no answer"));
  assert.equal(master.tick(), "1,2; 1,2");
  await master.answer(ResponseCode.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED);
  master.disconnect(2);
  assert.deepEqual([master.set.needsNewEpoch, master.tick()], [false, "1 fence"]);
  await master.answer(ResponseCode.CONTROLLER_ALTER_SYNC_STATE_SET_FAILED);
  master.set.learn({ syncStateSet: [1], syncStateSetEpoch: 1 });
  assert.deepEqual([master.set.needsNewEpoch, master.write(200)], [true, 100]);
  master.set.learn({ syncStateSet: [1], syncStateSetEpoch: 2 });
  assert.deepEqual([master.set.needsNewEpoch, master.store.confirmedOffset], [false, 200]);
});

test("a controller that does not hear some member is asked for a set of one, once", async () => {
  const master = new Master([1, 2, 3, 4]);
  master.disconnect(4);
  assert.equal(master.tick(), "1,2,3");
  await master.answer(ResponseCode.CONTROLLER_BROKER_NOT_ALIVE);
  assert.equal(master.tick(), "1");
  master.set.learn({ syncStateSet: [1, 2, 3], syncStateSetEpoch: 2 });
  await master.answer(new Error("overtaken"));
  master.disconnect(3);
  assert.deepEqual([master.set.problem, master.tick()], [undefined, "1,2"]);
});

test("a master that stops keeps its slaves electable, and ends with the first that leaves", () => {
  const master = new Master([1, 2]);
  const { set, clock, store } = master;
  master.tick();
  const heardMs = clock.monotonicMs();
  master.report(2, 100);
  master.tick(3);
  set.freeze();
  master.report(3, 100);
  assert.deepEqual([set.followedMs, set.confirmation.isOver, master.asked], [heardMs, false, ""]);
  master.disconnect(2);
  assert.deepEqual([master.tick(), store.fencedFor, set.followedMs], [
    "",
    "this master is stopping",
    -Infinity,
  ]);
  master.write(200);
  assert.equal(master.report(2, 200), 100);
});

test("an addition is logged as news, and a removal as a warning", async () => {
  const master = new Master([1]);
  const all = await logged(async () => {
    master.report(2, 100);
    await master.answer();
  }, "info");
  assert.deepEqual(all, ["epoch 1: member 2 has caught up", "epoch 1: the in-sync set is 1, 2"]);
  const warnings = await logged(async () => {
    master.report(3, 100);
    await master.answer();
    master.disconnect(2);
    master.tick();
  });
  assert.deepEqual(warnings, ["epoch 1: member 2 leaves the in-sync set: its connection ended"]);
});

test("a complete set leaves lag to the next tick, and an incomplete one acts at each report", () => {
  const master = new Master([1, 2, 3]);
  master.write(1100);
  master.report(2, 1100);
  assert.deepEqual([master.asked, master.tick()], ["", "1,2"]);
  const incomplete = new Master([1, 2, 3]);
  incomplete.disconnect(3);
  incomplete.report(2, 100);
  assert.equal(incomplete.asked, "1,2");
});

test("an answer without a new set epoch removes no member", async () => {
  const master = new Master([1, 2]);
  master.disconnect(2);
  master.tick();
  await master.answerUnchanged();
  assert.match(master.set.problem!, /the controller stated no new set epoch/);
  assert.deepEqual([master.write(200), master.tick()], [100, "1"]);
});

test("a member whose addition was refused tries again after a second", async () => {
  const master = new Master([1]);
  master.report(2, 100);
  await master.answer(ResponseCode.CONTROLLER_BROKER_NOT_ALIVE);
  assert.deepEqual([master.asked, master.tick(3), master.tick()], ["1,2", "", "1,2"]);
});

test("a slave lags if it is gone, has lost data, or is behind for too long or by too much", () => {
  const watch = new LagWatch({ stuckMs: 500, behindMs: 1000, maxGapBytes: 100 });
  const problem = (reportedOffset: number, confirmed = 0, end = 0) =>
    watch.problem({ reportedOffset } as never, confirmed, end);
  assert.deepEqual([problem(-1), problem(0), problem(9, 10), problem(10, 10, 109), problem(10, 10, 110)], [
    "its connection ended",
    undefined,
    "it has lost the end of its log",
    undefined,
    "behind by 100 bytes (haMaxGapNotInSync)",
  ]);
  const after = (reportedOffset: number, reportCount: number, tableVersion = 0) => {
    watch.tick({ reportedOffset, reportCount } as never, { offset: 50, tableVersion }, 0);
    return problem(0)?.slice(0, 10);
  };
  watch.tableVersion = 0;
  assert.deepEqual([1, 2, 3, 4, 5, 50].map((offset) => after(offset, offset)), [
    undefined,
    undefined,
    undefined,
    undefined,
    "behind for",
    undefined,
  ]);
  assert.deepEqual([50, 50, 51, 52, 53, 54].map((count) => after(50, count, 1)), [
    undefined,
    "no progres",
    undefined,
    undefined,
    "behind for",
    "behind for",
  ]);
});

test("sends are acknowledged by the whole set or by a count of slaves, and by none of a set that is too small", () => {
  const standingOf = (settings: object, memberCount = 3, isOver = false) => {
    const confirmation = new Confirmation(
      { ...SETTINGS, minInSyncReplicas: 2, ...settings },
      10,
      () => [10, 30, 20],
    );
    confirmation.notify(memberCount);
    if (isOver) confirmation.end("deposed");
    const count = confirmation.policy.slaveCount();
    if (memberCount === 1) {
      assert.throws(() => confirmation.policy.requireMembers!(), /in-sync replicas not enough/);
    } else confirmation.policy.requireMembers!();
    return [count, confirmation.ackedBy(count), confirmation.inSyncCount()];
  };
  const counting = (inSyncReplicas: number) => ({ waitsForWholeSet: false, inSyncReplicas });
  assert.deepEqual([standingOf({}, 2), standingOf({}, 1), standingOf({}, 3, true)], [[1, 10, 1], [1, -1, 0], [
    1,
    -1,
    0,
  ]]);
  assert.deepEqual([2, 3, 5].map((count) => standingOf(counting(count))), [[1, 30, 2], [2, 20, 2], [
    4,
    -1,
    2,
  ]]);
});

test("services see as flushed only what is confirmed, and their waits fail with the master", async () => {
  const confirmed = new Watermark(10);
  const store = confirmedStore(
    { flushedOffset: 20, maxPhysicalOffset: 20, flush: async () => {} } as never,
    confirmed,
  );
  let isFlushed = false;
  const flushing = store.flush().then(() => isFlushed = true);
  confirmed.raise(19);
  confirmed.raise(5);
  await turns(1);
  assert.deepEqual([store.flushedOffset, isFlushed], [19, false]);
  confirmed.raise(30);
  await flushing;
  const waiting = confirmed.reach(31);
  confirmed.fail(new Error("deposed"));
  for (const wait of [waiting, confirmed.reach(31)]) await assert.rejects(wait, /deposed/);
  assert.deepEqual([await confirmed.reach(30), store.flushedOffset], [undefined, 20]);
});

test("a request without an answer keeps its members electable until a higher set epoch is known", () => {
  const known = new KnownSet({ syncStateSet: [1], syncStateSetEpoch: 1 });
  known.ask([1, 2]);
  known.onUnanswered();
  known.ask([1, 3]);
  assert.deepEqual(known.electable.toSorted(), [1, 2, 3]);
  known.onRefused();
  assert.deepEqual([known.learn({ syncStateSet: [1], syncStateSetEpoch: 1 }), known.electable], [false, [
    1,
    2,
  ]]);
  assert.deepEqual([known.learn({ syncStateSet: [1], syncStateSetEpoch: 2 }), known.electable], [true, [1]]);
});

test("a slave of Apache holds up no change of the tables, and one of rmq at its id must copy them first", () => {
  const master = new Master([1, 2]);
  const { set } = master;
  const follower = set.stream.followers.get(2) as { copiesTables: boolean };
  follower.copiesTables = false;
  assert.deepEqual([set.changeTables(), set.confirmation.tables.value], [1, 1]);
  follower.copiesTables = true;
  assert.deepEqual([set.changeTables(), set.confirmation.tables.value], [2, 1]);
  master.disconnect(2);
  set.onTablesCopied(2, 2);
  assert.equal(set.confirmation.tables.value, 1, "a slave without a connection reports nothing");
});

test("waiting sends hear of each advance, of each report if slaves are counted, and of the end once", () => {
  const noticesIn = (waitsForWholeSet: boolean) => {
    const master = new Master([1, 2, 3], { waitsForWholeSet });
    const notices: string[] = [];
    master.set.confirmation.onAcked(() => notices.push(`${master.store.confirmedOffset}`));
    master.set.confirmation.onDeposed(({ message }) => notices.push(message));
    master.write(200);
    master.report(2, 200);
    master.report(3, 200);
    for (const reason of ["deposed", "again"]) master.set.end(reason);
    assert.equal(master.clock.timerCount, 0);
    return notices.join();
  };
  assert.deepEqual([noticesIn(true), noticesIn(false)], ["200,deposed,200", "100,200,deposed,200"]);
});

test("the waits for the log and the tables fail when the master ends", async () => {
  const { set } = new Master([1, 2]);
  const waits = [set.confirmation.log.reach(101), set.confirmation.tables.reach(1)];
  set.end("deposed");
  for (const wait of waits) await assert.rejects(wait, { reason: "REPLACED" });
});

test("a slave on trial holds up changes of the tables too, and none once it is gone or the master stops", () => {
  for (
    const end of [
      (master: Master) => (master.disconnect(2), master.tick()),
      (master: Master) => master.set.freeze(),
    ]
  ) {
    const master = new Master([1]);
    master.write(150);
    master.report(2, 100);
    assert.deepEqual([master.write(200), master.set.changeTables(), master.set.confirmation.tables.value], [
      150,
      1,
      0,
    ]);
    end(master);
    assert.deepEqual([master.store.confirmedOffset, master.set.confirmation.tables.value], [200, 1]);
  }
});

test("slaves join one at a time", async () => {
  const master = new Master([1]);
  for (const id of [2, 3]) master.report(id, 100);
  assert.deepEqual([master.asked, master.report(2, (master.write(150), 150))], ["1,2", 150]);
  await master.answer();
  master.report(3, 150);
  assert.equal(master.asked, "1,2,3");
});

test("a short timeout still leaves a slave a second, and a master alone is followed up to now", () => {
  const master = new Master([1, 2], { slaveTimeoutMs: 1000 });
  master.write(200);
  assert.deepEqual([
    master.tick(4),
    master.store.fencedFor,
    master.tick(),
    master.store.fencedFor !== undefined,
  ], ["", undefined, "1", true]);
  const alone = new Master([1]);
  alone.tick(2);
  assert.equal(alone.set.followedMs, alone.clock.monotonicMs());
});

test("a controller that hides the eligible members does not free a master from them", async () => {
  const master = new Master([1, 2], { minInSyncReplicas: 2 }, []);
  master.disconnect(2);
  assert.equal(master.tick(), "1");
  await master.answer(new Error("no answer"));
  master.set.learn({ syncStateSet: [1], syncStateSetEpoch: 2 });
  assert.deepEqual([master.write(200), master.tick()], [100, "1 fence"]);
  await master.answer();
  assert.equal(master.store.confirmedOffset, 200);
});
