// SPDX-License-Identifier: Apache-2.0
/** How often a slave copies from a master that is quiet. The test plays the master. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { sleep } from "../../../../../src/base/loop/clock.ts";
import type { LogFollower } from "../../../../../src/broker/replication/controlled/log_follower.ts";
import { TableCopy } from "../../../../../src/broker/replication/controlled/table_copy.ts";
import type { CopyStep } from "../../../../../src/broker/state/copy_step.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const HOLD_MS = 2000;
/** The copies in 6 s of a slave that does not rest. */
const AWAKE = { users: 3, topics: 3, delays: 2 };

async function restingSlave() {
  const clock = new ManualClock();
  const facts = { isQuiet: true, hasOwnCommits: false, failingStep: "" };
  let counts: Record<string, number> = {};
  const client = {
    async request() {
      await sleep(clock, HOLD_MS);
      const fields = { tablesEpoch: "1", tablesVersion: "0", ...facts.isQuiet && { isQuiet: "true" } };
      return { code: 0, body: null, fields };
    },
  };
  const step = (what: string, kind: CopyStep["kind"]): CopyStep => ({
    what,
    kind,
    async copy() {
      counts[what] = (counts[what] ?? 0) + 1;
      if (what === facts.failingStep) throw new Error("no answer");
    },
  });
  const users = step("users", "table");
  const following = {
    isFollowing: true,
    hasCaughtUp: true,
    state: {},
    master: { client, address: "master:10911" },
  };
  new TableCopy({
    clock,
    memberId: 2,
    following: following as unknown as LogFollower,
    steps: () => [users, step("topics", "table"), step("delays", "progress")],
    accessSteps: [users],
    hasOwnCommits: () => facts.hasOwnCommits,
    lacksKeys: async () => false,
    flush() {},
  }).start();
  const copiesIn = async (ms: number) => {
    counts = {};
    for (; ms > 0; ms -= 500) clock.advance(500), await setImmediate();
    return counts;
  };
  await copiesIn(6000);
  return { facts, copiesIn };
}

test("a resting slave renews its access lease, and copies the rest twice a minute", async () => {
  const { copiesIn } = await restingSlave();
  assert.deepEqual(await copiesIn(6000), { users: 3 });
  const { users, topics } = await copiesIn(56_000);
  assert.deepEqual([users, topics], [28, 2]);
});

test("the first offer of a master that is not quiet ends the rest, for progress too", async () => {
  const { facts, copiesIn } = await restingSlave();
  facts.isQuiet = false;
  assert.deepEqual(await copiesIn(HOLD_MS), { users: 1, topics: 1, delays: 1 });
  assert.deepEqual(await copiesIn(6000), AWAKE);
});

test("a slave does not rest while it has commits that the master lacks", async () => {
  const { facts, copiesIn } = await restingSlave();
  facts.hasOwnCommits = true;
  const { topics, delays } = await copiesIn(HOLD_MS);
  assert.deepEqual([topics, delays], [1, 1]);
});

test("a slave does not rest after a failed copy of progress", () =>
  logged(async () => {
    const { facts, copiesIn } = await restingSlave();
    facts.failingStep = "delays";
    await copiesIn(30_000);
    assert.equal((await copiesIn(6000)).topics, AWAKE.topics);
  }).then(() => {}));
