// SPDX-License-Identifier: Apache-2.0
/** Reading the revive topic and settling checkpoints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { REVIVE_GROUP, ReviveLog } from "../../../../src/broker/pop/apache/revive_log.ts";
import { reviveTopicOf } from "../../../../src/broker/schedule/revive_topic.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { decodeCheckPoint } from "../../../../src/protocol/bodies/check_point.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { MessageIllegalError, QueueRefusedError } from "../../../../src/store/types.ts";
import { badRecord } from "../../../harness/bad_sector.ts";
import { logged } from "../../../harness/logged.ts";
import type { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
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
