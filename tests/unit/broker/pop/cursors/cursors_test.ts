// SPDX-License-Identifier: Apache-2.0
/** `Cursors` on a real store and offset table, without the pops that use it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outcome } from "../../../../../src/broker/durability/durability.ts";
import { NO_OFFSET } from "../../../../../src/broker/offsets/offset_table.ts";
import { Cursors } from "../../../../../src/broker/pop/cursors/cursors.ts";
import { type Leased, waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";
import { memberNameOf } from "../../../../../src/protocol/broadcast.ts";
import { DELIVERY_TOPIC } from "../../../../../src/protocol/message/private_topics.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { hostAddress } from "../../../../../src/remoting/host_address.ts";
import { BrokerParts, type BrokerPartsOptions } from "../../../../harness/broker_parts.ts";
import { logged } from "../../../../harness/logged.ts";
import { draft } from "../../../../harness/store.ts";
import { turns, until } from "../../../../harness/until.ts";
import { lease, QUEUE } from "./leases.ts";

interface Setting extends BrokerPartsOptions {
  isControlled?: boolean;
  /** Replaces the outcome of every write. */
  outcome?: Outcome;
}

const leased = (...offsets: number[]) => offsets.map((offset): Leased => [offset, lease()]);

/** Cursors that are not started yet. A new store has five messages in `T`. */
async function unstarted(setting: Setting = {}) {
  const { isControlled = false, isSlave = false, outcome } = setting;
  const parts = await BrokerParts.open(setting);
  const { store, offsets, clock, files } = parts;
  if (setting.files === undefined) {
    parts.createTopic("T");
    for (const body of "abcde") await parts.send({ topic: "T", body });
    await store.flush();
  }
  const deadlines: number[] = [];
  const openings: boolean[] = [];
  const cursors = new Cursors({
    clock,
    store,
    offsets,
    isSlave,
    isControlled,
    log: store,
    watch: parts.unreadable.watch(),
    storeHost: hostAddress("10.1.2.3", 10911),
    durability: outcome === undefined
      ? parts.durability
      : { when: (_end, _waits, settle) => settle(outcome) },
    onOpened: (isTrusted) => void openings.push(isTrusted),
    onDeadline: (_cursor, dueMs) => void deadlines.push(dueMs),
  });
  return {
    parts,
    store,
    offsets,
    clock,
    files,
    cursors,
    deadlines,
    openings,
    /** Opens a cursor that has examined four messages and holds these. */
    hold(pending: number[], queue = QUEUE) {
      const cursor = cursors.open(queue, 0);
      cursors.lease(cursor, 4, leased(...pending));
      return cursor;
    },
    pending(group = "G") {
      const cursor = cursors.find("T", group, 0);
      return cursor && [...cursor.pending.keys()];
    },
    stored: (isFinal = false) => new Promise<unknown>((resolve) => cursors.whenStored(isFinal, resolve)),
    async [Symbol.asyncDispose]() {
      await cursors.stop();
      await parts.close();
    },
  };
}

type World = Awaited<ReturnType<typeof unstarted>>;

async function started(setting: Setting = {}): Promise<World> {
  const world = await unstarted(setting);
  world.cursors.start();
  return world;
}

/** What a broker leaves that stops after `use`. */
async function leftBy(use: (world: World) => unknown, setting: Setting = {}): Promise<Setting> {
  await using world = await started(setting);
  await use(world);
  return { ...setting, files: world.files, clock: world.clock };
}

test("a late flush or a missing slave fails a change only where a successor could undo it", async () => {
  const FLUSH = "not flushed to the disk in time; try again";
  const SLAVES = "not confirmed by the slaves in time; try again";
  const cases: [Outcome, boolean, (string | undefined)[]][] = [
    ["STORED", true, [undefined, undefined]],
    ["FLUSH_TIMEOUT", false, [undefined, FLUSH]],
    ["FLUSH_TIMEOUT", true, [undefined, FLUSH]],
    ["SLAVE_NOT_AVAILABLE", false, [undefined, undefined]],
    ["SLAVE_NOT_AVAILABLE", true, [undefined, SLAVES]],
    ["SLAVE_TIMEOUT", false, [undefined, undefined]],
    ["SLAVE_TIMEOUT", true, [SLAVES, SLAVES]],
  ];
  for (const [outcome, isControlled, expected] of cases) {
    await using world = await started({ outcome, isControlled });
    const errors = [await world.stored(false), await world.stored(true)] as (Error | undefined)[];
    assert.deepEqual(errors.map((error) => error?.message), expected, `${outcome}, ${isControlled}`);
  }
});

test("a token is never reused after a delivery has ended early, unless the clock was set far back", async () => {
  await using world = await started();
  const { cursors, offsets, clock } = world;
  const lead = () => cursors.newToken() - clock.nowMs();
  world.hold([]);
  offsets.commit("G", "T", 0, 0);
  assert.equal(lead(), 0);
  world.hold([1]);
  offsets.commit("G", "T", 0, 0);
  assert.equal(lead(), 1);
  const cursor = world.hold([1]);
  cursors.change(cursor, 1, lease({ token: cursors.newToken(), dueMs: 1000 }));
  assert.equal(lead(), 1);
  clock.advance(1);
  cursors.change(cursor, 1, lease({ token: cursors.newToken(), dueMs: 1000 }));
  assert.equal(lead(), 1);
  offsets.reset("G", "T", 0, 0);
  assert.equal(lead(), 2);
  clock.setBack(998);
  assert.equal(lead(), 1000);
  clock.setBack(1);
  assert.equal(lead(), 0);
});

test("a finished or unexamined message can't be leased, and the attempt changes nothing", async () => {
  await using world = await started();
  const cursor = world.hold([1]);
  for (const wrong of [0, 3, 5, 6]) {
    const error = new RegExp(`the message ${wrong} of T is not open for G`);
    assert.throws(() => world.cursors.lease(cursor, 5, leased(1, wrong)), error);
  }
  assert.deepEqual([world.pending(), cursor.next], [[1], 4]);
  world.cursors.lease(cursor, 5, leased(1, 4));
  assert.deepEqual([world.pending(), cursor.next], [[1, 4], 5]);
});

test("the earliest end of a lease is watched, also after a restart", async () => {
  const left = await leftBy(({ cursors, deadlines }) => {
    const cursor = cursors.open(QUEUE, 0);
    cursors.lease(cursor, 1, []);
    cursors.lease(cursor, 4, [[1, lease({ dueMs: 900 })], [2, lease({ dueMs: 700 })], [3, waitingLease(5)]]);
    cursors.finish(cursor, 3);
    cursor.isOrdered = true;
    cursor.noteEarlyAck(3, lease());
    cursors.endOrder(cursor);
    assert.deepEqual([deadlines, cursor.isOrdered, cursor.takeEarlyAcks()], [[700, 0], false, []]);
  });
  await using world = await started(left);
  assert.deepEqual([world.deadlines, world.openings], [[700], [true]]);
});

test("only a renewal that is longer than the written one, or its end, is written", async () => {
  await using world = await started();
  const { cursors, store, deadlines } = world;
  const cursor = cursors.open(QUEUE, 0);
  cursors.lease(cursor, 1, [[0, lease({ renewalMs: 5000 })]]);
  cursors.append();
  const renew = (renewalMs: number, dueMs: number) => {
    const before = store.maxPhysicalOffset;
    cursors.change(cursor, 0, lease({ renewalMs, dueMs }));
    cursors.append();
    assert.deepEqual([cursor.pending.get(0)!.dueMs, deadlines.at(-1)], [dueMs, dueMs]);
    return [store.maxPhysicalOffset > before, cursor.pending.get(0)!.renewalMs];
  };
  assert.deepEqual(renew(4000, 6000), [false, 5000]);
  assert.deepEqual(renew(5000, 7000), [false, 5000]);
  assert.deepEqual(renew(5001, 8000), [true, 5001]);
  assert.deepEqual(renew(0, 9000), [true, 0]);
});

test("early acks are undone as leases that have ended, and the cursor stays ordered", async () => {
  await using world = await started();
  const cursor = world.hold([0, 2]);
  assert.equal(world.cursors.undoEarlyAcks(cursor), cursor);
  for (const offset of [3, 1]) cursor.noteEarlyAck(offset, lease({ renewalMs: 9 }));
  const { pending, next, isOrdered } = world.cursors.undoEarlyAcks(cursor);
  const ends = [...pending].map(([offset, { dueMs, renewalMs }]) => [offset, dueMs, renewalMs]);
  assert.deepEqual([ends, next, isOrdered], [[[0, 1000, 0], [1, 0, 0], [2, 1000, 0], [3, 0, 0]], 4, true]);
});

test("a skip finishes the messages below it and keeps later acks, also if only the journal has it", async () => {
  const before = await started();
  const { cursors, offsets } = before;
  before.hold([0, 1, 3]);
  await cursors.flush();
  await offsets.flush();
  offsets.advance("G", "T", 0, 1);
  offsets.advance("other", "T", 0, 2);
  assert.deepEqual([before.pending(), before.pending("other")], [[1, 3], undefined]);
  await cursors.flushMoves();
  assert.equal(before.store.flushedOffset, before.store.maxPhysicalOffset);
  await using world = await started({ files: before.files.kill() });
  assert.deepEqual(world.pending(), [1, 3]);
});

test("a pull's commit rewinds a group only if it lies before what the group has popped", async () => {
  await using world = await started();
  const rewinds = [3, 4].map((offset) => {
    world.hold([1]);
    return [world.cursors.onCommit("G", "T", 0, offset), world.pending()];
  });
  assert.deepEqual(rewinds, [[true, undefined], [false, undefined]]);
  assert.equal(world.cursors.onCommit("G", "T", 0, 0), false);
});

test("a deletion takes the cursors and starts of its group or topic, and no others", async () => {
  const rowsOf = ({ cursors }: World) => [...cursors.rows()].map(({ topic, group }) => topic + group).sort();
  const left = await leftBy((world) => {
    const { cursors, offsets } = world;
    for (const topic of "TUV") {
      for (const group of "GHI") {
        cursors.open({ topic, group, queueId: 0 }, 0);
        cursors.setStart(topic, group, 77);
      }
    }
    offsets.removeTopicOf("G", "T");
    offsets.removeGroup("H");
    offsets.removeTopic("V");
    assert.deepEqual([rowsOf(world), cursors.removalCount], [["TI", "UG", "UI"], 3]);
  });
  await using world = await started(left);
  assert.deepEqual([rowsOf(world), world.cursors.startMsOf("U", "G")], [["TI", "UG", "UI"], 77]);
  assert.equal([...world.cursors.all()].length, 3);
});

test("an offset above the journal's floor wins in a classic set, and is corrected in a controlled one", async () => {
  for (const [isControlled, pending, floor] of [[false, [3], 3], [true, [1, 3], 1]] as const) {
    await using world = await unstarted(await leftBy(({ hold }) => hold([1, 3]), { isControlled }));
    world.offsets.commitFloor("G", "T", 0, 2);
    world.cursors.start();
    await world.cursors.flush();
    assert.deepEqual([world.pending(), world.offsets.query("G", "T", 0)], [pending, floor]);
  }
});

test("a cursor that only the journal has gets its offset at once", async () => {
  await using world = await unstarted(await leftBy(({ hold }) => hold([1])));
  const { offsets, cursors } = world;
  offsets.moves = undefined;
  offsets.removeGroup("G");
  assert.equal(offsets.query("G", "T", 0), NO_OFFSET);
  cursors.start();
  assert.equal(offsets.query("G", "T", 0), 1);
});

test("a cursor beyond the end of its queue is dropped, and one at the end is kept", async () => {
  const left = await leftBy(({ cursors }) => {
    cursors.open(QUEUE, 5);
    cursors.open({ ...QUEUE, group: "ahead" }, 6);
  });
  await using world = await started(left);
  assert.deepEqual([world.pending(), world.pending("ahead")], [[], undefined]);
});

test("a journal that can't be read yet refuses changes, and later yields only to the moves made meanwhile", async () => {
  const groups = ["reset", "deleted", "pulling", "skipping", "G"];
  const left = await leftBy(({ hold }) => groups.forEach((group) => hold([1], { ...QUEUE, group })));
  await using world = await unstarted(left);
  const { cursors, offsets, files } = world;
  const fault = files.fail({ operation: "read", code: "EMFILE", path: /commitlog/, times: Infinity });
  const lines = await logged(() => {
    cursors.start();
    const refusal = { code: ResponseCode.SERVICE_NOT_AVAILABLE, message: /groups is not loaded/ };
    assert.throws(() => cursors.requireWritable(), refusal);
    cursors.requireDisk();
    offsets.reset("reset", "T", 0, 0);
    offsets.removeGroup("deleted");
    offsets.commit("pulling", "T", 0, 2);
    offsets.advance("skipping", "T", 0, 2);
  });
  assert.match(lines[0], /the state of popping groups can't be read, will retry/);
  assert.deepEqual([...offsets.mark!], ["0@T@reset", "@@deleted", "0@T@pulling", "0@T@skipping"]);
  assert.deepEqual(world.openings, []);
  fault.remove();
  world.clock.advance(1000);
  assert.equal(cursors.isWritable, true);
  assert.deepEqual(groups.map(world.pending), [undefined, undefined, undefined, undefined, [1]]);
  await world.stored();
  assert.deepEqual([offsets.mark?.size, world.openings], [0, [true]]);
});

test("a missing mark is reported if it voids a journal, and no change is confirmed before the new one", async () => {
  for (const isUsed of [false, true]) {
    await using world = await unstarted(await leftBy(({ hold }) => isUsed && hold([1])));
    const { cursors, offsets, store } = world;
    offsets.setMark(undefined);
    const saved = Promise.withResolvers<void>();
    const flush = offsets.flush.bind(offsets);
    offsets.flush = () => saved.promise.then(flush);
    const lines = await logged(() => cursors.start(), "info");
    assert.equal(lines.filter((line) => line.includes("changed elsewhere")).length, Number(isUsed));
    assert.deepEqual([world.openings, world.pending()], [[false], undefined]);
    let isConfirmed = false;
    const confirmed = world.stored().then(() => isConfirmed = true);
    await until(() => offsets.mark !== undefined);
    assert.equal(store.flushedOffset, store.maxPhysicalOffset);
    await turns(5);
    assert.deepEqual([isConfirmed, store.nextOffset(DELIVERY_TOPIC, 0)], [false, isUsed ? 2 : 0]);
    saved.resolve();
    await confirmed;
  }
});

test("a mark that can't be saved is reported, and holds up no change", async () => {
  await using world = await unstarted();
  const { offsets } = world;
  offsets.setMark(undefined);
  const flush = offsets.flush;
  offsets.flush = () => Promise.reject(new Error("EROFS"));
  const lines = await logged(async () => {
    world.cursors.start();
    assert.equal(await world.stored(), undefined);
  });
  offsets.flush = flush;
  assert.match(lines.join(), /offsets can't be marked, so a crash would repeat messages/);
});

test("a stop commits the floors of its own turn, and later moves leave the journal alone", async () => {
  await using world = await started();
  const { cursors, offsets } = world;
  const cursor = world.hold([1, 2]);
  cursors.append();
  assert.deepEqual([cursors.uncommittedCount, offsets.query("G", "T", 0)], [1, 0]);
  cursors.finish(cursor, 1);
  const stopping = cursors.stop();
  offsets.removeTopicOf("other", "T");
  await stopping;
  assert.deepEqual([cursors.uncommittedCount, offsets.query("G", "T", 0)], [0, 2]);
  assert.deepEqual([cursors.isWritable, world.pending(), offsets.mark?.size], [false, undefined, 0]);
  await until(() => (cursors.start(), cursors.isWritable));
  assert.deepEqual(world.pending(), [2]);
});

test("a replaced master lets pops wait, and refuses changes with its reason", async () => {
  await using world = await started();
  world.store.fence("another master has taken over");
  world.cursors.requireDisk();
  assert.throws(() => world.cursors.requireWritable(), /service not available now: .*another master/);
});

test("an acting master writes nothing, commits at once, and notes its moves in the mark", async () => {
  await using world = await unstarted({ ...await leftBy(({ hold }) => hold([1, 2])), isSlave: true });
  const { cursors, offsets, store } = world;
  const { maxPhysicalOffset } = store;
  assert.equal(cursors.isWritable, false);
  cursors.start();
  store.fence("a slave takes no writes");
  assert.equal(cursors.isWritable, true);
  cursors.setStart("T", "G", 5);
  cursors.finish(cursors.find("T", "G", 0)!, 1);
  assert.equal(offsets.query("G", "T", 0), 2);
  offsets.reset("G", "T", 0, 0);
  assert.equal(await world.stored(true), undefined);
  await cursors.flushMoves();
  assert.deepEqual([[...offsets.mark!], store.maxPhysicalOffset], [["0@T@G"], maxPhysicalOffset]);
});

test("a snapshot keeps starts, and drops a cursor only after ten idle minutes with nothing pending", async () => {
  const pairs = ["mappedFileSizeCommitLog=4096", "maxMessageSize=3000"];
  const groupsOf = ({ cursors }: World) => [...cursors.all()].map(({ group }) => group).sort();
  const left = await leftBy(async (world) => {
    const { cursors, parts, clock, store } = world;
    const snapshot = async () => {
      await cursors.flush();
      const count = store.nextOffset(DELIVERY_TOPIC, 0);
      const fileEnd = store.nextLogFileOffset(store.maxPhysicalOffset);
      while (store.maxPhysicalOffset <= fileEnd) await parts.send({ topic: "T", body: "x".repeat(2000) });
      await until(() => store.nextOffset(DELIVERY_TOPIC, 0) > count);
    };
    cursors.setStart("T", "idle", 77);
    world.hold([], { ...QUEUE, group: "idle" });
    world.hold([1], { ...QUEUE, group: "holding" });
    const busy = world.hold([], { ...QUEUE, group: "busy" });
    clock.holdUp(5000);
    await snapshot();
    clock.holdUp(599_999);
    await snapshot();
    assert.deepEqual(groupsOf(world), ["busy", "holding", "idle"]);
    cursors.lease(busy, 5, []);
    clock.holdUp(1);
    await snapshot();
    assert.deepEqual(groupsOf(world), ["busy", "holding"]);
  }, { pairs });
  await using world = await started(left);
  assert.deepEqual([groupsOf(world), world.cursors.startMsOf("T", "idle")], [["busy", "holding"], 77]);
});

test("a message stays in its queue for its retry if it is ordered, a member's or compacted", async () => {
  await using world = await started();
  world.store.compacted.has = (topic) => topic === "compacted";
  const staysFor = (queue: object, isOrdered = false) =>
    world.cursors.retriesInPlace({ ...QUEUE, ...queue }, isOrdered);
  assert.deepEqual([
    staysFor({}),
    staysFor({}, true),
    staysFor({ group: memberNameOf("G", "c") }),
    staysFor({ topic: "compacted" }),
  ], [false, true, true, true]);
});

test("progress counts the leases that run, and a group without a cursor is at its offset", async () => {
  await using world = await started();
  const { cursors, offsets, clock } = world;
  const cursor = world.hold([1, 2]);
  cursors.change(cursor, 2, lease({ dueMs: 2000 }));
  clock.holdUp(1000);
  offsets.commit("pulling", "T", 0, 3);
  assert.deepEqual(cursors.progressOf("T", "G", 0), {
    floor: 1,
    next: 4,
    pendingCount: 2,
    leasedCount: 1,
    isOrdered: false,
  });
  assert.deepEqual(
    ["G", "pulling"].map((
      group,
    ) => [
      cursors.floorOf("T", group, 0),
      cursors.nextOf("T", group, 0),
      [...cursors.ofGroup("T", group)].length,
    ]),
    [[1, 4, 1], [3, 3, 0]],
  );
  assert.deepEqual([cursors.progressOf("T", "pulling", 0), cursors.pendingCount], [undefined, 2]);
});

test("a move that a failed write has taken from the journal outlasts the replay, and a lease does not", async () => {
  await using world = await started();
  const { cursors, offsets, files, store, clock } = world;
  for (const group of ["G", "reset"]) world.hold([1], { ...QUEUE, group });
  await cursors.flush();
  await world.stored();
  files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
  cursors.lease(cursors.find("T", "G", 0)!, 5, leased(4));
  offsets.reset("reset", "T", 0, 0);
  const failing = world.stored();
  await cursors.flushMoves();
  assert.ok(await failing instanceof ResponseError);
  assert.deepEqual([cursors.isWritable, [...offsets.mark!]], [false, ["0@T@reset"]]);
  assert.throws(() => cursors.requireDisk(), { code: ResponseCode.SERVICE_NOT_AVAILABLE });
  await assert.rejects(cursors.flush());
  offsets.removeGroup("unknown");
  assert.equal(offsets.mark!.size, 1, "the table still tells which queues have cursors");
  await until(() => (clock.advance(1000), cursors.isWritable));
  await world.stored();
  assert.deepEqual([world.pending(), world.pending("reset"), offsets.mark!.size, store.refusal], [
    [1],
    undefined,
    0,
    undefined,
  ]);
});

test("a move whose flush fails is an error while the journal would undo it, and no move needs no flush", async () => {
  await using world = await started();
  const { cursors, offsets, store } = world;
  world.hold([1]);
  await world.stored();
  const { flush } = store;
  store.flush = () => Promise.reject(new Error("too slow"));
  offsets.advance("G", "T", 0, 1);
  offsets.removeGroup("unknown");
  await cursors.flushMoves();
  offsets.reset("G", "T", 0, 0);
  await assert.rejects(cursors.flushMoves(), /too slow/);
  offsets.setMark(undefined);
  await cursors.flushMoves();
  store.flush = flush;
});

test("a cursor is dropped if its last message is newer than its entry or can't be looked up, but not for one that has expired", async () => {
  const entries = {
    newer: () => ({ physicalOffset: 1e9 }),
    unreadable: () => assert.fail("EIO"),
    expired: () => undefined,
  };
  for (const [name, entryOf] of Object.entries(entries)) {
    await using world = await unstarted(
      await leftBy(({ hold, cursors }) => (hold([1]), cursors.open({ ...QUEUE, group: "new" }, 0))),
    );
    const queueEntry = world.store.queueEntry.bind(world.store);
    world.store.queueEntry = (topic, queueId, offset) =>
      topic === "T" && [3, -1].includes(offset) ? entryOf() as never : queueEntry(topic, queueId, offset);
    world.cursors.start();
    assert.deepEqual(
      [world.pending(), world.pending("new")],
      [name === "expired" ? [1] : undefined, []],
      name,
    );
  }
});

test("cursors open only once the copies of their messages can be seen, and then finish the messages that have one", async () => {
  const left = await leftBy(async ({ hold, cursors, store }) => {
    hold([1, 2]);
    await cursors.flush();
    store.append(
      draft("%RETRY%G_T", "b", {
        preparedTransactionOffset: store.queueEntry("T", 0, 1)!.physicalOffset + 1,
      }),
    );
  });
  await using world = await unstarted(left);
  const { cursors, store } = world;
  const nextOffset = store.nextOffset.bind(store);
  store.nextOffset = (topic, queueId) => nextOffset(topic, queueId) + Number(topic === "%RETRY%G_T");
  cursors.start();
  assert.deepEqual([cursors.isWritable, world.openings], [false, []]);
  store.nextOffset = nextOffset;
  assert.deepEqual([cursors.isWritable, world.pending()], [true, [2]]);
});

test("a start of cursors that are open changes nothing, and a journal that counts is not marked anew", async () => {
  await using world = await unstarted(await leftBy(({ hold }) => hold([1])));
  world.offsets.setMark = () => assert.fail("the mark is whole");
  const lines = await logged(async () => {
    world.cursors.start();
    const cursor = world.cursors.find("T", "G", 0);
    world.cursors.start();
    await world.stored();
    assert.equal(world.cursors.find("T", "G", 0), cursor);
  });
  assert.deepEqual([lines, world.openings], [[], [true]]);
});

test("a store that is shutting down lets pops wait, and copies that can't be read cost only a warning", async () => {
  await using world = await unstarted(
    await leftBy(({ hold, store }) => (hold([1]), store.append(draft("%RETRY%G_T", "b")))),
  );
  const { cursors, store } = world;
  const placeInOrder = store.placeInOrder.bind(store);
  store.placeInOrder = (topic, ...place) =>
    topic === "%RETRY%G_T" ? assert.fail("EIO") : placeInOrder(topic, ...place);
  assert.match((await logged(() => cursors.start())).join(), /G may get retries of T twice/);
  assert.deepEqual(world.pending(), [1]);
  const { refusalOf } = store;
  store.refusalOf = () => ({ reason: "SHUT_DOWN", message: "closing" });
  cursors.requireDisk();
  store.refusalOf = refusalOf;
});

test("a controlled master that has stood still hands out no lease that has ended", async () => {
  const cases: [isControlled: boolean, leaseMs: number, stillMs: number, isRefused: boolean][] = [
    [true, 6000, 5999, false],
    [true, 6000, 6000, true],
    [true, 100, 4999, false],
    [false, 6000, 60_000, false],
  ];
  for (const [isControlled, leaseMs, stillMs, isRefused] of cases) {
    await using world = await started({ isControlled, outcome: "STORED" });
    world.hold([1]);
    const settled = new Promise((resolve) => world.cursors.whenLeased(leaseMs, resolve));
    world.clock.advance(stillMs);
    assert.equal(await settled !== undefined, isRefused, `${isControlled} ${leaseMs} ${stillMs}`);
  }
});

test("a journal outlasts a disk that fails for less than a minute", async () => {
  await using world = await unstarted(await leftBy(({ hold }) => hold([1])));
  const fault = world.files.fail({ operation: "read", code: "EIO", path: /commitlog/, times: Infinity });
  await logged(() => {
    world.cursors.start();
    world.clock.advance(59_000);
  });
  assert.equal(world.cursors.isWritable, false);
  fault.remove();
  world.clock.advance(1000);
  assert.deepEqual([world.openings, world.pending(), world.cursors.nextOf("T", "G", 0)], [[true], [1], 4]);
});

test("a journal on a bad sector is given up after a minute, and groups resume at their offsets", async () => {
  await using world = await unstarted(await leftBy(({ hold }) => hold([1])));
  const fault = world.files.fail({ operation: "read", code: "EIO", path: /commitlog/, times: Infinity });
  const lines = await logged(() => {
    world.cursors.start();
    world.clock.advance(60_000);
  });
  assert.match(lines.join(), /popping groups resume at their consumer offsets/);
  fault.remove();
  assert.deepEqual([world.cursors.isWritable, world.pending(), world.cursors.nextOf("T", "G", 0)], [
    true,
    undefined,
    1,
  ]);
});
