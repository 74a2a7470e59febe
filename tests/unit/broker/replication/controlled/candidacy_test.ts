// SPDX-License-Identifier: Apache-2.0
/** When a member whose log or disk is in doubt may be master. This one is member 1. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Candidacy } from "../../../../../src/broker/replication/controlled/candidacy.ts";
import { DiskWatch } from "../../../../../src/broker/replication/controlled/disk_watch.ts";
import { mayOpen, valueInSet } from "../../../../../src/broker/replication/controlled/protective_keys.ts";
import { Fitness } from "../../../../../src/protocol/headers/controller.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

/** After a power cut, with a log that ends at 100. @param ends those of members 2, 3 and so on */
function afterCrash(ends: (number | undefined)[], { inSync = [1], master = 1, hasLog = true } = {}) {
  const clock = new ManualClock();
  const handedTo: number[] = [];
  const candidacy = new Candidacy(clock, {
    logEnds: async () =>
      new Map(
        ends.map((
          offset,
          at,
        ) => [
          at + 2,
          offset === undefined ? undefined : { epoch: 1, maxOffset: offset },
        ]),
      ) as never,
    handOver: async (id) => handedTo.push(id),
  });
  const note = { mayLackEnd: true, clearDoubt: () => note.mayLackEnd = false };
  const role = {
    note,
    store: { writtenOffset: 100 },
    epochs: { entries: hasLog ? [{ epoch: 1, startOffset: 0 }] : [] },
    following: { isFollowing: false },
  };
  const doubtAfter = async (ms: number) => {
    clock.advance(ms);
    await candidacy.review(
      role as never,
      1,
      { syncStateSet: inSync, master: { id: master }, masterEpoch: 1 } as never,
    );
    return candidacy.obstacle(role as never, 1, inSync)?.match(/waits 30 s|member \d has more|lost its log/)
      ?.[0];
  };
  return { candidacy, role, handedTo, doubtAfter };
}

test("a member may be master at once if all others answer and none has more", async () => {
  assert.equal(await afterCrash([100, 50]).doubtAfter(0), undefined);
  const cases: [number[], number[]][] = [[[1], [3]], [[1, 3], []], [[2], []]];
  for (const [inSync, expected] of cases) {
    const { doubtAfter, handedTo } = afterCrash([101, 300, 200], { inSync });
    assert.deepEqual([await doubtAfter(0), handedTo], ["member 3 has more", expected]);
  }
});

test("a silent member is waited for 30 s, and again after it has last shown a longer log", async () => {
  const alone = afterCrash([50, undefined]);
  const lines = await logged(async () => {
    assert.deepEqual([await alone.doubtAfter(0), await alone.doubtAfter(29_999), await alone.doubtAfter(1)], [
      "waits 30 s",
      "waits 30 s",
      undefined,
    ]);
  });
  assert.match(lines.join(), /^not all members are back/);
  const ends = [200, undefined];
  const behind = afterCrash(ends);
  assert.deepEqual([await behind.doubtAfter(0), await behind.doubtAfter(30_000), behind.handedTo], [
    "waits 30 s",
    "member 2 has more",
    [2],
  ]);
  ends[0] = undefined;
  assert.deepEqual([await behind.doubtAfter(29_999), await behind.doubtAfter(1)], ["waits 30 s", undefined]);
});

test("while another member is master, only time without it counts, and only members in sync", async () => {
  const { role, doubtAfter } = afterCrash([50, 200], { inSync: [1, 2], master: 2 });
  role.following.isFollowing = true;
  assert.deepEqual([await doubtAfter(0), await doubtAfter(60_000)], ["waits 30 s", "waits 30 s"]);
  role.following.isFollowing = false;
  assert.deepEqual([await doubtAfter(29_999), await doubtAfter(1)], ["waits 30 s", undefined]);
  const behind = afterCrash([200], { inSync: [1, 2], master: 2 });
  assert.deepEqual([await behind.doubtAfter(0), await behind.doubtAfter(30_000)], [
    "waits 30 s",
    "member 2 has more",
  ]);
});

test("a member without a log, or with a failed sync, gives way if the set has another", async () => {
  const doubtOf = (inSync: number[]) => afterCrash([], { inSync, hasLog: false }).doubtAfter(0);
  assert.deepEqual([await doubtOf([1, 2]), await doubtOf([2]), await doubtOf([1])], [
    "lost its log",
    undefined,
    undefined,
  ]);
  const obstacle = (reason: string, inSync?: number[]) =>
    afterCrash([]).candidacy.obstacle(
      { store: { refusal: { reason, message: reason } }, note: {} } as never,
      1,
      inSync,
    );
  assert.deepEqual([
    obstacle("SYNC_FAILED", [1, 2]),
    obstacle("SYNC_FAILED"),
    obstacle("SYNC_FAILED", [1]),
    obstacle("DISK_FULL", [1, 2]),
  ], ["SYNC_FAILED", "SYNC_FAILED", undefined, undefined]);
});

const { FIT, SHORT_OF_SPACE, CANNOT_WRITE } = Fitness;
const CROWDED = { isCrowded: true, wouldLoseMessages: true };

/** @param fitnesses those of the in-sync members 2, 3 and so on; undefined if no controller answers */
function newWatch(health: object, fitnesses: number[] | undefined, isMaster = true) {
  const clock = new ManualClock(1_000_000);
  const events: string[] = [];
  const answering = fitnesses?.map((fitness, at) => ({ id: at + 2, fitness, hasRoom: fitness === FIT }));
  const watch = new DiskWatch(clock, {
    inSyncPeers: async () => ({ answering: answering ?? assert.fail("no controller"), silentIds: [] }),
    resignTo: async (id) => events.push(`elect ${id}`),
  });
  const note = { lacksUntilMs: 0, noteEarlyDeletion: (untilMs: number) => note.lacksUntilMs = untilMs };
  const inSync = isMaster ? { known: { members: [1, 2] }, confirmation: { isOver: false } } : undefined;
  const role = { note, inSync, store: { diskHealth: () => ({ lacksUntilMs: 0, ...health }) } };
  const look = async (...waitsMs: number[]) => {
    for (const ms of waitsMs) {
      await watch.look((clock.advance(ms), role as never), () => events.push("hand over"));
    }
    return events.splice(0).join();
  };
  return { watch, note, look };
}

test("a master whose trouble lasts for a second look has the fittest member elected", async () => {
  const { watch, look } = newWatch({ problem: "EIO" }, [SHORT_OF_SPACE, FIT, CANNOT_WRITE]);
  assert.deepEqual([await look(0, 500), watch.fitness, watch.hasRoom, await look(500)], [
    "",
    CANNOT_WRITE,
    false,
    "hand over,elect 3",
  ]);
  assert.equal(await newWatch({ problem: "EIO" }, [SHORT_OF_SPACE]).look(0, 1000), "hand over,elect 2");
  assert.equal(await newWatch({ isCrowded: true }, [FIT]).look(0, 1000), "");
});

test("a member deletes messages early only once it knows that no other has room for them", async () => {
  const standing = async (...args: Parameters<typeof newWatch>) => {
    const { watch, look } = newWatch(...args);
    return [
      await look(0, 1000),
      watch.hasNoRelief,
      watch.problem?.match(/member 2 has room|a controller is needed/)?.[0],
    ];
  };
  assert.deepEqual(await standing(CROWDED, [SHORT_OF_SPACE]), ["", true, undefined]);
  assert.deepEqual(await standing(CROWDED, [FIT]), ["hand over,elect 2", false, undefined]);
  assert.deepEqual(await standing(CROWDED, [FIT], false), ["", false, "member 2 has room"]);
  assert.deepEqual(await standing(CROWDED, undefined), ["", false, "a controller is needed"]);
  assert.deepEqual(await standing({ ...CROWDED, lacksUntilMs: 9e9 }, undefined), [
    "",
    true,
    "a controller is needed",
  ]);
});

test("a member that has deleted early is less fit until those messages would have expired", async () => {
  const health = { ...CROWDED, lacksUntilMs: 1_003_000 };
  const { watch, note, look } = newWatch(health, []);
  await look(0, 1000);
  Object.assign(health, { isCrowded: false, wouldLoseMessages: false, lacksUntilMs: 0 });
  await look(1000);
  assert.deepEqual([note.lacksUntilMs, watch.fitness, watch.hasRoom, watch.hasNoRelief], [
    1_003_000,
    SHORT_OF_SPACE,
    true,
    false,
  ]);
  await look(1000);
  assert.equal(watch.fitness, FIT);
});

test("a set's value makes a member stricter, and never more open", () => {
  const origins = [["a;b", "*"], ["*", "a"], ["a, b", "b;a;c"], ["a;b;c", "c;a"], ["a", ""]];
  assert.deepEqual(origins.map(([own, shared]) => valueInSet("mqttWebSocketOrigins", own, shared)), [
    "a;b",
    "a",
    "a, b",
    "a;c",
    "",
  ]);
  assert.deepEqual([
    valueInSet("accessDryRun", "true", " FALSE"),
    valueInSet("accessDryRun", "false", "true"),
    valueInSet("fileReservedTime", "1", "2"),
  ], [" FALSE", "false", "2"]);
  assert.deepEqual([
    mayOpen("accessDryRun", " False "),
    mayOpen("validateSystemTopicWhenUpdateTopic", "false"),
    mayOpen("fileReservedTime", "1"),
  ], [false, true, false]);
});

test("a member without an epoch has nothing more, and a refused handover is part of the doubt", async () => {
  const doubtWith = async (ends: object[], state: object | undefined) => {
    const { role } = afterCrash([]);
    const candidacy = new Candidacy(new ManualClock(), {
      logEnds: async () => new Map(ends.map((end, at) => [at + 2, end])) as never,
      handOver: () => Promise.reject(new Error("refused")),
    });
    await candidacy.review(role as never, 1, state as never);
    return candidacy.obstacle(role as never, 1, [1]);
  };
  const vacant = { syncStateSet: [1], masterEpoch: 1 };
  assert.equal(await doubtWith([{ epoch: -1, maxOffset: 900 }], vacant), undefined);
  assert.match(
    (await doubtWith([{ epoch: 2, maxOffset: 5 }], vacant))!,
    /member 2 has more, but the controller does not elect it \(refused\)/,
  );
  assert.match((await doubtWith([], undefined))!, /waits 30 s/, "without a record, no member is known");
});

test("a member without a doubt yields to no longer log", async () => {
  const { role, doubtAfter, handedTo } = afterCrash([900]);
  role.note.mayLackEnd = false;
  assert.deepEqual([await doubtAfter(0), handedTo], [undefined, []]);
});
