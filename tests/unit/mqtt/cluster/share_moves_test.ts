// SPDX-License-Identifier: Apache-2.0
/** The steps by which a share merges into that of another master, and a member's way to a share elsewhere. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import * as mqtt from "mqtt-packet";
import { RemoteMembership, standInIdOf } from "../../../../src/mqtt/cluster/membership.ts";
import { ShareRefusal } from "../../../../src/mqtt/cluster/remote_share_client.ts";
import { ShareMoves } from "../../../../src/mqtt/cluster/share_moves.ts";
import { MqttError } from "../../../../src/mqtt/wire/reasons.ts";
import { turns } from "../../../harness/until.ts";
import { recorder, settingsOf } from "./parts.ts";

const TEXT = "$share/g/t";

function newMoves(...members: [clientId: string, secondsLeft?: number][]) {
  const { clock, note, taken } = recorder();
  const enrolled: { clientId: string; expirySeconds: number }[] = [];
  const peer = {
    isDown: false,
    catchUp: () => note("catch up"),
    ask: async (
      question: string,
      { members = [] as typeof enrolled, name = "" },
    ) => (enrolled.push(...members), note(question, name || members.length)),
  };
  const share = {
    text: TEXT,
    isConnected: false,
    moving: new Set(),
    inherited: new Set(),
    /** `position` is the offset of its first unfinished message. */
    feed: { unread: { count: 1 }, position: 102 },
    members: new Set(
      members.map(([clientId, secondsLeft]) => ({
        clientId,
        text: TEXT,
        keptAs: secondsLeft,
        options: { qos: 1 },
      })),
    ),
  };
  const table = new Map(
    members.map((
      [clientId, secondsLeft = 0],
    ) => [clientId, { clientId, expirySeconds: 500, expiresAtMs: clock.nowMs() + secondsLeft * 1000 }]),
  );
  const sessions = {
    table,
    moveAway: ({ clientId = "" }) => note("move", clientId),
    open({ clientId = "", sessionExpirySeconds = 0, isCleanStart = false }) {
      if (clientId.endsWith("quota_exceeded") || clientId.endsWith("server_unavailable")) {
        throw new MqttError(clientId.split("/")[1] as never, "no");
      }
      return { session: `${clientId} ${sessionExpirySeconds} ${isCleanStart}` };
    },
    subscribe: (session: string, _: string, { qos = 0 }) => note("subscribe", session, qos),
    detach: () => note("detach"),
  };
  const context = {
    clock,
    sessions,
    settings: settingsOf(),
    store: { maxPhysicalOffset: 100, refusal: undefined as object | undefined },
    router: { offset: 100 },
    shares: new Map([[TEXT, share]]),
    peers: { all: [peer], named: (name: string) => name === "a" ? peer : undefined },
    owners: { dismiss: (clientId: string) => note("dismiss", clientId), compareShare: () => note("compare") },
    restoration: { restore() {} },
    confirmations: {
      add: ({ confirm = () => {}, isWanted = false }) => (note("durable", isWanted), confirm()),
    },
    counts: { refuse: (what: string) => note(what) },
  };
  const moves = new ShareMoves(context as never);
  moves.begin(share as never, "a");
  const second = async () => (moves.onSecond(), moves.onSecond(), await turns(1), taken().join());
  return { moves, share, peer, context, enrolled, second, taken, isMoving: () => moves.has(share as never) };
}

test("kept members get stand-ins first, and the share ends once it has delivered all before that", async () => {
  const { context, enrolled, second, isMoving } = newMoves(
    ["kept", 99.5],
    ["long", 900],
    ["$member/far", 1],
    ["clean"],
  );
  context.store.maxPhysicalOffset = 101;
  assert.equal(await second(), "catch up");
  context.router.offset = 101;
  context.store.maxPhysicalOffset = 102;
  assert.equal(await second(), "enrol 3,catch up");
  assert.deepEqual(enrolled.map(({ clientId, expirySeconds }) => [clientId, expirySeconds]), [
    [standInIdOf("b", "kept", TEXT), 100],
    [standInIdOf("b", "long", TEXT), 500],
    ["$member/far", 60],
  ]);
  assert.deepEqual([await second(), isMoving()], ["", true]);
  context.router.offset = 102;
  assert.deepEqual([await second(), isMoving()], [
    "move kept,move long,dismiss $member/far,move clean",
    false,
  ]);
});

test("a move waits while the other master is down or this store takes nothing, and ends with either side", async () => {
  const { moves, share, peer, context, second, isMoving } = newMoves(
    ...Array.from({ length: 1001 }, (_, at): [string, number] => [`${at}`, 1]),
  );
  peer.isDown = true;
  assert.deepEqual([await second(), await second()], ["catch up", "catch up"]);
  [peer.isDown, context.store.refusal] = [false, {}];
  assert.equal(await second(), "catch up");
  context.store.refusal = undefined;
  assert.equal(await second(), "catch up,enrol 1000,enrol 1,catch up");
  moves.begin(share as never, "unlisted");
  assert.deepEqual([await second(), isMoving()], ["", false]);
  moves.begin(share as never, "a");
  share.members.clear();
  assert.deepEqual([await second(), isMoving()], ["", false]);
});

test("a backlog that no member takes for three seconds reverses the move, until one connects", async () => {
  const { moves, share, second, isMoving } = newMoves(["kept", 1]);
  const rank = () => moves.rankOf(share as never);
  share.feed.position = 99;
  for (const isConnected of [false, false, true, false, false]) {
    share.isConnected = isConnected;
    await second();
  }
  assert.deepEqual([isMoving(), rank()], [true, 0]);
  assert.deepEqual([await second(), isMoving(), await second(), rank()], ["compare", false, "", 1]);
  share.isConnected = true;
  assert.equal(rank(), 0);
  await second();
  share.isConnected = false;
  assert.equal(rank(), 0);
});

test("a master takes only new stand-ins, skips those over a limit, and answers once they are durable", async () => {
  const { moves, isMoving, taken } = newMoves(["$member/known"]);
  const enrol = (text: string, ...clientIds: string[]) =>
    moves.enrol(
      clientIds.map((clientId) => ({ clientId, username: undefined, expirySeconds: 70, text, qos: 1 })),
    );
  await enrol(TEXT, "a device", "$member/known", "$member/quota_exceeded", "$member/new");
  assert.deepEqual([taken(), isMoving()], [
    [
      "compare",
      `${TEXT} collects nothing for $member/quota_exceeded`,
      "subscribe $member/new 70 true 1",
      "detach",
      "durable true",
    ],
    false,
  ]);
  await enrol("$share/g/other", "$member/new");
  assert.deepEqual(taken().slice(2), ["compare", "durable true"]);
  await assert.rejects(enrol(TEXT, "$member/server_unavailable"), { reason: "server_unavailable" });
});

test("a stand-in's id is short, names its client, and differs by master, client and share", () => {
  const long = "é".repeat(300);
  const ids = [["a", long, "s"], ["b", long, "s"], ["a", `${long}x`, "s"], ["a", long, "t"]].map((
    [master, clientId, text],
  ) => standInIdOf(master, clientId, text));
  assert.equal(new Set(ids).size, 4);
  assert.match(ids[0], /^\$member\/é{200}\/[\da-f]{16}$/);
});

/** @param found what each search finds @param failure of each connection to the share's master */
function newMembership(found: object, failure = new Error("no answer")) {
  const { clock, note, taken } = recorder();
  const peerOf = (name: string, hasPort: boolean) => ({
    hasPort,
    ask: async (ask: string) => note(name, ask),
  });
  const membership: RemoteMembership = new RemoteMembership(
    {
      clock,
      settings: settingsOf(),
      owners: {
        find: async (_: string, use: (found: object) => void) => use(found),
        dismiss: () => note("dismiss"),
      },
      peers: { all: [peerOf("a", true), peerOf("c", false)] },
      tickets: {
        connectTo: async (
          _: object,
          { member = { clientId: "" } },
        ) => (note("connect", member.clientId), Promise.reject(failure)),
      },
      counts: { refuse: (_: string, { reason = "" }) => note("log", reason) },
    } as never,
    { clientId: "x", username: undefined, expirySeconds: 0 },
    TEXT,
    {} as never,
    () => (note("here"), membership.detach()),
  );
  let outcome = "pending";
  const attach = (isNew: boolean) => {
    membership.attach({} as never, {} as never, isNew);
    void membership.refusal?.then((refusal) => outcome = refusal?.reason ?? "admitted");
  };
  const after = async (ms: number) => (clock.advance(ms), await turns(1), [taken().join(), outcome]);
  return { membership, attach, after };
}

test("a new member is refused at once by the share's master, and after three attempts without it", async () => {
  const unreachable = newMembership({ owner: {} });
  unreachable.attach(true);
  assert.deepEqual([
    await unreachable.after(0),
    await unreachable.after(499),
    await unreachable.after(1),
    await unreachable.after(500),
  ], [
    ["connect x,log server_unavailable", "pending"],
    ["", "pending"],
    ["connect x", "pending"],
    ["connect x", "unspecified"],
  ]);
  unreachable.membership.leave();
  assert.deepEqual([(await unreachable.after(5000))[0], unreachable.membership.refusal], [
    "dismiss,a dismiss",
    undefined,
  ]);

  const refusing = newMembership({ owner: {} }, new ShareRefusal("not_authorized", "no"));
  refusing.attach(true);
  assert.deepEqual(await refusing.after(0), ["connect x,log not_authorized", "not_authorized"]);
});

test("an earlier member waits for an absent master, and a new one begins the share here", async () => {
  const [earlier, fresh] = [false, true].map((isNew) => {
    const member = newMembership({ awaited: {} });
    member.attach(isNew);
    return member;
  });
  assert.deepEqual(await earlier.after(0), ["", "admitted"]);
  assert.equal((await fresh.after(0))[0], "here,dismiss");
});

test("a move waits for a third master whose messages it may lack, and hands a long absent one's position over", async () => {
  const { context, second } = newMoves(["clean"]);
  const third = { name: "c", isDown: true, copier: { row: {} }, isLongAbsent: false, catchUp() {} };
  const harmless = [{ ...third, isDown: false }, { ...third, copier: {} }];
  (context.peers.all as object[]).push(third, ...harmless);
  assert.equal(await second(), "catch up");
  third.isLongAbsent = true;
  assert.equal(await second(), "catch up,rewind c,move clean");
});

test("members are not handed to a master that has failed since, and a cancelled move ends no share", async () => {
  const { moves, share, peer, context, second } = newMoves(["kept", 1]);
  context.router.offset = 99;
  await second();
  [context.router.offset, peer.isDown] = [100, true];
  assert.equal(await second(), "");

  const other = newMoves(["clean"]);
  other.moves.onSecond();
  other.moves.begin(other.share as never, "c");
  await turns(1);
  assert.deepEqual([other.taken(), other.isMoving(), moves.has(share as never)], [["catch up"], true, true]);
});

test("a stalled share loses its rank with its last member", async () => {
  const { moves, share, second } = newMoves(["kept", 1]);
  share.feed.position = 99;
  for (const _ of [1, 2, 3]) await second();
  share.members.clear();
  await second();
  assert.equal(moves.rankOf(share as never), 0);
});

test("a stand-in for a share that is here and stays needs no comparison, and a fault is not skipped", async () => {
  const { moves, context, taken } = newMoves();
  const enrol = () =>
    moves.enrol([{ clientId: "$member/x", username: undefined, expirySeconds: 70, text: TEXT, qos: 1 }]);
  await enrol();
  taken();
  await enrol();
  assert.ok(!taken().includes("compare"));
  context.restoration.restore = () => assert.fail("a bad sector");
  await assert.rejects(enrol(), /a bad sector/);
});

/** A member whose connections to the share's master the test opens and answers. */
function joiningMember(expirySeconds: number) {
  const { clock, note, taken } = recorder();
  const connections: PromiseWithResolvers<object>[] = [];
  const context = {
    clock,
    settings: settingsOf(),
    owners: { find: async (_: string, use: (found: object) => void) => use({ owner: {} }) },
    tickets: { connectTo: () => (connections.push(Promise.withResolvers()), connections.at(-1)!.promise) },
    counts: { refuse: (_: string, { reason = "" }) => note("log", reason) },
  };
  const member = { clientId: "x", username: undefined, expirySeconds };
  const membership = new RemoteMembership(context as never, member, TEXT, { qos: 1 } as never, assert.fail);
  const parser = mqtt.parser({ protocolVersion: 5 }).on("packet", (packet) => {
    if (packet.cmd === "connect" || packet.cmd === "disconnect") {
      note(packet.cmd, packet.properties!.sessionExpiryInterval);
    }
  });
  const connect = async () => {
    const socket = Object.assign(new EventEmitter(), {
      writable: true,
      write: (bytes: Uint8Array) => (parser.parse(Buffer.from(bytes)), true),
      destroy: () => note("destroy"),
      resume() {},
      end() {},
    });
    await turns(1);
    connections.shift()!.resolve(socket);
    await turns(3);
    return socket;
  };
  const attach = () =>
    membership.attach({ receiveMaximum: 1, addSource() {}, removeSource() {} } as never, {} as never, true);
  return { membership, connections, clock, attach, connect, taken };
}

const SUBACK = mqtt.generate({ cmd: "suback", messageId: 1, granted: [1] }, { protocolVersion: 5 });

test("a stand-in lasts as long as its member and at least a minute, and one connection has one", async () => {
  for (const [expirySeconds, expected] of [[0, 60], [90, 90]]) {
    const { membership, attach, connect, taken } = joiningMember(expirySeconds);
    attach();
    (await connect()).emit("data", SUBACK);
    assert.equal(await membership.refusal, undefined);
    attach();
    await turns(3);
    membership.detach();
    await connect();
    assert.deepEqual(taken(), [`connect ${expected}`, `disconnect ${expected}`, "destroy"]);
  }
});

test("a member that has joined is never refused for an absence, and each absence is logged", async () => {
  const { membership, connections, clock, attach, connect, taken } = joiningMember(0);
  const retry = async () => (await turns(1), clock.advance(500), await turns(1));
  attach();
  for (const _ of [1, 2]) {
    const socket = await connect();
    socket.emit("data", SUBACK);
    socket.emit("close");
    for (let attempt = 0; attempt < 3; attempt++) {
      await retry();
      connections.shift()!.reject(new Error("no answer"));
    }
    await retry();
    const events = taken().filter((event) => event !== "destroy");
    assert.deepEqual([await membership.refusal, events], [undefined, [
      "connect 60",
      "log server_unavailable",
    ]]);
  }
});
