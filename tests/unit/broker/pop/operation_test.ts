// SPDX-License-Identifier: Apache-2.0
/** A pop as every protocol calls it: its quota, its long poll, and what it is refused. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_OFFSET } from "../../../../src/broker/offsets/offset_table.ts";
import { NO_TOKEN } from "../../../../src/broker/pop/cursors/lease.ts";
import type { PopResult } from "../../../../src/broker/pop/pop_message.ts";
import { popOperations, POPS_NOT_ON_VIP_PORT } from "../../../../src/broker/pop/requests.ts";
import { decodeLateAcks, encodeBatchAckRequest } from "../../../../src/protocol/bodies/batch_ack.ts";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { popRequest, withPopExtras } from "../../../../src/protocol/headers/pop.ts";
import { decodeReceipt } from "../../../../src/protocol/pop_receipt.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { ResponseError } from "../../../../src/protocol/response_error.ts";
import type { GetResult } from "../../../../src/store/types.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { draft } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";
import { bodiesOf, messagesOf, PopParts } from "./parts.ts";

/** Calls the operation. `events` has what it has done with the call, in order. */
function calling(broker: PopParts, header: Record<string, string> = {}, quota?: { maxCount?: number }) {
  const events: string[] = [];
  const results: PopResult[] = [];
  const connection = new MemoryConnection();
  const pace = quota &&
    {
      maxCount: 32,
      whenAllowed: (read: () => void) => (events.push("allowed?"), read()),
      count: (records: readonly Uint8Array[]) => void events.push(`counted ${records.length > 0}`),
      ...quota,
    };
  const { pop } = popOperations({ ...broker.parts, pop: broker.pop, settings: () => broker.parts.settings });
  pop(withPopExtras(popRequest).decode(broker.popping({ header })), {
    connection,
    pace,
    answer(result) {
      results.push(result);
      events.push(`answered ${result.queues!.flatMap(({ offsets }) => offsets)}`.trim());
    },
    fail: (error) => void events.push(`failed ${(error as ResponseError).code}`),
    release: () => void events.push("released"),
  });
  return { events, results, connection, pace };
}

const LONG = { pollTime: "15000" };

test("a quota bounds a pop and counts its messages before they are stored", async () => {
  await using broker = await PopParts.with([..."abc"]);
  const { events } = calling(broker, {}, { maxCount: 2 });
  assert.deepEqual(events, ["counted true"]);
  await broker.settled();
  assert.deepEqual(events, ["counted true", "answered 0,1"]);
});

test("a woken pop asks its quota again, and one without room leaves the message to the next", async () => {
  await using broker = await PopParts.with([]);
  const first = calling(broker, LONG, {});
  broker.parts.clock.holdUp(1);
  const second = calling(broker, LONG);
  first.pace!.maxCount = 0;
  await broker.send("T", ["a"]);
  await until(() => second.events.length === 2);
  assert.deepEqual([first.events, second.events], [["released", "allowed?", "answered"], [
    "released",
    "answered 0",
  ]]);
  assert.equal(first.results[0].code, ResponseCode.POLLING_TIMEOUT);
});

test("a pop that leaves messages behind wakes the next one, and a pop that leaves none does not", async () => {
  await using broker = await PopParts.with([..."ab"]);
  const { offsets } = broker.parts;
  offsets.commit("G", "T", 0, 2);
  const held = [1, 2].map(() => calling(broker, { ...LONG, maxMsgNums: "1" }, {}));
  offsets.commit("G", "T", 0, 0);
  calling(broker, { maxMsgNums: "1" });
  await until(() => held[0].results.length > 0);
  await broker.settled();
  assert.deepEqual(held.map(({ events }) => events), [
    ["released", "allowed?", "counted true", "answered 1"],
    ["released"],
  ]);
});

test("a pop waits for the definition of its group, which does not make it late, and reads nothing if its client leaves", async () => {
  for (const isClosed of [false, true]) {
    await using broker = await PopParts.with(["a"]);
    const loading = Promise.withResolvers<void>();
    const waits = [loading.promise];
    broker.pop.definitions.load = () => waits.shift();
    const { events, connection } = calling(broker, {}, {});
    broker.parts.clock.holdUp(60_000);
    if (isClosed) connection.close();
    loading.resolve();
    await broker.settled();
    assert.deepEqual(events, [
      "counted false",
      "allowed?",
      ...isClosed ? [] : ["counted true", "answered 0"],
    ]);
  }
});

test("a short poll that finds nothing is answered after a delivery that is being stored, and a long one at its time", async () => {
  await using broker = await PopParts.with(["a"]);
  const [first, short, long] = [calling(broker), calling(broker), calling(broker, { pollTime: "1" })];
  assert.deepEqual([first.events, short.events, long.events], [[], [], ["answered"]]);
  await broker.settled();
  assert.deepEqual([first.events, short.events], [["answered 0"], ["answered"]]);
});

test("the memory of every read goes back to the store when the caller says so", async () => {
  for (const order of ["false", "true"]) {
    await using broker = await PopParts.with(["a"]);
    const { store } = broker.parts;
    const getMessages = store.getMessages.bind(store);
    let givenBackCount = 0;
    store.getMessages = (...place) => ({
      ...getMessages(...place) as GetResult,
      giveBack: () => void givenBackCount++,
    });
    const { results } = calling(broker, { order });
    await broker.settled();
    assert.equal(givenBackCount, 0);
    results[0].giveBack!();
    assert.equal(givenBackCount, 1);
  }
});

test("a pop for more than 32 messages, or on a broker without timers, is refused", async () => {
  await using broker = await PopParts.with([]);
  const { settings } = broker.parts;
  assert.deepEqual(calling(broker, { maxMsgNums: "33" }).events, [
    `failed ${ResponseCode.INVALID_PARAMETER}`,
  ]);
  broker.parts.settings = { ...settings, timersEnabled: false };
  assert.deepEqual(calling(broker).events, [`failed ${ResponseCode.SYSTEM_ERROR}`]);
  broker.parts.settings = { ...settings, brokerPermission: Perm.WRITE };
  assert.deepEqual(calling(broker).events, [`failed ${ResponseCode.NO_PERMISSION}`]);
});

test("a group's first pop of the newest messages waits while cursors can't be changed, but no pop of a retry topic skips any", async () => {
  await using broker = await PopParts.with([..."ab"], { pairs: ["initPopOffsetByCheckMsgInMem=false"] });
  const newest = { initMode: "1" };
  broker.parts.createTopic("%RETRY%H");
  await broker.send("%RETRY%H", [..."rs"]);
  assert.deepEqual(bodiesOf(await broker.popNow({ topic: "%RETRY%H", header: newest })), ["r", "s"]);
  broker.parts.store.fence("replaced");
  const { events } = calling(broker, { ...newest, ...LONG });
  await broker.settled();
  assert.deepEqual([events, broker.parts.offsets.query("G", "T", 0)], [["released"], NO_OFFSET]);
});

test("a queue that fails after another has given messages does not take those from the response", async () => {
  for (const failing of [() => assert.fail("unforeseen"), () => Promise.reject(new Error("unforeseen"))]) {
    await using broker = await PopParts.with(["a"], { pairs: ["popFromRetryProbability=0"] });
    const { store } = broker.parts;
    broker.parts.createTopic("%RETRY%G_T");
    const getMessages = store.getMessages.bind(store);
    store.getMessages = (topic, ...place) => topic === "T" ? getMessages(topic, ...place) : failing();
    const [first, second] = [await broker.popRaw(), await broker.popRaw()];
    assert.deepEqual([first.remark, bodiesOf(messagesOf(first)), second.code], [
      "FOUND",
      ["a"],
      ResponseCode.SYSTEM_ERROR,
    ]);
  }
});

test("a pop goes on to the next queue after one that it read from the disk", async () => {
  await using broker = await PopParts.open();
  const { store } = broker.parts;
  broker.parts.createTopic("T", 3);
  for (const queueId of [0, 1, 2]) store.append(draft("T", `${queueId}`, { queueId }));
  await broker.settled();
  const getMessages = store.getMessages.bind(store);
  let readCount = 0;
  store.getMessages = async (...place) => (readCount++, await getMessages(...place));
  assert.deepEqual([bodiesOf(await broker.popNow()).sort(), readCount], [["0", "1", "2"], 3]);
  const { events } = calling(broker, LONG, {});
  await broker.settled();
  assert.deepEqual(
    [events, readCount],
    [["released"], 6],
    "a pop that has seen everything is not woken again",
  );
});

test("a busy key in the topic does not hide the retry queue with the same id", async () => {
  await using broker = await PopParts.with(["a"]);
  const header = { order: "true", orderByKey: "true" };
  await broker.popNow({ header });
  assert.deepEqual(await broker.popNow({ header }), []);
  broker.parts.createTopic("%RETRY%G_T");
  await broker.send("%RETRY%G_T", ["resent"]);
  assert.deepEqual(bodiesOf(await broker.popNow({ header })), ["resent"]);
});

test("a pop states how long its leases are renewed, and whether it takes one key only", async () => {
  await using broker = await PopParts.with([]);
  for (const key of "ab") await broker.send("T", [key], { __SHARDINGKEY: key });
  const leasesOf = async (group: string, header = {}) => {
    await broker.popNow({
      group,
      header: { order: "true", orderByKey: "true", invisibleTime: "900", receiver: "c", ...header },
    });
    const { pending } = broker.pop.cursors.find("T", group, 0)!;
    return [...pending.values()].map(({ token, renewalMs, holder }) =>
      token === NO_TOKEN ? "waits" : `${holder!.clientId} ${renewalMs}`
    );
  };
  assert.deepEqual([await leasesOf("G"), await leasesOf("H", { renewed: "true", oneKey: "true" })], [[
    "c 0",
    "c 0",
  ], ["c 900", "waits"]]);
});

test("a batch ack without acks finds no message, and one that asks gets its late acks in the body", async () => {
  await using broker = await PopParts.with([..."ab"]);
  for (const body of [null, encodeBatchAckRequest({ brokerName: "broker-a", acks: [] })]) {
    assert.equal((await broker.ask(RequestCode.BATCH_ACK_MESSAGE, {}, body)).code, ResponseCode.NO_MESSAGE);
  }
  const [{ receipt }] = await broker.popNow();
  const ackOf = async (offset: number, popTimeMs = decodeReceipt(receipt).popTimeMs) => {
    const acks = [{
      ...decodeReceipt(receipt),
      topic: "T",
      group: "G",
      queueId: 0,
      offsets: [offset],
      popTimeMs,
    }];
    const { code, body } = await broker.ask(
      RequestCode.BATCH_ACK_MESSAGE,
      { rejectsLate: "true" },
      encodeBatchAckRequest({ brokerName: "broker-a", acks }),
    );
    return [code, body && decodeLateAcks(body as Uint8Array)];
  };
  assert.deepEqual([await ackOf(0), await ackOf(1, 1)], [[0, undefined], [0, [[0, 1]]]]);
});

test("requests that read messages or wait for them are kept from the VIP port, and acks are not", () => {
  const { POP_MESSAGE, PEEK_MESSAGE, NOTIFICATION, POLLING_INFO, ACK_MESSAGE } = RequestCode;
  assert.deepEqual(
    [POP_MESSAGE, PEEK_MESSAGE, NOTIFICATION, POLLING_INFO, ACK_MESSAGE].map((code) =>
      POPS_NOT_ON_VIP_PORT.includes(code)
    ),
    [true, true, true, true, false],
  );
});
