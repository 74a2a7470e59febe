// SPDX-License-Identifier: Apache-2.0
/** What a record says to the pop that takes it, and how a client gets to see it. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { dueMsOf, holderOf, NO_KEY } from "../../../../src/broker/pop/cursors/lease.ts";
import { type PopOrder, Selection } from "../../../../src/broker/pop/cursors/selection.ts";
import { originMark, originOf } from "../../../../src/broker/pop/origin.ts";
import type { PopQuery } from "../../../../src/broker/pop/popped.ts";
import { queueKey } from "../../../../src/broker/pop/queue_key.ts";
import { withAttempts, withOriginalTopic } from "../../../../src/broker/pop/record_views.ts";
import { firstLease, placedRecords, takesAll, Taking } from "../../../../src/broker/pop/taking.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { MAX_CLIENT_ID_LENGTH } from "../../../../src/protocol/headers/pop.ts";
import { liteQueueOf } from "../../../../src/protocol/lite.ts";
import { encodeProperties, parseProperties, Property } from "../../../../src/protocol/message/properties.ts";
import { decodeRecord, type RecordFields } from "../../../../src/protocol/message/record.ts";
import { requireRecord } from "../../../../src/protocol/message/records.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { encodeReceipt } from "../../../../src/protocol/pop_receipt.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { fields, recordBytes } from "../../store/parts.ts";

const QUERY: PopQuery = {
  topic: "T",
  group: "G",
  maxCount: 32,
  invisibleMs: 900,
  order: "NONE",
  attemptId: "id",
  isRenewed: false,
  filter: undefined,
  popTimeMs: 7,
};
const recordOf = (properties: Fields = {}, more: Partial<RecordFields> = {}) =>
  recordBytes(fields("body", { properties: encodeProperties(Object.entries(properties)), ...more }), {
    queueOffset: 5,
    physicalOffset: 40,
  });
const decoded = (bytes: Uint8Array) => requireRecord(bytes, 0, false);

/** Offers new records from offset 0 on. Those of the group "other" are foreign in a shared retry topic. */
function take(query: Partial<PopQuery>, topic: string, records: Buffer[], room = 32) {
  const clock = new ManualClock(10_000);
  clock.holdUp(50);
  const retries = {
    isForeign: (_: unknown, _group: string, properties: ReadonlyMap<string, string>) =>
      properties.get("ORIGIN_GROUP") === "other",
  };
  const { order, maxAttempts } = { ...QUERY, ...query };
  const selection = new Selection(undefined, {
    order,
    attemptId: undefined,
    isInPlace: false,
    takesNew: true,
    room,
    isOneKey: false,
    maxAttempts,
    takesSuspect: true,
    nowMs: 0,
  });
  const placed = placedRecords({ records: [Buffer.concat(records)] } as never, [...records.keys()]);
  return {
    ...new Taking({ clock, retries }, { ...QUERY, ...query }, topic).select(selection, new Map(), placed),
    selection,
  };
}

test("a first lease has the pop's time, and what the pop states of order, renewal and attempts", () => {
  const partsOf = (query: Partial<PopQuery>) => {
    const { token, dueMs, isSuspended, attemptId, renewalMs, awaitsReport, isAtLimit } = firstLease({
      ...QUERY,
      ...query,
    }, 100);
    assert.deepEqual([token, dueMs, isSuspended], [7, 1000, false]);
    return [attemptId, renewalMs, awaitsReport, isAtLimit];
  };
  assert.deepEqual(partsOf({}), [undefined, 0, false, false]);
  assert.deepEqual(partsOf({ order: "KEY", isRenewed: true, maxAttempts: 2 }), ["id", 900, true, false]);
  assert.deepEqual(partsOf({ maxAttempts: 1 }), [undefined, 0, true, true]);
});

test("a holder keeps only a client id that can name a member", () => {
  const ids = [undefined, "", "x".repeat(MAX_CLIENT_ID_LENGTH), "x".repeat(MAX_CLIENT_ID_LENGTH + 1)];
  const address = hostAddress("10.0.0.1", 1);
  assert.deepEqual(ids.map((id) => holderOf(address, id).clientId), [
    undefined,
    undefined,
    ids[2],
    undefined,
  ]);
  assert.deepEqual([holderOf(address, "a").isRenewed, holderOf(address, "a", true).isRenewed], [false, true]);
});

test("only an unordered pop of an ordinary topic takes records without parsing them", () => {
  assert.deepEqual(["T", "%RETRY%G_T", liteQueueOf("T", "a")].map((topic) => takesAll(QUERY, topic)), [
    true,
    false,
    false,
  ]);
  assert.equal(takesAll({ ...QUERY, order: "QUEUE" }, "T"), false);
});

test("another group's retry is passed over only in a V1 retry topic that the pop has not named", () => {
  const records = [recordOf({ ORIGIN_GROUP: "other" }), recordOf({ ORIGIN_GROUP: "G" })];
  assert.deepEqual(take({}, "%RETRY%G_T", records).offsets, [1]);
  assert.deepEqual(
    take({ order: "KEY" }, "%RETRY%G_T", records.toReversed(), 32).leases.map(([offset]) => offset),
    [0],
  );
  assert.deepEqual([
    take({}, "%RETRY%G+T", records).offsets,
    take({ topic: "%RETRY%G_T" }, "%RETRY%G_T", records).offsets,
  ], [[0, 1], [0, 1]]);
});

test("a response has the records and their size, up to the first for which it has no room", () => {
  const records = ["a", "bb", "ccc", "dddd"].map((KEYS) => recordOf({ KEYS }));
  for (const order of ["NONE", "QUEUE"] as const) {
    const taken = take({ order }, "T", records, 2);
    assert.deepEqual([taken.records, taken.byteCount, taken.selection.stopOffset], [
      records.slice(0, 2),
      records[0].length + records[1].length,
      2,
    ]);
    assert.deepEqual(taken.attempts, order === "NONE" ? [] : [0, 0]);
  }
});

test("messages of one group share a key, as do those without one, and no key is that of the whole queue", () => {
  const records = [{}, { __SHARDINGKEY: "a" }, { __SHARDINGKEY: "b" }, { __SHARDINGKEY: "a" }, { KEYS: "k" }]
    .map((one) => recordOf(one));
  const keysBy = (order: PopOrder) => take({ order }, "T", records).leases.map(([, { key }]) => key);
  const keys = keysBy("KEY");
  assert.deepEqual(keys.map((key) => keys.indexOf(key)), [0, 1, 2, 1, 0]);
  assert.ok(keys.every((key) => key > NO_KEY));
  assert.deepEqual(new Set(keysBy("QUEUE")), new Set([NO_KEY]));
});

test("an ordered message's lease ends just after its time to live, and an unordered one's is left alone", () => {
  const records = [
    recordOf({ [Property.EXPIRES_AT_MS]: "10300" }, { sysFlag: SysFlag.EXPIRES }),
    recordOf({ [Property.EXPIRES_AT_MS]: "10300" }),
  ];
  const duesBy = (order: PopOrder) => take({ order }, "T", records).leases.map(([, lease]) => dueMsOf(lease));
  assert.deepEqual([duesBy("QUEUE"), duesBy("NONE")], [[301, 950], [950, 950]]);
});

test("a message is a suspect only in a retry topic, after silence, and for an unordered pop", () => {
  const isAlone = (topic: string, properties: Fields, order: PopOrder = "NONE") =>
    take({ maxAttempts: 4, order }, topic, [recordOf(properties, { reconsumeTimes: 2 }), recordOf()]).offsets
      .length === 1;
  const silent = { [Property.UNANSWERED]: "true" };
  assert.deepEqual([
    isAlone("%RETRY%G_T", silent),
    isAlone("%RETRY%G_T", {}),
    isAlone("T", silent),
    isAlone("%RETRY%G_T", silent, "QUEUE"),
  ], [true, false, false, false]);
});

test("a record shows the attempts that it does not count, and is not copied without need", () => {
  const bytes = recordOf({}, { reconsumeTimes: 2 });
  assert.equal(withAttempts(bytes, 0), bytes);
  assert.deepEqual([3, -1].map((more) => decoded(withAttempts(bytes, more)).reconsumeTimes), [5, 1]);
  bytes[bytes.indexOf("body")]++;
  assert.equal(decodeRecord(withAttempts(bytes, 1)), "BODY_CRC", "damage stays visible");
});

test("a retry gets its original topic and a receipt if that fits, and keeps a receipt that it has", () => {
  const pop = { startOffset: 4, popTimeMs: 7, invisibleMs: 9, reviveQueueId: 0, retry: "1", brokerName: "b" };
  const receipt = encodeReceipt({ ...pop, queueId: 3, queueOffset: 5 });
  const room = 32_767 - encodeProperties([["x", ""], ["POP_CK", receipt]]).length;
  const records = [{}, { POP_CK: "own" }, { x: "x".repeat(room) }, { x: "x".repeat(room + 1) }].map((one) =>
    recordOf(one, { topic: "%RETRY%G_T" })
  );
  const views = withOriginalTopic("T", pop, [Buffer.concat(records)]);
  assert.deepEqual(
    views.map(decoded).map(({ topic, properties }) => [topic, parseProperties(properties).get("POP_CK")]),
    [["T", receipt], ["T", "own"], ["T", receipt], ["%RETRY%G_T", undefined]],
  );
  assert.deepEqual(views[3], records[3]);
});

test("a retry names its origin even at the start of the log, and a committed transaction names none", () => {
  const originIn = (topic: string, preparedTransactionOffset: number) =>
    originOf(decoded(recordOf({}, { topic, preparedTransactionOffset })));
  assert.deepEqual([
    originIn("%RETRY%G_T", 1),
    originIn("%RETRY%G_T", 0),
    originIn("T", 9),
    originMark(decoded(recordOf())),
  ], [0, 40, 40, 41]);
});

test("each part of a queue's name makes its key another", () => {
  const queues = [["T", "G", 0], ["U", "G", 0], ["U", "H", 0], ["U", "H", 1], ["U", "H", 1]] as const;
  assert.deepEqual(queues.map(([topic, group, queueId]) => queueKey(topic, group, queueId)), [
    "0@T@G",
    "0@U@G",
    "0@U@H",
    "1@U@H",
    "1@U@H",
  ]);
});
