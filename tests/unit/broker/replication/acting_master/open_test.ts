// SPDX-License-Identifier: Apache-2.0
/** Where the services of a broker append their messages, and which role it shows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { actingStore } from "../../../../../src/broker/replication/acting_master/acting_store.ts";
import { EscapeHalves } from "../../../../../src/broker/replication/acting_master/escape_halves.ts";
import { EscapeSender } from "../../../../../src/broker/replication/acting_master/escape_sender.ts";
import { appendTargets, openRole } from "../../../../../src/broker/replication/acting_master/open.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { draft } from "../../../../harness/store.ts";
import { turns } from "../../../../harness/until.ts";

function opened(isSlave: boolean, given = {}) {
  const clock = new ManualClock();
  const events: string[] = [];
  const settings = () => ({
    clusterName: "C",
    brokerName: "a",
    brokerId: 1,
    slaveActingMaster: true,
    remoteEscape: true,
    memberLookMs: 1000,
    ...given,
  });
  const store = { flushedOffset: 70 };
  const durability = {
    when: (endOffset: number, waits: boolean) => events.push(`wait ${endOffset} ${waits}`),
  };
  const targets = appendTargets(
    { settings, clock, isSlave } as never,
    store as never,
    durability as never,
    async () => undefined,
  );
  const serviceOf = (name: string) => ({
    isKnown: true,
    start: () => events.push(`start ${name}`),
    stop: () => events.push(`stop ${name}`),
    pause: () => events.push(`pause ${name}`),
  });
  const parts = {
    isSlave,
    settings,
    clock,
    store,
    client: { request: async () => ({ code: 0, body: encodeJson({ brokerAddrTable: {} }) }) },
    nameServers: () => ["names:1"],
    replicaSet: { isActive: true, hasNoMaster: true, lastMaster: {} },
    delay: serviceOf("delay"),
    timers: serviceOf("timers"),
    pop: serviceOf("pop"),
    haAddress: "own:2",
    address: () => "own:1",
  };
  return { targets, parts, store, clock, events, role: openRole(parts as never, targets) };
}

test("only a slave that may act for its master and escape appends to other brokers", () => {
  for (
    const [isSlave, given] of [[false, {}], [true, { slaveActingMaster: false }], [true, {
      remoteEscape: false,
    }]] as const
  ) {
    const { targets, store, role, events } = opened(isSlave, given);
    targets.pop.whenStored(5, () => {});
    assert.deepEqual([
      targets.delay.store,
      events,
      role.acting,
      role.endElsewhere,
      role.isActive(),
      role.isActing(),
    ], [store, ["wait 5 true"], undefined, undefined, true, false]);
  }
  const { targets: { delay, timers, pop }, role } = opened(true);
  assert.deepEqual([
    delay.isRemote,
    new Set([delay.log, timers.log, pop.log]).size,
    role.isActive(),
    role.haInfo.own,
  ], [true, 3, false, undefined]);
  assert.deepEqual(opened(false).role.haInfo.own!(), {
    masterHaAddress: "own:2",
    masterFlushOffset: 70,
    masterAddress: "own:1",
  });
});

test("a slave acts once it knows the master's delays, and its services can append only meanwhile", async (t) => {
  const { targets, parts, clock, role, events } = opened(true);
  for (const verb of ["start", "stop"] as const) {
    t.mock.method(EscapeHalves.prototype, verb, () => events.push(`${verb} halves`));
  }
  t.mock.method(EscapeSender.prototype, "send", async () => {});
  const looks = async () => {
    for (const _ of [1, 2]) await turns((clock.advance(1000), 1));
  };
  role.acting!.start();
  for (const [isKnown, hasNoMaster] of [[false, true], [true, false], [true, true]]) {
    assert.deepEqual(events, []);
    [parts.delay.isKnown, parts.replicaSet.hasNoMaster] = [isKnown, hasNoMaster];
    await looks();
  }
  assert.deepEqual([events.splice(0).join(), role.isActing(), role.isActive()], [
    "start delay,start timers,start halves,start pop",
    true,
    true,
  ]);
  const { store, whenStored, durability } = targets.pop;
  const { endOffset } = store.append(draft("T", "x"));
  whenStored(endOffset, (outcome) => events.push(`${outcome}`));
  durability.when(endOffset, true, (outcome) => events.push(`${outcome}`));
  await turns(1);
  await role.acting!.stop();
  assert.equal(events.join(), "STORED,STORED,stop delay,stop timers,stop halves,pause pop");
  assert.throws(() => store.append(draft("T", "x")), /not acting as master/);
});

test("the store of an acting master reads its own log, and takes appends and watermarks from the escape log", async () => {
  const flushed: string[] = [];
  /** Every member answers with its owner, its name and its arguments. */
  const echo = (owner: string) =>
    new Proxy({}, {
      get: (_, name: string) =>
        name === "flush"
          ? () => flushed.push(owner)
          : /(Physical|written|flushed)Offset$/.test(name)
          ? `${owner} ${name}`
          : (...given: number[]) => `${owner} ${name} ${given[0]}`,
    }) as never;
  const store = actingStore(echo("local"), echo("escape"));
  const ofEscapeLog = ["writtenOffset", "flushedOffset", "append", "onWatermark", "onLoss"];
  for (const [name, member] of Object.entries(store).filter(([name]) => name !== "flush")) {
    const expected = `${ofEscapeLog.includes(name) ? "escape" : "local"} ${name}`;
    assert.equal(typeof member === "function" ? member(7) : `${member} 7`, `${expected} 7`);
  }
  await store.flush();
  assert.deepEqual(flushed.sort(), ["escape", "local"]);
});
