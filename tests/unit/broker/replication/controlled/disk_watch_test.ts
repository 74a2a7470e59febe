// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskWatch } from "../../../../../src/broker/replication/controlled/disk_watch.ts";
import { Fitness } from "../../../../../src/protocol/headers/controller.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const ROOMY = { id: 2, fitness: Fitness.FIT, hasRoom: true };
const CROWDED = { id: 2, fitness: Fitness.SHORT_OF_SPACE, hasRoom: false };

test("a crowded slave does not take a member that is silent for one without room", async () => {
  const clock = new ManualClock();
  let peers;
  const watch = new DiskWatch(clock, { inSyncPeers: () => Promise.resolve(peers) });
  const slave = {
    store: { diskHealth: () => ({ isCrowded: true, wouldLoseMessages: true, lacksUntilMs: 0 }) },
    note: { lacksUntilMs: 0 },
  };
  const deletesWith = async (answering, silentIds) => {
    peers = { answering, silentIds };
    clock.advance(1000);
    await watch.look(slave, () => {});
    return watch.hasNoRelief;
  };
  assert.equal(await deletesWith([ROOMY], []), false);
  assert.equal(await deletesWith([], [2]), false);
  assert.match(watch.problem, /member 2 has not said whether it has room/);
  assert.equal(await deletesWith([CROWDED], []), true);
});

const HEALTHY = { problem: undefined, isCrowded: false, wouldLoseMessages: false, lacksUntilMs: 0 };
const FULL = { ...HEALTHY, isCrowded: true, wouldLoseMessages: true };
const BROKEN = { ...HEALTHY, problem: "it can't write" };

/** A master of epoch 5. */
function watched(members = [1, 2, 3]) {
  const clock = new ManualClock();
  const events = [];
  const world = { health: HEALTHY, answering: [] };
  const watch = new DiskWatch(clock, {
    inSyncPeers: async () => ({ answering: await world.answering, silentIds: [] }),
    resignTo: async (id, epoch) => events.push(`elect ${id} after ${epoch}`),
  });
  const note = { lacksUntilMs: 0, noteEarlyDeletion: (untilMs) => note.lacksUntilMs = untilMs };
  const inSync = { known: { members }, confirmation: { isOver: false } };
  const role = { store: { diskHealth: () => world.health }, note, inSync, masterEpoch: 5 };
  const look = async (health, answering = [], afterMs = 1000) => {
    Object.assign(world, { health, answering });
    clock.advance(afterMs);
    await watch.look(role, () => events.push("hand over"));
    return events.splice(0);
  };
  return { clock, watch, inSync, look };
}

const UNREACHABLE = { then: (_, reject) => reject(new Error("none answers")) };

test("a master resigns to the fittest member, but only after two looks in a row that found trouble", async () => {
  const { look } = watched();
  const peers = [CROWDED, { ...ROOMY, id: 3 }];
  for (const health of [BROKEN, HEALTHY, BROKEN]) assert.deepEqual(await look(health, peers), []);
  assert.deepEqual(await look(BROKEN, peers, 500), []);
  assert.deepEqual(await look(BROKEN, peers, 499), ["hand over", "elect 3 after 5"]);
  assert.deepEqual(await look(BROKEN, [CROWDED]), ["hand over", "elect 2 after 5"]);
});

test("a master deletes early only while no member has room", async () => {
  const { watch, look, inSync } = watched();
  const after = async (...given) => [await look(...given), watch.hasNoRelief];
  await look(FULL);
  assert.deepEqual([await after(FULL, [CROWDED]), watch.problem], [[[], true], undefined]);
  assert.deepEqual([await after(HEALTHY), await after(FULL)], [[[], false], [[], false]]);
  assert.deepEqual(await after(FULL, [{ ...CROWDED, hasRoom: true }]), [[], false]);
  assert.match(watch.problem, /diskSpaceCleanForciblyRatio; .* not deleted, because member 2 has room/);
  inSync.confirmation.isOver = true;
  assert.deepEqual(await after(FULL, [ROOMY]), [[], false], "a former master has no one elected");
});

test("without a controller, only a member that is alone or has deleted early before may delete", async () => {
  const alone = watched([1]);
  for (const _ of [1, 2]) await alone.look(FULL, UNREACHABLE);
  assert.equal(alone.watch.hasNoRelief, true);
  const { clock, watch, look } = watched();
  for (const _ of [1, 2]) await look(FULL, UNREACHABLE);
  assert.equal(watch.hasNoRelief, false);
  assert.match(watch.problem, /a controller is needed .*: none answers/);
  await look({ ...FULL, lacksUntilMs: clock.nowMs() + 5000 }, UNREACHABLE);
  assert.equal(watch.hasNoRelief, true);
});

test("a member is less fit until what it deleted early would have expired, though it has room", async () => {
  const { clock, watch, look } = watched();
  const after = async (health) => (await look(health), [watch.fitness, watch.hasRoom]);
  assert.deepEqual(await after(BROKEN), [Fitness.CANNOT_WRITE, false]);
  assert.deepEqual(await after({ ...HEALTHY, isCrowded: true }), [Fitness.SHORT_OF_SPACE, false]);
  await look({ ...HEALTHY, lacksUntilMs: clock.nowMs() + 3000 });
  assert.deepEqual(await after(HEALTHY), [Fitness.SHORT_OF_SPACE, true]);
  assert.deepEqual(await after(HEALTHY), [Fitness.FIT, true]);
  await look(undefined);
  assert.match(watch.problem, /the state of the disk is unknown/);
});

test("a check that waits for the controller is not overtaken, and a lasting problem is logged once", async () => {
  const { look } = watched();
  const answering = Promise.withResolvers();
  await look(BROKEN);
  const first = look(BROKEN, answering.promise);
  assert.deepEqual(await look(BROKEN, [ROOMY]), []);
  answering.resolve([ROOMY]);
  assert.deepEqual(await first, ["hand over", "elect 2 after 5"]);
  const lines = await logged(async () => {
    for (const peers of [[ROOMY], UNREACHABLE, UNREACHABLE, [ROOMY]]) await look(BROKEN, peers);
  });
  assert.deepEqual(lines.map((line) => /takes over|controller is needed/.exec(line)[0]), [
    "takes over",
    "controller is needed",
  ]);
});

test("a silent member does not keep a master from a successor, or a slave from a member with room", async () => {
  const clock = new ManualClock();
  const elected = [];
  const watch = new DiskWatch(clock, {
    inSyncPeers: async () => ({ answering, silentIds: [3] }),
    resignTo: async (id) => elected.push(id),
  });
  let answering = [CROWDED];
  const role = {
    store: { diskHealth: () => BROKEN },
    note: { lacksUntilMs: 0 },
    inSync: { known: { members: [1, 2, 3] }, confirmation: { isOver: false } },
  };
  const look = (of) => (clock.advance(1000), watch.look(of, () => {}));
  for (const _ of [1, 2]) await look(role);
  answering = [ROOMY];
  await look({ ...role, inSync: undefined });
  assert.deepEqual([elected, /member 2 has room/.test(watch.problem)], [[2], true]);
});
