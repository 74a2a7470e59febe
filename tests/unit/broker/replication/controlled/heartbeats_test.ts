// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Heartbeats } from "../../../../../src/broker/replication/controlled/heartbeats.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { RemotingServer } from "../../../../../src/remoting/server.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { turns } from "../../../../harness/until.ts";

async function beating(
  run: (clock: ManualClock, connections: MemoryConnection[], heartbeats: Heartbeats) => Promise<void>,
) {
  const clock = new ManualClock();
  const connections: MemoryConnection[] = [];
  const heartbeats = new Heartbeats({
    clock,
    addresses: ["127.0.0.1:9878"],
    timeoutMs: 3000,
    newClient: () => ({
      connection: () => Promise.resolve(connections[connections.push(new MemoryConnection()) - 1]),
      close() {},
    }),
    heartbeat: () => ({
      clusterName: "C",
      brokerName: "a",
      brokerAddr: "127.0.0.1:1",
      brokerId: 1,
      epoch: 1,
      maxOffset: 0,
      confirmOffset: 0,
      heartbeatTimeoutMills: 3000,
      electionPriority: 1,
    }),
  });
  heartbeats.start();
  try {
    await turns(1);
    await run(clock, connections, heartbeats);
  } finally {
    heartbeats.stop();
  }
  assert.ok(connections.every(({ closed }) => closed));
}

test("heartbeats go on between requests while no timer gets its turn", () =>
  beating(async (clock, connections) => {
    const dispatch = new Dispatch(new Map([[1, () => (clock.holdUp(1000), { code: 0 })]]));
    const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
    const client = new RemotingClient();
    try {
      for (let count = 0; count < 10; count++) {
        await client.request(`127.0.0.1:${server.port}`, { code: 1 }, 60_000);
      }
      assert.deepEqual(connections.map(({ notifications }) => notifications.length), [10]);
    } finally {
      client.close();
      await server.close();
    }
  }));

test("a connection without answers is closed only once its replacement is answered", () =>
  beating(async (clock, connections) => {
    for (let count = 0; count < 8; count++) clock.advance(500), await turns(1);
    assert.deepEqual(connections.map(({ closed }) => closed), [false, false]);
    connections[1].calls[0].answer({ code: 0 });
    await turns(1);
    assert.deepEqual(connections.map(({ closed }) => closed), [true, false]);
  }));

const openOf = (connections: MemoryConnection[]) => connections.map(({ closed }) => !closed);

test("an answered connection stays, with one beat in each interval, and a closed one is replaced", () =>
  beating(async (clock, connections, heartbeats) => {
    const [first] = connections;
    heartbeats.start();
    for (let count = 0; count < 12; count++) {
      first.calls[0]?.answer({ code: 0 });
      await turns(1);
      clock.advance(500);
    }
    // Every third beat asks for an answer.
    assert.deepEqual([openOf(connections), first.calls.length, first.notifications.length], [[true], 1, 8]);
    first.close();
    clock.advance(500);
    await turns(1);
    assert.deepEqual(openOf(connections), [false, true]);
  }));

test("a connection that falls silent is replaced seven intervals after its last answer", () =>
  beating(async (clock, connections) => {
    connections[0].calls[0].answer({ code: 0 });
    const counts = [];
    for (let count = 0; count < 7; count++) {
      await turns(1);
      clock.advance(500);
      counts.push(connections.length);
    }
    assert.deepEqual(counts, [1, 1, 1, 1, 1, 1, 2]);
    await turns(1);
  }));

test("of several connections without answers, the oldest and the newest stay open", () =>
  beating(async (clock, connections) => {
    const countsAfter = async (intervalCount: number) => {
      for (; intervalCount > 0; intervalCount--) clock.advance(500), await turns(1);
      return connections.length;
    };
    assert.deepEqual([await countsAfter(6), await countsAfter(1), await countsAfter(7)], [1, 2, 3]);
    assert.deepEqual(openOf(connections), [true, false, true]);
  }));

test("a pause closes every connection, also one that is being made, and a stop is final", () =>
  beating(async (clock, connections, heartbeats) => {
    heartbeats.pause();
    heartbeats.start();
    heartbeats.pause();
    clock.advance(5000);
    await turns(1);
    assert.deepEqual(openOf(connections), [false, false]);
    heartbeats.stop();
    heartbeats.start();
    heartbeats.vanish();
    assert.deepEqual([connections.length, clock.timerCount], [2, 0]);
  }));

test("a member that vanishes appears for 200 ms, unless it starts or stops meanwhile", () =>
  beating(async (clock, connections, heartbeats) => {
    const isOpenAfter = async (ms: number) => {
      await turns(1);
      clock.advance(ms);
      return openOf(connections).at(-1);
    };
    heartbeats.pause();
    heartbeats.vanish();
    heartbeats.pause();
    assert.deepEqual([await isOpenAfter(199), await isOpenAfter(1)], [true, false]);
    heartbeats.vanish();
    heartbeats.start();
    assert.equal(await isOpenAfter(200), true);
    heartbeats.vanish();
    heartbeats.stop();
    assert.deepEqual([await isOpenAfter(0), clock.timerCount], [false, 0]);
  }));

test("a controller that refuses connections is tried again at each beat, and one that is slow to accept only once", async () => {
  const clock = new ManualClock();
  const attempts: PromiseWithResolvers<never>[] = [];
  let closedCount = 0;
  const newClient = () => ({
    connection: () => attempts[attempts.push(Promise.withResolvers()) - 1].promise,
    close: () => void closedCount++,
  });
  const heartbeats = new Heartbeats({
    clock,
    addresses: ["controller"],
    timeoutMs: 60_000,
    newClient,
    heartbeat: () => ({}) as never,
  });
  const countAfter = async (ms: number) => (await turns(1), clock.advance(ms), attempts.length);
  heartbeats.start();
  assert.equal(await countAfter(3000), 1);
  attempts[0].reject(new Error("ECONNREFUSED"));
  assert.equal(await countAfter(1000), 2);
  heartbeats.pause();
  heartbeats.start();
  attempts[1].reject(new Error("closed"));
  assert.deepEqual(
    [await countAfter(1000), closedCount],
    [3, 1],
    "the failure of a former attempt starts no further one",
  );
  heartbeats.stop();
});

test("a connection that is made after a pause is closed without a heartbeat, and an old one's end does not drop the new", () =>
  beating(async (clock, connections, heartbeats) => {
    for (let count = 0; count < 7; count++) clock.advance(500), await turns(1);
    connections[0].close();
    connections[1].calls[0].answer({ code: 0 });
    await turns(1);
    clock.advance(500);
    assert.equal(connections.length, 2);
    heartbeats.pause();
    heartbeats.start();
    heartbeats.pause();
    await turns(1);
    assert.deepEqual([connections[2].closed, connections[2].calls.length], [true, 0]);
  }));
