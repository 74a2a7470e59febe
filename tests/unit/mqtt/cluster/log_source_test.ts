// SPDX-License-Identifier: Apache-2.0
/** What a master answers to the questions of another. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { STATE_TOPIC } from "../../../../src/mqtt/broker_view.ts";
import { PeerAnswers } from "../../../../src/mqtt/cluster/answers.ts";
import { LogSource } from "../../../../src/mqtt/cluster/log_source.ts";
import { MAX_RECORD_BYTES } from "../../../../src/mqtt/cluster/questions.ts";
import { fetchRetained, RetainedPages } from "../../../../src/mqtt/cluster/retained_transfer.ts";
import { Tickets } from "../../../../src/mqtt/cluster/tickets.ts";
import { encodeHashes, hashOf } from "../../../../src/mqtt/hashes.ts";
import { CONNECTED_TIME_PROPERTY } from "../../../../src/mqtt/sessions/wills.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { logged } from "../../../harness/logged.ts";
import { turns } from "../../../harness/until.ts";
import { ListedLog, recorder, settingsOf, type Stored } from "./parts.ts";

const RUN_MS = 5000;
const HEADER = { cluster: "prod", from: "a", to: "b" };
const READ = {
  ...HEADER,
  ask: "read",
  sinceMs: 0,
  ignored: [],
  unreadable: [],
  waits: false,
  fetchesRetained: true,
};
const at = (offset: number, more = {}) => ({ position: { runMs: RUN_MS, offset, ...more } });
const onlyFilter = (filter: string) => ({
  filters: { listId: "list", count: 0, hashesBase64: encodeHashes([hashOf(filter)]), patterns: [] },
});

/** @param earlier the records of the run before this one */
function newSource(...earlier: Stored[]) {
  const { clock, note, taken } = recorder();
  const store = new ListedLog();
  const offsets = earlier.map((stored) => store.add(stored));
  const broker = {
    clock,
    store,
    settings: settingsOf(),
    access: { isEnabled: true },
    isSystemTopic: (topic: string) => topic === "system",
    topics: Object.assign(new Map([["closed", topicConfig("closed", { perm: 2 })]]), {
      table: new Map(),
      onChange() {},
    }),
    deletedTopics: { ends: new Map([["deleted", Infinity]]) },
  };
  const run = { startMs: RUN_MS, startOffset: store.dispatchedOffset };
  const source = new LogSource(broker as never, run, async () => note("announce"));
  const read = async (question: object) => {
    const answer = await source.read({ ...READ, ...question } as never);
    return { ...answer, offsets: decodeRecords(answer.records).map(({ physicalOffset }) => physicalOffset) };
  };
  return { source, broker, store, clock, run, offsets, read, note, taken };
}

test("a read gives the messages that the other master may want, and the announced rows", async () => {
  const isGiven = async (stored: Stored, question = {}) => {
    const { store, read } = newSource();
    store.add(stored);
    const { offsets, nextOffset, mark } = await read({ ...at(0), ...question });
    assert.deepEqual([nextOffset, mark], [store.dispatchedOffset, [0, 2000]]);
    return offsets.length === 1;
  };
  const will = { properties: { [CONNECTED_TIME_PROPERTY]: "1" } };
  const retained = { properties: { mqttRetain: "true" } };
  const [ignoring, filtering] = [{ ignored: ["T"] }, onlyFilter("other")];
  const given: [Stored, object?][] = [
    [{}],
    [{ topic: "mqtt" }],
    [{ topic: STATE_TOPIC, properties: { announced: "1" } }],
    [{}, onlyFilter("T")],
    [{}, { filters: { ...filtering.filters, count: 5 } }],
    [retained, filtering],
    [{ ...will, isOwn: true }, { ...ignoring, ...filtering }],
  ];
  const leftOut: typeof given = [
    ...["system", "%RETRY%G", "deleted", "expired", STATE_TOPIC].map((topic): [Stored] => [{ topic }]),
    [{ sysFlag: SysFlag.TRANSACTION_PREPARED }],
    [retained, ignoring],
    [{ isOwn: true }, filtering],
    [will, filtering],
  ];
  for (const [stored, question] of given) assert.ok(await isGiven(stored, question), JSON.stringify(stored));
  for (const [stored, question] of leftOut) {
    assert.ok(!await isGiven(stored, question), JSON.stringify(stored));
  }
});

test("a first read begins with this run if the other master had subscribers by then, and else at the end", async () => {
  const { store, run, read, taken } = newSource({});
  store.add();
  const [early, late] = [await read({ sinceMs: RUN_MS }), await read({ sinceMs: RUN_MS + 1 })];
  assert.deepEqual([early.offsets, early.hasMoreRetained, late.fromOffset, late.mark], [
    [run.startOffset],
    true,
    store.dispatchedOffset,
    [null, 1_000_000],
  ]);
  assert.deepEqual([(await read(at(0))).hasMoreRetained, taken()], [undefined, []]);
  for (const sinceMs of [1, 1, 2]) await read({ sinceMs, fetchesRetained: undefined });
  assert.deepEqual(taken(), ["announce", "announce"], "for 0.2.0, once for each different question");
  store.minPhysicalOffset = run.startOffset;
  const [warning] = await logged(async () => assert.ok((await read(at(0))).hasMoreRetained));
  assert.match(warning, /subscribers on a may miss messages/);
});

test("a position from an earlier run goes on where the two logs differ", async () => {
  const { store, run, offsets, read } = newSource(
    ...[10, 20, 30, 40].map((storeTimestampMs) => ({ storeTimestampMs, topic: "system" })),
  );
  store.add({ topic: "system" });
  const from = async (offset: number, mark?: [number | null, number]) =>
    (await read(at(offset, { runMs: 1, mark }))).fromOffset;
  assert.deepEqual([
    await from(offsets[2], [offsets[1], 20]),
    await from(1e6),
    await from(1e6, [offsets[1], 20]),
  ], [offsets[2], run.startOffset, run.startOffset]);
  assert.deepEqual([
    await from(1e6, [offsets[3], 20]),
    await from(1e6, [null, 9]),
    await from(1e6, [null, 40]),
    await from(offsets[1], [null, 25]),
  ], [offsets[2], 0, run.startOffset, offsets[1]]);
  assert.equal((await read(at(1e6))).fromOffset, store.dispatchedOffset);
  assert.deepEqual((await read(at(1e6, { mark: [5, 5] }))).mark, [5, 5]);
});

test("a waiting read passes unwanted records, and ends with a wanted one, the next read, its time or a close", async () => {
  const { source, store, clock, read } = newSource();
  const waitFor = async (event: () => unknown) => {
    let isAnswered = false;
    const reading = read({ ...at(store.dispatchedOffset), waits: true }).finally(() => isAnswered = true);
    await turns(1);
    const passed = store.add({ topic: "system" });
    clock.advance(4999);
    await turns(1);
    assert.equal(isAnswered, false);
    await event();
    const { offsets, nextOffset, mark } = await reading;
    assert.deepEqual([nextOffset, mark[0]], [store.dispatchedOffset, offsets[0] ?? passed]);
    return offsets.length;
  };
  assert.equal(await waitFor(() => store.add()), 1);
  for (const event of [() => read(at(0)), () => clock.advance(1), () => source.close()]) {
    assert.equal(await waitFor(event), 0);
  }
});

test("an unreadable broker gives nothing yet, unreadable topics are named, and a replaced master refuses strangers", async () => {
  const { broker, store, read } = newSource();
  store.add({ topic: "closed" });
  assert.deepEqual([
    (await read(at(0))).unreadable,
    (await read({ ...at(1e6), unreadable: ["closed", "T"] })).unreadable,
  ], [["closed"], ["closed"]]);
  broker.settings().brokerPermission = 2;
  const { offsets, nextOffset, endOffset } = await read(at(0));
  assert.deepEqual([offsets, nextOffset, endOffset], [[], 0, 0]);
  await assert.rejects(read(at(0.5)), /invalid position/);
  store.refusal = { reason: "REPLACED", message: "another member is master" };
  await read(at(0));
  for (const question of [{}, at(0, { runMs: 1 })]) {
    await assert.rejects(read(question), /another member is master/);
  }
  store.refusal = { reason: "DISK_FULL", message: "" };
  await read({});
});

/** @param state of the MQTT server; undefined for a master without a port */
function newAnswers(state?: object) {
  const { broker, run } = newSource();
  const host = state &&
    {
      address: "b:1883",
      state: async () => ({
        ...broker,
        peers: { all: [], onAskedBy() {}, catchUp() {} },
        departures: {},
        ...state,
      }),
    };
  const answers = new PeerAnswers(broker as never, run, host as never);
  const ask = async (question: object) => {
    const { fields, body } = await answers.answer(
      { body: Buffer.from(JSON.stringify({ ...HEADER, ...question })), release() {} } as never,
    );
    return JSON.parse(fields?.answer ?? new TextDecoder().decode(body));
  };
  return { ask, broker };
}

test("a question must be meant for this master, from one that enforces access control as it does", async () => {
  const { ask, broker } = newAnswers();
  const find = { ask: "find", keys: ["session x"] };
  await assert.rejects(ask({ ...find, from: 5 }), /does not name its master/);
  for (const wrong of [{ to: "c" }, { cluster: "test" }]) {
    await assert.rejects(ask({ ...find, ...wrong }), /this is b of the cluster prod/);
  }
  await assert.rejects(ask({ ...find, isEnforcing: false }), /b enforces access control, and a has none/);
  await assert.rejects(ask({ ask: "later" }), { message: "unknown question" });
  assert.deepEqual([await ask(find), await ask({ ...find, isEnforcing: true })], [["none"], ["none"]]);
  const reading = ask({ ...READ, isEnforcing: true });
  broker.access.isEnabled = false;
  await assert.rejects(reading, /a enforces access control, and b has none/);
});

test("a master without a port has nothing, and takes nothing", async () => {
  const { ask } = newAnswers();
  const empty = [{ ask: "compare", held: [] }, { ask: "connected", clientIds: ["x"] }, {
    ask: "moved",
    clients: [{}],
  }, { ask: "dismiss" }];
  assert.deepEqual([await Promise.all(empty.map(ask)), (await ask(READ)).hasPort], [[
    [],
    [null],
    [null],
    null,
  ], false]);
  for (const name of ["admit", "enrol", "retained", "clients"]) {
    await assert.rejects(ask({ ask: name }), /this master has no MQTT/);
  }
});

test("a master notes the clients that another names, and lists its own only when it knows them all", async () => {
  const { note, taken } = recorder();
  const restoration = { isDone: false };
  const owners = {
    onNamedBy: note,
    dismiss: note,
    ownershipOf: () => "has",
    compare: () => ["lost"],
    clientHashes: () => "hashes",
  };
  const { ask, broker } = newAnswers({
    owners,
    restoration,
    sessions: { table: new Map([["x", { connectedMs: 5 }]]) },
  });
  assert.deepEqual(
    [await ask({ ask: "find", keys: ["k"] }), await ask({ ask: "compare", held: [["l", 0]] })],
    [["has"], ["lost"]],
  );
  await ask({ ask: "dismiss", clientId: "m" });
  assert.deepEqual([
    taken(),
    await ask({ ask: "connected", clientIds: ["x", "y"] }),
    (await ask(READ)).hasPort,
  ], [["a k", "a l", "m"], [5, null], true]);
  await assert.rejects(ask({ ask: "clients" }), /no MQTT sessions now/);
  restoration.isDone = true;
  assert.equal(await ask({ ask: "clients" }), "hashes");
  broker.settings().brokerPermission = 2;
  await assert.rejects(ask({ ask: "retained", page: 0 }), /not readable/);
});

test("a ticket admits its own guest, once, for ten seconds", () => {
  const { clock } = recorder();
  const tickets = new Tickets({ clock } as never);
  const issue = (port: number) => tickets.issue({ host: "h", port, isSecure: false });
  const redeem = (ticket: string) =>
    tickets.redeem({ bytes: Buffer.from(`0010${ticket}ff`, "hex"), bodyStart: 2, end: 18 } as never).port;
  const [first, second] = [issue(1), issue(2)];
  clock.advance(9999);
  const third = issue(3);
  assert.equal(redeem(second), 2);
  assert.throws(() => redeem(second), /not a CONNECT/);
  clock.advance(1);
  assert.throws(() => redeem(first), /not a CONNECT/);
  assert.equal(redeem(third), 3);
});

test("retained messages are listed in pages, in order, for each master apart", () => {
  const rows = ["a", "b", "c"].map((topic) => [topic, "p", "x".repeat((128 << 10) - 2)]);
  const pages = new RetainedPages();
  const page = (number: number, master = "a") => {
    const answer = pages.pageFor(master, number, { rowsAndRemovals: () => rows.values() } as never);
    return `${answer.rows.map(([topic]) => topic)}${answer.isLast ? "." : "…"}`;
  };
  assert.deepEqual([page(0), page(0, "c"), page(0)], ["a,b…", "a,b…", "a,b…"]);
  assert.throws(() => page(2), /must begin again/);
  assert.equal(page(1), "c.");
  assert.throws(() => page(2), /must begin again/);
  for (let count = 0; count < 256; count++) page(0, `${count}`);
  assert.throws(() => page(1, "c"), /must begin again/);
  assert.equal(page(1, "0"), "c.");
});

test("subscriptions get the retained messages that have arrived, also if the transfer fails", async () => {
  const transfer = async (pages: string[][], given: object = {}) => {
    const { note, taken } = recorder();
    const retained = {
      beginArrivals: () => new Set(),
      endArrivals: () => note("end"),
      adopt: (rows: string[]) => rows.filter((row) => row !== "known"),
    };
    const context = {
      retained,
      store: {},
      journal: {},
      sendLateRetained: (arrivals: Set<string>) => note("send", ...arrivals),
      ...given,
    };
    await fetchRetained(
      context as never,
      async (page) =>
        ({ rows: pages[page] ?? assert.fail("gone"), isLast: pages[page].length === 0 }) as never,
    )
      .catch(({ message }) => note(message));
    return taken().join();
  };
  assert.equal(await transfer([["a", "known"], ["b"], []]), "end,send a b");
  assert.equal(await transfer([["known"], []]), "end");
  assert.equal(await transfer([["a"]]), "end,send a,gone");
  assert.equal(
    await transfer([["a"], []], { journal: { hasGaps: true } }),
    "end,send a,the log has not taken them all",
  );
  assert.equal(await transfer([["a"], []], { store: { refusal: { message: "full" } } }), "end,full");
});

test("a first read takes a whole log that is younger than its subscribers, and of an older master what came since", async () => {
  const { offsets, read } = newSource({ storeTimestampMs: 4000 }, { storeTimestampMs: 6000 });
  const from = async (sinceMs: number, hasSubscribers = true) =>
    (await read({ sinceMs, hasSubscribers })).fromOffset;
  const end = await from(5500, false);
  assert.deepEqual([await from(4000), await from(4001), await from(5500), await from(6000)], [
    0,
    end,
    offsets[1],
    end,
  ]);
  assert.ok(end > offsets[1]);
});

test("a read that passes no record keeps a mark only if that still holds", async () => {
  const { store, read } = newSource({ storeTimestampMs: 10 });
  const markAfter = async (mark: number[]) =>
    (await read(at(store.dispatchedOffset, { runMs: 1, mark }))).mark;
  assert.deepEqual([await markAfter([0, 10]), await markAfter([0, 11])], [[0, 10], [null, 1_000_000]]);
});

test("retained messages are announced again if the log has expired since, and the read ends behind them", async () => {
  const { store, read, taken } = newSource({});
  const old = { sinceMs: RUN_MS, fetchesRetained: undefined };
  store.minPhysicalOffset = store.add();
  const { endOffset, hasMoreRetained } = await read(old);
  assert.deepEqual([endOffset, hasMoreRetained], [store.maxPhysicalOffset, undefined]);
  await read(old);
  assert.equal(taken().length, 1);
  store.minPhysicalOffset = store.add();
  assert.deepEqual([(await read(old)).fromOffset, taken().length], [store.minPhysicalOffset, 1]);
});

test("the filters of each master are kept apart, and those of the oldest go beyond 256 masters", async () => {
  const { read } = newSource();
  const knownTo = async (from: string, given = {}) =>
    (await read({ ...at(0), from, ...given })).knownFilters!.count;
  for (let count = 0; count < 256; count++) await knownTo(`${count}`, onlyFilter("T"));
  assert.deepEqual([await knownTo("0"), await knownTo("new"), await knownTo("1"), await knownTo("0")], [
    1,
    0,
    1,
    0,
  ]);
});

test("a read that waits while the broker is unreadable skips nothing, and leaves no timer", async () => {
  const { broker, store, clock, read } = newSource();
  const first = store.add();
  broker.settings().brokerPermission = 2;
  const reading = read({ ...at(0), waits: true });
  await turns(1);
  broker.settings().brokerPermission = 6;
  store.add({ topic: "system" });
  assert.deepEqual([(await reading).offsets, clock.timerCount], [[first], 0]);
});

test("a master with a port passes each question on, and catches up before it says what it has", async () => {
  const { note, taken } = recorder();
  const { ask } = newAnswers({
    peers: {
      all: [],
      onAskedBy: (name: string) => note("asked by", name),
      catchUp: () => turns(1).then(() => note("caught up")),
    },
    owners: { onNamedBy() {}, ownershipOf: (key: string, master: string) => note(key, master) },
    tickets: { issue: ({ host = "" }) => `for ${host}` },
    shareMoves: { enrol: (members: string[]) => turns(1).then(() => note("enrolled", members)) },
    provisionalSessions: { onMoved: ({ clientId = "" }, master: string) => `${clientId} ${master}` },
    retained: { rowsAndRemovals: () => [["t", "", ""]].values() },
  });
  await ask({ ask: "find", keys: ["k"] });
  await ask({ ask: "enrol", members: ["m"] });
  assert.deepEqual(taken(), ["asked by a", "caught up", "k a", "asked by a", "enrolled m"]);
  assert.deepEqual([
    await ask({ ask: "admit", guest: { host: "h" } }),
    await ask({ ask: "moved", clients: [{ clientId: "x" }] }),
    await ask({ ask: "retained", page: 0 }),
  ], [{ address: "b:1883", ticket: "for h" }, ["x a"], { rows: [["t", "", ""]], isLast: true }]);
});

test("a retained message that fits no frame is left out with a warning, and a listing ends with its last page", async () => {
  const rows = [["huge", "", { length: MAX_RECORD_BYTES + 1 }], ["large", "", { length: MAX_RECORD_BYTES }]];
  const pages = new RetainedPages();
  const page = (number: number) =>
    pages.pageFor("a", number, { rowsAndRemovals: () => rows.values() } as never).rows.map(([topic]) =>
      topic
    );
  const warnings = await logged(async () => assert.deepEqual([0, 1, 2].map(page), [[], ["large"], []]));
  assert.equal(warnings.length, 1);
  assert.throws(() => page(3), /must begin again/);
});
