// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { electableOf, parseRecord, type SetRecord } from "../../../src/controller/record.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { Group } from "./group.ts";

const SEEDS = process.env.RMQ_LONG ? 3000 : 30;
/** This member sends the heartbeats of 0.3.0. */
const OLDER_ID = 3;

function assertFollows(former: SetRecord, next: SetRecord): void {
  assert.equal(next.phase, "running");
  assert.ok(next.epoch >= former.epoch && next.setEpoch >= former.setEpoch, "an epoch went back");
  if (next.epoch === former.epoch) assert.equal(next.master, former.master, "two masters in one epoch");
  const electable = electableOf(former);
  assert.ok(
    (next.eligible?.ids ?? []).every((id) => electable.includes(id)),
    "eligible without having been in sync",
  );
  if (electableOf(next).join() !== electable.join()) assert.ok(next.setEpoch > former.setEpoch);
  if (next.master === undefined) return assert.deepEqual(next.inSync, former.inSync);
  assert.ok(electable.includes(next.master), "elected, but neither in sync nor eligible");
  if (next.master === OLDER_ID && next.epoch > former.epoch) {
    assert.ok(former.inSync.includes(OLDER_ID), "elected as eligible without saying that it is intact");
    assert.equal(next.eligible, undefined, "members are eligible under a master that does not know it");
  }
  assert.ok(next.inSync.includes(next.master));
  if (next.inSync.join() !== former.inSync.join()) assert.ok(next.setEpoch > former.setEpoch);
}

test("in any order of requests and faults, epochs only grow and only in-sync or eligible members are elected", async () => {
  let elections = 0;
  let eligibleElections = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = new SeededRandom(seed);
    const pick = <T>(items: readonly T[]) => items[random.between(0, items.length - 1)];
    const group = await Group.running();
    for (const one of group.brokers) {
      if (one.id !== OLDER_ID) one.says = { isIntact: true, keepsEligible: true };
    }
    const history = [group.record];
    group.engine.onSwap = (_, value) => history.push(parseRecord("a", value));
    const delays = [...Array(20).fill(0), 10, 10, 100, 300, 1000, 5000, Infinity];
    group.outcome = () => ({ requestMs: pick(delays), answerMs: pick(delays) });
    const granted: SetRecord[] = [];
    for (let step = 0; step < 150; step++) {
      const broker = pick(group.brokers);
      const controller = random.between(0, 2);
      const known = pick(history.slice(-2));
      const wanted = [1, 2, 3].filter((id) => id === known.master || random.next() < 0.8);
      const eligible = [1, 2, 3].filter(() => random.next() < 0.5);
      const alter = () =>
        group.api(controller).alterSyncStateSet(
          { brokerName: "a", masterBrokerId: known.master ?? 0, masterEpoch: known.epoch },
          { syncStateSet: wanted, syncStateSetEpoch: known.setEpoch, eligible },
        ).then(({ syncStateSetEpoch: setEpoch }) => granted.push({ ...known, inSync: wanted, setEpoch }));
      const resume = () => broker.resume();
      const action = pick<() => unknown>([
        ...[alter, alter, alter, resume, resume, resume],
        () => broker.kill(),
        () => broker.reaches = [controller],
        () => broker.register(controller),
        () => broker.elect({ controller, designateElect: random.next() < 0.5 }),
        () => random.next() < 0.2 && group.engine.endLeases(),
      ]);
      Promise.resolve(action()).catch(() => {});
      await group.pass(pick([0, 0, 250, 1000]));
    }
    group.outcome = () => ({});
    for (const broker of group.brokers) broker.resume();
    await group.pass(12_000);
    assert.notEqual(group.record.master, undefined, `seed ${seed}: no master in the end`);
    history.reduce((former, next) => (assertFollows(former, next), next));
    for (const { epoch, setEpoch, inSync } of granted) {
      const stored = history.find((record) => record.setEpoch === setEpoch);
      assert.deepEqual(
        [stored?.epoch, stored?.inSync],
        [epoch, inSync],
        `seed ${seed}: granted, but not stored`,
      );
    }
    elections += group.record.epoch;
    eligibleElections += history.filter(({ master }, index) =>
      history[index - 1]?.eligible?.ids.includes(master!)
    ).length;
  }
  assert.ok(eligibleElections > 0);
  assert.ok(elections > 5 * SEEDS, `only ${elections} elections`);
});
