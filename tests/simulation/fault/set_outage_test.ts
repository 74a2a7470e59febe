// SPDX-License-Identifier: Apache-2.0
/** Controlled sets that heal without an operator. `SEEDS` and `SEED` work as in `set_test.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ControllerLink } from "../../../src/broker/replication/controlled/controller_link.ts";
import { KnownSet } from "../../../src/broker/replication/controlled/known_set.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";
import { plant } from "./plant.ts";
import { isCampaign, testDefects, timeout } from "./set/defects.ts";
import { SetLife } from "./set/life.ts";
import type { Machine } from "./set/machine.ts";
import { outageSchedule } from "./set/schedule.ts";

test("a set keeps its invariants in every outage, and heals", { timeout }, async () => {
  const options = { file: "tests/simulation/fault/set_outage_test.ts", filter: "every outage", seeds: 90 };
  const totals = await eachSeed(options, outageSchedule);
  if (isCampaign) console.log(totals);
  else assert.ok(totals.eligibleElections > 0 && totals.lostRecords > 0);
});

testDefects(outageSchedule, {
  "confirms alone while members are eligible": {
    firstSeed: 50,
    plant: () =>
      plant(KnownSet.prototype, "learn", (learn) =>
        function (this: KnownSet, stated) {
          return learn.call(this, { ...stated, eligible: [] });
        }),
    found: /is eligible without the acknowledged/,
  },
  "opens with more than the eligible members have": {
    firstSeed: 66,
    plant: () => plant(ControllerLink.prototype, "endEligibility", () => async (elected) => elected),
    found: /is eligible without the acknowledged|given twice/,
  },
});

/** Runs with three members in sync, of which sends need two. The first machine is master. */
function scenario(name: string, run: (life: SetLife, ...machines: Machine[]) => Promise<void>): void {
  test(name, { timeout }, async () => {
    const life = new SetLife(new SeededRandom(1), {
      memberCount: 3,
      flushMode: "ASYNC",
      minInSync: 2,
      expiresFiles: true,
    });
    try {
      for (const machine of life.machines) machine.start();
      await life.until("complete", () => life.isComplete);
      await acknowledge(life);
      await pass(life, 1000);
      await run(life, life.master!, ...life.machines.filter((one) => one !== life.master));
      await life.heal();
    } finally {
      life.end();
    }
  });
}

async function pass(life: SetLife, ms: number): Promise<void> {
  for (; ms > 0; ms -= 100) await life.step(100);
}

async function acknowledge(life: SetLife, isAck = false): Promise<void> {
  const count = life.counts.acknowledged;
  await life.until("acknowledging", () => (life.send(isAck), life.counts.acknowledged > count));
}

async function stop(life: SetLife, ...machines: Machine[]): Promise<void> {
  for (const machine of machines) {
    await pass(life, 2000);
    machine.stop();
    await pass(life, 2000);
  }
}

async function assertWaits(life: SetLife, ...started: Machine[]): Promise<void> {
  const { elections } = life.counts;
  for (const machine of started) machine.start();
  await pass(life, 70_000);
  assert.equal(life.counts.elections, elections);
}

for (const order of [[1, 2, 0], [0, 1, 2], [0, 2, 1], [1, 0, 2]]) {
  scenario(
    `members that stopped in the order ${order} serve without the last one`,
    async (life, ...machines) => {
      const [first, second, last] = order.map((index) => machines[index]);
      await stop(life, first);
      await acknowledge(life);
      await stop(life, second, last);
      first.start();
      second.start();
      await acknowledge(life);
      assert.equal(life.master, second);
    },
  );
}

scenario("a set waits for a master that has confirmed an ack alone", async (life, master, ...slaves) => {
  await stop(life, ...slaves);
  await acknowledge(life, true);
  await stop(life, master);
  await assertWaits(life, ...slaves);
});

scenario(
  "a set waits for a master that has confirmed a change of tables alone",
  async (life, master, ...slaves) => {
    await stop(life, ...slaves);
    const set = master.role!.inSync!;
    const version = set.changeTables();
    await life.until("confirmed", () => set.confirmation.tables.value >= version);
    master.kill();
    await assertWaits(life, ...slaves);
  },
);

scenario("an eligible member is not elected after a power cut", async (life, master, first, second) => {
  await stop(life, first);
  second.cutPower();
  await life.until("eligible", () => life.invariants.record!.eligible);
  master.kill();
  await assertWaits(life, first, second);
});

scenario(
  "a master whose replication port is blocked hands over under load, and follows",
  async (life, master) => {
    master.blockPort(true);
    await life.until("replaced", () => (life.send(true), life.master !== master));
    await life.until("complete", () => life.isComplete);
    await acknowledge(life);
    await pass(life, 2000);
    life.master!.kill();
    await acknowledge(life);
    assert.notEqual(life.master, master);
  },
);

scenario(
  "if all replication ports are blocked, one master stays and serves consumers",
  async (life, ...machines) => {
    for (const machine of machines) machine.blockPort(true);
    await pass(life, 40_000);
    await assertWaits(life);
    await acknowledge(life, true);
  },
);

scenario("a member whose log has expired rejoins, even if it dies meanwhile", async (life, master, away) => {
  await stop(life, away);
  const { store } = master.role!;
  await life.until("expired", () => (life.send(), store.deleteExpiredFiles(), store.minPhysicalOffset > 0));
  await pass(life, 3000);
  for (let changeCount = 5; !life.isComplete; changeCount += 5) {
    away.files.dieAt(away.files.changeCount + changeCount);
    away.start();
    await life.until("dead or in sync", () => away.process === undefined || life.isComplete);
  }
  assert.equal(away.asideCount, 1);
});

scenario(
  "without a record, the latest log is elected once all members are back",
  async (life, master, ...slaves) => {
    await stop(life, ...slaves);
    await acknowledge(life, true);
    life.loseRecord();
    for (const host of life.controllerHosts) life.startController(host);
    await assertWaits(life, ...slaves);
    master.start();
    await life.until("elected", () => life.master === master);
  },
);
