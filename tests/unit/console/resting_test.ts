// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "../../../src/admin/cluster.ts";
import { Observer } from "../../../src/console/observe/observer.ts";
import { newBrokerSet } from "../../harness/broker_set.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { turns, until } from "../../harness/until.ts";

test("the console looks at the cluster six times less often while no page is read", async () => {
  const set = await newBrokerSet();
  const clock = new ManualClock();
  const observer = new Observer(new Cluster({ nameServers: set.nameServer.address, timeoutMs: 30_000 }), {
    clock,
  });
  const roundCount = () => observer.times.last().filter((ms) => ms > 0).length;
  const roundsInMinute = async () => {
    const before = roundCount();
    for (let seconds = 0; seconds < 60; seconds++) {
      await turns(2);
      await until(() => !observer.isLooking);
      clock.advance(1000);
    }
    await turns(2);
    await until(() => !observer.isLooking);
    return roundCount() - before;
  };
  try {
    void observer.run();
    await observer.nextRound();
    assert.equal(await roundsInMinute(), 2);
    clock.advance(1000);
    await observer.watch();
    assert.equal(roundCount(), 4, "the first page gets a round of its own");
    await observer.watch();
    assert.equal(roundCount(), 4);
    for (let minute = 0; minute < 5; minute++) assert.equal(await roundsInMinute(), 12);
    assert.equal(await roundsInMinute(), 2);
  } finally {
    observer.stop();
    await set.stop();
  }
});
