// SPDX-License-Identifier: Apache-2.0
/** Copies for retries, and groups and topics whose V1 retry topics have the same name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { originOf } from "../../../../src/broker/pop/origin.ts";
import type { Failure } from "../../../../src/broker/pop/retries.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { encodeProperties, Property } from "../../../../src/protocol/message/properties.ts";
import { StoreRefusedError } from "../../../../src/store/types.ts";
import { propertiesOf } from "../../../harness/requests.ts";
import { draft } from "../../../harness/store.ts";
import { bodiesOf, PopParts } from "./parts.ts";

const SHARED = "%RETRY%order_service_events";
const ONE = { group: "order_service", topic: "events" };
const OTHER = { group: "order", topic: "service_events" };
const header = { invisibleTime: "1000" };

async function broker(): Promise<PopParts> {
  const parts = await PopParts.open();
  for (const { topic } of [ONE, OTHER]) {
    parts.parts.createTopic(topic);
    await parts.send(topic, [`of ${topic}`]);
  }
  return parts;
}

test("retries get V2 names while the V1 name is ambiguous", async () => {
  const parts = await broker();
  for (const popping of [ONE, OTHER]) await parts.popNow({ ...popping, header });
  await parts.pass(2000);
  assert.equal(parts.parts.topics.has(SHARED), false);
  for (const popping of [ONE, OTHER]) {
    assert.deepEqual(bodiesOf(await parts.popNow(popping)), [`of ${popping.topic}`]);
  }
  await parts.close();
});

test("a group skips the retries that a shared topic has for others", async () => {
  const parts = await broker();
  await parts.popNow({ ...ONE, header });
  await parts.pass(2000);
  assert.equal(parts.parts.store.maxOffset(SHARED, 0), 1);
  parts.parts.groups.update(groupConfig("order_service_events"));
  const copies = {
    "of a pulling group": { RETRY_TOPIC: "any" },
    "sent again": { RETRY_TOPIC: "events" },
    "of an older version": { ORIGIN_GROUP: "order", "1ST_POP_TIME": "1" },
  };
  for (const [body, properties] of Object.entries(copies)) await parts.send(SHARED, [body], properties);
  assert.deepEqual(bodiesOf(await parts.popNow(OTHER)).sort(), ["of an older version", "of service_events"]);
  assert.deepEqual(bodiesOf(await parts.popNow(ONE)), ["of events", "sent again"]);
  await parts.close();
});

test("a group gets no retries of a pulling group of the same topic, whose name its retry topic has", async () => {
  const parts = await broker();
  parts.parts.groups.update(groupConfig("order_service_events"));
  await parts.send(SHARED, ["sent again"], { RETRY_TOPIC: "events" });
  const retry = draft(SHARED, "of the pulling group", { propertyMap: new Map([["RETRY_TOPIC", "events"]]) });
  parts.parts.store.append({ ...retry, reconsumeTimes: 1 });
  await parts.settled();
  assert.deepEqual(bodiesOf(await parts.popNow(ONE)).sort(), ["of events", "sent again"]);
  await parts.close();
});

const FAILURE: Failure = { topic: "T", group: "G", queueId: 0, popTimeMs: 77, attempts: 1, isLocal: true };

/** Stores the retry of a message that has these properties. @returns the copy */
async function copyOf(parts: PopParts, failure: Partial<Failure>, properties = {}, reconsumeTimes = 0) {
  await parts.send("T", ["a"], properties);
  parts.pop.retries.store({ ...FAILURE, ...failure }, { ...await parts.parts.last("T"), reconsumeTimes });
  const record = await parts.parts.last("%RETRY%G_T");
  return { record, properties: propertiesOf(record) };
}

test("a retry keeps the time of its first pop, unless it was sent anew", async () => {
  await using parts = await PopParts.with([]);
  const timeOf = async (properties: object, reconsumeTimes: number) =>
    (await copyOf(parts, {}, properties, reconsumeTimes)).properties["1ST_POP_TIME"];
  const earlier = { "1ST_POP_TIME": "5" };
  assert.deepEqual([await timeOf(earlier, 1), await timeOf(earlier, 0), await timeOf({}, 1)], [
    "5",
    "77",
    "77",
  ]);
});

test("a retry tells of silence until an attempt ends with a report", async () => {
  await using parts = await PopParts.with([]);
  const mark = async (failure: Partial<Failure>, properties = {}) =>
    (await copyOf(parts, failure, properties)).properties[Property.UNANSWERED];
  const silent = { [Property.UNANSWERED]: "true" };
  assert.deepEqual([await mark({ isSilent: true }), await mark({}), await mark({}, silent)], [
    "true",
    undefined,
    undefined,
  ]);
  assert.equal(await mark({ attempts: 0 }, silent), "true");
});

test("a retry names its origin only in this log, and is counted with its size", async () => {
  await using parts = await PopParts.with(["first"]);
  const { statistics } = parts.parts;
  const counted: unknown[][] = [];
  statistics.onUnacknowledged = (...names) => void counted.push(names);
  statistics.onStored = (topic, ...counts) => void (topic !== "T" && counted.push([topic, ...counts]));
  const { record: local } = await copyOf(parts, {});
  assert.equal(originOf(local), (await parts.parts.last("T")).physicalOffset);
  const { record: remote } = await copyOf(parts, { isLocal: false, attempts: 0 });
  assert.equal(remote.preparedTransactionOffset, 0);
  assert.deepEqual(counted, [["T", "G"], ...[local, remote].map((one) => [one.topic, 1, one.totalBytes])]);
});

test("a copy that the store refuses is counted as failed, and tried once", async () => {
  await using parts = await PopParts.with(["a"]);
  const record = await parts.parts.last("T");
  parts.pop.retries.store(FAILURE, record);
  parts.parts.store.fence("replaced");
  assert.throws(() => parts.pop.retries.store(FAILURE, record), StoreRefusedError);
  const counts = [...parts.pop.counts.entries("revived")].map(({ key, count }) => [key, count]);
  assert.deepEqual(counts, [["PUT_OK", 1], ["SERVICE_NOT_AVAILABLE", 1]]);
});

test("a V1 name is ambiguous only if another group and topic exist that spell it", async () => {
  await using parts = await PopParts.open();
  const { groups } = parts.parts;
  const nameOf = () => parts.pop.retries.retryTopicOf("c_d", "a_b");
  parts.parts.createTopic("c_d");
  parts.parts.createTopic("d");
  groups.update(groupConfig("a_b"), groupConfig("a"));
  assert.equal(nameOf(), "%RETRY%a_b_c_d");
  for (const other of ["a_b_c", "a_b_c_d"]) {
    groups.update(groupConfig(other));
    assert.equal(nameOf(), "%RETRY%a_b+c_d");
    groups.delete(other);
  }
  assert.equal(parts.pop.retries.retryTopicOf("%RETRY%a_b_c_d", "a_b"), "%RETRY%a_b_c_d");
});

test("a retry topic is restored with as many queues as have messages, and keeps the group's offsets", async () => {
  await using parts = await PopParts.with([]);
  const { store, topics, offsets } = parts.parts;
  parts.parts.createTopic("%RETRY%G+T");
  offsets.commit("G", "%RETRY%G+T", 2, 1);
  store.append(draft("%RETRY%G+T", "a", { queueId: 2 }));
  await parts.settled();
  parts.pop.retries.restoreTopics("T", "G");
  const { readQueueNums, writeQueueNums } = topics.get("%RETRY%G+T")!;
  assert.deepEqual([readQueueNums, writeQueueNums, topics.has("%RETRY%G_T")], [3, 3, false]);
  assert.deepEqual([0, 1, 2, 3].map((id) => offsets.query("G", "%RETRY%G+T", id)), [-1, 0, 1, -1]);
});

test("a retry keeps its queue id only if that is set and its topic has the queue", async () => {
  await using parts = await PopParts.open();
  parts.parts.createTopic("T", 2);
  await parts.send("T", ["a"]);
  const record = await parts.parts.last("T");
  for (const [popKeepsRetryQueueId, queueId] of [[false, 1], [true, 1], [true, 2], [false, 1]] as const) {
    parts.parts.settings = { ...parts.parts.settings, popKeepsRetryQueueId };
    parts.pop.retries.store({ ...FAILURE, queueId }, record);
  }
  await parts.settled();
  assert.deepEqual([0, 1, 2].map((id) => parts.parts.store.maxOffset("%RETRY%G_T", id)), [3, 1, 0]);
});

test("a pulling namesake owns its retries while it exists or has an offset", async () => {
  await using parts = await PopParts.with(["a"]);
  const record = { ...await parts.parts.last("T"), topic: "%RETRY%G_T", reconsumeTimes: 1 };
  const isForeign = (properties: Record<string, string>) =>
    parts.pop.retries.isForeign(record, "G", new Map(Object.entries(properties)));
  const pulled = { RETRY_TOPIC: "T" };
  assert.equal(isForeign(pulled), false);
  parts.parts.offsets.commit("G_T", "%RETRY%G_T", 0, 0);
  assert.equal(isForeign(pulled), true);
  for (const own of [{}, { ...pulled, "1ST_POP_TIME": "1" }, { ORIGIN_GROUP: "G" }, { ORIGIN_GROUP: "H" }]) {
    assert.equal(isForeign(own), false);
  }
});

test("a retry is wanted while its original topic and its group exist, or the group can be created", async () => {
  await using parts = await PopParts.with([]);
  const { pop: { retries }, parts: { groups, settings } } = parts;
  assert.deepEqual(["T", "%RETRY%G_T", "U"].map((topic) => retries.isWanted(topic, "G")), [
    true,
    true,
    false,
  ]);
  groups.delete("G");
  const wantedIf = (popSkipsDeletedGroups: boolean) => {
    parts.parts.settings = { ...settings, popSkipsDeletedGroups };
    return retries.isWanted("T", "G");
  };
  assert.deepEqual([wantedIf(true), wantedIf(false)], [false, true]);
  groups.find = () => undefined;
  assert.equal(retries.isWanted("T", "G"), false);
});

test("a retry without room for its marks is stored without them, and names no other group", async () => {
  await using parts = await PopParts.with(["a"]);
  const record = await parts.parts.last("T");
  for (const ORIGIN_GROUP of [undefined, "H"]) {
    const own = { filler: "x".repeat(32_740) };
    const properties = encodeProperties(Object.entries({ ...own, ...ORIGIN_GROUP && { ORIGIN_GROUP } }));
    parts.pop.retries.store(FAILURE, { ...record, properties });
    const copy = await parts.parts.last("%RETRY%G_T");
    assert.deepEqual([propertiesOf(copy), copy.reconsumeTimes], [own, 1]);
  }
});

test("a retry topic keeps the queues that it has, and gets none that is empty", async () => {
  await using parts = await PopParts.with([]);
  const { store, topics, offsets } = parts.parts;
  parts.parts.createTopic("%RETRY%G+T", 2);
  store.append(draft("%RETRY%G+T", "a", { queueId: 1 }));
  await parts.settled();
  const [before, queueIdsOf] = [topics.get("%RETRY%G+T"), store.queueIdsOf.bind(store)];
  store.queueIdsOf = (topic) => [...queueIdsOf(topic), 5];
  parts.pop.retries.restoreTopics("T", "G");
  assert.deepEqual([topics.get("%RETRY%G+T") === before, topics.has("%RETRY%G_T"), offsets.groups()], [
    true,
    false,
    [],
  ]);
});
