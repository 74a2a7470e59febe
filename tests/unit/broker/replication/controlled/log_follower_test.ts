// SPDX-License-Identifier: Apache-2.0
/** Which master a slave of a controlled set follows, and what it says of that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { LogFollower } from "../../../../../src/broker/replication/controlled/log_follower.ts";
import { ReplicationSlave } from "../../../../../src/broker/replication/log_shipping/mod.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

const MASTER = { id: 2, address: "two:1", epoch: 3 };

/** Changes a getter for the time of a test. */
function mockGetter(t: TestContext, prototype: object, name: string, get: () => unknown): void {
  const original = Object.getOwnPropertyDescriptor(prototype, name)!;
  Object.defineProperty(prototype, name, { get, configurable: true });
  t.after(() => void Object.defineProperty(prototype, name, original));
}

function newFollower(t: TestContext) {
  const clock = new ManualClock();
  const events: string[] = [];
  const state = { phase: "IDLE", lastReadMs: clock.nowMs() };
  t.mock.method(
    ReplicationSlave.prototype,
    "follow",
    (master?: { haAddress: string }) => events.push(`follow ${master?.haAddress}`),
  );
  t.mock.method(ReplicationSlave.prototype, "close", () => events.push("close the log"));
  mockGetter(t, ReplicationSlave.prototype, "state", () => state);
  const newClient = () => ({ close: () => events.push("close the client") });
  const store = { onWatermark() {}, writtenOffset: 0 };
  const settings = { haHeartbeatIntervalMs: 500, haHousekeepingIntervalMs: 20_000 };
  const follower = new LogFollower(
    { clock, store, settings, newClient, hello: {}, epochs: { entries: [] } } as never,
  );
  return { follower, clock, state, taken: () => events.splice(0).join() };
}

test("a new address or a new epoch begins a new connection, and nothing does after a close", (t) => {
  const { follower, taken } = newFollower(t);
  const after = (master?: typeof MASTER) => (follower.follow(master), taken());
  const again = (address: string) => `follow undefined,close the client,follow ${address}`;
  assert.deepEqual([after(), after(MASTER), after({ ...MASTER })], ["", "follow undefined,follow two:1", ""]);
  assert.deepEqual([after({ ...MASTER, epoch: 4 }), after({ id: 3, address: "three:1", epoch: 4 })], [
    again("two:1"),
    again("three:1"),
  ]);
  follower.close();
  assert.deepEqual([taken(), after(MASTER), follower.master], [
    "follow undefined,close the client,close the log",
    "",
    undefined,
  ]);
});

test("a master is heard for a second and a half after its last bytes, and only while it is followed", (t) => {
  const { follower, clock, state } = newFollower(t);
  const facts = () => [follower.isFollowing, follower.hearsMaster];
  assert.deepEqual(facts(), [false, false]);
  state.phase = "FOLLOWING";
  clock.advance(1499);
  assert.deepEqual([facts(), follower.state.phase, follower.hasCaughtUp], [[true, true], "FOLLOWING", false]);
  clock.advance(1);
  assert.deepEqual(facts(), [true, false]);
});
