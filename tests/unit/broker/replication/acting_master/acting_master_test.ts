// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ActingMaster,
  type ActingService,
} from "../../../../../src/broker/replication/acting_master/acting_master.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

const LOOK_MS = 1000;

function newActing(firstServices: ActingService[] = []) {
  const clock = new ManualClock();
  const events: string[] = [];
  const world = {
    isFree: true,
    ids: new Set([1, 2]) as Set<number> | undefined,
    isMasterThere: false,
    asking: undefined as Promise<boolean> | undefined,
    ending: Promise.resolve(),
  };
  const service = (name: string) => ({
    start: () => void events.push(`start ${name}`),
    async stop() {
      await world.ending;
      events.push(`stop ${name}`);
    },
  });
  const acting = new ActingMaster({
    clock,
    brokerId: 1,
    lookIntervalMs: LOOK_MS,
    isFree: () => world.isFree,
    memberIds: () => Promise.resolve(world.ids),
    isMasterThere: () => world.asking ?? Promise.resolve(world.isMasterThere),
    services: [...firstServices, service("a"), service("b")],
  });
  acting.start();
  const looks = async (count: number) => {
    for (; count > 0; count--) {
      clock.advance(LOOK_MS);
      await turns(2);
    }
  };
  return { clock, acting, events, world, looks };
}

test("a slave acts after two checks without a master, and stops when the master returns", async () => {
  const { acting, events, world, looks } = newActing();
  await looks(1);
  for (let i = 0; i < 3; i++) {
    acting.look();
    await turns(2);
  }
  assert.equal(acting.isActing, false);
  await looks(1);
  assert.equal(acting.isActing, true);
  assert.deepEqual(events, ["start a", "start b"]);
  world.isFree = false;
  await looks(1);
  assert.equal(acting.isActing, false);
  assert.deepEqual(events.slice(2), ["stop a", "stop b"]);
  world.isFree = true;
  await looks(2);
  assert.deepEqual(events.slice(4), ["start a", "start b"]);
  await acting.stop();
  assert.equal(acting.isBusy, false);
  acting.look();
  await turns(2);
  await looks(3);
  assert.equal(acting.isBusy, false, "what is stopped does not begin again");
});

test("a slave does not act if name servers list a master or a smaller id, or don't respond", async () => {
  const { acting, world, looks } = newActing();
  for (const ids of [new Set([0, 1]), undefined, new Set([-1, 1])]) {
    world.ids = ids;
    await looks(3);
    assert.equal(acting.isActing, false);
  }
  world.ids = new Set([1]);
  await looks(2);
  assert.equal(acting.isActing, true);
  world.ids = undefined;
  await looks(3);
  assert.equal(acting.isActing, true, "no name server contradicts it");
  await acting.stop();
});

test("a slave does not act while its master answers, whatever name servers know", async () => {
  const { acting, events, world, looks } = newActing();
  world.isMasterThere = true;
  await looks(5);
  assert.equal(acting.isActing, false);
  world.isMasterThere = false;
  await looks(1);
  assert.equal(acting.isActing, false, "one answer that is missing may come late");
  await looks(1);
  assert.equal(acting.isActing, true);
  world.isMasterThere = true;
  await looks(1);
  assert.equal(acting.isBusy, false);
  assert.deepEqual(events, ["start a", "start b", "stop a", "stop b"]);
  await acting.stop();
});

test("a slave stops acting once the master is registered, even during a check", async () => {
  const { acting, world, looks } = newActing();
  await looks(2);
  let answer = (_: boolean) => {};
  world.asking = new Promise((resolve) => answer = resolve);
  await looks(1);
  world.isFree = false;
  acting.look();
  await turns(2);
  assert.equal(acting.isBusy, false);
  answer(false);
  await turns(2);
  assert.equal(acting.isBusy, false);
  await acting.stop();
});

test("an announcement is answered after all services stop, and starts a pause", async () => {
  const { clock, acting, events, world, looks } = newActing();
  await looks(2);
  let end = () => {};
  world.ending = new Promise((resolve) => end = resolve);
  const yielded = acting.yield()!.ready.then(() => events.push("yielded"));
  await turns(2);
  assert.equal(acting.isActing, false);
  assert.equal(acting.isBusy, true);
  end();
  await yielded;
  assert.deepEqual(events.slice(2), ["stop a", "stop b", "yielded"]);
  await looks(58);
  assert.equal(acting.isActing, false);
  clock.advance(LOOK_MS);
  await looks(3);
  assert.equal(acting.isActing, true, "it did not come");
  await acting.stop();
});

test("a master that returns and fails again is not waited for", async () => {
  const { acting, world, looks } = newActing();
  await looks(2);
  await acting.yield()!.ready;
  world.isFree = false;
  await looks(1);
  world.isFree = true;
  await looks(2);
  assert.equal(acting.isActing, true);
  await acting.stop();
});

test("an announcement ends only its own pause", async () => {
  const { acting, looks } = newActing();
  await looks(2);
  const first = acting.yield()!;
  const second = acting.yield()!;
  first.end();
  await looks(3);
  assert.equal(acting.isActing, false);
  second.end();
  await looks(2);
  assert.equal(acting.isActing, true);
  await acting.stop();
});

test("false announcements use up the pause budget until a master returns", async () => {
  const { acting, world, looks } = newActing();
  let pausedLooks = 0;
  for (let look = 0; look < 3600; look++) {
    acting.yield();
    await looks(1);
    if (!acting.isActing) pausedLooks++;
  }
  assert.ok(pausedLooks > 60 && pausedLooks < 3600 * 0.4, `${pausedLooks}`);
  await looks(1);
  world.isFree = false;
  await looks(1);
  world.isFree = true;
  await looks(2);
  assert.equal(acting.isActing, true);
  await acting.yield()!.ready;
  await looks(50);
  assert.equal(acting.isActing, false, "it has a minute again");
  await acting.stop();
});

test("a service that fails to start or to stop is logged, and holds up no other", async () => {
  const { acting, clock, events, looks } = newActing([{
    start: () => assert.fail("at the start"),
    stop: async () => assert.fail("at the stop"),
  }]);
  const errors = await logged(async () => {
    await looks(2);
    await acting.stop();
  });
  assert.deepEqual([errors.length, events, acting.isBusy, clock.timerCount], [
    2,
    ["start a", "start b", "stop a", "stop b"],
    false,
    0,
  ]);
});

test("a master that answers is logged once each time it hides", async () => {
  const { world, looks } = newActing();
  const warnings = await logged(async () => {
    for (const isMasterThere of [false, true, true, false, true]) {
      world.isMasterThere = isMasterThere;
      await looks(1);
    }
  });
  assert.equal(warnings.length, 2);
});

test("a check that a master's return or a stop has overtaken starts no service", async () => {
  for (const isStop of [false, true]) {
    const { acting, events, world, looks } = newActing();
    await looks(1);
    const answer = Promise.withResolvers<boolean>();
    world.asking = answer.promise;
    await looks(1);
    if (isStop) void acting.stop();
    else world.isFree = false;
    answer.resolve(false);
    await turns(2);
    assert.deepEqual(events, []);
  }
});

test("a pause uses up what it has lasted, regains a quarter of the time since, and needs five seconds", () => {
  const { acting, clock } = newActing();
  const pauseFor = (ms: number) => {
    const pause = acting.yield();
    if (pause === undefined) return false;
    clock.holdUp(ms);
    pause.end();
    return true;
  };
  assert.deepEqual([pauseFor(55_000), pauseFor(90_000), pauseFor(0)], [true, true, false]);
  clock.holdUp(19_996);
  assert.equal(pauseFor(0), false);
  clock.holdUp(4);
  assert.equal(pauseFor(0), true);
});

test("a repeated announcement does not lengthen a pause, and finds no budget once that has lapsed", () => {
  const { acting, clock } = newActing();
  const pausesAfter = (ms: number) => (clock.holdUp(ms), acting.yield() !== undefined);
  assert.deepEqual([0, 59_999, 1].map(pausesAfter), [true, true, false]);
});
