// SPDX-License-Identifier: Apache-2.0
/** An acknowledgement is final, and nothing that happens to the journal skips a message. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConsumerOffsets } from "../../../../src/broker/offsets/consumer_offsets.ts";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { DELIVERY_TOPIC } from "../../../../src/protocol/message/private_topics.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ownDraft } from "../../../../src/store/record_draft.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import type { MemoryFiles } from "../../../harness/memory_files.ts";
import { SEED, SeededRandom } from "../../../harness/seeded_random.ts";
import { turns, until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts, type PoppedMessage } from "./parts.ts";

const SECOND = 1000;
const OFFSETS = "/store/config/consumerOffset.json";
const SMALL_FILES = ["mappedFileSizeCommitLog=4096", "maxMessageSize=2048"];

const numbered = (count: number) => Array.from({ length: count }, (_, index) => String(index));

async function broker(bodies: readonly string[], pairs: string[] = []): Promise<PopParts> {
  const parts = await PopParts.open({ pairs });
  parts.parts.createTopic("T");
  parts.parts.files.syncDirectory("/store");
  await parts.send("T", bodies);
  return parts;
}

/** Opens what a broker has left on `files`, `laterMs` after its last moment. */
function reopen(before: PopParts, files: MemoryFiles, pairs: string[] = [], laterMs = 1): Promise<PopParts> {
  return PopParts.open({ files, pairs, clock: new ManualClock(before.parts.clock.nowMs() + laterMs) });
}

const killed = (parts: PopParts, pairs: string[] = [], laterMs = 1) =>
  reopen(parts, parts.parts.files.kill(), pairs, laterMs);

async function popAll(parts: PopParts, header: Record<string, string> = {}): Promise<PoppedMessage[]> {
  const messages = await parts.popNow({ header });
  return messages.length === 0 ? [] : [...messages, ...await popAll(parts, header)];
}

async function ackAll(parts: PopParts, messages: readonly PoppedMessage[]): Promise<void> {
  for (const message of messages) assert.equal((await parts.ack(message)).code, ResponseCode.SUCCESS);
}

/** The sorted bodies that come now, or once a lease of a minute has ended. */
async function remaining(parts: PopParts): Promise<string[]> {
  parts.parts.clock.advance(61 * SECOND);
  await parts.pass(3 * SECOND);
  // The first unordered pop lets the messages of ordered ones go to the retry topic.
  const first = await popAll(parts);
  await parts.pass(SECOND);
  const bodies = bodiesOf([...first, ...await popAll(parts)]).sort();
  await parts.close();
  return bodies;
}

/** A stopped broker whose group has acknowledged a, c and d, and holds b. */
async function stoppedWithGap(): Promise<{ parts: PopParts; files: MemoryFiles }> {
  const parts = await broker(["a", "b", "c", "d"]);
  await ackAll(parts, (await parts.popNow()).filter(({ body }) => body !== "b"));
  await parts.close();
  return { parts, files: parts.parts.files };
}

function editOffsets(files: MemoryFiles, edit: (text: string) => string): void {
  files.replace(OFFSETS, new TextEncoder().encode(edit(new TextDecoder().decode(files.read(OFFSETS)))));
}

function change(parts: PopParts, { receipt, queueOffset }: PoppedMessage, given: Record<string, string>) {
  const place = { consumerGroup: "G", topic: "T", queueId: "0", offset: String(queueOffset) };
  return parts.ask(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, { ...place, extraInfo: receipt, ...given });
}

for (const order of ["false", "true"]) {
  for (const end of ["a kill", "a power cut"]) {
    test(`acks survive ${end}, and a receipt from before it counts (order=${order})`, async () => {
      const pairs = end === "a kill" ? [] : ["flushDiskType=SYNC_FLUSH"];
      const before = await broker(numbered(30), pairs);
      const [held, late, ...others] = await before.popNow({ header: { order } });
      await ackAll(before, others);
      const { files } = before.parts;
      const parts = await reopen(
        before,
        end === "a kill" ? files.kill() : files.crash(new SeededRandom(SEED)),
      );
      assert.deepEqual(await parts.popNow({ header: { order } }), []);
      await ackAll(parts, [late]);
      assert.deepEqual(await remaining(parts), [held.body]);
    });
  }
}

test("a repeated ack waits for the record of the first", async () => {
  const parts = await broker(["a"], ["flushDiskType=SYNC_FLUSH"]);
  const [message] = await parts.popNow();
  const syncs = parts.parts.files.holdSyncs();
  const codes: number[] = [];
  for (let count = 0; count < 2; count++) {
    void parts.ack(message).then(({ code }) => codes.push(code));
    await turns(5);
  }
  assert.deepEqual(codes, []);
  syncs.release();
  await until(() => codes.length === 2);
  assert.deepEqual(codes, [ResponseCode.SUCCESS, ResponseCode.SUCCESS]);
  await parts.close();
});

test("an ack costs under 200 bytes alone, and under 40 with its lease among others", async () => {
  const parts = await broker(numbered(33));
  const { store } = parts.parts;
  const [alone] = await parts.popNow({ header: { maxMsgNums: "1" } });
  let offset = store.maxPhysicalOffset;
  await parts.ack(alone);
  assert.ok(store.maxPhysicalOffset - offset < 200);
  offset = store.maxPhysicalOffset;
  await Promise.all((await parts.popNow()).map((message) => parts.ack(message)));
  assert.ok(store.maxPhysicalOffset - offset < 32 * 40);
  await parts.close();
});

test("an ack finishes only its own delivery", async () => {
  const parts = await broker(["a"]);
  const header = { order: "true", invisibleTime: "1000" };
  const [first] = await parts.popNow({ header });
  await parts.pass(SECOND);
  const [redelivered] = await parts.popNow({ header });
  await ackAll(parts, [first]);
  assert.equal(parts.pop.cursors.pendingCount, 1);
  parts.parts.offsets.reset("G", "T", 0, 0);
  const [afterReset] = await parts.popNow({ header });
  await ackAll(parts, [redelivered]);
  assert.equal(parts.pop.cursors.pendingCount, 1);
  assert.equal((await parts.changeInvisibleTime(redelivered, 5000)).code, ResponseCode.NO_MESSAGE);
  parts.parts.offsets.removeTopic("T");
  parts.parts.store.deleteTopic("T");
  await parts.send("T", ["new"]);
  await parts.popNow({ header });
  await ackAll(parts, [afterReset]);
  assert.deepEqual(await remaining(parts), ["new"]);
});

test("a reset drops pending messages, also across a kill", async () => {
  const before = await broker(["a", "b", "c"]);
  await before.popNow();
  before.parts.offsets.reset("G", "T", 0, 2);
  await before.pop.cursors.flushMoves();
  assert.deepEqual(await remaining(await killed(before)), ["c"]);
});

test("a pulling group resumes at the floor, and its commit ends the cursor for good", async () => {
  const { parts: stopped, files } = await stoppedWithGap();
  const before = await reopen(stopped, files);
  assert.equal(before.parts.offsets.query("G", "T", 0), 1);
  before.parts.offsets.commit("G", "T", 0, 4);
  await before.send("T", ["e"]);
  await before.parts.offsets.flush();
  assert.deepEqual(await remaining(await killed(before)), ["e"]);
});

test("the journal counts after a clean stop", async () => {
  const { parts, files } = await stoppedWithGap();
  assert.deepEqual(await remaining(await reopen(parts, files)), ["b"]);
});

for (
  const [writer, edit, expected] of [
    ["another broker has saved the offsets", (text) => text.replace("deliveryMark", "x"), ["b", "c", "d"]],
    ["an operator has edited them", (text) => text.replace('"T@G":{"0":1}', '"T@G":{"0":0}'), [
      "a",
      "b",
      "c",
      "d",
    ]],
  ] as [string, (text: string) => string, string[]][]
) {
  test(`the offsets win if ${writer}, and the old journal never returns`, async () => {
    const { parts: stopped, files } = await stoppedWithGap();
    editOffsets(files, edit);
    const marked = await reopen(stopped, files);
    await until(() => marked.parts.offsets.mark !== undefined);
    await marked.parts.offsets.flush();
    assert.deepEqual(await remaining(await killed(marked)), expected);
  });
}

test("after an export, a broker that knows only offsets and checkpoints repeats nothing", async () => {
  const { parts: stopped, files } = await stoppedWithGap();
  const before = await reopen(stopped, files);
  assert.equal((await before.ask(RequestCode.POP_ROLLBACK, {})).code, ResponseCode.SUCCESS);
  const left = files.kill();
  editOffsets(left, (text) => text.replace("deliveryMark", "x"));
  const parts = await reopen(before, left);
  assert.deepEqual(await parts.popNow(), []);
  await parts.pass(5 * SECOND);
  assert.deepEqual(await remaining(parts), ["b"]);
});

test("the cursor of a topic that was created again without the journal's knowledge is dropped", async () => {
  const { parts: stopped, files } = await stoppedWithGap();
  const other = await reopen(stopped, files);
  await other.pop.pause();
  other.parts.offsets.removeTopic("T");
  other.parts.store.deleteTopic("T");
  await other.send("T", numbered(5));
  await other.close();
  assert.deepEqual(await remaining(await reopen(other, files)), numbered(5));
});

test("any unreadable record of the journal only repeats messages", async () => {
  for (let queueOffset = 0; queueOffset < 4; queueOffset++) {
    const { parts: stopped, files } = await stoppedWithGap();
    const looking = await reopen(stopped, files);
    assert.equal(looking.parts.store.maxOffset(DELIVERY_TOPIC, 0), 4);
    const { physicalOffset } = looking.parts.store.queueEntry(DELIVERY_TOPIC, 0, queueOffset)!;
    await looking.close();
    files.damage(`/store/commitlog/${"0".repeat(20)}`, physicalOffset + 90, Uint8Array.of(0xee));
    // Recovery takes a damaged last record for the end of the log.
    const expected = queueOffset === 3 ? ["b", "d"] : ["b", "c", "d"];
    assert.deepEqual(await remaining(await reopen(looking, files)), expected);
  }
});

test("a record that the broker did not write voids the journal", async () => {
  const { parts: stopped, files } = await stoppedWithGap();
  const before = await reopen(stopped, files);
  const finishesB = Uint8Array.of(1, 3, 0, 3, 0, 1);
  const host = { ip: Uint8Array.of(10, 1, 2, 3), port: 1 };
  before.parts.store.append(ownDraft({ topic: DELIVERY_TOPIC, queueId: 0, body: finishesB }, host, 0));
  await before.settled();
  assert.deepEqual(await remaining(await killed(before)), ["b", "c", "d"]);
});

for (const step of ["pop", "ack", "retry", "reset"]) {
  test(`a failed write of a ${step} loses no message and no earlier ack`, async () => {
    const parts = await broker(["a", "b", "c"]);
    const [a, b] = await parts.popNow({ header: { maxMsgNums: "2", invisibleTime: "5000" } });
    await ackAll(parts, [a]);
    await parts.parts.store.flush();
    const fault = parts.parts.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
    if (step === "pop") assert.equal((await parts.popRaw()).code, ResponseCode.SERVICE_NOT_AVAILABLE);
    if (step === "ack") assert.equal((await parts.ack(b)).code, ResponseCode.SERVICE_NOT_AVAILABLE);
    if (step === "reset") parts.parts.offsets.reset("G", "T", 0, 0);
    await parts.pass(8 * SECOND);
    assert.equal(fault.hits, 1);
    await parts.popNow({ group: "other" });
    assert.deepEqual(await remaining(parts), step === "reset" ? ["a", "b", "c"] : ["b", "c"]);
  });
}

const MOVES: Record<string, [move: (offsets: ConsumerOffsets) => void, expected: string[]]> = {
  "a reset": [(offsets) => offsets.reset("G", "T", 0, 0), ["a", "b", "c"]],
  "a reset to the floor": [(offsets) => offsets.reset("G", "T", 0, 1), ["b", "c"]],
  "a pull's commit": [(offsets) => offsets.commit("G", "T", 0, 3), []],
  "a group's deletion": [(offsets) => offsets.removeGroup("G"), ["a", "b", "c"]],
};

for (const [name, [move, expected]] of Object.entries(MOVES)) {
  for (const end of ["free space", "a kill", "free space and a kill"]) {
    for (const isNoticed of [false, true]) {
      const disk = isNoticed ? "is full" : "gets full";
      test(`${name} on a disk that ${disk} holds after ${end}, and other groups keep their acks`, async () => {
        let parts = await broker(["a", "b", "c"]);
        const [held] = await Promise.all(["G", "other"].map(async (group) => {
          const [a, b, c] = await parts.popNow({ group });
          for (const message of [a, c]) await parts.ack(message, group);
          return b;
        }));
        const { store, files, offsets } = parts.parts;
        await store.flush();
        const fault = files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: Infinity });
        if (isNoticed) assert.equal((await parts.ack(held)).code, ResponseCode.SERVICE_NOT_AVAILABLE);
        move(offsets);
        await parts.pop.cursors.flushMoves();
        await offsets.flush();
        assert.equal(parts.pop.cursors.progressOf("T", "G", 0)?.pendingCount ?? 0, 0);
        fault.remove();
        if (end !== "a kill") await parts.pass(8 * SECOND);
        else parts = await killed(parts);
        const again = await parts.popNow();
        assert.deepEqual(bodiesOf(again), expected);
        await ackAll(parts, again.slice(1));
        if (end === "free space and a kill") parts = await killed(parts);
        await parts.pass(61 * SECOND);
        assert.deepEqual(bodiesOf(await parts.popNow({ group: "other" })), ["b"]);
        assert.deepEqual(await remaining(parts), expected.slice(0, 1));
      });
    }
  }
}

test("the offset passes a failed message only once its copy is flushed", async () => {
  const parts = await broker(["a"]);
  await parts.popNow({ header: { invisibleTime: "1000" } });
  const syncs = parts.parts.files.holdSyncs();
  await parts.pass(2 * SECOND);
  assert.equal(parts.parts.store.maxOffset("%RETRY%G_T", 0), 1);
  assert.equal(parts.parts.offsets.query("G", "T", 0), 0);
  syncs.release();
  await parts.parts.store.flush();
  assert.equal(parts.parts.offsets.query("G", "T", 0), 1);
  await parts.close();
});

/** What a power cut leaves if it takes the last record of the journal. */
function withoutLastRecord({ parts: { store, files } }: PopParts): MemoryFiles {
  const last = store.queueEntry(DELIVERY_TOPIC, 0, store.maxOffset(DELIVERY_TOPIC, 0) - 1)!;
  assert.equal(last.physicalOffset + last.size, store.maxPhysicalOffset);
  const left = files.kill();
  left.damage(`/store/commitlog/${"0".repeat(20)}`, last.physicalOffset, new Uint8Array(last.size));
  return left;
}

for (const group of ["G", "JMS_T"]) {
  for (const failureCount of [1, 2, 3]) {
    test(`a power cut after the copy for retry ${failureCount} of ${group} causes no second one`, async () => {
      const before = await broker(["held", "a", "b"]);
      await before.popNow({ group, header: { maxMsgNums: "1", invisibleTime: "30000" } });
      for (let count = 1; count <= failureCount; count++) {
        assert.equal((await before.popNow({ group, header: { invisibleTime: "250" } })).length, 2);
        await before.pass(250);
      }
      const parts = await killed(await reopen(before, withoutLastRecord(before)));
      await parts.pass(31 * SECOND);
      const again = (await parts.popNow({ group })).map(({ body, reconsumeTimes }) => [body, reconsumeTimes]);
      assert.deepEqual(again, [["a", failureCount], ["b", failureCount], ["held", 1]]);
      await parts.close();
    });
  }
}

test("a new master whose topic table is behind its log strands no retry, and drops no message", async () => {
  const before = await broker(["retried", "held"]);
  await before.popNow({ header: { maxMsgNums: "1", invisibleTime: "1000" } });
  await before.popNow({ header: { invisibleTime: "5000" } });
  await before.pass(2 * SECOND);
  const files = before.parts.files.kill();
  for (const name of files.list("/store/config")) files.remove(`/store/config/${name}`);
  const parts = await reopen(before, files);
  await parts.pass(5 * SECOND);
  parts.parts.createTopic("T");
  const first = await parts.popNow();
  assert.deepEqual(bodiesOf(first), ["retried"]);
  await ackAll(parts, first);
  assert.deepEqual(await remaining(parts), ["held"]);
});

test("a message that can't be read for its retry stays pending, and holds up no other", async () => {
  const before = await broker(["a", "b"]);
  await before.popNow({ header: { invisibleTime: "5000" } });
  await before.close();
  const parts = await reopen(before, before.parts.files);
  const getMessages = parts.parts.store.getMessages.bind(parts.parts.store);
  parts.parts.store.getMessages = (topic, queueId, offset, limits) => {
    if (topic === "T" && offset === 0) throw Object.assign(new Error("EIO"), { code: "EIO" });
    return getMessages(topic, queueId, offset, limits);
  };
  await parts.pass(6 * SECOND);
  const retried = await parts.popNow();
  assert.deepEqual(bodiesOf(retried), ["b"]);
  await ackAll(parts, retried);
  parts.parts.store.getMessages = getMessages;
  assert.deepEqual(await remaining(parts), ["a"]);
});

test("a snapshot in each new log file lets the earlier files go", async () => {
  const before = await broker([], SMALL_FILES);
  before.parts.createTopic("Filler");
  await before.send("T", ["a", "b", "c"]);
  const [, b] = await before.popNow();
  await ackAll(before, [b]);
  await before.send("Filler", numbered(6).map((body) => body.repeat(1500)));
  await turns(10);
  await before.close();
  const { files } = before.parts;
  assert.ok(before.parts.store.maxPhysicalOffset > 2 * 4096);
  files.remove(`/store/commitlog/${"0".repeat(20)}`);
  const parts = await reopen(before, files, SMALL_FILES);
  assert.deepEqual([...parts.pop.cursors.find("T", "G", 0)!.pending.keys()], [0, 2]);
  await parts.close();
});

test("a retry outlives the log file of its message", async () => {
  const before = await broker(["a"], SMALL_FILES);
  before.parts.createTopic("Filler");
  await before.popNow({ header: { invisibleTime: "1000" } });
  await before.send("Filler", numbered(6).map((body) => body.repeat(1500)));
  await before.pass(2 * SECOND);
  await before.close();
  before.parts.files.remove(`/store/commitlog/${"0".repeat(20)}`);
  assert.deepEqual(await remaining(await reopen(before, before.parts.files, SMALL_FILES)), ["a"]);
});

test("replay equals memory after random changes, with snapshots that span records and files", async () => {
  const random = new SeededRandom(SEED);
  const pairs = [...SMALL_FILES, "flushDiskType=SYNC_FLUSH"];
  let parts = await broker(numbered(300), pairs);
  const stateOf = ({ pop }: PopParts) =>
    [...pop.cursors.all()].map(({ group, next, pending }) => {
      const leases = [...pending].map(([offset, { token, key, attempts }]) => [offset, token, key, attempts]);
      return JSON.stringify([group, next, leases]);
    }).sort();
  const held: [string, PoppedMessage][] = [];
  for (let step = 1; step <= 400; step++) {
    const dice = random.next();
    const group = `G${random.between(0, 2)}`;
    if (dice < 0.4 || held.length === 0) {
      const header = { maxMsgNums: String(random.between(1, 4)), invisibleTime: "600000" };
      for (const message of await parts.popNow({ group, header })) held.push([group, message]);
    } else if (dice < 0.99) {
      const [[owner, message]] = held.splice(random.between(0, held.length - 1), 1);
      await (dice < 0.8 ? parts.ack(message, owner) : parts.changeInvisibleTime(message, 500_000, owner));
    } else {
      parts.parts.offsets.reset(group, "T", 0, random.between(0, 50));
      await parts.pop.cursors.flushMoves();
      await parts.parts.offsets.flush();
    }
    parts.parts.clock.advance(1);
    if (step % 20 !== 0) continue;
    const expected = stateOf(parts);
    assert.ok(expected.length > 0 && parts.parts.topics.has("T"));
    await turns(random.between(0, 3));
    parts = await reopen(parts, parts.parts.files.crash(random), pairs);
    assert.deepEqual(stateOf(parts), expected, `step ${step}`);
  }
  await parts.close();
});

test("an idle cursor is left to the offset table", async () => {
  const parts = await broker(["a"], SMALL_FILES);
  parts.parts.createTopic("Filler");
  await ackAll(parts, await parts.popNow());
  for (const isKept of [true, false]) {
    await parts.parts.store.flush();
    await parts.send("Filler", numbered(3).map((body) => body.repeat(1500)));
    await turns(10);
    assert.equal(parts.pop.cursors.find("T", "G", 0) !== undefined, isKept);
    parts.parts.clock.holdUp(601 * SECOND);
  }
  await parts.send("T", ["b"]);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["b"]);
  await parts.close();
});

test("a long invisible time survives a kill, and a clock that is set back does not lengthen it", async () => {
  const before = await broker(["a"]);
  const [message] = await before.popNow();
  await before.changeInvisibleTime(message, 100 * SECOND);
  const parts = await killed(before, [], -3600 * SECOND);
  parts.parts.clock.advance(99 * SECOND);
  await parts.pass(SECOND / 2);
  assert.deepEqual(await parts.popNow(), []);
  await parts.pass(SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a"]);
  await parts.close();
});

test("renewals write nothing, and a slow consumer finishes its renewed messages after a restart", async () => {
  const before = await broker(["a", "b", "c", "lost"]);
  const messages = await before.popNow({ header: { renewed: "true", invisibleTime: "10000" } });
  const { maxPhysicalOffset } = before.parts.store;
  for (let round = 0; round < 3; round++) {
    await before.pass(6 * SECOND);
    for (const message of messages) {
      const { code } = await change(before, message, { invisibleTime: "10000", renewal: "true" });
      assert.equal(code, ResponseCode.SUCCESS);
    }
  }
  assert.equal(before.parts.store.maxPhysicalOffset, maxPhysicalOffset);
  const parts = await killed(before, [], 6 * SECOND);
  for (const message of messages.slice(0, 3)) {
    await parts.pass(8 * SECOND);
    assert.deepEqual(await parts.popNow(), []);
    await ackAll(parts, [message]);
  }
  assert.deepEqual(await remaining(parts), ["lost"]);
});

test("at the broker's limit only queues with few pending messages get new ones, and lag stays exact", async () => {
  const parts = await broker(numbered(200), ["maxPendingMessages=64"]);
  const popped = await popAll(parts);
  assert.equal(popped.length, 64);
  assert.equal((await parts.popNow({ group: "small" })).length, 32);
  await ackAll(parts, popped.filter((_, index) => index % 2 === 1));
  const progress = { floor: 0, next: 64, pendingCount: 32, leasedCount: 32, isOrdered: false };
  assert.deepEqual(parts.pop.cursors.progressOf("T", "G", 0), progress);
  assert.deepEqual(await parts.popNow(), []);
  await ackAll(parts, [popped[0]]);
  assert.deepEqual(bodiesOf(await parts.popNow()), numbered(96).slice(64));
  await parts.close();
});

test("a small memory budget lowers the limit of pending messages", async () => {
  const parts = await broker([], [`maxMemoryBytes=${256 << 20}`]);
  const limit = 262_144 / 8;
  await parts.send("T", numbered(1024));
  for (let count = 0; count < limit / 1024; count++) await popAll(parts, { consumerGroup: `G${count}` });
  assert.equal(parts.pop.cursors.pendingCount, limit);
  assert.equal((await popAll(parts)).length, 32);
  await parts.close();
});

test("an acting master goes on from its copy of the journal, and retries in place", async () => {
  const { parts: stopped, files } = await stoppedWithGap();
  const parts = await PopParts.open({ files, clock: stopped.parts.clock }, true);
  const { maxPhysicalOffset } = parts.parts.store;
  assert.deepEqual(await parts.popNow(), []);
  const later = parts.popLater({ header: { pollTime: "100000" } });
  parts.parts.clock.advance(60 * SECOND);
  await until(() => later.response !== undefined);
  const again = messagesOf(later.response!);
  assert.deepEqual(again.map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [["b", 1]]);
  await ackAll(parts, again);
  assert.equal(parts.parts.offsets.query("G", "T", 0), 4);
  assert.equal(parts.parts.store.maxPhysicalOffset, maxPhysicalOffset);
  await parts.close();
  assert.deepEqual(await remaining(await reopen(parts, files)), []);
});

test("renewals of varying length write nothing", async () => {
  const parts = await broker(["a"]);
  const [message] = await parts.popNow({ header: { renewed: "true" } });
  const { maxPhysicalOffset } = parts.parts.store;
  // A gRPC lease ends a fixed time after the client's last heartbeat.
  for (const invisibleTime of ["52000", "57500", "60000"]) {
    const { code } = await change(parts, message, { invisibleTime, renewal: "true" });
    assert.equal(code, ResponseCode.SUCCESS);
  }
  assert.equal(parts.parts.store.maxPhysicalOffset, maxPhysicalOffset);
  await parts.close();
});

test("a client that asks is told that its ack does not count if the lease was lost", async () => {
  const deposed = await broker(["a"]);
  const [{ receipt }] = await deposed.popNow();
  await deposed.close();
  const master = await broker(["a"]);
  await master.pass(SECOND);
  const fields = { consumerGroup: "G", topic: "T", queueId: "0", offset: "0", extraInfo: receipt };
  const ack = () => master.ask(RequestCode.ACK_MESSAGE, { ...fields, rejectsLate: "true" });
  assert.equal((await ack()).code, ResponseCode.NO_MESSAGE);
  const again = await master.popNow();
  assert.equal((await ack()).code, ResponseCode.NO_MESSAGE);
  await ackAll(master, again);
  assert.equal((await ack()).code, ResponseCode.SUCCESS);
  await master.close();
});

test("a group that stops being orderly gets the retries that it held in its older retry topic", async () => {
  const parts = await broker(["a"]);
  await parts.popNow({ header: { invisibleTime: "1000" } });
  await parts.pass(2 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: { order: "true" } })), ["a"]);
  parts.parts.topics.createForSendBack("%RETRY%G+T", { queueCount: 1, perm: Perm.READ | Perm.WRITE });
  assert.deepEqual(await remaining(parts), ["a"]);
});
