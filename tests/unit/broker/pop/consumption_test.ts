// SPDX-License-Identifier: Apache-2.0
/** How the parts of POP consumption wake waiting requests, stop and forget. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CursorTable } from "../../../../src/broker/pop/cursors/cursor_table.ts";
import { dueMsOf } from "../../../../src/broker/pop/cursors/lease.ts";
import { reviveTopicOf } from "../../../../src/broker/schedule/revive_topic.ts";
import { memberNameOf } from "../../../../src/protocol/broadcast.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { draft } from "../../../harness/store.ts";
import { copyOf } from "../../store/parts.ts";
import { cursorWith, lease, QUEUE } from "./cursors/leases.ts";
import { bodiesOf, messagesOf, PopParts, type PoppedMessage } from "./parts.ts";

const BY_QUEUE = { order: "true", invisibleTime: "1000" };
const LIMIT_OF_ONE = ["enablePopMessageThreshold=true", "popInflightMessageThreshold=1"];

/** Acknowledges the messages in turn. @returns for each, whether that has freed its queue */
async function freeing(parts: PopParts, messages: readonly PoppedMessage[]): Promise<boolean[]> {
  const results: boolean[] = [];
  parts.pop.onQueueFree(() => results[results.length - 1] = true);
  for (const message of messages) {
    results.push(false);
    await parts.ack(message);
  }
  return results;
}

/** A held notification. Its `hasMsg` is set once it is answered. */
function notification(parts: PopParts, header: Record<string, string> = {}) {
  const held: { hasMsg?: string; code?: number } = {};
  void parts.ask(RequestCode.NOTIFICATION, parts.popping({ header: { pollTime: "15000", ...header } }))
    .then(({ code, fields }) => Object.assign(held, { code, hasMsg: fields?.hasMsg }));
  return held;
}

test("an ack wakes pops only if it frees the queue, a key or room below the limit", async () => {
  const cases: [Record<string, string>, string[], boolean[]][] = [
    [{}, [], [false, false, false]],
    [{}, LIMIT_OF_ONE, [false, true, false]],
    [BY_QUEUE, [], [false, false, true]],
    [{ ...BY_QUEUE, orderByKey: "true" }, [], [false, true, true]],
  ];
  for (const [header, pairs, expected] of cases) {
    await using parts = await PopParts.with([], { pairs });
    for (const key of "aab") await parts.send("T", [key], { __SHARDINGKEY: key });
    const messages = await parts.popNow({ header });
    assert.deepEqual(await parts.popNow({ header }), []);
    assert.deepEqual(await freeing(parts, messages), expected);
  }
});

test("groups at their limit are listed once each, the one with the most messages first", async () => {
  await using parts = await PopParts.with([..."abcd"], { pairs: LIMIT_OF_ONE });
  parts.parts.createTopic("U");
  await parts.send("U", ["a", "b"]);
  for (const [group, maxMsgNums] of [["two", "2"], ["four", "4"], ["one", "1"], ["three", "3"]]) {
    await parts.popNow({ group, header: { maxMsgNums } });
  }
  await parts.popNow({ group: "four", topic: "U" });
  assert.deepEqual(parts.pop.groupsAtLimit(), ["four", "three", "two"]);
});

test("the end of an ordered lease wakes held requests only if the broker is set to", async () => {
  for (const popWakesWhenOrderFree of [true, false]) {
    await using parts = await PopParts.with(["a"]);
    parts.parts.settings = { ...parts.parts.settings, popWakesWhenOrderFree };
    await parts.popNow({ header: BY_QUEUE });
    const freed: string[] = [];
    parts.pop.onQueueFree((topic, group) => void freed.push(topic + group));
    const held = notification(parts, BY_QUEUE);
    assert.deepEqual([parts.pop.isBlocked("T", "G", 0), parts.pop.isBlocked("T", "H", 0)], [true, false]);
    await parts.pass(1000);
    assert.deepEqual([held.hasMsg, freed], [popWakesWhenOrderFree ? "true" : undefined, ["TG"]]);
  }
});

test("a retry wakes a held notification, and a free retry queue wakes a pop of its topic", async () => {
  await using parts = await PopParts.with(["a", "b"]);
  await parts.popNow({ header: { invisibleTime: "1000" } });
  const held = notification(parts);
  await parts.pass(1000);
  assert.equal(held.hasMsg, "true");
  const header = { order: "true", maxMsgNums: "1" };
  const [first] = await parts.popNow({ header });
  const later = parts.popLater({ header });
  await parts.settled();
  assert.equal(later.response, undefined);
  await parts.ack(first);
  await parts.settled();
  assert.deepEqual(bodiesOf(messagesOf(later.response!)), ["b"]);
});

test("a paused broker refuses pops until it starts again, and a stop answers those that wait", async () => {
  await using parts = await PopParts.with([]);
  await parts.pop.pause();
  const { code, remark } = await parts.popRaw();
  assert.deepEqual([code, remark], [
    ResponseCode.SERVICE_NOT_AVAILABLE,
    "this broker is a slave: its master is back",
  ]);
  parts.pop.start();
  const [later, held] = [parts.popLater(), notification(parts)];
  await parts.settled();
  assert.deepEqual([later.response, held.code], [undefined, undefined]);
  await parts.pop.stop();
  await parts.settled();
  assert.deepEqual([later.response?.code, held.hasMsg], [ResponseCode.POLLING_TIMEOUT, "false"]);
});

test("requests that wait at a deleted topic fail, and recreate no offset", async () => {
  await using parts = await PopParts.with(["a"]);
  const { topics, offsets } = parts.parts;
  await parts.popNow();
  const [later, held] = [parts.popLater(), notification(parts)];
  await parts.settled();
  parts.pop.forgetTopic("T");
  topics.delete("T");
  offsets.removeTopic("T");
  await parts.settled();
  assert.deepEqual([later.response?.code, held.code], Array(2).fill(ResponseCode.TOPIC_NOT_EXIST));
  assert.deepEqual([offsets.groups(), [...parts.pop.counts.entries("put")]], [[], []]);
});

test("a deleted group loses its counts, and other groups keep theirs", async () => {
  await using parts = await PopParts.with(["a"]);
  for (const group of ["G", "H"]) await parts.ack((await parts.popNow({ group }))[0], group);
  parts.pop.forgetGroup("G");
  const counts = [...parts.pop.counts.entries("put")].map(({ group, key, count }) => [group, key, count]);
  assert.deepEqual(counts, [["H", "CK@PUT_OK", 1], ["H", "ACK@PUT_OK", 1]]);
});

test("a receipt may name any revive queue of the settings or of the stored topic", async () => {
  await using parts = await PopParts.with([], { pairs: ["reviveQueueNum=2"] });
  const { topics, settings } = parts.parts;
  const allowed = () =>
    [-1, 0, 1, 2, 3].filter((queueId) => {
      try {
        return parts.pop.requireReviveQueue(queueId) === undefined;
      } catch (error) {
        assert.equal(error.code, ResponseCode.MESSAGE_ILLEGAL);
      }
    });
  parts.parts.settings = { ...settings, reviveQueueCount: 1 };
  assert.deepEqual([allowed(), topics.get(reviveTopicOf("DefaultCluster"))!.readQueueNums], [[0, 1], 2]);
  parts.parts.settings = { ...settings, reviveQueueCount: 3 };
  assert.deepEqual(allowed(), [0, 1, 2]);
});

test("an ack of a lease from before a restart extends the others that its client may be working through", async () => {
  await using parts = await PopParts.with([..."ab"]);
  const { pop, parts: { clock } } = parts;
  const inherited = { untilMs: 0 };
  const cursor = pop.cursors.open(QUEUE, 0);
  pop.cursors.lease(cursor, 2, [0, 1].map((offset) => [offset, lease({ inherited, renewalMs: 700 })]));
  clock.holdUp(900);
  pop.acknowledge(cursor, 0, cursor.pending.get(0)!);
  assert.equal(dueMsOf(cursor.pending.get(1)!), 1600);
});

test("a dead letter is its group's, counts for the original topic, and names the member that has failed", async () => {
  await using parts = await PopParts.with(["a"]);
  parts.parts.createTopic("%RETRY%G_T");
  await parts.send("%RETRY%G_T", ["r"]);
  let countedFor = "";
  parts.parts.statistics.onDeadLetter = (topic) => void (countedFor = topic);
  const letterOf = async (queue: Partial<typeof QUEUE>) => {
    parts.pop.cursors.lease(parts.pop.cursors.open({ ...QUEUE, ...queue }, 0), 1, [[
      0,
      lease({ isLast: true, dueMs: 0 }),
    ]]);
    await parts.pass(1);
    const { properties } = await parts.parts.last("%DLQ%G");
    return [countedFor, /member \w+|last attempt/.exec(properties)?.[0]];
  };
  assert.deepEqual([
    await letterOf({ topic: "%RETRY%G_T" }),
    await letterOf({ group: memberNameOf("G", "c") }),
  ], [["T", "last attempt"], ["T", "member c"]]);
});

test("a master restores a retry topic that only its log has, and an acting one does not", async () => {
  for (const role of ["master", "acting"]) {
    await using parts = await PopParts.with(["a"]);
    await parts.popNow();
    parts.parts.store.append(draft("%RETRY%G_T", "r"));
    await parts.pop.pause();
    await parts.parts.offsets.flush();
    const files = copyOf(parts.parts.files);
    await using next = await PopParts.open({ files, clock: parts.parts.clock }, role === "acting");
    assert.equal(next.parts.topics.has("%RETRY%G_T"), role !== "acting");
  }
});

test("the end of a trial wakes every pop of the group, since only some may take a suspect", async () => {
  await using parts = await PopParts.with([]);
  const woken: string[] = [];
  for (const name of "ab") {
    parts.pop.hold.hold({
      ...QUEUE,
      connection: new MemoryConnection(),
      filter: undefined,
      deadlineMs: 9000,
      wake: () => void woken.push(name),
    });
  }
  parts.pop.lone.isTrial = () => true;
  parts.pop.onAnswered(cursorWith({}, new CursorTable(), { ...QUEUE, topic: "%RETRY%G_T" }), lease());
  await parts.settled();
  assert.deepEqual(woken, ["a", "b"]);
});

test("a queue that is free again wakes its own requests and those for all queues, and a retry queue those of its topic", async () => {
  await using parts = await PopParts.with([]);
  const wokenBy = async (topic: string) => {
    const woken: number[] = [];
    for (const hold of [parts.pop.hold, parts.pop.notifications]) {
      hold.wakeTopic("T");
      for (const queueId of [-1, 0, 1]) {
        hold.hold({
          ...QUEUE,
          queueId,
          connection: new MemoryConnection(),
          filter: undefined,
          deadlineMs: 9000,
          wake: () => void woken.push(queueId),
        });
      }
    }
    parts.pop.wakeAt(topic, "G", 0);
    await parts.settled();
    return woken.join();
  };
  assert.deepEqual([await wokenBy("T"), await wokenBy("%RETRY%G_T")], ["-1,0,-1,0", "-1,0,1,-1,0,1"]);
});

test("a group counts as reset in a queue until it pops there", async () => {
  await using parts = await PopParts.with(["a"]);
  await parts.popNow();
  parts.parts.offsets.reset("G", "T", 0, 0);
  assert.deepEqual([parts.pop.isReset(QUEUE), parts.pop.isReset({ ...QUEUE, group: "H" })], [true, false]);
  await parts.popNow();
  assert.equal(parts.pop.isReset(QUEUE), false);
});
