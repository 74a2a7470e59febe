// SPDX-License-Identifier: Apache-2.0
/** Which master gets a session or share that several seek or have. This master is b. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownClients } from "../../../../src/mqtt/cluster/known_clients.ts";
import { ProvisionalSessions } from "../../../../src/mqtt/cluster/provisional_sessions.ts";
import type { OwnedKey, Ownership, RankedKey } from "../../../../src/mqtt/cluster/questions.ts";
import { type SearchResult, SessionOwners } from "../../../../src/mqtt/cluster/session_owners.ts";
import { decodeHashes, encodeHashes, hashOf } from "../../../../src/mqtt/hashes.ts";
import { turns } from "../../../harness/until.ts";
import { recorder, settingsOf } from "./parts.ts";

const KEY = "session x";

function newOwners() {
  const { clock, note, taken } = recorder();
  const peerOf = (name: string) => {
    const peer = {
      name,
      mayHavePort: true,
      isDown: false,
      absentSinceMs: undefined as number | undefined,
      clients: {
        mayHave: (clientId: string) => clientId === "x",
        note: (clientId: string) => note(name, "may have", clientId),
      },
      /** Its successive answers to "find". */
      found: [] as (Ownership | undefined)[],
      /** Its answers to the other questions. */
      answers: { compare: [], moved: [] } as Record<string, unknown>,
      find: async () => peer.found.length === 0 ? "none" : peer.found.shift(),
      async ask(ask: string, { held }: { held?: RankedKey[] }) {
        note(name, ask, ...held ? [held.length] : []);
        return peer.answers[ask] instanceof Error ? Promise.reject(peer.answers[ask]) : peer.answers[ask];
      },
      askIfPresent: async (ask: string, question: object) =>
        peer.isDown ? undefined : await peer.ask(ask, question),
    };
    return peer;
  };
  const [c, a] = ["c", "a"].map(peerOf);
  // deno-lint-ignore no-explicit-any
  const table = new Map<string, any>();
  const sessions = {
    table,
    end: (
      { clientId, will }: { clientId: string; will: unknown },
    ) => (table.delete(clientId), note("end", clientId, ...will ? ["with its will"] : [])),
    setAbsentOwners: (session: object, absentOwners: string[]) => Object.assign(session, { absentOwners }),
    awaitReturn: ({ isGone }: { isGone?: boolean }) => !isGone,
  };
  const shares = new Map<string, { text: string; moving: Set<object>; isMoving?: boolean }>();
  const restoration = { restore(_clientId: string) {} };
  const context = { clock, settings: settingsOf(), sessions, shares, restoration };
  const provisionalSessions = new ProvisionalSessions(context as never);
  const owners = new SessionOwners({
    ...context,
    provisionalSessions,
    peers: {
      all: [c, a],
      unmet: [],
      catchUp: async () => {},
      named: (name: string) => [a, c].find((one) => one.name === name),
    },
    shareMoves: {
      has: ({ isMoving = false }) => isMoving,
      rankOf: () => 0,
      begin: ({ text = "" }, to: string) => note("move", text, to),
    },
  } as never);
  const add = (given: object = {}, clientId = "x") =>
    table.set(clientId, { clientId, isKept: true, expiresAtMs: Infinity, subscriptions: new Map(), ...given })
      .get(clientId);
  const client = (connectedMs: number) => ({ connectedMs, close: ({ reason = "" }) => note(reason) });
  const find = async (key: OwnedKey = KEY) => {
    const results: SearchResult[] = [];
    await owners.find(key, (found) => results.push(found));
    const [{ owner, absent = [], awaited }] = results;
    return [owner?.name, absent.join(), awaited?.name];
  };
  return { owners, provisionalSessions, restoration, a, c, table, shares, clock, add, client, find, taken };
}

test("a master that has it goes before one that seeks it, and the lower name before the higher", async () => {
  const { a, c, find } = newOwners();
  const ownerWith = async (
    ofA: Ownership,
    ofC: Ownership,
  ) => ([a.found, c.found] = [[ofA], [ofC]], (await find())[0]);
  assert.deepEqual([
    await ownerWith("seeks", "has"),
    await ownerWith("has", "has"),
    await ownerWith("seeks", "seeks"),
    await ownerWith("none", "none"),
  ], ["c", "a", "a", undefined]);
  a.mayHavePort = false;
  assert.equal(await ownerWith("has", "none"), undefined);
});

test("a search gives way to a master with a lower name, and then asks again", async () => {
  const { owners, a, find } = newOwners();
  const { find: answer } = a;
  const told: Ownership[] = [];
  a.find = async () => {
    if (told.length === 0) {
      told.push(
        owners.ownershipOf(KEY, "c"),
        owners.ownershipOf(KEY, "a"),
        owners.ownershipOf("session y", "c"),
      );
    }
    return await answer();
  };
  a.found = ["none", "none", "has"];
  assert.deepEqual([(await find())[0], told, a.found], [undefined, ["seeks", "none", "none"], ["has"]]);
  assert.equal(owners.ownershipOf(KEY, "c"), "none", "the search has ended");
});

test("a session that is here is compared and not sought, and one that begins during a search stays", async () => {
  const { owners, a, add, find, taken } = newOwners();
  const searching = find();
  assert.deepEqual([...decodeHashes(await owners.clientHashes())], [hashOf("x")]);
  await searching;
  a.found = ["has", "has"];
  const overtaken = find();
  add();
  assert.deepEqual([await overtaken, taken(), owners.ownershipOf(KEY, "a")], [
    [undefined, "", undefined],
    [],
    "has",
  ]);
  assert.deepEqual([(await find())[0], taken(), a.found], [undefined, ["c compare 1", "a compare 1"], [
    "has",
  ]]);
  a.answers.compare = [KEY];
  assert.deepEqual([(await find())[0], taken().at(-1)], ["a", "end x"]);
});

test("a silent master is waited for while it may have the session, and for a limited time", async () => {
  const { a, c, clock, find } = newOwners();
  const findInVain = (key?: OwnedKey) => ([a.found, c.found] = [[undefined], [undefined]], find(key));
  a.absentSinceMs = clock.monotonicMs();
  clock.advance(1);
  c.absentSinceMs = clock.monotonicMs();
  assert.deepEqual([await findInVain("session y"), await findInVain("share y")], [
    [undefined, "a,c", undefined],
    [undefined, "a,c", "a"],
  ]);
  clock.advance(119_999);
  assert.deepEqual(await findInVain(), [undefined, "a,c", "c"]);
  clock.advance(1);
  assert.deepEqual(await findInVain(), [undefined, "a,c", undefined]);
});

test("the later connection wins, else a connected session, else the one that was online last, else the lower name", async () => {
  const { owners, table, add, client } = newOwners();
  const staysHere = async (own: object, rank: number, connectedMs: number | null, master = "a") => {
    add(own);
    const lost = await owners.compare([[KEY, rank, null, connectedMs]], master);
    assert.equal(lost.length, table.size);
    return table.has("x");
  };
  const connected = { client: client(5), connectedMs: 5 };
  const offline = { offlineSinceMs: 50 };
  const pairs: Parameters<typeof staysHere>[][] = [
    [[connected, 0, 4], [connected, 0, 6]],
    [[connected, 2 ** 50 + 4, null], [connected, 2 ** 50 + 6, null]],
    [[offline, 49, 9], [offline, 51, 9]],
    [[offline, 50, null, "c"], [offline, 50, null, "a"]],
    [[{ ...offline, wasInterrupted: false }, 1, null], [{ ...offline, wasInterrupted: true }, 1, null]],
  ];
  for (const [wins, loses] of pairs) {
    assert.deepEqual([await staysHere(...wins), await staysHere(...loses)], [true, false]);
  }
});

test("no user ends another's session, and one that has moved leaves no will", async () => {
  const { owners, add, client, taken } = newOwners();
  add({ username: "alice", will: {}, client: client(1), connectedMs: 1 });
  assert.deepEqual([
    await owners.compare([[KEY, 0, "bob", 9], [KEY, 0, null, 9], ["session y", 0, null, 9]], "a"),
    taken(),
  ], [[], []]);
  await owners.compare([[KEY, 0, "alice", 9]], "unlisted");
  assert.deepEqual(taken(), ["session_taken_over", "end x"]);
});

test("an expired session is here only until its will is published, and a share only until it moves", () => {
  const { owners, shares, clock, add } = newOwners();
  const isHere = (given: object) => (add(given), owners.isHere(KEY));
  const nowMs = clock.nowMs();
  assert.deepEqual(
    [{ expiresAtMs: nowMs + 1 }, { expiresAtMs: nowMs }, { expiresAtMs: nowMs, will: {} }].map(isHere),
    [true, false, true],
  );
  shares.set("s", { text: "s", moving: new Set() }).set("t", {
    text: "t",
    moving: new Set(),
    isMoving: true,
  });
  assert.deepEqual(["s", "t", "x"].map((text) => owners.isHere(`share ${text}`)), [true, false, false]);
});

test("a master that returns is asked about all but stand-ins, a thousand at a time", async () => {
  const { owners, a, c, shares, add, taken } = newOwners();
  shares.set("s", { text: "s", moving: new Set() });
  for (let count = 0; count < 1001; count++) add({}, `device ${count}`);
  add({}, "$member/x");
  a.answers.compare = ["share s", "session device 7"];
  await owners.onReached(a as never);
  assert.deepEqual(taken(), ["a compare 1000", "move s a", "end device 7", "a compare 2", "move s a"]);
  a.isDown = true;
  assert.deepEqual(await owners.compareWithAll(["share s"]), [a]);
  c.mayHavePort = false;
  for (const clientId of ["device 8", "$member/x", "$member/y"]) owners.dismiss(clientId);
  owners.onNamedBy("c", ["share s", "session with spaces"]);
  owners.compareShare("s");
  assert.deepEqual(taken(), ["c compare 1", "end $member/x", "c may have with spaces"]);
});

const subscribed = (...subscriptions: [text: string, options: object][]) => ({
  subscriptions: new Map(subscriptions.map(([text, options]) => [text, { text, options }])),
});

test("a provisional session ends, with its will, only if the older one has all that it has", async () => {
  const older = newOwners();
  const olderOf = (
    given: object,
  ) => (older.add(given),
    older.provisionalSessions.onMoved({ clientId: "x", username: undefined, connectedMs: 5 }, "b"));
  const settled = async (own: object, answer: unknown) => {
    const { provisionalSessions, owners, a, c, add, client, taken } = newOwners();
    const session = add({ will: {}, client: client(5), ...own });
    provisionalSessions.begin("x", ["a", "c"]);
    a.answers.moved = answer instanceof Error ? answer : [answer];
    c.isDown = true;
    const silent = await owners.compareWithAll([KEY]);
    return [
      taken().filter((event) => !event.startsWith("a ")).join(),
      session.absentOwners.join(),
      silent.length,
    ];
  };
  const [qos1, qos2] = [subscribed(["t", { qos: 1 }]), subscribed(["t", { qos: 2 }])];
  const stays = ["", "c", 1];
  assert.deepEqual(await settled(qos1, olderOf(subscribed(["u", {}], ["t", { qos: 1 }]))), [
    "session_taken_over,end x with its will",
    "a,c",
    1,
  ]);
  assert.deepEqual(await settled(subscribed(["t", { qos: 1 }], ["u", {}]), olderOf(qos1)), stays);
  assert.deepEqual(
    await settled({ memberships: qos1.subscriptions }, olderOf(subscribed(["t", { qos: 0 }]))),
    stays,
  );
  assert.deepEqual(
    await settled(
      subscribed(["t", { qos: 2 }], ["u", {}]),
      olderOf(subscribed(["t", { qos: 2 }], ["u", {}])),
    ),
    stays,
  );
  assert.deepEqual(await settled({ ...qos1, received: new Set([1]) }, olderOf(qos1)), stays);
  assert.deepEqual([await settled({}, null), await settled(qos2, new Error("unknown question"))], [
    stays,
    stays,
  ]);
  assert.deepEqual(await settled({}, new Error("no answer")), ["", "a,c", 2]);

  assert.notEqual(olderOf({ connectedMs: 5, absentOwners: ["c"] }), null);
  for (
    const given of [{ isKept: false }, { username: "bob" }, { connectedMs: 6 }, {
      connectedMs: 5,
      absentOwners: ["b"],
    }, {
      isGone: true,
    }]
  ) {
    assert.equal(olderOf(given), null);
  }
});

test("only a kept session that began while a master was absent is provisional", () => {
  const { provisionalSessions, a, add } = newOwners();
  const [clean, kept] = [add({ isKept: false }), add({}, "y")];
  provisionalSessions.begin("x", ["a"]);
  provisionalSessions.begin("y", []);
  assert.deepEqual([clean.absentOwners, kept.absentOwners, provisionalSessions.settle(a as never, [kept])], [
    undefined,
    undefined,
    undefined,
  ]);
});

test("another master's clients are its list and those noted since it was asked for", async () => {
  const lists: PromiseWithResolvers<string>[] = [];
  const clients = new KnownClients(
    () => (lists.unshift(Promise.withResolvers()), lists[0].promise),
    undefined,
  );
  const known = (of = clients) =>
    ["listed", "before", "during", "auto-1"].filter((clientId) => of.mayHave(clientId)).join();
  const refreshWith = async (list: string[], meanwhile = () => {}) => {
    const refreshing = [clients.refresh(), clients.refresh()];
    meanwhile();
    lists[0].resolve(encodeHashes(list.map((clientId) => hashOf(clientId))));
    await Promise.all(refreshing);
  };
  assert.deepEqual([known(), clients.toSaved()], ["listed,before,during,auto-1", undefined]);
  await refreshWith(["listed"], () => clients.note("during"));
  assert.deepEqual([known(), lists.length], ["listed,during,auto-1", 1]);
  clients.note("before");
  assert.equal(known(new KnownClients(assert.fail, clients.toSaved())), "listed,before,during,auto-1");
  await refreshWith([]);
  assert.equal(known(), "auto-1");

  const failing = clients.refresh();
  lists[0].reject(new Error("no answer"));
  await failing;
  for (let count = 0; count < 10_000; count++) clients.note(`device ${count}`);
  assert.deepEqual([known(), lists.length], ["auto-1", 3]);
  clients.note("one too many");
  lists[0].reject(new Error("no answer"));
  await turns(1);
  for (let count = 0; count <= 10_000; count++) clients.note(`device ${count}`);
  assert.deepEqual([clients.toSaved(), lists.length], [undefined, 4], "any id may have a session there");
});

test("a provisional session is settled before any comparison, whichever master asks", async () => {
  const { owners, provisionalSessions, a, add, shares, taken } = newOwners();
  shares.set("y", { text: "y", moving: new Set() });
  const comparisons = [
    () => owners.onReached(a as never),
    () => owners.compare([["share y", -1, null], [KEY, 0, null], ["session z", 0, null]], "a"),
  ];
  for (const compare of comparisons) {
    const [session] = ["x", "y"].map((clientId) => add({}, clientId));
    provisionalSessions.begin("x", ["a"]);
    await compare();
    assert.deepEqual([taken()[0], session.absentOwners], ["a moved", []]);
  }
  const namesake = add({ absentOwners: ["a"] }, "y");
  await owners.compareWithAll(["share y"]);
  assert.deepEqual(namesake.absentOwners, ["a"]);
});

test("an answer does not end a session that has been replaced or settled meanwhile", async () => {
  const { provisionalSessions, a, add, table, taken } = newOwners();
  a.answers.moved = [encodeHashes([hashOf("any")])];
  for (const meanwhile of [() => add(), () => table.get("x").absentOwners = ["c"]]) {
    const settling = provisionalSessions.settle(a as never, [add({ absentOwners: ["a"] })]);
    meanwhile();
    await settling;
    assert.deepEqual(taken(), ["a moved"]);
  }
});

test("of two sessions that began apart, the older one becomes ordinary, so that not both end", () => {
  const { provisionalSessions, add } = newOwners();
  const session = add({ connectedMs: 4, absentOwners: ["a", "c"] });
  const moved = { clientId: "x", username: undefined, connectedMs: 5 };
  assert.deepEqual([provisionalSessions.onMoved(moved, "a"), session.absentOwners], ["", ["c"]]);
  assert.equal(provisionalSessions.onMoved({ ...moved, clientId: "unknown" }, "a"), null);
});

test("a session that has ended with its connection is not ended again", async () => {
  const { owners, provisionalSessions, a, add, table, taken } = newOwners();
  const client = { connectedMs: 1, close: () => table.delete("x") };
  add({ client, connectedMs: 1 });
  await owners.compare([[KEY, 0, null, 9]], "unlisted");
  a.answers.moved = [encodeHashes([hashOf("any")])];
  await provisionalSessions.settle(a as never, [add({ client, absentOwners: ["a"] })]);
  assert.deepEqual([taken(), table.size], [["a moved"], 0]);
});

test("a session that is still on the disk counts as here", () => {
  const { owners, provisionalSessions, restoration, add } = newOwners();
  restoration.restore = (clientId: string) => void add({}, clientId);
  assert.ok(owners.isHere(KEY));
  assert.equal(provisionalSessions.onMoved({ clientId: "y", username: undefined, connectedMs: 5 }, "a"), "");
});

test("a key is sought until the last of its searches has ended, and the list of clients has every session", async () => {
  const { owners, a, add, find } = newOwners();
  const answer = Promise.withResolvers<Ownership>();
  const answers = [Promise.resolve("none" as const), answer.promise];
  a.find = () => answers.shift()!;
  const [first, second] = [find(), find()];
  await first;
  assert.equal(owners.ownershipOf(KEY, "c"), "seeks");
  answer.resolve("none");
  await second;
  add({}, "y");
  assert.deepEqual([...decodeHashes(await owners.clientHashes())], [hashOf("y")]);
});

test("a share that is here is found without a comparison, and a search that was given way to ends", async () => {
  const { owners, a, shares, find, taken } = newOwners();
  shares.set("s", { text: "s", moving: new Set() });
  assert.deepEqual([await find("share s"), taken()], [[undefined, "", undefined], []]);
  const answers: Ownership[] = ["seeks", "none"];
  a.find = async () => (answers.length === 2 && owners.ownershipOf(KEY, "a"), answers.shift());
  assert.equal((await find())[0], "a");
});
