// SPDX-License-Identifier: Apache-2.0
/** When a will is published, and which wills of other masters are dropped. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { WillChecks } from "../../../../src/mqtt/cluster/will_checks.ts";
import { CONNECTED_TIME_PROPERTY } from "../../../../src/mqtt/sessions/wills.ts";
import { turns } from "../../../harness/until.ts";
import { recordAt, recorder, settingsOf } from "./parts.ts";

function newChecks(ofPeer: object = {}) {
  const { clock, note, taken } = recorder();
  const peer = {
    name: "a",
    hasPort: true,
    mayHavePort: true,
    isDown: false,
    hasStopped: false,
    isAwaited: true,
    ...ofPeer,
  };
  const peers = { isAlone: false, all: [peer] as object[] };
  const table = new Map<string, object>();
  const owners = {
    compareWithAll: async (keys: string[]) => (note("compare", keys.length), peer.isDown ? [peer] : []),
    isAwaited: () => peer.isAwaited,
  };
  const onWillChecked = ({ clientId = "" }, { asOfMs = 0, unverifiedConnectedMs = "verified" }) =>
    note(clientId, asOfMs, unverifiedConnectedMs);
  const checks = new WillChecks(
    {
      clock,
      settings: settingsOf(),
      peers,
      owners,
      sessions: { table, onWillChecked },
      subscribedSinceMs: 7,
    } as never,
  );
  const defer = (clientId: string, connectedMs?: number) => {
    const session = { clientId, connectedMs, will: {} };
    table.set(clientId, session);
    return { session, isDeferred: checks.defers(session as never, session.will as never) };
  };
  const after = async (ms: number) => (await turns(1), clock.advance(ms), await checks.check(), taken());
  return { checks, peer, peers, table, defer, after, note, taken };
}

test("wills are checked together, and only those that still stand are published", async () => {
  const { peers, table, defer, after } = newChecks();
  for (const clientId of ["stays", "replaced", "ended"]) assert.ok(defer(clientId).isDeferred);
  Object.assign(table.get("replaced")!, { will: {} });
  table.delete("ended");
  assert.deepEqual([await after(0), await after(0)], [["compare 1", "stays 1000000 verified"], []]);
  for (let count = 0; count < 1001; count++) defer(`${count}`);
  assert.deepEqual((await after(0)).filter((event) => event.startsWith("compare")), [
    "compare 1000",
    "compare 1",
  ]);
  peers.isAlone = true;
  assert.deepEqual([defer("alone").isDeferred, await after(0)], [false, []]);
});

test("a will waits for a silent master from its first check on, and is then published as unverified", async () => {
  const { checks, defer, after } = newChecks({ isDown: true });
  const { session } = defer("x", 5);
  defer("y");
  assert.deepEqual(await after(119_999), []);
  checks.defers(session as never, session.will as never);
  assert.deepEqual(await after(1), ["compare 2", "x 5 5", "y 7 7"]);
});

test("no will waits for a master that has stopped, has no port, or is absent for too long", async () => {
  const cases: [object, string][] = [[{ hasStopped: true }, "x 5 5"], [{ isAwaited: false }, "x 5 5"], [{
    hasPort: false,
  }, "x 1000000 verified"]];
  for (const [given, published] of cases) {
    const { defer, after } = newChecks({ isDown: true, ...given });
    defer("x", 5);
    assert.deepEqual(await after(0), ["compare 1", published]);
  }
});

test("a stop, or a master that falls silent during the check, holds the will back", async () => {
  for (const isStop of [true, false]) {
    const { checks, peer, defer, after } = newChecks();
    defer("x", 5);
    if (!isStop) Object.defineProperty(peer, "isDown", { get: ((lookCount) => () => lookCount++ > 0)(0) });
    const checking = checks.check();
    if (isStop) checks.stop();
    await checking;
    assert.deepEqual(await after(0), ["compare 1"]);
  }
});

test("another master's unverified will is dropped if its client has connected since, on any master", async () => {
  const { checks, peer, peers, table, note, taken } = newChecks({
    ask: () => assert.fail("its own master has checked"),
  });
  const will = (offset: number, clientId: string, connectedMs = "100", isOwn = true) =>
    recordAt(offset, {
      isOwn,
      storeTimestampMs: 200,
      properties: { clientId, [CONNECTED_TIME_PROPERTY]: connectedMs },
    });
  const connect = (clientId: string, connectedMs: number) =>
    table.set(clientId, {
      connectedMs,
      client: { connectedMs, close: ({ reason = "" }) => note(clientId, reason) },
    });
  for (const connectedMs of [100, 101, 200, 201]) connect(`at ${connectedMs}`, connectedMs);
  const ask = async (_: string, { clientIds = [""] }) =>
    clientIds.map((clientId) => clientId === "elsewhere" ? 101 : null);
  const unasked = { ask: () => assert.fail("it can't answer") };
  peers.all.push(
    { mayHavePort: true, ask },
    { mayHavePort: true, ask: async () => assert.fail("no answer") },
    unasked,
    { ...unasked, mayHavePort: true, isDown: true },
  );
  const wills = ["at 100", "at 101", "at 200", "at 201", "elsewhere", "nowhere"].map((clientId, at) =>
    will(at, clientId)
  );
  const outdated = await checks.outdatedAmong(
    Buffer.concat([...wills, will(8, "at 101", "100", false), will(9, "at 101", "0")]),
    peer as never,
  );
  assert.deepEqual([[...outdated], taken()], [[1, 2, 3, 4], [
    "at 101 shutting_down",
    "at 200 shutting_down",
  ]]);
});

test("a will that replaces another waits its own time, and one that waits holds up no earlier one", async () => {
  const { checks, defer, after } = newChecks({ isDown: true });
  const { session } = defer("x", 5);
  defer("y", 6);
  await after(1);
  session.will = {};
  checks.defers(session as never, session.will as never);
  assert.deepEqual([await after(119_999), await after(1)], [["compare 1", "y 6 6"], ["compare 1", "x 5 5"]]);
});

test("a will is checked without a periodic call, and one that is replaced during its check is checked again", async () => {
  const { checks, defer, taken } = newChecks();
  const { session } = defer("x");
  await Promise.resolve();
  session.will = {};
  checks.defers(session as never, session.will as never);
  await turns(1);
  assert.deepEqual(taken(), ["compare 1", "compare 1", "x 1000000 verified"]);
});

test("records without a will cost no question, and a will's own master and those that can't answer are not asked", async () => {
  const { checks, peer, peers, note, taken } = newChecks();
  const others = [{ name: "up", mayHavePort: true }, { name: "down", mayHavePort: true, isDown: true }, {
    name: "portless",
  }];
  peers.all.push(...others);
  for (const one of [peer, ...others]) Object.assign(one, { ask: async () => (note(one.name), []) });
  const askedFor = async (properties: Record<string, string>) => {
    await checks.outdatedAmong(recordAt(0, { isOwn: true, properties }), peer as never);
    return taken();
  };
  const will = { [CONNECTED_TIME_PROPERTY]: "1" };
  assert.deepEqual([
    await askedFor({ clientId: "x" }),
    await askedFor(will),
    await askedFor({ ...will, clientId: "x" }),
  ], [[], [], ["up"]]);
});
