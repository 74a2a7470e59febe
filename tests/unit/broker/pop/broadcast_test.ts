// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startMember } from "../../../../src/broker/pop/broadcast/member_start.ts";
import { MAX_MEMBERS_PER_GROUP } from "../../../../src/broker/pop/broadcast/members.ts";
import { attemptsAfter, dueMsOf } from "../../../../src/broker/pop/cursors/lease.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { clientIdOfName, groupOfName, memberNameOf } from "../../../../src/protocol/broadcast.ts";
import { MAX_CLIENT_ID_LENGTH } from "../../../../src/protocol/headers/pop.ts";
import { POP_FROM } from "../../../../src/protocol/pop_start.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

const SECOND = 1000;

function deliver({ parts }: PopParts, delivery: string, more = {}): void {
  const attributes = new Map([["+delivery", delivery], ["+member.timeout", "10s"]]);
  parts.groups.update({ ...groupConfig("G"), attributes, ...more });
}

async function broker(delivery = "broadcast", more = {}): Promise<PopParts> {
  const parts = await PopParts.open();
  parts.parts.createTopic("T", 1);
  parts.clients = [{ clientId: "a@1" }, { clientId: "b" }];
  deliver(parts, delivery, more);
  return parts;
}

const as = (receiver: string, header = {}) => ({ header: { initMode: "1", receiver, ...header } });
const membersOf = ({ pop }: PopParts) => pop.members.of("G").map(({ clientId }) => clientId);

async function consume(parts: PopParts, receiver: string, header = {}): Promise<string[]> {
  const messages = await parts.popNow(as(receiver, header));
  for (const message of messages) await parts.ack(message, "G", { receiver });
  return bodiesOf(messages);
}

test("a member's name keeps any client id, and is no key's separator", () => {
  for (const id of ["host@1@0", "~", "%40", "%7e~@%", "值 /"]) {
    const name = memberNameOf("a~b", id);
    assert.deepEqual([groupOfName(name), clientIdOfName(name), name.includes("@")], ["a~b", id, false]);
  }
  assert.equal(groupOfName("%MEMBER%g"), "%MEMBER%g");
});

test("each member gets each message, and only its own failures again, also after a kill", async () => {
  const before = await broker();
  const held = ["a@1", "b"].map((id) => before.popLater(as(id, { invisibleTime: "5000" })));
  await before.send("T", ["x"]);
  await before.pass(100);
  const [[ofA], [ofB]] = held.map(({ response }) => messagesOf(response));
  assert.equal(ofA.receipt, ofB.receipt, "only the client id tells them apart");
  await before.ack(ofA, "G", { receiver: "a@1" });
  await before.send("T", ["y"]);

  const clock = new ManualClock(before.parts.clock.nowMs() + 60 * SECOND);
  const parts = await PopParts.open({ files: before.parts.files.kill(), clock });
  await parts.pass(100);
  assert.deepEqual(await consume(parts, "a@1"), ["y"]);
  const again = await parts.popNow(as("b"));
  assert.deepEqual(again.map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [["x", 1], ["y", 0]]);
  assert.deepEqual(parts.parts.store.topics().filter((topic) => topic.includes("RETRY")), []);
  await parts.close();
});

test("a member that only the unread journal knows does not start anew", () => {
  const name = memberNameOf("G", "b");
  let isRead = false;
  const options = {
    topics: new Map(),
    offsets: { queuesOf: () => isRead ? new Map([[0, 1]]) : undefined },
    cursors: {
      get isWritable() {
        return isRead = true;
      },
    },
    members: { join: () => ({ group: "G", name }), of: () => assert.fail("it starts anew") },
  };
  const request = { consumerGroup: "G", receiver: "b" };
  assert.equal(startMember(options as never, topicConfig("T"), request as never, 0), name);
});

test("a member starts when its client joined, whatever that client's clock says", async () => {
  const parts = await broker();
  const { clock } = parts.parts;
  await parts.send("T", ["too early"]);
  await parts.pass(2 * SECOND);
  const joinedMs = clock.nowMs();
  await parts.send("T", ["before the first pop"]);
  await parts.pass(3 * SECOND);
  for (const [id, skewMs] of [["a@1", 0], ["b", 3_600_000]] as const) {
    const times = { joinedTime: String(joinedMs + skewMs), bornTime: String(clock.nowMs() + skewMs) };
    assert.deepEqual(await consume(parts, id, times), ["before the first pop"]);
  }
  assert.deepEqual(await consume(parts, "new"), []);
  assert.deepEqual(await consume(parts, "first", { initMode: "0" }), ["too early", "before the first pop"]);
  await parts.close();
});

test("a member is kept while it is connected, and nothing is left after its timeout", async () => {
  const parts = await broker();
  const { offsets } = parts.parts;
  for (const id of ["a@1", "b"]) await consume(parts, id);
  await parts.send("T", ["x", "y"]);
  await consume(parts, "a@1");
  await parts.popNow(as("b"));
  await parts.pass(15 * SECOND);
  assert.deepEqual([membersOf(parts), offsets.query("G", "T", 0)], [["a@1", "b"], 0]);
  assert.equal(parts.pop.members.progressOf("T", "G", 0).pendingCount, 2);

  parts.clients = [{ clientId: "a@1" }];
  assert.equal(parts.pop.members.progressOf("T", "G", 0).pendingCount, 0, "one that has left is no lag");
  await parts.pass(13 * SECOND);
  assert.deepEqual([membersOf(parts), offsets.query("G", "T", 0)], [["a@1"], 2]);

  parts.clients = [];
  for (let beat = 0; beat < 4; beat++) {
    parts.pop.members.onProxied("G", ["a@1"]);
    await parts.pass(5 * SECOND);
  }
  assert.deepEqual(membersOf(parts), ["a@1"]);
  await parts.pass(13 * SECOND);
  assert.deepEqual([offsets.groups(), [...parts.pop.cursors.rows()]], [[], []]);
  await parts.close();
});

test("a group that begins or ends to broadcast skips nothing", async () => {
  const parts = await broker("shared");
  await parts.popNow(as("a@1"));
  await parts.send("T", ["failed"]);
  await parts.popNow(as("a@1", { invisibleTime: "100" }));
  await parts.send("T", ["waiting"]);
  await parts.pass(3 * SECOND);

  deliver(parts, "broadcast");
  assert.deepEqual((await consume(parts, "a@1")).sort(), ["failed", "waiting"]);
  assert.deepEqual(await consume(parts, "b"), []);
  await parts.send("T", ["not with b"]);
  assert.deepEqual(await consume(parts, "a@1"), ["not with b"]);
  await parts.pop.cursors.flush();
  await parts.pass(3 * SECOND);

  deliver(parts, "shared");
  assert.deepEqual(await consume(parts, "b"), ["not with b"]);
  assert.deepEqual(await consume(parts, "a@1"), []);
  await parts.pass(13 * SECOND);
  assert.deepEqual([parts.parts.offsets.groups(), parts.pop.cursors.pendingCount], [["G"], 0]);
  await parts.close();
});

test("a group that broadcasts again before its members time out repeats and skips nothing", async () => {
  for (const member of ["a@1", "restarted"]) {
    const parts = await broker();
    await consume(parts, "a@1");
    deliver(parts, "shared");
    await parts.send("T", ["shared"]);
    assert.deepEqual(await consume(parts, "a@1"), ["shared"]);
    await parts.send("T", ["backlog"]);
    await parts.pass(3 * SECOND);
    deliver(parts, "broadcast");
    assert.deepEqual(await consume(parts, member), ["backlog"]);
    await parts.close();
  }
});

test("each member gets what is left in the retry topic, and a later one does not get it again", async () => {
  const parts = await broker("shared");
  await parts.popNow(as("a@1"));
  await parts.send("T", ["failed"]);
  await parts.popNow(as("a@1", { invisibleTime: "100" }));
  await parts.pass(3 * SECOND);
  deliver(parts, "broadcast");
  await parts.popNow(as("a@1", { invisibleTime: "100" }));
  assert.deepEqual(await consume(parts, "b"), ["failed"]);
  await parts.pass(SECOND);
  assert.deepEqual([await consume(parts, "b"), await consume(parts, "a@1")], [[], ["failed"]]);

  await parts.pop.cursors.flush();
  parts.clients = [];
  await parts.pass(15 * SECOND);
  assert.deepEqual(membersOf(parts), []);
  assert.deepEqual(await consume(parts, "new"), []);
  await parts.close();
});

test("each member has its own order", async () => {
  const parts = await broker();
  const ordered = { order: "true", maxMsgNums: "1" };
  for (const id of ["a@1", "b"]) await consume(parts, id, ordered);
  await parts.send("T", ["x", "y"]);
  assert.deepEqual(bodiesOf(await parts.popNow(as("b", ordered))), ["x"]);
  assert.deepEqual(await parts.popNow(as("b", ordered)), []);
  assert.deepEqual([await consume(parts, "a@1", ordered), await consume(parts, "a@1", ordered)], [["x"], [
    "y",
  ]]);
  await parts.close();
});

test("a pop without a client id is refused, and so is a member too many, unless one has left", async () => {
  const parts = await broker();
  assert.match((await parts.popRaw()).remark, /G broadcasts, so a pop must name a client id/);
  parts.clients = Array.from({ length: MAX_MEMBERS_PER_GROUP }, (_, at) => ({ clientId: String(at) }));
  for (const { clientId } of parts.clients) parts.pop.members.join("G", clientId);
  const { code, remark } = await parts.popRaw(as("more"));
  assert.deepEqual([code, remark], [
    ResponseCode.SYSTEM_BUSY,
    "the broadcasting group G has 2000 members, which is the limit",
  ]);
  parts.clients = parts.clients.slice(1);
  assert.equal((await parts.popRaw(as("more"))).code, ResponseCode.POLLING_TIMEOUT);
  assert.equal(membersOf(parts).includes("0"), false);
  await parts.close();
});

test("a client id may be as long as the limit, and neither longer nor empty", async () => {
  await using parts = await broker();
  parts.pop.members.join("G", "x".repeat(MAX_CLIENT_ID_LENGTH));
  for (const id of ["", "x".repeat(MAX_CLIENT_ID_LENGTH + 1)]) {
    assert.throws(() => parts.pop.members.join("G", id), { code: ResponseCode.NO_PERMISSION });
  }
});

test("a member without a connection is present for a minute after a pop, and 15 s after its proxy's word", async () => {
  await using parts = await broker();
  const { pop: { members }, parts: { clock } } = parts;
  clock.holdUp(5);
  const [polling, proxied, connected] = ["polling", "proxied", "b"].map((id) => members.join("G", id));
  members.onProxied("G", ["proxied", "unknown"]);
  members.join("G", "proxied");
  parts.clients = [];
  assert.deepEqual([polling, proxied, connected].map((one) => members.leftMs(one)), [60_000, 15_000, 10_000]);
  const present = [0, 14_999, 1, 44_999, 1].map((ms) => {
    clock.holdUp(ms);
    return members.of("G").filter((one) => members.isPresent(one)).length;
  });
  assert.deepEqual(present, [2, 2, 1, 1, 0]);
});

test("a full group forgets the member that has been away longest", async () => {
  await using parts = await broker();
  const { pop: { members }, parts: { clock } } = parts;
  for (let id = 0; id < MAX_MEMBERS_PER_GROUP; id++) members.join("G", String(id));
  clock.holdUp(1);
  for (let id = 0; id < MAX_MEMBERS_PER_GROUP; id++) if (id !== 7) members.join("G", String(id));
  clock.holdUp(60_000);
  members.join("G", "more");
  assert.deepEqual([membersOf(parts).length, membersOf(parts).includes("7")], [MAX_MEMBERS_PER_GROUP, false]);
});

test("all groups together have 20,000 members, and a deleted group frees its places", async () => {
  await using parts = await broker();
  const { members } = parts.pop;
  for (let id = 0; id < 20_000; id++) members.join(`G${id % 20}`, String(id));
  assert.throws(
    () => members.join("G", "more"),
    /broadcasting groups have 20000 members, which is the limit/,
  );
  parts.pop.forgetGroup("G0");
  assert.equal(members.join("G", "more").clientId, "more");
});

test("only a member of a group that broadcasts has cursors of its own", async () => {
  await using parts = await broker();
  const { members } = parts.pop;
  const { name } = members.join("G", "b");
  const namesOf = () => ["b", "a@1", undefined].map((id) => members.nameFor("G", "T", id));
  assert.deepEqual(namesOf(), [name, "G", "G"]);
  deliver(parts, "shared");
  assert.deepEqual([namesOf(), members.of("G")], [["G", "G", "G"], []]);
});

test("the slowest member has finished the fewest messages, and counts while all are away", async () => {
  await using parts = await broker();
  const slowest = () => clientIdOfName(parts.pop.members.slowestIn("T", "G", 0));
  for (const id of ["a@1", "b"]) await consume(parts, id);
  await parts.send("T", ["x", "y", "z"]);
  await consume(parts, "a@1", { maxMsgNums: "1" });
  const [x, y] = await parts.popNow(as("b"));
  assert.equal(slowest(), "b");
  for (const message of [x, y]) await parts.ack(message, "G", { receiver: "b" });
  assert.equal(slowest(), "a@1");
  parts.clients = [{ clientId: "b" }];
  assert.equal(slowest(), "b");
  parts.clients = [];
  assert.equal(slowest(), "a@1");
});

test("a group's offset in a topic goes with the last member that reads it, and only with that", async () => {
  await using parts = await broker();
  const { offsets } = parts.parts;
  parts.parts.createTopic("U");
  await consume(parts, "a@1");
  for (const topic of ["T", "U"]) await consume(parts, "b", { topic });
  assert.deepEqual(offsets.topicsOf("G"), ["T", "U"]);
  parts.clients = [{ clientId: "a@1" }];
  await parts.pass(9750);
  assert.deepEqual(membersOf(parts), ["a@1", "b"]);
  const lines = await logged(() => parts.pass(250), "info");
  assert.deepEqual([membersOf(parts), offsets.topicsOf("G")], [["a@1"], ["T"]]);
  assert.ok(lines.includes("forgot the member b of G, which has left"));
});

test("a master finds the members whose offsets it was handed within a minute, and an acting one expires none", async () => {
  for (const isActing of [false, true]) {
    await using parts = await PopParts.with([], {}, isActing);
    deliver(parts, "broadcast");
    parts.clients = [{ clientId: "handed" }];
    parts.pop.members.join("G", "gone").graceMs = 0;
    parts.parts.offsets.commit(memberNameOf("G", "handed"), "T", 0, 0);
    for (let sweep = 1; sweep <= 30; sweep++) {
      assert.equal(membersOf(parts).includes("handed"), false);
      parts.parts.clock.advance(2 * SECOND);
      await parts.settled();
    }
    assert.deepEqual(membersOf(parts), [isActing ? "gone" : "handed"]);
  }
});

test("a new member gets a second before it joined, and never more than five minutes", async () => {
  await using parts = await broker();
  const { clock } = parts.parts;
  for (const [body, ms] of [["too old", 1], ["old", 299_999], ["early", 1], ["new", 1000]] as const) {
    await parts.send("T", [body]);
    clock.holdUp(ms);
  }
  const joined = (ms: number) => ({ joinedTime: String(clock.nowMs() + ms) });
  assert.deepEqual(await consume(parts, "now"), ["new"]);
  assert.deepEqual(await consume(parts, "ahead", joined(5000)), ["new"]);
  assert.deepEqual(await consume(parts, "just before", joined(-1)), ["early", "new"]);
  assert.deepEqual(await consume(parts, "long ago", joined(-900_000)), ["old", "early", "new"]);
});

test("a client that was there while its group shared gets nothing again, unlike a later one that asks", async () => {
  await using parts = await broker("shared");
  const { clock } = parts.parts;
  const joinedTime = String(clock.nowMs());
  await parts.send("T", ["held", "done"]);
  const [, done] = await parts.popNow();
  await parts.ack(done);
  await parts.send("T", ["unread"]);
  clock.holdUp(1);
  deliver(parts, "broadcast");
  const first = await parts.popNow(as("a@1"));
  assert.deepEqual(first.map(({ body, reconsumeTimes }) => body + reconsumeTimes), ["held0", "unread0"]);
  assert.deepEqual(await consume(parts, "b", { joinedTime }), ["unread"]);
  assert.deepEqual(await consume(parts, "later", { initMode: "0" }), ["held", "done", "unread"]);
});

test("the first member takes over the group's leases as ended and without an attempt, and keeps their order", async () => {
  await using parts = await broker("shared");
  const { cursors } = parts.pop;
  await parts.send("T", [..."abc"]);
  await parts.popNow({ header: { order: "true", maxMsgNums: "2", renewed: "true" } });
  deliver(parts, "broadcast");
  await parts.ask(RequestCode.NOTIFICATION, parts.popping(as("b")));
  const { pending, next, isOrdered } = cursors.find("T", memberNameOf("G", "b"), 0)!;
  const leases = [...pending].map((
    [offset, one],
  ) => [offset, dueMsOf(one), attemptsAfter(one), one.renewalMs]);
  assert.deepEqual([leases, next, isOrdered], [[[0, 0, 0, 0], [1, 0, 0, 0]], 2, true]);
  assert.deepEqual([cursors.find("T", "G", 0), parts.parts.offsets.query("G", "T", 0)], [undefined, 0]);
});

test("a new member gets the resent letters that any present member has not finished, in their order", async () => {
  await using parts = await broker();
  const RETRIES = "%RETRY%G_T";
  for (const id of ["a@1", "b"]) await consume(parts, id);
  parts.parts.createTopic(RETRIES);
  await parts.send(RETRIES, [..."01234"]);
  const leaving = async (receiver: string, maxMsgNums: string, kept: string) => {
    for (const message of await parts.popNow(as(receiver, { maxMsgNums }))) {
      if (!kept.includes(message.body)) await parts.ack(message, "G", { receiver });
    }
  };
  await leaving("a@1", "5", "24");
  await leaving("b", "3", "0");
  assert.deepEqual(await consume(parts, "new"), ["0", "2", "3", "4"]);
});

test("a member can't start while cursors can't be changed, and gets no offset from the attempt", async () => {
  await using parts = await broker();
  await consume(parts, "b");
  parts.parts.createTopic("%RETRY%G_T");
  parts.parts.store.fence("replaced");
  for (const id of ["a@1", "b"]) {
    assert.equal((await parts.popRaw(as(id))).code, ResponseCode.POLLING_TIMEOUT);
  }
  assert.deepEqual(["a@1", "b"].map((id) => parts.parts.offsets.topicsOf(memberNameOf("G", id))), [[], [
    "T",
  ]]);
  parts.clients = [];
  await parts.pass(12 * SECOND);
  assert.deepEqual(membersOf(parts), ["b", "a@1"], "nor is any forgotten");
});

test("a member starts at the time that its group names, if that is earlier, and one member's start holds for every queue", async () => {
  await using parts = await broker();
  const { clock, groups, topics } = parts.parts;
  topics.update(topicConfig("T", { readQueueNums: 2, writeQueueNums: 2 }));
  await parts.send("T", ["old"]);
  clock.holdUp(1);
  groups.update({ ...groupConfig("G"), attributes: new Map([[`+${POP_FROM}`, String(clock.nowMs())]]) });
  await parts.parts.send({ topic: "T", body: "wanted", header: { queueId: "1" } });
  clock.holdUp(9 * SECOND);
  assert.deepEqual(await consume(parts, "b", { queueId: "0" }), []);
  clock.holdUp(9 * SECOND);
  assert.deepEqual(await consume(parts, "b"), ["wanted"]);
});

test("the group's offset follows its slowest present member both ways, and a reset that they have taken ends", async () => {
  await using parts = await broker();
  const { pop: { members, cursors }, parts: { offsets } } = parts;
  for (const id of ["a@1", "b"]) await consume(parts, id);
  await parts.send("T", [..."xyz"]);
  await consume(parts, "a@1");
  await consume(parts, "b", { maxMsgNums: "1" });
  await cursors.flush();
  const followed = (...ids: string[]) => {
    parts.clients = ids.map((clientId) => ({ clientId }));
    members.follow("G", "T");
    return offsets.query("G", "T", 0);
  };
  offsets.reset("G", "T", 0, 0);
  assert.deepEqual([followed("a@1"), followed("a@1", "b"), offsets.pendingReset("G", "T", 0)], [
    3,
    1,
    undefined,
  ]);
  assert.deepEqual([members.slowestIn("T", "other", 0), members.slowestIn("U", "G", 0)], ["other", "G"]);
});

test("a member that expires while its group shares leaves the group's offsets alone", async () => {
  await using parts = await broker();
  await consume(parts, "b");
  deliver(parts, "shared");
  await parts.pass(10 * SECOND);
  assert.deepEqual([parts.parts.offsets.groups(), parts.parts.offsets.query("G", "T", 0)], [["G"], 0]);
});

test("a retry wakes the waiting pops of members, and a pause forgets members until the next start finds them", async () => {
  await using parts = await broker();
  await parts.send("T", ["x"]);
  await consume(parts, "b");
  const held = parts.popLater(as("b"));
  await parts.settled();
  parts.pop.retries.store(
    { topic: "T", group: "G", queueId: 0, popTimeMs: 1, attempts: 0, isLocal: true },
    await parts.parts.last("T"),
  );
  await until(() => held.response !== undefined);
  assert.deepEqual(bodiesOf(messagesOf(held.response!)), ["x"]);
  await parts.pop.pause();
  assert.deepEqual(membersOf(parts), []);
  parts.pop.start();
  await until(() => parts.pop.cursors.isWritable);
  assert.deepEqual(membersOf(parts), ["b"]);
});
