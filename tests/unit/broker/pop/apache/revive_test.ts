// SPDX-License-Identifier: Apache-2.0
/** Reading the revive topic and settling checkpoints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { REVIVE_GROUP, ReviveLog } from "../../../../../src/broker/pop/apache/revive_log.ts";
import { reviveTopicOf } from "../../../../../src/broker/schedule/revive_topic.ts";
import { hostAddress } from "../../../../../src/remoting/host_address.ts";
import {
  type CheckPoint,
  decodeCheckPoint,
  encodeBatchAck,
  encodeCheckPoint,
  reviveTimeMs,
} from "../../../../../src/protocol/bodies/check_point.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import { MessageIllegalError, QueueRefusedError } from "../../../../../src/store/types.ts";
import { badRecord } from "../../../../harness/bad_sector.ts";
import { logged } from "../../../../harness/logged.ts";
import type { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { propertiesOf } from "../../../../harness/requests.ts";
import { corruptBody } from "../../transactions/corrupt_body.ts";
import { bodiesOf, PopParts } from "../parts.ts";

const SECOND = 1000;
const REVIVE_TOPIC = reviveTopicOf("DefaultCluster");

/** Writes checkpoints as they arrive from an acting master. */
function forwarded({ parts: { store, clock, timers }, pop: { counts } }: PopParts): ReviveLog {
  return new ReviveLog({
    store,
    clock,
    counts,
    reviveTopic: REVIVE_TOPIC,
    storeHost: hostAddress("10.1.2.3", 10911),
    timed: (draft) => timers.draftFor({ ...draft, bornHost: hostAddress("10.1.2.3", 40_000) }),
  });
}

async function broker(
  options: { files?: MemoryFiles; clock?: ManualClock; pairs?: string[] } = {},
): Promise<PopParts> {
  const pairs = ["reviveQueueNum=1", ...options.pairs ?? []];
  const parts = await PopParts.open({ ...options, pairs });
  parts.parts.createTopic("T");
  return parts;
}

/** The committed offset of the revive queue. */
async function settledUpTo({ parts }: PopParts): Promise<number> {
  await parts.store.flush();
  return parts.offsets.query(REVIVE_GROUP, REVIVE_TOPIC, 0);
}

/** Puts an entry into the revive topic as if its time had come. */
async function put(
  parts: PopParts,
  body: string | Uint8Array,
  tag: string,
  deliveryMs = parts.parts.clock.nowMs(),
): Promise<void> {
  const propertyMap = new Map([["TAGS", tag], ["TIMER_DELIVER_MS", String(deliveryMs)]]);
  const host = { ip: Uint8Array.of(10, 1, 2, 3), port: 10911 };
  parts.parts.store.append({
    topic: REVIVE_TOPIC,
    queueId: 0,
    flag: 0,
    sysFlag: 0,
    bornTimestampMs: 0,
    bornHost: host,
    storeHost: host,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    body: typeof body === "string" ? new TextEncoder().encode(body) : body,
    propertyMap,
    properties: encodeProperties(propertyMap),
  });
  await parts.settled();
}

test("a checkpoint is settled two seconds after the end of its invisible time, and then committed", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.pass(7 * SECOND);
  assert.equal(await settledUpTo(parts), -1);
  await parts.pass(2 * SECOND);
  assert.equal(await settledUpTo(parts), 0);
  assert.equal(parts.parts.store.maxOffset("%RETRY%G_T", 0), 1);
  await parts.close();
});

test("a checkpoint is committed only once flushed, even if nothing was revived", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [message] = await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.ack(message);
  const syncs = parts.parts.files.holdSyncs();
  await parts.pass(9 * SECOND);
  assert.equal(parts.parts.store.maxOffset(REVIVE_TOPIC, 0), 2);
  const { offsets } = parts.parts;
  assert.equal(offsets.query(REVIVE_GROUP, REVIVE_TOPIC, 0), -1);
  syncs.release();
  assert.equal(await settledUpTo(parts), 0);
  await parts.close();
});

test("a duplicate checkpoint does not commit past the ones in between", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  const one = { maxMsgNums: "1" };
  await parts.popWithCheckPoints({ header: { ...one, invisibleTime: "5000" } });
  await parts.popWithCheckPoints({ header: { ...one, invisibleTime: "6900" } });
  await parts.pass(6750);
  const { store } = parts.parts;
  assert.equal(store.maxOffset(REVIVE_TOPIC, 0), 2);
  const entry = store.queueEntry(REVIVE_TOPIC, 0, 0)!;
  await put(parts, store.readMessage(entry.physicalOffset)!.body, "ck");
  await parts.pass(2000);
  assert.equal(store.maxOffset("%RETRY%G_T", 0), 1);
  assert.equal(await settledUpTo(parts), 0);
  await parts.pass(2 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a", "b"]);
  await parts.close();
});

test("unsettled checkpoints are replayed after a restart", async () => {
  const files = new MemoryFiles();
  const parts = await broker({ files });
  await parts.send("T", ["a", "b"]);
  const [message] = await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.ack(message);
  await parts.pass(6 * SECOND);
  await parts.close();
  const clock = parts.parts.clock;
  const next = await PopParts.open({ files, clock, pairs: ["reviveQueueNum=1"] });
  await next.pass(4 * SECOND);
  assert.deepEqual(bodiesOf(await next.popWithCheckPoints()), ["b"]);
  await next.close();
});

test("malformed and unmatched entries are skipped", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await put(parts, "{", "ck");
  await put(parts, '{"t":"T"}', "ck");
  await put(parts, '{"t":"T","c":"G","q":9,"so":77,"n":1,"d":[5],"pt":1,"it":1,"bn":"broker-a"}', "ck");
  await put(parts, '{"t":"T","c":"G","q":0,"so":0,"ao":0,"pt":1,"bn":"broker-a"}', "ack");
  await put(parts, "nonsense", "bAck");
  await put(parts, "of another kind", "other");
  await parts.pass(9 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a"]);
  await parts.close();
});

test("entries with a false time neither block others nor settle them early", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  const nowMs = parts.parts.clock.nowMs();
  const names = `"t":"T","c":"G","q":0,"so":0,"n":1,"d":[0],"bn":"broker-a"`;
  await put(parts, `{${names},"pt":${nowMs},"it":${365 * 86_400_000}}`, "ck");
  await put(parts, `{${names},"pt":1,"it":1,"ao":9}`, "ack", nowMs + 365 * 86_400_000);
  const popped = await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.pass(4 * SECOND);
  await parts.ack(popped[0]);
  await parts.pass(5 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["b"]);
  await parts.close();
});

test("nothing is settled while timers are off", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.pass(6 * SECOND);
  const { settings } = parts.parts;
  parts.parts.settings = { ...settings, timersEnabled: false };
  await parts.pass(60 * SECOND);
  assert.equal(parts.parts.topics.has("%RETRY%G_T"), false);
  parts.parts.settings = settings;
  await parts.pass(2 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a"]);
  await parts.close();
});

test("a message is revived on time under a steady stream of timed messages", async () => {
  const parts = await broker();
  const { clock } = parts.parts;
  // A new timed message arrives between any two timer polls.
  await parts.pop.pause();
  clock.advance(130);
  parts.pop.start();
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  for (let ms = 0; ms < 10 * SECOND; ms += 20) {
    clock.advance(20);
    await parts.send("T", ["later"], { TIMER_DELAY_SEC: "3600" });
  }
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a"]);
  await parts.close();
});

test("reviving many messages yields to other work", async () => {
  const parts = await broker();
  const { clock, store } = parts.parts;
  const count = 12;
  await parts.send("T", Array.from({ length: count }, (_, index) => `m${index}`));
  const one = { maxMsgNums: "1", invisibleTime: "5000" };
  for (let index = 0; index < count; index++) await parts.popWithCheckPoints({ header: one });
  // A clock that advances during work.
  const monotonicMs = clock.monotonicMs.bind(clock);
  let looks = 0;
  clock.monotonicMs = () => monotonicMs() + looks++;
  const perTurn: number[] = [];
  let isSameTurn = false;
  const append = store.append.bind(store);
  store.append = (draft) => {
    if (draft.topic !== "%RETRY%G_T") return append(draft);
    if (!isSameTurn) {
      isSameTurn = true;
      perTurn.push(0);
      setImmediate(() => isSameTurn = false);
    }
    perTurn[perTurn.length - 1]++;
    return append(draft);
  };
  await parts.pass(15 * SECOND);
  assert.equal(store.maxOffset("%RETRY%G_T", 0), count);
  assert.ok(Math.max(...perTurn) < count, `stored in one turn each: ${perTurn}`);
  await parts.close();
});

test("a failed revival is retried later", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  const { topics } = parts.parts;
  const create = topics.createForSendBack.bind(topics);
  topics.createForSendBack = () => undefined;
  await parts.pass(9 * SECOND);
  topics.createForSendBack = create;
  assert.deepEqual(await parts.popWithCheckPoints(), []);
  await parts.pass(12 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a"]);
  await parts.close();
});

/** Makes the store reject messages with this body. @returns a function that undoes this */
function refuse(parts: PopParts, body: string, error: Error): () => void {
  const { store } = parts.parts;
  const append = store.append.bind(store);
  store.append = (draft) => {
    if (new TextDecoder().decode(draft.body) === body) throw error;
    return append(draft);
  };
  return () => store.append = append;
}

for (
  const reason of [
    new MessageIllegalError("less is allowed now"),
    new QueueRefusedError("its queue can't be opened", { cause: undefined }),
  ]
) {
  test(`a rejected revival neither blocks nor duplicates others: ${reason.message}`, async () => {
    const parts = await broker();
    await parts.send("T", ["a", "b", "c"]);
    await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
    const take = refuse(parts, "b", reason);
    await parts.pass(15 * SECOND);
    assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a", "c"]);
    take();
    await parts.pass(15 * SECOND);
    assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a", "c", "b"]);
    await parts.close();
  });
}

test("a rejected revival blocks no others when the maximum timer delay is short", async () => {
  const parts = await broker({ pairs: ["timerMaxDelaySec=4"] });
  await parts.send("T", ["a", "b"]);
  const one = { maxMsgNums: "1", invisibleTime: "4000" };
  await parts.popWithCheckPoints({ header: one });
  await parts.popWithCheckPoints({ header: one });
  const take = refuse(parts, "a", new MessageIllegalError("less is allowed now"));
  await parts.pass(12 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b"]);
  take();
  await parts.pass(12 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b", "a"]);
  await parts.close();
});

test("a retry after an unexpected error skips messages already revived", async () => {
  const parts = await broker();
  await parts.send("T", ["a", "b"]);
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  const take = refuse(parts, "b", new RangeError("unforeseen"));
  await parts.pass(15 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a"]);
  assert.equal(await settledUpTo(parts), -1);
  take();
  await parts.pass(2 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a", "b"]);
  assert.equal(await settledUpTo(parts), 0);
  await parts.close();
});

test("a message with full properties is revived unchanged", async () => {
  const parts = await broker();
  const filler = "x".repeat(32_000);
  await parts.send("T", ["a"], { filler });
  const { properties } = (await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } }))[0];
  const room = 32_767 -
    Object.entries(properties).reduce((sum, [key, value]) => sum + key.length + value.length + 2, 0);
  await parts.send("T", ["b"], { filler: filler + "x".repeat(room) });
  await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.pass(9 * SECOND);
  const again = await parts.popWithCheckPoints();
  assert.deepEqual(bodiesOf(again), ["a", "b"]);
  assert.deepEqual(again.map((message) => message.properties.ORIGIN_GROUP), ["G", undefined]);
  // The receipt does not fit either, so the client builds it.
  assert.deepEqual(again.map(({ topic }) => topic), ["T", "%RETRY%G_T"]);
  assert.deepEqual(again.map(({ reconsumeTimes }) => reconsumeTimes), [1, 1]);
  await parts.close();
});

test("an entry on a bad sector is eventually skipped, and later ones are settled", async () => {
  let parts = await broker();
  await parts.send("T", ["a", "b"]);
  const one = { maxMsgNums: "1" };
  await parts.popWithCheckPoints({ header: { ...one, invisibleTime: "5000" } });
  await parts.popWithCheckPoints({ header: { ...one, invisibleTime: "5000" } });
  await parts.pass(5 * SECOND);
  assert.equal(parts.parts.store.maxOffset(REVIVE_TOPIC, 0), 2);
  const { files, clock } = parts.parts;
  await parts.close();
  parts = await PopParts.open({ files, clock, pairs: ["reviveQueueNum=1"] });
  badRecord(parts.parts, REVIVE_TOPIC, 0, 0);
  const lines = await logged(() => parts.pass(50 * SECOND));
  assert.equal(lines.filter((line) => line.includes("scan failed")).length, 1);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), []);
  await parts.pass(20 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b"]);
  await parts.close();
});

test("a committed offset past the queue's end after a power cut skips no new entries", async () => {
  let parts = await broker();
  await parts.send("T", ["a", "b"]);
  const { files, clock } = parts.parts;
  // The settled entries were lost with the end of the log.
  parts.parts.offsets.commit(REVIVE_GROUP, REVIVE_TOPIC, 0, 7);
  await parts.close();
  parts = await broker({ files, clock });
  assert.equal(parts.parts.offsets.query(REVIVE_GROUP, REVIVE_TOPIC, 0), -1);
  const one = { maxMsgNums: "1", invisibleTime: "5000" };
  await parts.popWithCheckPoints({ header: one });
  await parts.pass(5 * SECOND);
  assert.equal(parts.parts.store.maxOffset(REVIVE_TOPIC, 0), 1, "in the queue, and not settled");
  parts.parts.offsets.commit(REVIVE_GROUP, REVIVE_TOPIC, 0, 7);
  await parts.close();
  parts = await broker({ files, clock });
  assert.equal(parts.parts.offsets.query(REVIVE_GROUP, REVIVE_TOPIC, 0), 0, "the last one that is there");
  await parts.popWithCheckPoints({ header: one });
  await parts.pass(10 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b"]);
  await parts.close();
});

test("another broker's checkpoint revives that broker's messages, and waits while it is offline", async () => {
  const parts = await broker();
  const { store, clock } = parts.parts;
  await parts.send("T", ["mine"]);
  const asked: number[] = [];
  let isThere = false;
  parts.remote = (checkPoint, offset) => {
    asked.push(offset);
    assert.equal(checkPoint.brokerName, "broker-z");
    if (!isThere) return Promise.reject(new Error("it is away"));
    const mine = store.readMessage(store.queueEntry("T", 0, 0)!.physicalOffset)!;
    return Promise.resolve({ ...mine, body: new TextEncoder().encode("theirs"), queueOffset: offset });
  };
  const checkPoint = {
    topic: "T",
    group: "G",
    queueId: 3,
    startOffset: 70,
    popTimeMs: clock.nowMs(),
    invisibleMs: 1000,
    brokerName: "broker-z",
    offsets: [70, 71],
    acked: 0,
    rePutTimes: 0,
  };
  forwarded(parts).appendCheckPoint(checkPoint, 0);
  const acked = { ...checkPoint, offsets: [] };
  parts.pop.reviveLog.appendAck(acked, 1000, 71, 0);
  await parts.pass(5 * SECOND);
  assert.deepEqual(asked, [70]);
  assert.equal(store.maxOffset("%RETRY%G_T", 0), 0);
  isThere = true;
  await parts.pass(15 * SECOND);
  assert.deepEqual(asked, [70, 70]);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["theirs"]);
  await parts.close();
});

test("another broker's checkpoint waits if the topic does not exist here", async () => {
  const parts = await broker();
  parts.remote = () => assert.fail("nobody would pop it");
  const checkPoint = {
    topic: "Unknown",
    group: "G",
    queueId: 0,
    startOffset: 7,
    popTimeMs: parts.parts.clock.nowMs(),
    invisibleMs: 1000,
    brokerName: "broker-z",
    offsets: [7],
    acked: 0,
    rePutTimes: 0,
  };
  forwarded(parts).appendCheckPoint(checkPoint, 0);
  await parts.pass(5 * SECOND);
  const { store } = parts.parts;
  assert.equal(await settledUpTo(parts), 0);
  await parts.pass(10 * SECOND);
  assert.equal(store.maxOffset(REVIVE_TOPIC, 0), 2, "the check point has come again");
  assert.equal(parts.parts.topics.has("%RETRY%G_Unknown"), false);
  await parts.close();
});

test("an acting master forwards unacknowledged messages instead of reviving them", async () => {
  const parts = await PopParts.open({ pairs: ["reviveQueueNum=1"] }, true);
  const { store } = parts.parts;
  parts.parts.createTopic("T");
  await parts.send("T", ["a", "b", "c"]);
  const messages = await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.ack(messages[1]);
  await parts.settled();
  assert.equal(store.maxOffset(REVIVE_TOPIC, 0), 2);
  await parts.pass(8 * SECOND);
  assert.equal(store.maxOffset(REVIVE_TOPIC, 0), 3);
  const { body } = store.readMessage(store.queueEntry(REVIVE_TOPIC, 0, 2)!.physicalOffset)!;
  const handedOn = decodeCheckPoint(body);
  assert.deepEqual([handedOn.offsets, handedOn.acked, handedOn.startOffset], [[0, 2], 0, 0]);
  assert.ok(handedOn.brokerName.length > 0);
  assert.equal(parts.parts.topics.has("%RETRY%G_T"), false);
  await parts.close();
});

test("acknowledged messages are not revived after the clock is set back", async () => {
  const parts = await broker();
  const header = { invisibleTime: "5000" };
  await parts.send("T", ["a"]);
  const [before] = await parts.popWithCheckPoints({ header });
  await parts.ack(before);
  await parts.pass(9 * SECOND);
  parts.parts.clock.setBack(600 * SECOND);
  await parts.send("T", ["b", "c"]);
  const [b] = await parts.popWithCheckPoints({ header });
  await parts.ack(b);
  await parts.pass(9 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["c"]);
  await parts.close();
});

test("a checkpoint from before the clock was set back is settled on time and blocks no others", async () => {
  const parts = await broker();
  const header = { invisibleTime: "5000" };
  await parts.send("T", ["a"]);
  await parts.popWithCheckPoints({ header });
  await parts.pass(6 * SECOND);
  parts.parts.clock.setBack(600 * SECOND);
  await parts.send("T", ["b"]);
  await parts.popWithCheckPoints({ header });
  await parts.pass(9 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popWithCheckPoints()), ["a", "b"]);
  await parts.close();
});

test("a message acknowledged just before the clock is set back is not revived", async () => {
  const parts = await broker();
  await parts.send("T", ["a"]);
  const [a] = await parts.popWithCheckPoints({ header: { invisibleTime: "5000" } });
  await parts.pass(SECOND);
  await parts.ack(a);
  await parts.pass(3.5 * SECOND);
  parts.parts.clock.setBack(600 * SECOND);
  await parts.pass(9 * SECOND);
  assert.deepEqual(await parts.popWithCheckPoints(), []);
  await parts.pass(610 * SECOND);
  assert.deepEqual(await parts.popWithCheckPoints(), []);
  await parts.close();
});

test("a corrupt checkpoint is eventually skipped, and later ones are revived", async () => {
  const parts = await broker();
  corruptBody(parts.parts, REVIVE_TOPIC, 0);
  await parts.send("T", ["a", "b"]);
  const header = { maxMsgNums: "1", invisibleTime: "5000" };
  await parts.popWithCheckPoints({ header });
  await parts.popWithCheckPoints({ header });
  await parts.pass(80 * SECOND);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b"]);
  await parts.close();
});

/** A checkpoint for the first message of `T`, whose invisible time has ended three seconds ago. */
function overdue({ parts }: PopParts, given: Partial<CheckPoint> = {}): CheckPoint {
  const popTimeMs = parts.clock.nowMs() - 4000;
  const batch = { topic: "T", group: "G", queueId: 0, startOffset: 0, brokerName: "broker-a" };
  return { ...batch, popTimeMs, invisibleMs: 1000, offsets: [0], acked: 0, rePutTimes: 0, ...given };
}

/** A checkpoint arrives at its time. */
function arrive(parts: PopParts, checkPoint: CheckPoint): Promise<void> {
  return put(parts, encodeCheckPoint(checkPoint), "ck", reviveTimeMs(checkPoint) - SECOND);
}

async function scan(parts: PopParts): Promise<void> {
  await parts.pass(SECOND);
  await parts.settled();
}

/** Collects the checkpoints that revival writes from now on. */
function rewritten({ pop: { reviveLog } }: PopParts): CheckPoint[] {
  const written: CheckPoint[] = [];
  const append = reviveLog.appendCheckPoint.bind(reviveLog);
  reviveLog.appendCheckPoint = (
    checkPoint,
    queueId,
  ) => (written.push(checkPoint), append(checkPoint, queueId));
  return written;
}

test("the lag of a revive queue counts from its first unsettled entry", async () => {
  await using parts = await PopParts.with(["a"], { pairs: ["reviveQueueNum=2"] });
  const lags = () => [...parts.pop.revive.lags()].map(({ queueId, messages, ms }) => [queueId, messages, ms]);
  assert.deepEqual(lags(), [[0, 0, 0], [1, 0, 0]]);
  await arrive(parts, overdue(parts));
  await scan(parts);
  assert.deepEqual(lags(), [[0, 0, 0], [1, 0, 0]]);
  await arrive(parts, overdue(parts, { invisibleMs: 9000 }));
  parts.parts.clock.holdUp(1);
  assert.deepEqual(lags(), [[0, 1, 1], [1, 0, 0]]);
  await put(parts, "of another kind", "other");
  await scan(parts);
  assert.deepEqual(lags(), [[0, 2, 1001], [1, 0, 0]]);
  parts.parts.clock.setBack(5000);
  assert.deepEqual(lags()[0], [0, 2, 0]);
});

test("a batch ack spares exactly its messages, and a checkpoint without a broker's name is this broker's", async () => {
  await using parts = await PopParts.with([..."abcd"]);
  const checkPoint = overdue(parts, { offsets: [0, 1, 2, 3], brokerName: "" });
  await arrive(parts, { ...checkPoint, rePutTimes: 1 });
  await put(parts, encodeBatchAck({ ...checkPoint, brokerName: "broker-a" }, [0, 2, 9]), "bAck");
  await scan(parts);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["b", "d"]);
  const counts = [...parts.pop.counts.entries("got")].map(({ key, count }) => [key, count]);
  assert.deepEqual(counts, [["CK@0", 1], ["ACK@0", 1]]);
});

test("a checkpoint with the key of another counts only if its messages or its time differ", async () => {
  await using parts = await PopParts.with([..."ab"]);
  parts.parts.offsets.commit("G", "T", 0, 2);
  for (const given of [{}, {}, { offsets: [0, 1] }, { invisibleMs: 999, isSuspended: true }]) {
    await arrive(parts, overdue(parts, given));
  }
  await scan(parts);
  const again = (await parts.popNow()).map(({ body, reconsumeTimes }) => body + reconsumeTimes);
  assert.deepEqual(again, ["a1", "a1", "b1", "a0"]);
});

test("a checkpoint may arrive a minute early, and no more", async () => {
  await using parts = await PopParts.with([..."ab"]);
  const lines = await logged(async () => {
    for (const offset of [0, 1]) {
      const checkPoint = overdue(parts, { startOffset: offset, offsets: [offset] });
      await put(parts, encodeCheckPoint(checkPoint), "ck", reviveTimeMs(checkPoint) - 60_000 - offset);
    }
    await scan(parts);
  });
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a"]);
  assert.match(lines.join(), /skipping the malformed entry at 1: .*arrived 60001 ms early/);
});

test("a checkpoint that is far ahead is scheduled again, and blocks no later one", async () => {
  await using parts = await PopParts.with([..."ab"]);
  const written = rewritten(parts);
  const own = overdue(parts, { invisibleMs: 600_000 });
  const remote = { ...own, brokerName: "broker-z", rePutTimes: 3 };
  for (const checkPoint of [own, remote, overdue(parts, { startOffset: 1, offsets: [1] })]) {
    await arrive(parts, checkPoint);
  }
  await scan(parts);
  assert.deepEqual(written.map((one) => [one.invisibleMs, one.rePutTimes]), [[600_000, 0], [600_000, 3]]);
  assert.deepEqual([await parts.parts.bodies("%RETRY%G_T"), await settledUpTo(parts)], [["b"], 2]);
});

test("a checkpoint that is too far ahead for a timer is revived at once", async () => {
  await using parts = await PopParts.with(["a"], { pairs: ["timerMaxDelaySec=100"] });
  await arrive(parts, overdue(parts, { invisibleMs: 600_000 }));
  await scan(parts);
  assert.deepEqual(await parts.parts.bodies("%RETRY%G_T"), ["a"]);
});

test("a deleted topic, a missing message and one of a recreated topic are settled without a retry", async () => {
  await using parts = await PopParts.with(["old"]);
  const written = rewritten(parts);
  parts.deletedEnds.set("T", parts.parts.store.maxPhysicalOffset);
  await parts.send("T", ["new"]);
  const storedMs = parts.parts.clock.nowMs();
  parts.parts.clock.holdUp(4000);
  const lines = await logged(async () => {
    await arrive(parts, overdue(parts, { topic: "deleted" }));
    await arrive(parts, overdue(parts, { offsets: [0, 1, 2], popTimeMs: storedMs - 1 }));
    await arrive(parts, overdue(parts, { startOffset: 1, offsets: [1], popTimeMs: storedMs }));
    await scan(parts);
  }, "info");
  assert.deepEqual(lines.filter((line) => /reviving|gone/.test(line)), [
    "not reviving deleted for G: the topic or group was deleted",
    ...[1, 2].map((offset) => `T, queue 0: the message at ${offset} was gone before G acknowledged it`),
  ]);
  assert.deepEqual([await parts.parts.bodies("%RETRY%G_T"), written], [["old", "new"], []]);
  assert.equal(await settledUpTo(parts), 2);
});

test("failed revivals back off up to two hours, and end after 17 only if that is set", async () => {
  for (const popSkipsAfterReputs of [false, true]) {
    await using parts = await PopParts.with([]);
    parts.parts.settings = { ...parts.parts.settings, popSkipsAfterReputs };
    const written = rewritten(parts);
    const lines = await logged(async () => {
      for (const rePutTimes of [1, 16, 17]) {
        const place = { startOffset: rePutTimes, offsets: [rePutTimes, 20], acked: 0b01 };
        await arrive(parts, overdue(parts, { ...place, brokerName: "broker-z", rePutTimes }));
      }
      await scan(parts);
    });
    assert.equal(lines.filter((line) => line.includes("can't revive the message at 20 for G")).length, 3);
    assert.deepEqual(
      written.map(({ offsets, invisibleMs, rePutTimes }) => [offsets, invisibleMs, rePutTimes]),
      [[[20], 21_000, 2], [[20], 7_201_000, 17], [[20], 7_201_000, 18]].slice(0, popSkipsAfterReputs ? 2 : 3),
    );
  }
});

test("checkpoints are settled after the broker or its cluster was renamed, and not during a pause", async () => {
  const before = await PopParts.with(["a"]);
  await before.pop.pause();
  await arrive(before, overdue(before, { brokerName: "former" }));
  await scan(before);
  assert.equal(before.parts.topics.has("%RETRY%G_T"), false);
  await before.close();
  const { files, clock } = before.parts;
  await using parts = await PopParts.open({ files, clock, pairs: ["brokerClusterName=Renamed"] });
  await scan(parts);
  assert.deepEqual([await parts.parts.bodies("%RETRY%G_T"), await settledUpTo(parts)], [["a"], 0]);
});

test("a retry that a failed write has taken is revived again", async () => {
  await using parts = await PopParts.with(["a"]);
  await arrive(parts, overdue(parts));
  await parts.parts.store.flush();
  const fault = parts.parts.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
  await parts.pass(10 * SECOND);
  assert.equal(fault.hits, 1);
  assert.deepEqual([await parts.parts.bodies("%RETRY%G_T"), await settledUpTo(parts)], [["a"], 0]);
});

test("an acting master hands over nothing of a checkpoint that is acknowledged", async () => {
  await using parts = await PopParts.with(["a"], {}, true);
  const written = rewritten(parts);
  await arrive(parts, overdue(parts, { acked: 1 }));
  await scan(parts);
  assert.deepEqual([written, await settledUpTo(parts)], [[], 0]);
});

test("checkpoints and acks have Apache's tags, keys and times, and their writes are counted", async () => {
  await using parts = await PopParts.with([], {}, true);
  const { reviveLog, counts } = parts.pop;
  const batch = overdue(parts, { popTimeMs: 5000, startOffset: 7, offsets: [7, 8] });
  const heads = [
    () => reviveLog.appendCheckPoint(batch, 1),
    () => reviveLog.appendAck(batch, 1000, 8, 1),
    () => reviveLog.appendBatchAck(batch, 1000, [7, 8], 1),
  ];
  const written = [];
  for (const append of heads) {
    append();
    const { TAGS, UNIQ_KEY, TIMER_DELIVER_MS } = propertiesOf(await parts.parts.last(REVIVE_TOPIC, 1));
    written.push([TAGS, UNIQ_KEY, TIMER_DELIVER_MS]);
  }
  assert.deepEqual(written, [
    ["ck", "T@0@7@G@5000@broker-a@ck", "5000"],
    ["ack", "T@0@8@G@5000@broker-a@ack", "6000"],
    ["bAck", "T@0@-1@G@5000@broker-a@ack", "6000"],
  ]);
  parts.parts.store.fence("replaced");
  assert.throws(heads[1], /replaced/);
  assert.deepEqual(
    [...counts.entries("put")].map(({ key, count }) => [key, count]),
    [["CK@PUT_OK", 1], ["ACK@PUT_OK", 2], ["ACK@SERVICE_NOT_AVAILABLE", 1]],
  );
});
