// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Fitness } from "../../../src/protocol/headers/controller.ts";
import { logged } from "../../harness/logged.ts";
import { Broker, Group, SET } from "./group.ts";

const LOST = { requestMs: Infinity };

test("the first broker to ask is the first master, and stays it", async () => {
  const group = new Group();
  const [one, two] = [await group.join(), await group.join()];
  assert.deepEqual(await two.elect(), {
    master: { id: 2, address: "b2:10911" },
    masterEpoch: 1,
    syncStateSet: [2],
    syncStateSetEpoch: 1,
    isNew: true,
    eligible: [],
    memberIds: [1, 2],
  });
  assert.deepEqual([(await one.elect()).isNew, (await one.elect()).master?.id], [false, 2]);
});

test("a killed master is replaced at once, by exactly one election, and the members are told", async () => {
  const group = await Group.running();
  const lines = await logged(async () => {
    group.brokers[0].kill();
    await group.pass(0);
  });
  assert.deepEqual(group.state, [2, 2, [2]]);
  assert.match(
    lines.join("\n"),
    /a epoch 2: broker 2 at b2:10911 is master \(master 1: connection ended\), elected by c\d/,
  );
  await group.pass(5000);
  assert.deepEqual(group.state, [2, 2, [2]]);
  assert.deepEqual(new Set(group.notices.map(({ address }) => address)), new Set(["b2:10911", "b3:10911"]));
  assert.ok(group.notices.every(({ state }) => state.master?.id === 2 && state.masterEpoch === 2));
});

test("a member that has deleted messages early is elected after the others, even with a longer log", async () => {
  const group = await Group.running();
  group.brokers[1].says = { fitness: Fitness.SHORT_OF_SPACE, maxOffset: 100, allAckInSyncStateSet: true };
  group.brokers[2].says = { allAckInSyncStateSet: true };
  await group.pass(1000);
  group.brokers[0].kill();
  await group.pass(0);
  assert.equal(group.record.master, 3);
});

test("unless sends wait for the whole set, the longest log wins, and the disk decides among equals", async () => {
  for (const allAckInSyncStateSet of [false, undefined]) {
    for (const [maxOffset, master] of [[100, 2], [0, 3]]) {
      const group = await Group.running();
      group.brokers[1].says = { fitness: Fitness.CANNOT_WRITE, maxOffset, allAckInSyncStateSet: true };
      group.brokers[2].says = { allAckInSyncStateSet };
      await group.pass(1000);
      group.brokers[0].kill();
      await group.pass(0);
      assert.equal(group.record.master, master);
    }
  }
});

test("controllers with new leases elect at once if two of them have lost the master", async () => {
  const group = await Group.running();
  group.engine.endLeases();
  await group.pass(1000);
  group.brokers[0].kill();
  await group.pass(0);
  assert.equal(group.record.master, 2);
});

test("a silent master is replaced after its own timeout", async () => {
  for (const timeoutMs of [3000, 10_000]) {
    const group = await Group.running();
    group.brokers[0].says = { heartbeatTimeoutMills: timeoutMs };
    group.brokers[0].beat();
    group.brokers[0].freeze();
    await group.pass(timeoutMs - 250);
    assert.equal(group.record.master, 1);
    await group.pass(250);
    assert.equal(group.record.master, 2);
  }
});

test("the longest log of the latest epoch wins, then the lowest priority", async () => {
  const cases = [
    [{ epoch: 0, maxOffset: 9 }, { epoch: 1, maxOffset: 5 }],
    [{ maxOffset: 1, electionPriority: 0 }, { maxOffset: 2 ** 32 }],
    [{ electionPriority: 2 }, { electionPriority: 1 }],
  ];
  for (const [worse, better] of cases) {
    const group = await Group.running();
    [group.brokers[1].says, group.brokers[2].says] = [worse, better];
    await group.pass(1000);
    group.brokers[0].kill();
    await group.pass(0);
    assert.equal(group.record.master, 3);
  }
});

test("a member outside the in-sync set is never elected, until an operator insists", async () => {
  const group = await Group.running();
  const [one, two, three] = group.brokers;
  await group.alter(1, 2);
  await assert.rejects(three.elect({ designateElect: true, unclean: true }), /member 1 is alive/);
  const lines = await logged(async () => {
    one.kill(), two.kill();
    await group.pass(20_000);
  }, "error");
  assert.deepEqual(lines, Array(3).fill("no master: a waits for a member of its in-sync set: 1, 2"));
  await assert.rejects(three.elect(), { code: 2012 });
  await assert.rejects(three.elect({ designateElect: true }), /may lack acknowledged messages/);
  assert.deepEqual(group.state, [1, 1, [1, 2]]);
  await three.elect({ designateElect: true, unclean: true });
  assert.deepEqual(group.state, [3, 2, [3]]);
});

test("an in-sync member that returns to a set without a master is elected unasked", async () => {
  const group = await Group.running(2);
  for (const broker of group.brokers) broker.kill();
  await group.pass(100_000);
  group.brokers[1].resume();
  await group.pass(0);
  assert.deepEqual(group.state, [2, 2, [2]]);
});

test("a member that fell silent shortly after the master is not elected", async () => {
  const group = await Group.running();
  const [one, two] = group.brokers;
  two.says = { maxOffset: 100 };
  one.freeze();
  await group.pass(1000);
  two.freeze();
  await group.pass(2000);
  assert.equal(group.record.master, 3);
});

test("a member that died silently just before the master is not elected", async () => {
  const group = await Group.running();
  const [one, two] = group.brokers;
  two.says = { maxOffset: 100 };
  two.beat();
  two.freeze();
  await Promise.all([
    assert.rejects(two.elect({ designateElect: true }), /does not answer/),
    group.pass(1500),
  ]);
  two.resume();
  await group.pass(1000);
  two.beat();
  two.freeze();
  one.kill();
  await group.pass(1750);
  assert.deepEqual(group.state, [3, 2, [3]]);
});

test("a controller that dies together with the master delays nothing", async () => {
  const group = await Group.running();
  group.controllers[0].halt();
  group.brokers[0].freeze();
  await group.pass(2500);
  group.engine.prolongLeases();
  await group.pass(500);
  assert.equal(group.record.master, 2);
});

test("of two controllers, the survivor elects once the other's lease has ended", async () => {
  const group = await Group.running(2, 2);
  group.controllers[0].halt();
  group.brokers[0].kill();
  await group.pass(1500);
  assert.equal(group.record.master, 1);
  await group.pass(2500);
  assert.equal(group.record.master, 2);
});

describe("no election follows from", () => {
  const causes: Record<string, (group: Group) => unknown> = {
    "one controller that loses the master": (group) => group.brokers[0].reaches = [1, 2],
    "late heartbeats of the master's former process": async (group) => {
      const [former] = group.brokers.splice(0, 1, new Broker(group, 1));
      await group.pass(1000);
      former.beat();
      former.kill();
    },
    "a stall of all controllers, who then read the master's heartbeats last": async (group) => {
      group.brokers[0].freeze();
      group.clock.holdUp(20_000);
      await group.pass(2250);
      group.brokers[0].resume();
    },
    "a pause of all brokers, from which a slave wakes first": async (group) => {
      for (const broker of group.brokers) broker.freeze();
      await group.pass(5000);
      group.brokers[1].resume();
      await group.pass(1000);
      for (const broker of group.brokers) broker.resume();
    },
    "all brokers falling silent for a while": async (group) => {
      for (const broker of group.brokers) broker.freeze(), await group.pass(250);
      await group.pass(8000);
      for (const broker of group.brokers) broker.resume();
    },
    "an engine that returns to the only controller that lost the master": async (group) => {
      group.brokers[0].reaches = [1, 2];
      group.outcome = () => LOST;
      await group.pass(20_000);
      group.outcome = (controller) => controller === 0 ? {} : LOST;
      while (group.controllers[0].status.problem !== undefined) await group.pass(250);
      group.outcome = () => ({});
    },
    "new controllers that the master finds last": async (group) => {
      for (const index of [0, 1, 2]) {
        await group.controllers[index].stop(), group.controllers[index] = group.open(index);
      }
      group.brokers[0].freeze();
      await group.pass(8000);
      group.brokers[0].resume();
    },
  };
  for (const [name, cause] of Object.entries(causes)) {
    test(name, async () => {
      const group = await Group.running();
      await cause(group);
      await group.pass(15_000);
      assert.deepEqual(group.state, [1, 1, [1, 2, 3]]);
    });
  }
});

test("healthy sets are polled slowly until a master dies", async () => {
  const group = await Group.running();
  let readCount = 0;
  group.outcome = (_, operation) => {
    if (operation === "read") readCount++;
    return {};
  };
  await group.pass(30_000);
  assert.ok(readCount <= 3 * 3, `${readCount} reads`);
  group.brokers[0].kill();
  await group.pass(0);
  assert.deepEqual(group.state, [2, 2, [2]]);
  readCount = 0;
  await group.pass(5000);
  assert.ok(readCount >= 3 * 10, `${readCount} reads`);
});

test("a new epoch in a heartbeat ends the slow polling of the controllers that did not decide", async () => {
  const group = await Group.running();
  await group.brokers[1].elect({ designateElect: true });
  group.brokers[1].says = { epoch: 2 };
  group.brokers[1].beat();
  await group.pass(0);
  assert.deepEqual(group.controllers.map(({ status }) => status.sets.get("a")!.masterEpoch), [2, 2, 2]);
});

test("a silent master is replaced at its timeout, also between two ticks", async () => {
  const group = await Group.running();
  group.clock.advance(250);
  group.brokers[0].beat();
  group.brokers[0].freeze();
  await group.pass(2750);
  assert.deepEqual(group.state, [1, 1, [1, 2, 3]]);
  await group.pass(250);
  assert.deepEqual(group.state, [2, 2, [2]]);
});

test("a controller does not take its own stall for the silence of brokers", async () => {
  const group = await Group.running();
  group.clock.holdUp(20_000);
  assert.deepEqual(await logged(() => group.pass(2000)), []);
});

test("a master that died while no controller ran is replaced", async () => {
  const group = await Group.running(2, 1);
  group.controllers[0].halt();
  group.brokers[0].kill();
  group.controllers[0] = group.open(0);
  await group.pass(10_500);
  assert.equal(group.record.election?.reason, "master 1: no heartbeat");
});

test("a late report can't keep a dead master alive", async () => {
  const group = await Group.running(2, 2);
  // Controller 1 reports the master as heard; that write arrives after the report of its death.
  group.outcome = (controller, operation) =>
    controller === 1 && operation === "put" ? { requestMs: 4000 } : {};
  await group.join();
  group.outcome = (_, operation) => operation === "swap" ? LOST : {};
  group.brokers[0].kill();
  await group.pass(5000);
  group.outcome = (controller, operation) => controller === 1 && operation === "swap" ? LOST : {};
  await group.pass(8000);
  assert.equal(group.record.master, 2);
});

test("members are told even if the answer to the deciding write is lost", async () => {
  const group = await Group.running();
  group.outcome = (_, operation) => operation === "swap" ? { answerMs: Infinity } : {};
  group.brokers[0].kill();
  await group.pass(3500);
  assert.deepEqual(group.state, [2, 2, [2]]);
  assert.ok(group.notices.some(({ address }) => address === "b2:10911"));
});

test("a master that restarts faster than its timeout loses its epoch", async () => {
  const pair = await Group.running(2);
  assert.equal((await pair.brokers[0].register()).master?.id, 2);
  const single = await Group.running(1);
  assert.equal((await single.brokers[0].register()).master, undefined);
  assert.equal((await single.brokers[0].elect()).masterEpoch, 3);
});

test("only the master of the present epoch can ask for a new one", async () => {
  const group = await Group.running();
  const resign = (brokerId: number, resignedEpoch: number) =>
    group.api().elect({ ...SET, brokerId, designateElect: false, resignedEpoch });
  assert.deepEqual([(await resign(2, 1)).isNew, (await resign(1, 0)).isNew], [false, false]);
  assert.deepEqual([(await resign(1, 1)).isNew, (await resign(1, 1)).isNew], [true, false]);
  assert.deepEqual(group.state, [1, 2, [1]]);
});

test("an operator moves the master to a living member of the in-sync set", async () => {
  const group = await Group.running();
  group.brokers[1].kill();
  await group.pass(0);
  await assert.rejects(group.brokers[1].elect({ designateElect: true }), /sends no heartbeats/);
  assert.equal((await group.brokers[0].elect({ designateElect: true })).isNew, false);
  await group.brokers[2].elect({ designateElect: true });
  assert.deepEqual([group.state, group.record.election?.reason], [[3, 2, [3]], "ordered"]);
});

test("an eligible member is elected only while its log reaches what was confirmed", async () => {
  const group = await Group.running();
  const [master, second] = group.brokers;
  await group.api().alterSyncStateSet(
    { brokerName: "a", masterBrokerId: 1, masterEpoch: 1, confirmedOffset: 100 },
    { syncStateSet: [1], syncStateSetEpoch: group.record.setEpoch, eligible: [2] },
  );
  second.says = { isIntact: true, maxOffset: 99 };
  master.kill();
  await group.pass(5000);
  assert.deepEqual(group.state, [1, 1, [1]]);
  second.says = { isIntact: true, maxOffset: 100 };
  await group.pass(2000);
  assert.deepEqual(group.state, [2, 2, [2]]);
});
