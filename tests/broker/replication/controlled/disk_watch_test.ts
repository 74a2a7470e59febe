// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskWatch } from "../../../../src/broker/replication/controlled/disk_watch.ts";
import { Fitness } from "../../../../src/protocol/headers/controller.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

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
