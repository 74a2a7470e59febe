// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  GIVEN_UP_TOPIC,
  HALF_TOPIC,
  halfOf,
  toCommitted,
  toGivenUp,
  toRenewed,
} from "../../../../src/broker/transactions/half.ts";
import type { DecidedPage } from "../../../../src/protocol/bodies/abandoned.ts";
import { encodeJson, parseJsonObject } from "../../../../src/protocol/java_json.ts";
import { offsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { BrokerParts, type BrokerPartsOptions } from "../../../harness/broker_parts.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";

const [COMMIT, ROLLBACK] = ["8", "12"];

let broker: BrokerParts;

async function start(options: BrokerPartsOptions = {}): Promise<void> {
  broker = await BrokerParts.open(options);
  broker.createTopic("T", 1);
  broker.transactions.start();
}

const crash = () => start({ files: broker.files.kill(), clock: broker.clock });

beforeEach(() => start());
afterEach(() => broker.close());

const ask = (code: number, fields: Record<string, string>, body?: Uint8Array) =>
  broker.connection.ask(broker.dispatch, { code, fields, ...body && { body } });

/** Sends a half message whose checks are used up. @returns a function that sends its producer's decision */
async function abandon(body: string, id = body, producerGroup = "pg") {
  const properties = { TRAN_MSG: "true", PGROUP: producerGroup, UNIQ_KEY: id, TRANSACTION_CHECK_TIMES: "15" };
  const header = { sysFlag: "4", bornTimestamp: String(broker.clock.nowMs()) };
  const { fields } = await broker.send({ topic: "T", body, properties, header });
  while (broker.transactions.transactions.openCount > 0) {
    broker.clock.advance(10_000);
    await setImmediate();
  }
  const commitLogOffset = String(parseInt(fields!.msgId.slice(16), 16));
  return (commitOrRollback: string) =>
    ask(RequestCode.END_TRANSACTION, {
      producerGroup,
      commitOrRollback,
      commitLogOffset,
      tranStateTableOffset: fields!.queueOffset,
    });
}

/** @returns the id of each selected transaction, or its error */
async function decide(action: string, ids?: string[], fields = {}): Promise<string[]> {
  const answer = await ask(
    RequestCode.DECIDE_ABANDONED,
    { topic: "T", action, ...fields },
    encodeJson({ ids }),
  );
  assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
  const { messages } = parseJsonObject(bodyBytes(answer)) as unknown as DecidedPage;
  return messages.map(({ messageId, error }) => error ?? messageId);
}

const waiting = () => decide("drop", undefined, { dryRun: "true" });

test("abandoned transactions, and the decisions about them, survive a crash", async () => {
  for (const id of ["a", "b", "c", "d"]) await abandon(id);
  await crash();
  assert.deepEqual(await waiting(), ["a", "b", "c", "d"]);
  for (const [action, id] of [["commit", "b"], ["drop", "c"], ["check", "d"]]) {
    assert.deepEqual(await decide(action, [id]), [id]);
  }
  await crash();
  assert.deepEqual(await waiting(), ["a"]);
  assert.deepEqual(broker.transactions.abandoned.counts(), [["T", 1]]);
  assert.deepEqual(await broker.bodies("T"), ["b"]);
  await broker.transactions.transactions.recovered();
  assert.equal(broker.transactions.transactions.openCount, 1);
  assert.equal((await broker.bodies(HALF_TOPIC)).at(-1), "d");
});

test("two operators who commit at once deliver the message once", async () => {
  await abandon("a");
  assert.deepEqual(await Promise.all([decide("commit"), decide("commit")]), [["a"], []]);
  assert.deepEqual(await broker.bodies("T"), ["a"]);
});

test("a decision keeps to its topic, its producer group and its range", async () => {
  await abandon("a");
  await abandon("b", "b", "other");
  await abandon("c");
  assert.deepEqual(await decide("drop", ["a"], { topic: "U" }), []);
  assert.deepEqual(await decide("drop", []), []);
  assert.deepEqual(await decide("drop", undefined, { producerGroup: "pg", endOffset: "2" }), ["a"]);
  assert.deepEqual(await waiting(), ["b", "c"]);
});

test("two transactions with the same id are both kept", async () => {
  await abandon("first", "K");
  await abandon("second", "K");
  await decide("commit", ["K"]);
  assert.deepEqual(await broker.bodies("T"), ["first", "second"]);
});

test("a producer's late decision ends an abandoned transaction, also after a restart", async () => {
  const [endA, endB] = [await abandon("a"), await abandon("b")];
  await endA(COMMIT);
  assert.deepEqual(await waiting(), ["b"]);
  await crash();
  await endB(ROLLBACK);
  assert.deepEqual(await waiting(), []);
  assert.deepEqual(await broker.bodies("T"), ["a"]);
});

for (const action of ["commit", "drop", "check"]) {
  test(`after an operator's ${action}, a producer's late commit is refused`, async () => {
    const end = await abandon("a");
    await decide(action);
    assert.equal((await end(COMMIT)).code, ResponseCode.ILLEGAL_OPERATION);
    assert.deepEqual(await broker.bodies("T"), action === "commit" ? ["a"] : []);
  });
}

test("a transaction that Apache's tools resume leaves the list", async () => {
  await abandon("a");
  assert.deepEqual(await waiting(), ["a"]);
  const { storeHost, physicalOffset } = await broker.last(GIVEN_UP_TOPIC);
  await ask(RequestCode.RESUME_CHECK_HALF_MESSAGE, { msgId: offsetMessageId(storeHost, physicalOffset) });
  assert.deepEqual(await waiting(), []);
});

test("a crash between a successor and its closing record doubles no transaction", async () => {
  const lastHalf = async (id: string) => {
    await abandon(id);
    return halfOf(await broker.last(GIVEN_UP_TOPIC))!;
  };
  const successors = [
    toCommitted(await lastHalf("a")),
    toRenewed(await lastHalf("b"), 0),
    toGivenUp(await lastHalf("c")),
  ];
  for (const draft of successors) broker.store.append(draft);
  await broker.store.flush();
  await crash();
  assert.deepEqual(await decide("drop"), ["c"]);
  await crash();
  assert.deepEqual(await waiting(), []);
});

test("a transaction stays abandoned if the store refuses its commit", async () => {
  await abandon("a");
  broker.store.fence("another master has taken over");
  assert.match((await decide("commit"))[0], /another master has taken over/);
  assert.deepEqual(await waiting(), ["a"]);
});

test("only undecided transactions hold the log, and carrying them frees it", async () => {
  for (const id of ["a", "b"]) await abandon(id);
  await decide("drop", ["a"]);
  const { abandoned } = broker.transactions;
  const endOffset = broker.store.maxPhysicalOffset;
  assert.ok(abandoned.firstNeededOffset() < endOffset);
  await abandoned.carryForward(endOffset);
  assert.ok(abandoned.firstNeededOffset() >= endOffset);
  assert.deepEqual(await broker.bodies(GIVEN_UP_TOPIC), ["a", "b", "b"]);
  assert.deepEqual(await decide("commit"), ["b"]);
  await abandoned.carryForward(Infinity);
  assert.equal(abandoned.firstNeededOffset(), Infinity);
});
