// SPDX-License-Identifier: Apache-2.0
/** What the other parts of a broker learn from its role in a controlled set. The test plays the member. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { RowWatchers } from "../../../../../src/broker/offsets/changed_rows.ts";
import { Watermark } from "../../../../../src/broker/replication/controlled/confirmation.ts";
import { SetRole } from "../../../../../src/broker/replication/controlled/set_role.ts";
import { TableCopy } from "../../../../../src/broker/replication/controlled/table_copy.ts";
import { BY_SLAVE_FIELD, SET_WIDE_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { turns } from "../../../../harness/until.ts";

const { EXCHANGE_BROKER_HA_INFO, GET_BROKER_CONFIG, UPDATE_BROKER_CONFIG } = RequestCode;
const FOLLOWING = {
  isFollowing: true,
  hearsMaster: true,
  hasCaughtUp: true,
  master: { epoch: 7 },
  state: { phase: "FOLLOWING" },
};

interface Given {
  /** Undefined for a master, and null for a slave that has no id yet. */
  readonly following?: object | null;
  readonly store?: object;
  readonly isLearner?: boolean;
}

/** Member 1, whose log has the epochs 3 and 4. */
function opened(t: TestContext, given: Given = {}) {
  const storeDirectory = mkdtempSync(join(tmpdir(), "rmq-role-"));
  mkdirSync(join(storeDirectory, "rmq"));
  const clock = new ManualClock();
  const events: string[] = [];
  const note = (event: string) => () => void events.push(event);
  const hooks: Record<string, (value?: unknown) => unknown> = {};
  const hook = (name: string) => (listener: () => unknown) => hooks[name] = listener;
  const isMaster = given.following === undefined;
  const inSync = {
    tableVersion: 0,
    changeTables: () => ++inSync.tableVersion,
    onTablesCopied() {},
    confirmation: { tables: new Watermark(0), log: new Watermark(100), isOver: false },
    stream: { followers: new Map() },
  };
  const store = {
    minPhysicalOffset: 10,
    confirmedOffset: 80,
    writtenOffset: 100,
    maxPhysicalOffset: 100,
    copyIntoReserveWhile() {},
    holders: { add: (holder: { firstNeededOffset: never }) => hook("deletion")(holder.firstNeededOffset) },
    onQueueRestart: hook("restart"),
    topics: () => [],
    minOffset: () => 0,
    logOffsetFrom: (topic: string) => topic === "T" ? 40 : Infinity,
    ...given.store,
  };
  const role = {
    id: 1,
    store,
    epochs: { lastEpoch: 4, entries: [{ epoch: 3, startOffset: 0 }, { epoch: 4, startOffset: 50 }] },
    ...isMaster
      ? { inSync, masterEpoch: 4 }
      : { following: given.following && { close: note("stop following"), ...given.following } || undefined },
  };
  const member = {
    disk: { hasNoRelief: false, fitness: 1, hasRoom: true },
    state: { syncStateSet: [1, 2] },
    reachesController: true,
    problem: "a problem",
    wake: note("wake"),
  };
  const settings = {
    changeCount: 0,
    toJson: () => ({ settings: {} }),
    unset: (keys: string[]) => `unset ${keys.join(" and ")}, ${++settings.changeCount}`,
  };
  /** The set's addresses at the name server, by broker id. */
  const registered: Record<number, string> = { 0: "own:1", 2: "two:1", 3: "three:1" };
  const request = async (address: string, { code, fields }: OutgoingRequest) => {
    if (code === EXCHANGE_BROKER_HA_INFO) events.push(`tell ${address} of ${fields!.masterHaAddress}`);
    return {
      code: 0,
      body: encodeJson({ brokerAddrTable: { a: { brokerName: "a", brokerAddrs: registered } } }),
    };
  };
  const parts = {
    clock,
    settings: () => ({
      storeDirectory,
      clusterName: "C",
      brokerName: "a",
      brokerId: 0,
      slaveTimeoutMs: 3000,
      isLearner: given.isLearner,
    }),
    topics: {
      table: new Map(),
      dataVersion: { timestampMs: 500 },
      onChange: hook("topics"),
      has: (topic: string) => topic === "known",
      isSystemTopic: (topic: string) => topic === "system",
      createForSendBack: (topic: string) => events.push(`create ${topic}`),
    },
    deletedTopics: { onNoted: hook("deleted"), ends: new Map() },
    offsets: {
      all: () => [{ topic: "T", queueId: 0, offset: 0 }],
      query: () => 0,
      rewindQueue: note("rewind"),
      watchers: new RowWatchers(),
    },
    groups: {},
    modes: {},
    delay: { progress: () => [] },
    timers: { firstPendingOffset: () => 0 },
    locks: { changeCount: 0, held: () => [], adopt: (locks: string[]) => events.push(`inherit ${locks}`) },
    registration: { registerAll: note("register"), leave: note("leave") },
    serving: { slaves: () => [] },
    relay: { steppedDownAgoMs: 9 },
    client: { request },
    nameServers: () => ["names:1"],
    address: () => "own:1",
    haAddress: "own:2",
  };
  const setRole = new SetRole(member as never, role as never, settings as never, parts as never);
  t.after(() => setRole.stop().finally(() => rmSync(storeDirectory, { recursive: true })));

  const own = ({ fields }: { fields: Record<string, string> | null }) => {
    if (fields?.isSetWide) settings.changeCount++;
    return { code: 0, remark: "the broker's own" };
  };
  const dispatch = new Dispatch(
    new Map([EXCHANGE_BROKER_HA_INFO, GET_BROKER_CONFIG, UPDATE_BROKER_CONFIG].map((code) => [code, own])),
  );
  setRole.serve(dispatch);
  const ask = (code: number, fields = {}) => new MemoryConnection().ask(dispatch, { code, fields });
  const standing = async () => {
    await setRole.stop();
    const { epoch, role, confirmedOffset } = JSON.parse(
      readFileSync(join(storeDirectory, "rmq/standing.json"), "utf8"),
    );
    return [epoch, role, confirmedOffset];
  };
  const taken = () => events.splice(0);
  return { setRole, member, inSync, settings, parts, hooks, clock, registered, ask, standing, taken };
}

const jsonOf = (body: Uint8Array | undefined) => JSON.parse(new TextDecoder().decode(body));

test("a role says whether it is master, copies one, follows it, and may leave reads to it", (t) => {
  const factsOf = (following?: object | null) => {
    const { setRole } = opened(t, { following });
    const names = [
      "isActive",
      "isCopy",
      "isFollowing",
      "masterServes",
      "isOutOfSync",
      "hasNoMaster",
    ] as const;
    assert.deepEqual([setRole.knownSlaves, jsonOf(setRole.status()).master], [[], following === undefined]);
    return names.filter((name) => setRole[name]).join();
  };
  const apart = (phase: string) => ({
    ...FOLLOWING,
    isFollowing: false,
    hasCaughtUp: false,
    state: { phase },
  });
  assert.deepEqual(
    [undefined, null, FOLLOWING, apart("REFUSING"), apart("CONNECTING"), {
      ...apart("IDLE"),
      master: undefined,
    }].map(factsOf),
    [
      "isActive",
      "isOutOfSync",
      "isCopy,isFollowing,masterServes",
      "isCopy,masterServes,isOutOfSync",
      "isCopy,isOutOfSync",
      "isOutOfSync",
    ],
  );
});

test("a slave that has caught up is out of sync until it is listed, unless it is a learner", (t) => {
  for (const isLearner of [false, true]) {
    const { setRole, member } = opened(t, { following: FOLLOWING, isLearner });
    member.state.syncStateSet = [2];
    assert.equal(setRole.isOutOfSync, !isLearner);
  }
});

test("the lack of a controller is no problem for a slave that hears its master", (t) => {
  const problemOf = (reachesController: boolean, following?: object) => {
    const { setRole, member } = opened(t, { following });
    member.reachesController = reachesController;
    return setRole.problem;
  };
  assert.equal(problemOf(false, FOLLOWING), undefined);
  const others = [
    problemOf(true, FOLLOWING),
    problemOf(false),
    problemOf(false, { ...FOLLOWING, hearsMaster: false }),
  ];
  assert.deepEqual(others, Array(3).fill("a problem"));
});

test("backups learn the epoch, the role, and the confirmed part of the log", async (t) => {
  assert.deepEqual(await opened(t).standing(), [4, "master", 80]);
  assert.deepEqual(await opened(t, { following: FOLLOWING, store: { confirmedOffset: 200 } }).standing(), [
    7,
    "slave",
    100,
  ]);
  assert.deepEqual(await opened(t, { following: {}, store: { confirmedOffset: 0 } }).standing(), [
    4,
    "adrift",
    10,
  ]);
});

test("a full disk costs a master nothing and a slave only what is consumed, until no member has room", (t) => {
  for (const [following, limit] of [[undefined, 0], [FOLLOWING, 40]] as const) {
    const { hooks, member } = opened(t, { following });
    assert.equal(hooks.deletion(true), limit);
    assert.equal(hooks.deletion(false), Infinity);
    member.disk.hasNoRelief = true;
    assert.equal(hooks.deletion(true), Infinity);
  }
});

test("a new master creates the topics that its log has used since the table last changed", async (t) => {
  const lastStoredMs: Record<string, number[]> = {
    known: [900],
    system: [900],
    "%LMQ%a": [900],
    deleted: [499, 10],
    fresh: [10, 500],
  };
  const store = {
    topics: () => Object.keys(lastStoredMs),
    queueIdsOf: (topic: string) => [...lastStoredMs[topic].keys()],
    maxOffset: () => 5,
    storeTimestampOf: (topic: string, queueId: number, offset: number) =>
      offset === 4 ? lastStoredMs[topic][queueId] : -1,
    holdsBatches: () => false,
  };
  const warnings = await logged(() => {
    assert.deepEqual([
      opened(t, { store }).taken(),
      opened(t, { store, following: FOLLOWING }).taken(),
      opened(t).taken(),
    ], [["create fresh"], [], []]);
  });
  assert.equal(warnings.length, 1);
});

test("a master announces a changed topic soon and a deletion at once, and a slave rewinds a restarted queue", (t) => {
  const { hooks, inSync, clock } = opened(t);
  hooks.topics();
  assert.equal(inSync.tableVersion, 0);
  clock.advance(100);
  hooks.deleted();
  assert.deepEqual([inSync.tableVersion, hooks.restart], [2, undefined]);
  const slave = opened(t, { following: FOLLOWING });
  slave.hooks.restart({ topic: "T", queueId: 0, lastPhysicalEnd: 5 });
  assert.deepEqual(slave.taken(), ["rewind"]);
});

test("every change that a master does not announce ends its quiet", async (t) => {
  const { clock, ask, settings, parts: { topics, groups, offsets, modes } } = opened(t);
  const isQuiet = async () => {
    const { fields } = await ask(EXCHANGE_BROKER_HA_INFO, {
      memberId: "2",
      tablesEpoch: "0",
      tablesVersion: "0",
    });
    return fields!.isQuiet === "true";
  };
  const changes = [
    () => Object.assign(topics, { dataVersion: {} }),
    () => Object.assign(groups, { dataVersion: {} }),
    () => Object.assign(offsets, { dataVersion: {} }),
    () => Object.assign(offsets, { mark: new Set() }),
    () => offsets.watchers.note("G", "T", 1),
    () => Object.assign(modes, { value: {} }),
    () => settings.changeCount++,
  ];
  await isQuiet();
  for (const change of changes) {
    clock.advance(30_000);
    assert.deepEqual([await isQuiet(), (change(), await isQuiet())], [true, false], String(change));
  }
});

test("a second after its start, a role registers again, and the sole master calls the slaves that it lacks", async (t) => {
  const eventsAfterStart = async (change: (role: ReturnType<typeof opened>) => unknown, following?: null) => {
    const role = opened(t, { following });
    role.setRole.start();
    await change(role);
    role.clock.advance(1000);
    await turns(1);
    return role.taken();
  };
  assert.deepEqual(await eventsAfterStart(({ inSync }) => inSync.stream.followers.set(2, {})), [
    "register",
    "tell two:1 of own:2",
    "tell three:1 of own:2",
  ]);
  assert.deepEqual([
    await eventsAfterStart(({ inSync }) => inSync.stream.followers.set(2, {}).set(3, {})),
    await eventsAfterStart(({ inSync }) => inSync.confirmation.isOver = true),
    await eventsAfterStart(({ registered }) => registered[0] = "other:1"),
    await eventsAfterStart(() => {}, null),
    await eventsAfterStart(({ setRole }) => setRole.stop()),
  ], [["register"], ["register"], ["register"], ["register"], []]);
});

test("an announcement or a notification only makes the member ask its controller", async (t) => {
  const { ask, taken } = opened(t);
  assert.deepEqual([(await ask(EXCHANGE_BROKER_HA_INFO)).remark, taken()], ["the broker's own", []]);
  const hints = [
    await ask(EXCHANGE_BROKER_HA_INFO, { masterHaAddress: "x:1" }),
    await ask(RequestCode.NOTIFY_BROKER_ROLE_CHANGED),
  ];
  assert.deepEqual([hints.map(({ code }) => code), taken()], [[0, 0], ["wake", "wake"]]);
});

test("each epoch ends where the next begins, and the last one stays open", async (t) => {
  const { body } = await opened(t, { store: { confirmedOffset: 200 } }).ask(
    RequestCode.GET_BROKER_EPOCH_CACHE,
  );
  const { epochList, maxOffset, confirmedOffset, memberId } = jsonOf(body as Uint8Array);
  assert.deepEqual([epochList[0], maxOffset, confirmedOffset, memberId], [
    { epoch: 3, startOffset: 0, endOffset: 50 },
    100,
    100,
    1,
  ]);
  assert.match(new TextDecoder().decode(body as Uint8Array), /"endOffset":9223372036854775807\b/);
});

test("a change of set-wide keys waits for the slaves, and one of this member alone does not", async (t) => {
  const { ask, inSync } = opened(t);
  assert.deepEqual([(await ask(UPDATE_BROKER_CONFIG)).fields, inSync.tableVersion], [undefined, 0]);
  const changes = [
    ask(UPDATE_BROKER_CONFIG, { isSetWide: "true" }),
    ask(UPDATE_BROKER_CONFIG, { unsetKeys: "a,b" }),
  ];
  assert.equal(await Promise.race([...changes, turns(1)]), undefined);
  inSync.confirmation.tables.raise(2);
  assert.deepEqual((await Promise.all(changes)).map(({ remark }) => remark), [
    "the broker's own",
    "unset a and b, 2",
  ]);
  assert.equal((await ask(GET_BROKER_CONFIG)).remark, "the broker's own");
  assert.deepEqual(jsonOf((await ask(GET_BROKER_CONFIG, { [SET_WIDE_FIELD]: "true" })).body as Uint8Array), {
    settings: {},
  });
});

test("a slave marks a change as its own, and unsets no key", async (t) => {
  const { ask } = opened(t, { following: FOLLOWING });
  assert.equal((await ask(UPDATE_BROKER_CONFIG, { isSetWide: "true" })).fields![BY_SLAVE_FIELD], "true");
  assert.match((await ask(UPDATE_BROKER_CONFIG, { unsetKeys: "a" })).remark!, /only the master can unset/);
});

test("a confirmation of the tables and a handover wait for the slaves' copies", async (t) => {
  const { setRole, inSync } = opened(t);
  for (const wait of [() => setRole.confirmTables(), () => setRole.handOver()]) {
    const waiting = wait().then(() => "copied");
    assert.equal(await Promise.race([waiting, turns(1)]), undefined);
    inSync.confirmation.tables.raise(inSync.tableVersion);
    await waiting;
  }
});

test("a master that stops announces no more changes, and only a role change skips the unregistration", async (t) => {
  for (const isRoleChange of [false, true]) {
    const { setRole, hooks, inSync, taken } = opened(t);
    setRole.stopWaiting(isRoleChange);
    hooks.deleted();
    assert.deepEqual([inSync.tableVersion, taken()], [0, isRoleChange ? ["leave"] : []]);
  }
  const { setRole, hooks, inSync, clock, ask } = opened(t);
  await setRole.stop();
  hooks.deleted();
  assert.deepEqual([(await ask(GET_BROKER_CONFIG)).code, inSync.tableVersion, clock.timerCount], [
    ResponseCode.SERVICE_NOT_AVAILABLE,
    0,
    0,
  ]);
});

test("a slave that stops ends its following, and leaves the master's locks to its next opening", async (t) => {
  t.mock.method(TableCopy.prototype, "start", function (this: TableCopy) {
    this.locks = [["G", "queue", "client"]];
  });
  const { setRole, taken } = opened(t, { following: FOLLOWING });
  setRole.start();
  await setRole.stop();
  assert.deepEqual(taken(), ["stop following", "inherit G,queue,client"]);
});
