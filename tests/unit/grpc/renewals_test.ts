// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Renewals } from "../../../src/grpc/messaging/renewals.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { turns } from "../../harness/until.ts";

/** One message, popped now for 60 s, on a broker that answers changes as the test says. */
function setUp() {
  const clock = new ManualClock();
  const startMs = clock.nowMs();
  const state = {
    sendsHeartbeats: true,
    respond: (answer: () => void, _fail: () => void) => answer(),
    changed: [] as string[],
    expiryMs: 0,
  };
  const broker = {
    clock,
    settings: () => ({ grpcLeaseMs: 60_000, grpcMaxRenewalMs: 100_000 }),
    queuesOf: () => broker,
    changeInvisibleTime({ extraInfo, invisibleTime }: unknown, call: unknown) {
      state.changed.push(extraInfo);
      state.expiryMs = clock.nowMs() + invisibleTime;
      const result = { popTime: clock.nowMs(), invisibleTime };
      state.respond(() => call.answer(result), () => call.fail(new Error("disk full")));
    },
  };
  const handleAt = (seconds: number) => `7 ${startMs + seconds * 1000} 60000 1 0 b 2 7 4096`;
  // Before the sweep of the same moment.
  clock.every(5000, () => state.sendsHeartbeats && renewals.onHeard("c"));
  const renewals = new Renewals(broker as never);
  const link = { isClosed: false, lastHeartbeatMs: 0 };
  const receiver = {
    call: { head: new Map() },
    link,
    clientKey: "c",
    topic: "t",
    group: "g",
    attemptId: "first",
  };
  renewals.add(receiver, [handleAt(0)], startMs);
  const runTo = async (seconds: number) => {
    while (clock.nowMs() < startMs + seconds * 1000) {
      clock.advance(5000);
      await turns(1);
    }
  };
  const take = (group = "g") => renewals.take("c", "t", group, handleAt(0));
  return { state, handleAt, runTo, take, renewals, receiver, link, startMs };
}

test("the first handle stands for the newest, and using it ends the renewal", async () => {
  const { state, handleAt, runTo, take } = setUp();
  await runTo(70);
  assert.equal(take("other"), handleAt(0));
  assert.equal(take(), handleAt(60));
  await runTo(200);
  assert.deepEqual(state.changed, [0, 30].map(handleAt));
});

test("an ack during a renewal waits for the new handle", async () => {
  const { state, handleAt, runTo, take } = setUp();
  const answers: (() => void)[] = [];
  state.respond = (answer) => answers.push(answer);
  await runTo(45);
  const taken = take();
  assert.equal(answers.length, 1);
  answers[0]();
  assert.equal(await taken, handleAt(30));
});

test("renewal pauses while the client is away, and is retried after a failure", async () => {
  const { state, handleAt, runTo, take } = setUp();
  state.sendsHeartbeats = false;
  await runTo(40);
  assert.deepEqual(state.changed, []);
  state.sendsHeartbeats = true;
  state.respond = (answer, fail) => state.changed.length === 1 ? fail() : answer();
  await runTo(55);
  assert.equal(take(), handleAt(50));
});

test("the message of a frozen client returns one lease after its last heartbeat", async () => {
  const { state, runTo, startMs } = setUp();
  await runTo(20);
  state.sendsHeartbeats = false;
  await runTo(200);
  assert.equal(state.expiryMs, startMs + 80_000);
});

test("a message is forgotten after the longest renewal", async () => {
  const { state, handleAt, runTo, take } = setUp();
  await runTo(200);
  assert.deepEqual(state.changed, [0, 30, 60].map(handleAt));
  assert.equal(take(), handleAt(0));
});

test("a repeated ack also gets the newest handle, until that expires", async () => {
  const { handleAt, runTo, take } = setUp();
  await runTo(40);
  assert.deepEqual([take(), take()], [30, 30].map(handleAt));
  await runTo(100);
  assert.equal(take(), handleAt(0));
});

test("a repeated attempt id ends the renewal", async () => {
  const { state, handleAt, runTo, renewals, receiver } = setUp();
  renewals.onAttempt({ ...receiver, attemptId: "second" });
  await runTo(40);
  renewals.onAttempt(receiver);
  await runTo(70);
  assert.deepEqual(state.changed, [handleAt(0)]);
});

test("renewal survives a reconnect only if the old connection outlived the response", async () => {
  for (const [heartbeatMs, changeCount] of [[100, 0], [10_000, 1]]) {
    const { state, runTo, link, startMs } = setUp();
    Object.assign(link, { isClosed: true, lastHeartbeatMs: startMs + heartbeatMs });
    await runTo(40);
    assert.equal(state.changed.length, changeCount);
  }
});

test("a client's shutdown does not return a message that it has acknowledged", async () => {
  const { state, handleAt, runTo, take, renewals } = setUp();
  await runTo(40);
  take();
  renewals.release("c");
  await runTo(50);
  assert.deepEqual(state.changed, [handleAt(0)]);
});

test("an ack during the broker's stop gets the newest handle", async () => {
  const { handleAt, runTo, take, renewals } = setUp();
  await runTo(40);
  renewals.stop();
  assert.equal(take(), handleAt(30));
});
