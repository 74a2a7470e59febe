// SPDX-License-Identifier: Apache-2.0
/** What a classic master keeps of its slaves, and what a slave makes of topics that only its log knows. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import {
  listenForSlaves,
  makeProvisionalTopic,
  ReplicaSet,
  rewindRestartedQueues,
} from "../../../../../src/broker/replication/classic/replica_set.ts";
import { BATCHED_ATTRIBUTES } from "../../../../../src/broker/topics/queue_kinds.ts";
import {
  ReplicationMaster,
  ReplicationSlave,
} from "../../../../../src/broker/replication/log_shipping/mod.ts";
import { Perm } from "../../../../../src/protocol/bodies/topic_config.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { MQTT_STATE_TOPIC } from "../../../../../src/protocol/message/private_topics.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { turns } from "../../../../harness/until.ts";

const REMEMBER_MS = 15_000;

/** The only name server lists `state.listed`. No other server answers. */
function newMaster(addresses: string[]) {
  const clock = new ManualClock();
  const state = { listed: {} as Record<number, string>, connectedCount: 1, isDiskFull: false };
  const knownSlaves = {
    addresses,
    formerMaster: undefined as string | undefined,
    promotedMs: 7,
    isFormerMaster: () => false,
    keep(kept: string[]) {
      if (state.isDiskFull) throw new Error("the disk is full");
      knownSlaves.addresses = kept;
    },
  };
  async function request(_: string, { code }: { code: number }) {
    if (code !== RequestCode.GET_BROKER_CLUSTER_INFO) throw new RemotingIoError("no answer");
    return { code: 0, body: encodeJson({ brokerAddrTable: { a: { brokerAddrs: state.listed } } }) };
  }
  const set = new ReplicaSet({
    clock,
    knownSlaves,
    client: { request },
    settings: { brokerName: "a", brokerId: 0, slaveTimeoutMs: 3000 },
    serving: { slaves: () => Array(state.connectedCount) },
    ownAddress: () => "own",
    nameServers: () => ["name server"],
    askNameServers() {},
  } as never);
  async function keptAfter(listed: Record<number, string>) {
    state.listed = listed;
    clock.advance(REMEMBER_MS);
    await turns(1);
    return set.knownSlaves;
  }
  return { set, clock, state, knownSlaves, keptAfter };
}

test("a master keeps the slaves that name servers list, and a promoted one, but never an empty list", async () => {
  const { set, state, keptAfter } = newMaster(["gone", "promoted"]);
  set.start();
  assert.deepEqual(await keptAfter({ 0: "own" }), ["gone", "promoted"]);
  state.connectedCount = 0;
  assert.deepEqual(await keptAfter({ 0: "own", 1: "not connected" }), ["gone", "promoted"]);
  state.connectedCount = 1;
  assert.deepEqual(await keptAfter({ 0: "promoted", 1: "new" }), ["new", "promoted"]);
  state.isDiskFull = true;
  assert.match(
    (await logged(() => keptAfter({ 0: "own", 1: "newer" }))).join(),
    /can't save the slaves' addresses/,
  );
  await set.stop();
});

test("a stopped master writes no answer that arrives late", async () => {
  const { set, clock, keptAfter } = newMaster(["known"]);
  set.start();
  const kept = keptAfter({ 0: "own", 1: "new" });
  await set.stop();
  assert.deepEqual([await kept, clock.timerCount], [["known"], 0]);
});

test("a master states that it is one, and whom it has replaced", () => {
  const { set, knownSlaves } = newMaster([]);
  assert.deepEqual([
    set.isActive,
    set.isCopy,
    set.isFollowing,
    set.isOutOfSync,
    set.masterServes,
    set.hasNoMaster,
  ], [true, false, false, false, false, false]);
  assert.equal(set.replacedMaster, undefined);
  knownSlaves.formerMaster = "former";
  assert.deepEqual(set.replacedMaster, { address: "former", promotedMs: 7 });
});

test("a provisional topic has every queue of the log, in its kind, and a failure is only logged", async () => {
  const made: unknown[] = [];
  const store = {
    queueIdsOf: (topic: string) => topic === "batches" ? [5, 2] : [],
    holdsBatches: (topic: string) => topic === "batches",
  };
  const createForSendBack = (topic: string, config: object) =>
    topic === "refused" ? assert.fail("no room") : made.push(config);
  const lines = await logged(() => {
    for (const topic of ["batches", "empty", "refused"]) {
      makeProvisionalTopic({ store, topics: { createForSendBack } } as never, topic);
    }
  });
  const common = { perm: Perm.READ | Perm.WRITE, soon: true };
  assert.deepEqual(made, [{ ...common, queueCount: 6, attributes: BATCHED_ATTRIBUTES }, {
    ...common,
    queueCount: 1,
    attributes: undefined,
  }]);
  assert.match(lines.join(), /^can't create topic refused for replicated messages/);
});

test("groups are rewound in a queue that begins anew, unless the master has reported that deletion", () => {
  const rewound: string[] = [];
  const restarts = ["reported", "earlier", "unknown"].map((topic) => ({
    topic,
    queueId: 3,
    lastPhysicalEnd: topic === "unknown" ? 1 : 100,
  }));
  rewindRestartedQueues({
    store: { onQueueRestart: (listener: (restart: object) => void) => restarts.forEach(listener) },
    deletedTopics: { ends: new Map([["reported", 100], ["earlier", 99]]) },
    offsets: { rewindQueue: (topic: string, queueId: number) => rewound.push(`${topic} ${queueId}`) },
  } as never);
  assert.deepEqual(rewound, ["earlier 3", "unknown 3"]);
});

/** Slave 2. The test sets the phase of its log. */
function newSlave(t: TestContext, { slaveActingMaster = true, maxPhysicalOffset = 100 } = {}) {
  const clock = new ManualClock();
  const events: string[] = [];
  const note = (verb: string) => (...words: unknown[]) => void events.push([verb, ...words].join(" "));
  const state = { phase: "SEEKING", problem: "a problem" };
  const phaseListeners: (() => void)[] = [];
  const original = Object.getOwnPropertyDescriptor(ReplicationSlave.prototype, "state")!;
  Object.defineProperty(ReplicationSlave.prototype, "state", { get: () => state, configurable: true });
  t.after(() => void Object.defineProperty(ReplicationSlave.prototype, "state", original));
  t.mock.method(ReplicationSlave.prototype, "follow", () => {});
  t.mock.method(
    ReplicationSlave.prototype,
    "onPhase",
    (listener: () => void) => phaseListeners.push(listener),
  );
  const hooks: Record<string, (value: unknown) => void> = {};
  const set = new ReplicaSet({
    clock,
    settings: {
      brokerId: 2,
      slaveActingMaster,
      haHeartbeatIntervalMs: 5000,
      haHousekeepingIntervalMs: 20_000,
    },
    store: {
      minPhysicalOffset: 0,
      maxPhysicalOffset,
      becomeCopy: note("become a copy"),
      onWatermark() {},
      dropUnfinished() {},
      onArrival: (listener: never) => hooks.arrival = listener,
      onQueueRestart: (listener: never) => hooks.restart = listener,
      queueIdsOf: () => [],
      holdsBatches: () => false,
    },
    topics: {
      has: (topic: string) => topic === "known",
      createForSendBack: (topic: string) => note("create")(topic),
    },
    groups: {},
    modes: { copyStep: { kind: "table" } },
    accessCopySteps: [],
    masterNote: { keepOtherLog: note("diverged:"), keep() {} },
    lacking: { followsNow: note("follows") },
    serving: { slaves: () => [] },
    ownAddress: () => "own:1",
    askNameServers: note("register"),
    onMasterKnown: note("look"),
    // An acting slave copies no tables, so this one needs no master.
    isActing: () => true,
  } as never);
  const enter = (phase: string) => {
    state.phase = phase;
    for (const listener of phaseListeners) listener();
    return events.splice(0).join();
  };
  return { set, clock, hooks, enter, taken: () => events.splice(0).join() };
}

const MASTER = { masterAddr: "master:1", haServerAddr: "master:2" };

test("a slave notes that its log has diverged, but not at a stop", (t) => {
  const { enter, taken } = newSlave(t);
  assert.equal(taken(), "become a copy");
  assert.deepEqual(["REFUSING", "IDLE", "SEEKING", "FOLLOWING"].map(enter), [
    "diverged: true",
    "",
    "diverged: false",
    "diverged: false,follows",
  ]);
});

test("a slave states whether it has a master, and whether that serves its consumers", (t) => {
  const { set, enter, taken } = newSlave(t);
  const facts = () =>
    (["isActive", "isCopy", "isFollowing", "masterServes", "hasNoMaster"] as const).filter((name) =>
      set[name]
    ).join();
  assert.deepEqual([facts(), set.problem, set.knownSlaves, set.otherMasterCount, set.replacedMaster], [
    "isActive,hasNoMaster",
    "a problem",
    [],
    0,
    undefined,
  ]);
  assert.deepEqual([(enter("REFUSING"), facts()), (enter("FOLLOWING"), facts())], [
    "isActive,masterServes",
    "isActive,isFollowing,masterServes,hasNoMaster",
  ]);
  set.answered("n1", MASTER);
  assert.deepEqual([taken(), facts(), set.lastMaster], ["look", "isCopy,isFollowing,masterServes", {
    address: "master:1",
    haAddress: "master:2",
  }]);
  set.lostNameServer("n1");
  set.answered("n2", {});
  set.announced("moved:2", "moved:1");
  assert.deepEqual([facts(), set.lastMaster.address], ["isActive,isFollowing,hasNoMaster", "moved:1"]);
  assert.equal(JSON.parse(new TextDecoder().decode(set.status())).master, false);
});

test("of the slaves without a master, clients take the one with the lowest id for it", (t) => {
  const { set, taken } = newSlave(t);
  taken();
  const isActiveWith = (minId: number) => (set.minBrokerIdChanged(minId), set.isActive);
  assert.deepEqual([isActiveWith(1), isActiveWith(2), taken()], [false, true, "register,register"]);
});

test("a slave that may not act for its master is never active, and an empty log has not diverged", (t) => {
  const { set, enter, taken } = newSlave(t, { slaveActingMaster: false, maxPhysicalOffset: 0 });
  taken();
  assert.deepEqual([set.isActive, enter("REFUSING")], [false, "diverged: false"]);
});

test("a slave without a master creates the unknown topics of its log, and its stop leaves no timer", async (t) => {
  const { set, clock, hooks, taken } = newSlave(t);
  taken();
  set.serve({ wrap: () => assert.fail("a slave announces no changes") } as never);
  set.start();
  for (const topic of ["known", MQTT_STATE_TOPIC, "new"]) hooks.arrival(topic);
  clock.advance(5000);
  assert.deepEqual([taken(), hooks.restart !== undefined], ["create new,register", true]);
  await set.stop();
  assert.equal(clock.timerCount, 0);
});

test("a master answers a change within two thirds of its timeout, and saves a slave as soon as that connects", async () => {
  const { set, clock, state } = newMaster([]);
  const dispatch = new Dispatch(new Map([[RequestCode.EXCHANGE_BROKER_HA_INFO, () => ({ code: 0 })]]));
  set.serve(dispatch);
  set.start();
  state.listed = { 0: "own", 1: "slave:1" };
  const fields = { tableChangeCount: "0", slaveId: "1", slaveAddress: "slave:1" };
  await new MemoryConnection().ask(dispatch, { code: RequestCode.EXCHANGE_BROKER_HA_INFO, fields });
  await turns(1);
  assert.deepEqual(set.knownSlaves, ["slave:1"]);
  const confirming = set.confirmTables().then(() => "over");
  const after = async (
    ms: number,
  ) => (await turns(1), clock.advance(ms), await Promise.race([confirming, turns(1)]));
  assert.deepEqual([await after(1999), await after(1)], [undefined, "over"]);
  await set.stop();
});

test("the replication port holds back what is not flushed only if sends wait for the flush and for no slave", async (t) => {
  const listen = t.mock.method(ReplicationMaster, "listen", async ({ sends }: { sends: string }) => sends);
  const sendsWith = (flushMode: string, brokerRole: string, stream?: object) =>
    listenForSlaves(
      { flushMode, brokerRole, bindAddress: "127.0.0.1", haListenPort: 9 } as never,
      {} as never,
      new ManualClock(),
      undefined,
      stream as never,
    );
  assert.deepEqual(
    await Promise.all([
      sendsWith("SYNC", "ASYNC_MASTER"),
      sendsWith("ASYNC", "ASYNC_MASTER"),
      sendsWith("SYNC", "SYNC_MASTER"),
      sendsWith("SYNC", "SLAVE", {}),
    ]),
    ["FLUSHED", "WRITTEN", "WRITTEN", "WRITTEN"],
  );
  listen.mock.mockImplementation(() => Promise.reject(new Error("in use")));
  await assert.rejects(
    sendsWith("SYNC", "SLAVE"),
    /can't listen for slaves on 127\.0\.0\.1:9 \(haListenPort/,
  );
});
