// SPDX-License-Identifier: Apache-2.0
/** How a master follows the others. The test answers each of its questions. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Peers } from "../../../../src/mqtt/cluster/peers.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ConnectError } from "../../../../src/remoting/errors.ts";
import { logged } from "../../../harness/logged.ts";
import { turns } from "../../../harness/until.ts";
import { MAPPING, recordAt, recorder, settingsOf } from "./parts.ts";

const ROW = {
  name: "a",
  address: "a:1",
  ownAddress: "10.0.0.2:10911",
  runMs: 1,
  offset: 100,
  hasPort: true,
  unreadable: [],
};

interface Asked extends PromiseWithResolvers<object> {
  // deno-lint-ignore no-explicit-any
  readonly question: any;
  readonly address: string;
  readonly timeoutMs: number;
}

class Master {
  readonly recorder = recorder();
  readonly asked: Asked[] = [];
  readonly saved: (typeof ROW | null)[] = [];
  readonly store = {
    refusal: undefined as object | undefined,
    dispatchedOffset: 0,
    logFileBytes: 1000,
    maxOffset: () => 0,
    onLoss: (listener: (fromOffset: number) => void) => this.lossListeners.push(listener),
  };
  readonly ownFilters = {
    version: 0,
    updateFor: () => ({ listId: "own" }),
    onAdded: () => this.ownFilters.version++,
  };
  readonly lossListeners: ((fromOffset: number) => void)[] = [];
  readonly tree = { size: 0, mayMatch: (topic: string) => topic === "wanted", filtersOf: () => [] };
  readonly owners = { onReached: async () => this.recorder.note("compare") };
  readonly peers: Peers;
  /** The master of each set, as the name servers list it. */
  listed: Record<string, string | undefined> = { a: "a:1", b: "b:1" };
  listCount = 0;

  constructor(rows: object[] = [ROW], settings = {}, wasStoppedCleanly = true) {
    const { clock, note } = this.recorder;
    const request = (address: string, { body = Buffer.alloc(0) }, timeoutMs: number) => {
      this.asked.push({
        ...Promise.withResolvers(),
        question: JSON.parse(body.toString()),
        address,
        timeoutMs,
      });
      return this.asked.at(-1)!.promise;
    };
    const clusterInfo = async () => {
      this.listCount++;
      await Promise.resolve();
      const tables = Object.entries(this.listed).map(([name, address]) =>
        [name, { brokerAddrs: new Map([[0, address]]) }] as const
      );
      return {
        brokerAddrTable: new Map(tables),
        clusterAddrTable: new Map([["prod", Object.keys(this.listed)]]),
      };
    };
    this.peers = new Peers({
      clock,
      clusterInfo,
      settings: settingsOf(settings),
      store: Object.assign(this.store, { directory: { wasStoppedCleanly } }),
      ownFilters: this.ownFilters,
      subscribedSinceMs: 0,
      storeHost: { port: 10911 },
      access: {},
      mapping: MAPPING,
      mqttMaster: { client: { request } },
      filters: { tree: this.tree },
      retained: { adopt: () => [], beginArrivals() {}, endArrivals() {} },
      journal: { write: ([, , row]: [string, string, typeof ROW]) => this.saved.push(row) },
      counts: { refuse: note },
      willChecks: { outdatedAmong: async () => new Set() },
      owners: this.owners,
    } as never, rows as never);
  }

  get a() {
    return this.peers.named("a")!;
  }

  /** The last question of a kind, once all that is due has happened. */
  async last(ask = "read"): Promise<Asked> {
    await turns(1);
    return this.asked.findLast(({ question }) => question.ask === ask)!;
  }

  async answerRead(given: object = {}, body?: Buffer): Promise<void> {
    const answer = {
      runMs: 1,
      fromOffset: 100,
      nextOffset: 100,
      endOffset: 100,
      hasPort: true,
      unreadable: [],
      ...given,
    };
    (await this.last()).resolve({ code: 0, fields: { answer: JSON.stringify(answer) }, body });
    await turns(1);
  }

  async answer(ask: string, value: unknown): Promise<void> {
    (await this.last(ask)).resolve({ code: 0, body: Buffer.from(JSON.stringify(value)) });
    await turns(1);
  }

  async fail(error = new Error("no answer")): Promise<void> {
    (await this.last()).reject(error);
    await turns(1);
  }

  /** Whether `event` leads to a new read. */
  async readsAfter(event: number | (() => unknown)): Promise<boolean> {
    const before = await this.last();
    await (typeof event === "number" ? this.recorder.clock.advance(event) : event());
    return await this.last() !== before;
  }
}

async function following(): Promise<Master> {
  const master = new Master();
  master.peers.start();
  await master.answerRead();
  await master.answer("clients", "");
  master.recorder.taken();
  master.saved.length = 0;
  return master;
}

function watched(promise: Promise<unknown> | undefined) {
  const state = { isDone: false };
  void Promise.resolve(promise).then(() => state.isDone = true);
  return async () => (await turns(1), state.isDone);
}

test("a master reads the listed others once it has started, and waits for records only from one that has answered", async () => {
  const master = new Master([]);
  master.listed.c = undefined;
  assert.deepEqual([master.peers.isAlone, await master.last(), master.peers.all.map(({ name }) => name)], [
    false,
    undefined,
    ["a"],
  ]);
  master.peers.start();
  master.peers.start();
  const first = await master.last();
  assert.deepEqual([
    first.question.position,
    first.question.waits,
    first.timeoutMs,
    master.a.hasPort,
    master.a.mayHavePort,
    master.asked.length,
  ], [undefined, false, 60_000, false, true, 1]);
  await master.answerRead({ nextOffset: 150, unreadable: ["closed"] });
  const { question: { position, waits, unreadable }, timeoutMs } = await master.last();
  assert.deepEqual([position, waits, unreadable, timeoutMs], [
    { runMs: 1, offset: 150 },
    true,
    ["closed"],
    10_000,
  ]);
  assert.deepEqual([
    master.peers.forbids("closed"),
    master.peers.forbids("T"),
    [...master.peers.changes()].length,
  ], [true, false, 1]);
  assert.deepEqual([
    await master.readsAfter(() => master.peers.stop()),
    master.saved.map((row) => row?.offset),
  ], [false, [100, 150]]);
});

test("a saved address is not used by a store that runs elsewhere, and nothing is without mqttClusterEnable", async () => {
  for (const [ownAddress, address] of [[ROW.ownAddress, "old:1"], ["elsewhere:1", "a:1"]]) {
    const master = new Master([{ ...ROW, address: "old:1", ownAddress }]);
    master.peers.start();
    assert.deepEqual([(await master.last()).address, master.asked[0].address], ["a:1", address]);
  }
  const { peers, listCount } = new Master([ROW], { mqttCluster: false });
  peers.onAskedBy("a");
  assert.deepEqual([peers.isAlone, listCount], [true, 0]);
});

test("sessions are compared after each absence and each new run of a master that has a port", async () => {
  const master = await following();
  const comparesAfter = async (
    answer: object,
  ) => (await master.answerRead(answer), master.recorder.taken().length === 1);
  assert.deepEqual([await comparesAfter({}), await comparesAfter({ runMs: 2 })], [false, true]);
  await master.fail();
  master.recorder.clock.advance(500);
  assert.deepEqual([await comparesAfter({ runMs: 2, hasPort: false }), await comparesAfter({ runMs: 2 })], [
    false,
    true,
  ]);
});

test("a master that fails is absent from then on, logged once, and asked again every half second", async () => {
  const master = await following();
  const { peers, a, recorder: { clock } } = master;
  const sinceMs = clock.monotonicMs();
  assert.deepEqual([a.absentSinceMs, peers.hasMissedAny(1000)], [undefined, false]);
  const lines = await logged(async () => {
    for (const code of ["ECONNREFUSED", "ETIMEDOUT"]) {
      await master.fail(Object.setPrototypeOf(new Error(code, { cause: { code } }), ConnectError.prototype));
      assert.deepEqual([a.isDown, a.hasStopped, a.absentSinceMs, a.catchUp(), await a.find("session x")], [
        true,
        code === "ECONNREFUSED",
        sinceMs,
        undefined,
        undefined,
      ]);
      assert.deepEqual([await master.readsAfter(499), await master.readsAfter(1)], [false, true]);
    }
  });
  assert.deepEqual([lines.length, master.saved.length, peers.hasMissedAny(0)], [1, 1, true]);
  peers.onSecond();
  await master.answerRead();
  clock.advance(999);
  assert.deepEqual([a.isDown, peers.hasMissedAny(1000), peers.hasMissedAny(999)], [false, true, false]);
});

test("a master that lacks the request is asked rarely, until it asks itself", async () => {
  const master = await following();
  assert.equal(await master.readsAfter(() => master.peers.onAskedBy("a")), false);
  (await master.last()).resolve({ code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED });
  assert.deepEqual([await master.readsAfter(29_999), master.a.hasPort, master.a.mayHavePort], [
    false,
    false,
    false,
  ]);
  assert.deepEqual([await master.readsAfter(() => master.peers.onAskedBy("a")), master.a.hasPort], [
    true,
    true,
  ]);
});

test("a catch-up needs a read that was asked after it, up to the end that this read names", async () => {
  const master = await following();
  const first = watched(master.a.catchUp());
  assert.equal((await master.last()).question.waits, false);
  const second = watched(master.a.catchUp());
  await master.answerRead({ nextOffset: 150, endOffset: 200 });
  assert.deepEqual([await first(), await second(), master.saved], [false, false, []]);
  await master.answerRead({ nextOffset: 200, endOffset: 300 });
  assert.deepEqual([await first(), await second(), master.saved.map((row) => row?.offset)], [true, false, [
    200,
  ]]);
  await master.answerRead({ nextOffset: 200, endOffset: 0 });
  assert.deepEqual([await second(), (await master.last()).question.waits], [true, true]);
});

test("a catch-up also ends with a failure, a store that takes nothing, a stop, or after two seconds", async () => {
  const events = [
    (master: Master) => master.fail(),
    (master: Master) => (master.store.refusal = {}, master.answerRead({ nextOffset: 150, endOffset: 200 })),
    (master: Master) => master.peers.stop(),
    (master: Master) => master.recorder.clock.advance(1),
  ];
  for (const event of events) {
    const master = await following();
    const isDone = watched(master.peers.catchUp());
    master.recorder.clock.advance(1999);
    assert.equal(await isDone(), false);
    await event(master);
    assert.deepEqual([await isDone(), master.a.copier.row!.offset], [true, 100]);
  }
});

test("a new subscription repeats a read that may lack its messages, and the third such read takes all", async () => {
  const master = await following();
  const subscribe = (namedTopic?: string) =>
    master.readsAfter(() => master.peers.onSubscribed({ text: "f", namedTopic } as never));
  const ignore = () =>
    master.answerRead({}, Buffer.concat(["T", "U", "wanted", "mqtt"].map((topic) => recordAt(0, { topic }))));
  const ignored = async () => (await master.last()).question.ignored.join();
  await ignore();
  assert.deepEqual([
    await ignored(),
    await subscribe("V"),
    await subscribe("T"),
    await ignored(),
    await subscribe(),
    await ignored(),
  ], ["T,U", false, true, "U", true, ""]);
  await master.answerRead({ knownFilters: {} });
  const filtered = [];
  for (let count = 0; count < 3; count++) {
    filtered.push([(await master.last()).question.filters !== undefined, await subscribe("V")]);
  }
  assert.deepEqual(filtered, [[true, true], [true, true], [false, false]]);
  await master.answerRead({ knownFilters: {} });
  assert.ok((await master.last()).question.filters);
});

test("clients that connect together share a question, and a failed one makes the master absent", async () => {
  const master = await following();
  const finding = Array.from({ length: 1002 }, (_, at) => master.a.find(`session ${at}`));
  await master.answer("find", ["has"]);
  assert.equal((await master.last("find")).question.keys.length, 1000);
  await master.answer("find", ["none", "seeks"]);
  assert.equal(
    await master.readsAfter(async () => (await master.last("find")).reject(new Error("no answer"))),
    true,
  );
  const found = await Promise.all(finding);
  assert.deepEqual([found.slice(0, 3), found.at(-1), master.a.isDown], [
    ["has", "none", "seeks"],
    undefined,
    true,
  ]);
});

test("missing retained messages are fetched until a transfer is whole", async () => {
  const master = await following();
  const knownFilters = { listId: "", count: 0 };
  await master.answerRead({ hasMoreRetained: true, knownFilters });
  (await master.last("retained")).reject(new Error("no answer"));
  await turns(1);
  assert.match(master.recorder.taken().join(), /the retained messages of a are incomplete/);
  const isDone = watched(master.peers.catchUpWithRetained());
  await master.answerRead({ knownFilters });
  assert.equal(await isDone(), false);
  await master.answer("retained", { rows: [], isLast: true });
  await master.answerRead();
  assert.deepEqual([
    await isDone(),
    master.saved.map((row) => (row as { hasMoreRetained?: true }).hasMoreRetained),
  ], [true, [true, undefined]]);
});

test("the name servers are asked every five seconds, each second while a master is down, and for a stranger", async () => {
  const master = await following();
  const listingsIn = async (seconds: number) => {
    const before = master.listCount;
    for (; seconds > 0; seconds--) await turns((master.peers.onSecond(), 1));
    return master.listCount - before;
  };
  assert.deepEqual([await listingsIn(4), await listingsIn(1)], [0, 1]);
  await master.fail();
  assert.equal(await listingsIn(2), 2);
  Object.assign(master.listed, { a: "a:2", c: "c:1" });
  master.peers.onAskedBy("c");
  await master.last();
  assert.deepEqual([master.asked.slice(-2).map(({ address }) => address).sort(), master.a.isDown], [[
    "a:2",
    "c:1",
  ], false]);
  master.peers.stop();
  assert.equal(await listingsIn(6), 0);
});

test("a forgotten master that returns is not read from before it was forgotten", async () => {
  const master = await following();
  const { clock } = master.recorder;
  const list = async (listed: Record<string, string>) => {
    master.listed = listed;
    master.peers.onAskedBy("stranger");
    await turns(1);
  };
  await master.fail();
  clock.holdUp(3_600_000);
  await list({});
  await list({ a: "a:1" });
  const { position, sinceMs } = (await master.last()).question;
  assert.deepEqual([position, sinceMs], [undefined, clock.nowMs()]);
});

test("a master is forgotten once it is unlisted, and has been absent for as long as its log lasts", async () => {
  const master = await following();
  const isKnownAfter = async (ms: number) => {
    master.recorder.clock.holdUp(ms);
    master.peers.onAskedBy("stranger");
    await turns(1);
    return master.a !== undefined;
  };
  master.listed = {};
  assert.ok(await isKnownAfter(9_000_000));
  await master.fail();
  assert.ok(await isKnownAfter(3_599_999));
  master.listed = { a: undefined };
  assert.ok(await isKnownAfter(1));
  master.listed = {};
  assert.deepEqual([
    await isKnownAfter(0),
    master.saved.at(-1),
    master.peers.isAlone,
    await master.readsAfter(500),
  ], [false, null, true, false]);
});

test("each question names both masters, and the error of a refusal is its remark or code", async () => {
  const master = await following();
  const { cluster, from, to, fetchesRetained, hasSubscribers } = (await master.last()).question;
  assert.deepEqual([cluster, from, to, fetchesRetained, hasSubscribers], ["prod", "b", "a", true, false]);
  for (const [remark, message] of [["no", "no"], [undefined, "code 1"]]) {
    const asking = master.a.ask("dismiss", { clientId: "x" });
    master.asked.at(-1)!.resolve({ code: ResponseCode.SYSTEM_ERROR, remark });
    await assert.rejects(asking, { message });
  }
  assert.ok(master.a.hasPort, "it knows the request");
});

test("an answer is dropped if the position, the address or the first subscriber has changed meanwhile", async () => {
  const changes: [rows: object[], change: (master: Master) => void, offset: number | undefined][] = [
    [[ROW], ({ a }) => a.copier.row = { ...ROW, offset: 50 }, 50],
    [[ROW], ({ a }) => a.address = "a:2", 100],
    [[ROW], ({ a }) => a.copier.ignored.add("T"), 100],
    [[], ({ tree }) => tree.size = 1, undefined],
    [[ROW], ({ tree }) => tree.size = 1, 150],
  ];
  for (const [rows, change, offset] of changes) {
    const master = new Master(rows);
    master.peers.start();
    await master.last();
    change(master);
    await master.answerRead({ nextOffset: 150 });
    assert.equal(master.a.copier.row?.offset, offset, `${change}`);
    await master.answerRead({ nextOffset: 200 });
    assert.equal(master.a.copier.row?.offset, 200);
  }
});

test("while the store takes nothing, the other master is present, and is read twice a second", async () => {
  const master = new Master();
  master.peers.start();
  master.store.refusal = {};
  assert.equal(await master.readsAfter(() => master.answerRead()), false);
  assert.deepEqual([master.a.absentSinceMs, await master.readsAfter(499), await master.readsAfter(1)], [
    undefined,
    false,
    true,
  ]);
});

test("a master that answers again is running and supported, and its return is logged once", async () => {
  const master = await following();
  await master.fail(
    Object.setPrototypeOf(new Error("", { cause: { code: "ECONNREFUSED" } }), ConnectError.prototype),
  );
  master.recorder.clock.advance(500);
  await master.answerRead();
  assert.equal(master.a.hasStopped, false);
  (await master.last()).resolve({ code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED });
  await master.readsAfter(30_000);
  await master.answerRead();
  assert.ok(master.a.hasPort);
});

test("a failed comparison is repeated after the next read", async () => {
  const master = new Master();
  let compareCount = 0;
  master.owners.onReached = async () => void (compareCount++ === 0 && assert.fail("no answer"));
  master.peers.start();
  for (const _ of [1, 2, 3]) await master.answerRead();
  assert.equal(compareCount, 2);
});

test("the known clients are saved when their master fails, if they are known and fit a record", async () => {
  for (const [list, savedCount] of [["", 1], [undefined, 0], ["A".repeat(2000), 0]] as const) {
    const master = new Master();
    master.peers.start();
    await master.answerRead();
    if (list !== undefined) await master.answer("clients", list);
    master.saved.length = 0;
    await master.fail();
    assert.equal(master.saved.length, savedCount);
  }
});

test("a master that no name server lists is absent, and counts as missed only if it has a port", async () => {
  for (const hasPort of [true, false]) {
    const master = new Master([{ ...ROW, hasPort, ownAddress: "elsewhere:1" }]);
    master.listed = {};
    master.peers.start();
    await master.last();
    master.peers.onSecond();
    assert.deepEqual([master.asked, master.a.isDown, master.peers.hasMissedAny(1000)], [[], true, hasPort]);
  }
});

test("after a crash the retained messages are fetched again, except from a master of 0.2.0", async () => {
  const master = new Master([ROW], {}, false);
  master.peers.start();
  await master.answerRead();
  assert.equal(await master.last("retained"), undefined);
  for (const _ of [1, 2]) await master.answerRead({ knownFilters: {} });
  assert.equal(master.asked.filter(({ question }) => question.ask === "retained").length, 1);

  await master.answer("retained", { rows: [], isLast: true });
  master.recorder.taken();
  master.peers.stop();
  await turns(1);
  assert.deepEqual([master.a.copier.row!.hasMoreRetained, master.recorder.taken(), master.a.catchUp()], [
    true,
    [],
    undefined,
  ]);
});

test("the first catch-up includes the masters that the name servers are about to list", async () => {
  const master = new Master([]);
  master.peers.start();
  const isDone = watched(master.peers.catchUp());
  assert.deepEqual([await isDone(), [...master.peers.changes()]], [false, []]);
  for (const _ of [1, 2]) await master.answerRead();
  assert.equal(await isDone(), true);
});

test("a stop is final, also during a listing", async () => {
  const master = new Master([]);
  master.peers.stop();
  master.peers.start();
  assert.deepEqual([await master.last(), master.peers.isAlone], [undefined, true]);
});

test("a periodic listing makes no client of a lone master wait", async () => {
  const master = new Master([]);
  master.listed = {};
  await master.last();
  for (let seconds = 0; seconds < 5; seconds++) master.peers.onSecond();
  assert.deepEqual([master.listCount, master.peers.isAlone], [2, true]);
  master.peers.onAskedBy("stranger");
  assert.equal(master.peers.isAlone, false);
});

test("each copier hears of a loss of this master's log", async () => {
  const master = await following();
  const losses: number[] = [];
  master.a.copier.onLoss = (fromOffset) => void losses.push(fromOffset);
  for (const listener of master.lossListeners) listener(7);
  assert.deepEqual(losses, [7]);
});
