// SPDX-License-Identifier: Apache-2.0
/**
 * Controlled sets whose members, controllers, engine, network and clocks fail.
 *
 * `SEEDS=5000` sets the number of schedules; `SEED=7` repeats one and prints its steps.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Candidacy } from "../../../src/broker/replication/controlled/candidacy.ts";
import { EpochFile } from "../../../src/broker/replication/controlled/epoch_file.ts";
import { KnownSet } from "../../../src/broker/replication/controlled/known_set.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";
import { plant } from "./plant.ts";
import { isCampaign, testDefects, timeout } from "./set/defects.ts";
import { SetLife } from "./set/life.ts";
import type { Machine } from "./set/machine.ts";
import { schedule } from "./set/schedule.ts";

test("a set keeps its invariants in every schedule, and heals", { timeout }, async () => {
  const options = { file: "tests/simulation/fault/set_test.ts", filter: "every schedule", seeds: 30 };
  const totals = await eachSeed(options, schedule);
  if (isCampaign) console.log(totals);
  else assert.ok(totals.acknowledged > 0 && totals.elections > totals.seeds && totals.cuts > 0);
});

testDefects(schedule, {
  "does not wait for the set that it has asked for": {
    plant: () => plant(KnownSet.prototype, "ask", () => () => {}),
    found: /is electable without the acknowledged/,
  },
  "drops a member before the controller has agreed": {
    firstSeed: 11,
    plant: () =>
      plant(KnownSet.prototype, "ask", (ask) =>
        function (this: KnownSet, wanted) {
          ask.call(this, wanted);
          const electable = this.electable as number[];
          electable.splice(0, Infinity, ...wanted);
        }),
    found: /is electable without the acknowledged|two masters acknowledge|given twice/,
  },
  "believes a read that shows the old set epoch": {
    firstSeed: 298,
    plant: () =>
      plant(KnownSet.prototype, "learn", (learn) =>
        function (this: KnownSet, stated) {
          if (stated.syncStateSetEpoch === this.setEpoch) this.onRefused();
          return learn.call(this, stated);
        }),
    found: /is electable without the acknowledged/,
  },
  "trusts its log after a power cut if it is the whole in-sync set": {
    firstSeed: 40,
    plant: () =>
      plant(Candidacy.prototype, "review", (review) =>
        async function (this: Candidacy, role, id, state) {
          if (role.note.mayLackEnd && state?.syncStateSet.join() === `${id}`) role.note.clearDoubt();
          await review.call(this, role, id, state);
        }),
    found: /electable without the acknowledged|lacks the acknowledged/,
  },
  "keeps the older of two epochs with the same start": {
    firstSeed: 37,
    plant: () =>
      plant(EpochFile.prototype, "begin", (begin) =>
        function (this: EpochFile, epoch, log) {
          if (this.entries.at(-1)?.startOffset !== log.maxPhysicalOffset) begin.call(this, epoch, log);
        }),
    found: /the epochs of \d and \d agree/,
  },
});

interface PowerCut {
  readonly life: SetLife;
  readonly master: Machine;
  readonly slave: Machine;
}

/**
 * Under ASYNC_FLUSH, a slave has just lost acknowledged messages in a power cut, and the master was killed.
 * @param isElected whether that slave loses power only as it is elected
 */
async function afterPowerCut(
  { memberCount, isElected }: { memberCount: number; isElected: boolean },
  run: (cut: PowerCut) => Promise<void>,
): Promise<void> {
  for (let seed = 1;; seed++) {
    assert.ok(seed <= 50, "no seed has this order of events");
    const life = new SetLife(new SeededRandom(seed), { memberCount, flushMode: "ASYNC" });
    try {
      for (const machine of life.machines) machine.start();
      await life.until("complete", () => life.isComplete);
      for (let ms = 0; ms < 4000; ms += 250) await life.step(250);
      await life.until("acknowledging", () => (life.send(), life.counts.acknowledged >= 3));
      const master = life.master!;
      let slave = life.machines.find((machine) => machine !== master)!;
      if (isElected) life.cutsPowerOfElected = true;
      else slave.cutPower();
      master.kill();
      if (isElected) {
        await life.until("elected", () => life.master !== master);
        slave = life.master!;
      }
      if (life.invariants.acknowledged.every((message) => slave.has(message))) continue;
      slave.start();
      return await run({ life, master, slave });
    } finally {
      life.end();
    }
  }
}

for (const isElected of [false, true]) {
  const pair = { memberCount: 2, isElected };
  const member = `a member whose machine has crashed${isElected ? " as it was elected" : ""}`;

  test(
    `${member} does not win by being back first`,
    { timeout },
    () =>
      afterPowerCut(pair, async ({ life, slave }) => {
        const { elections } = life.counts;
        for (let ms = 0; ms < 20_000; ms += 250) await life.step(250);
        // A restart of the process must not make it forget the crash.
        slave.kill();
        slave.start();
        for (let ms = 0; ms < 20_000; ms += 250) await life.step(250);
        assert.equal(life.counts.elections, elections);
        await life.heal();
      }),
  );

  test(
    `${member} is master in the end if no other member returns`,
    { timeout },
    () =>
      afterPowerCut(pair, async ({ life }) => {
        life.invariants.acknowledged.length = 0;
        life.invariants.checkElectable = () => {};
        const { elections } = life.counts;
        await life.until("elected", () => life.counts.elections > elections);
      }),
  );
}

test(
  "a member elected as it lost power hands over to the third, which has every message",
  { timeout },
  () =>
    afterPowerCut({ memberCount: 3, isElected: true }, async ({ life, master, slave }) => {
      const third = life.machines.find((machine) => machine !== master && machine !== slave)!;
      await life.until("handed over", () => third.role?.inSync);
      const { epoch } = life.invariants.record!;
      await life.heal();

      // The same request, long delayed, must not elect a member that has fallen behind since.
      life.order(slave.id!, epoch - 1);
      for (let ms = 0; ms < 1000; ms += 250) await life.step(250);
      assert.equal(life.master, third);
    }),
);

test(
  "after a power cut of all members, the longest log wins without the wait",
  { timeout },
  () =>
    afterPowerCut({ memberCount: 2, isElected: false }, async ({ life, master }) => {
      // As if the system had written the master's log back in time.
      await master.files.syncFileSystem("/");
      master.cutPower();
      master.start();
      await life.until("elected", () => master.role?.inSync, 20_000);
      await life.heal();
    }),
);
