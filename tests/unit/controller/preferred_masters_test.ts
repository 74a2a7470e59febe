// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { PreferredMasters } from "../../../src/controller/preferred_masters.ts";
import type { View } from "../../../src/controller/view.ts";
import { Fitness } from "../../../src/protocol/headers/controller.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { Group } from "./group.ts";

const DELAY_MS = 10_000;

/** The preferred member 1 has lost its role to member 2, and is back, but not in sync. */
async function afterFailover(delayMs = DELAY_MS): Promise<Group> {
  const group = await Group.running(3, 3, delayMs);
  group.brokers[0].says = { electionPriority: 1 };
  group.brokers[0].kill();
  await group.pass(0);
  group.brokers[0].resume();
  await group.alter(2, 3);
  return group;
}

test("the master returns once its preferred member has been in sync for the delay", async () => {
  const group = await afterFailover();
  await group.pass(2 * DELAY_MS);
  assert.equal(group.record.master, 2);
  await group.alter(1, 2, 3);
  await group.pass(DELAY_MS - 1000);
  await group.alter(2, 3);
  await group.pass(1000);
  await group.alter(1, 2, 3);
  await group.pass(DELAY_MS - 1000);
  assert.equal(group.record.master, 2);
  await group.pass(2000);
  assert.deepEqual(group.state, [1, 3, [1]]);
  await group.alter(1, 2, 3);
  await group.pass(2 * DELAY_MS);
  assert.deepEqual(group.state, [1, 3, [1, 2, 3]]);
});

test("it does not return by default, against an operator's choice, or to a member in trouble", async () => {
  const cases: [delayMs: number, prepare: (group: Group) => unknown][] = [
    [0, () => {}],
    [DELAY_MS, ({ brokers }) => brokers[2].elect({ designateElect: true })],
    [DELAY_MS, ({ brokers }) => Object.assign(brokers[0].says, { fitness: Fitness.SHORT_OF_SPACE })],
    [DELAY_MS, ({ brokers }) => brokers[0].freeze()],
  ];
  for (const [delayMs, prepare] of cases) {
    const group = await afterFailover(delayMs);
    await prepare(group);
    await group.alter(1, 2, 3);
    await group.pass(2 * DELAY_MS);
    assert.notEqual(group.record.master, 1, String(prepare));
  }
});

test("masters of different sets return one delay apart", async () => {
  const group = await afterFailover();
  await group.alter(1, 2, 3);
  const sightings = group.record.members.map(({ id, address }) => ({
    id,
    address,
    cluster: group.record.cluster,
    heardBy: ["c0"],
    losses: [],
    own: { priority: id, fitness: Fitness.FIT, isFresh: true },
  }));
  const clock = new ManualClock();
  const preferred = new PreferredMasters(clock, DELAY_MS);
  const records = new Map([["a", group.record], ["b", group.record]]);
  const timesMs: number[] = [];
  for (let timeMs = 0; timeMs < 3 * DELAY_MS; timeMs += 500) {
    for (const [brokerName, record] of records) {
      const next = preferred.review({ brokerName, record, sightings } as unknown as View);
      if (next === undefined) continue;
      records.set(brokerName, next);
      timesMs.push(timeMs);
    }
    clock.advance(500);
  }
  assert.equal(timesMs.length, 2);
  assert.ok(timesMs[1] - timesMs[0] >= DELAY_MS, String(timesMs));
});
