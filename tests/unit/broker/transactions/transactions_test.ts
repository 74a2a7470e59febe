// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { openTransactionsHolder } from "../../../../src/broker/transactions/holder.ts";
import { setImmediate } from "node:timers/promises";
import { offsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { decodeRecord, type MessageRecord } from "../../../../src/protocol/message/record.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import type { Response } from "../../../../src/remoting/command.ts";
import { BrokerParts, type BrokerPartsOptions } from "../../../harness/broker_parts.ts";
import { bodyOf, propertiesOf, recordsIn } from "../../../harness/requests.ts";
import { MessageIllegalError } from "../../../../src/store/types.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { badEntry, badRecord } from "../../../harness/bad_sector.ts";
import { endlessWorks } from "../../../harness/endless_works.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import type { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { corruptBody } from "./corrupt_body.ts";

const HALF = "RMQ_SYS_TRANS_HALF_TOPIC";
const OP = "RMQ_SYS_TRANS_OP_HALF_TOPIC";
const GIVEN_UP = "TRANS_CHECK_MAX_TIME_TOPIC";
const GROUP = "CID_RMQ_SYS_TRANS";
const COMMIT = 8;
const ROLLBACK = 12;

let broker: BrokerParts;

async function start(options: BrokerPartsOptions = {}): Promise<void> {
  broker = await BrokerParts.open(options);
  broker.transactions.start();
}

beforeEach(async () => {
  await start();
  broker.createTopic("T", 2);
});
afterEach(() => broker.close());

interface Sent {
  queueOffset: string;
  physicalOffset: string;
}

/** A half message as the Java client sends it. */
async function sendHalf(body: string, given: Record<string, string> = {}, header = {}): Promise<Sent> {
  const answer = await broker.send({
    topic: "T",
    body,
    properties: { TRAN_MSG: "true", PGROUP: "pg", ...given },
    header: { sysFlag: "4", bornTimestamp: String(broker.clock.nowMs()), ...header },
  });
  assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
  return placeOf(answer);
}

function placeOf({ fields }: Response): Sent {
  return { queueOffset: fields!.queueOffset, physicalOffset: String(parseInt(fields!.msgId.slice(16), 16)) };
}

function endFields(sent: Sent, decision: number, given: Record<string, string> = {}) {
  return {
    producerGroup: "pg",
    tranStateTableOffset: sent.queueOffset,
    commitLogOffset: sent.physicalOffset,
    commitOrRollback: String(decision),
    msgId: "ID",
    ...given,
  };
}

function end(sent: Sent, decision: number, given: Record<string, string> = {}): Promise<Response> {
  const fields = endFields(sent, decision, given);
  return broker.connection.ask(broker.dispatch, { code: RequestCode.END_TRANSACTION, fields });
}

/** Advances the clock in steps, running the event loop in between. */
async function pass(ms: number, stepMs = 1000): Promise<void> {
  for (let left = ms; left > 0; left -= stepMs) {
    broker.clock.advance(Math.min(stepMs, left));
    for (let turn = 0; turn < 12; turn++) await setImmediate();
  }
}

/** Registers a producer to receive checks. */
function producer(group = "pg"): MemoryConnection {
  const connection = new MemoryConnection();
  broker.clients.registerProducer(group, {
    connection,
    clientId: `p@${connection.id}`,
    language: "JAVA",
    version: 453,
  });
  return connection;
}

interface Question extends Sent {
  fields: Record<string, string>;
  record: MessageRecord;
}

function questionsTo(connection: MemoryConnection): Question[] {
  return connection.notifications.map((notice) => {
    assert.equal(notice.code, RequestCode.CHECK_TRANSACTION_STATE);
    const fields = notice.fields!;
    const record = decodeRecord(bodyBytes({ code: ResponseCode.SUCCESS, body: notice.body! }));
    if (typeof record === "string") throw new Error(record);
    return {
      fields,
      record,
      queueOffset: fields.tranStateTableOffset,
      physicalOffset: fields.commitLogOffset,
    };
  });
}

/** Simulates a crash and restarts on the files that survive. */
async function restartAfter(endOf: (files: MemoryFiles) => MemoryFiles, options: BrokerPartsOptions = {}) {
  await start({ files: endOf(broker.files), clock: broker.clock, ...options });
}

function offsets(): { half: number; op: number } {
  return { half: broker.offsets.query(GROUP, HALF, 0), op: broker.offsets.query(GROUP, OP, 0) };
}

describe("a half message", () => {
  test("is hidden from consumers and records its destination", async () => {
    const answer = await broker.send({
      topic: "T",
      body: "a",
      properties: { TRAN_MSG: "true", PGROUP: "pg", UNIQ_KEY: "K", TAGS: "x", colour: "red" },
      header: { queueId: "1", sysFlag: "5", flag: "3" },
    });
    assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
    assert.equal(answer.fields!.transactionId, "K");
    assert.equal(answer.fields!.queueId, "1");
    assert.equal(answer.fields!.queueOffset, "0");
    const half = await broker.last(HALF);
    assert.equal(bodyOf(half), "a");
    assert.equal(half.sysFlag, 1, "compressed, but not marked as prepared");
    assert.equal(half.flag, 3);
    const { REAL_TOPIC, REAL_QID, __transactionId__, TRAN_MSG, PGROUP, colour } = propertiesOf(half);
    assert.deepEqual([REAL_TOPIC, REAL_QID, __transactionId__], ["T", "1", "K"]);
    assert.deepEqual([TRAN_MSG, PGROUP, colour], ["true", "pg", "red"]);
    assert.deepEqual(await broker.bodies("T", 1), []);
  });

  test("needs a producer group", async () => {
    const answer = await broker.send({ topic: "T", properties: { TRAN_MSG: "true" } });
    assert.equal(answer.code, ResponseCode.MESSAGE_ILLEGAL);
    assert.match(answer.remark!, /PGROUP/);
  });

  test("is rejected if transactions are disabled", async () => {
    broker.settings = { ...broker.settings, rejectTransactions: true };
    const answer = await broker.send({ topic: "T", properties: { TRAN_MSG: "true", PGROUP: "pg" } });
    assert.equal(answer.code, ResponseCode.NO_PERMISSION);
    assert.equal(broker.store.maxOffset(HALF, 0), 0);
  });

  test("is rejected if only its sysFlag marks it", async () => {
    const answer = await broker.send({ topic: "T", header: { sysFlag: "4" } });
    assert.equal(answer.code, ResponseCode.MESSAGE_ILLEGAL);
  });

  test("is not created for a consumer's retry", async () => {
    broker.createTopic("%RETRY%g");
    const answer = await broker.send({
      topic: "%RETRY%g",
      properties: { TRAN_MSG: "true", PGROUP: "pg", DELAY: "3" },
      header: { sysFlag: "8", reconsumeTimes: "1" },
    });
    assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
    assert.equal(broker.store.maxOffset(HALF, 0), 0);
  });

  test("can't be sent in a batch", async () => {
    const properties = { TRAN_MSG: "true", PGROUP: "pg" };
    assert.equal(
      (await broker.send({ topic: "T", properties, header: { batch: "true" } })).code,
      ResponseCode.MESSAGE_ILLEGAL,
    );
  });

  test("is counted for the topic in which it waits", async () => {
    await sendHalf("a");
    assert.equal(broker.statistics.topicCounts.get(HALF)?.messages, 1);
    assert.equal(broker.statistics.topicCounts.get("T"), undefined);
  });
});

describe("a commit", () => {
  test("delivers the message unchanged to its destination", async () => {
    const sent = await sendHalf("a", { UNIQ_KEY: "K", TAGS: "x", KEYS: "k" }, { queueId: "1", flag: "3" });
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    const record = await broker.last("T", 1);
    assert.equal(bodyOf(record), "a");
    assert.equal(record.flag, 3);
    assert.equal(record.sysFlag & 12, COMMIT);
    assert.equal(record.preparedTransactionOffset, Number(sent.physicalOffset));
    const { TRAN_MSG, UNIQ_KEY, PGROUP, REAL_TOPIC } = propertiesOf(record);
    assert.deepEqual([TRAN_MSG, UNIQ_KEY, PGROUP, REAL_TOPIC], ["true", "K", "pg", undefined]);
    assert.equal(broker.store.queryByKey("T", "k", 9, 0, Number.MAX_SAFE_INTEGER).records.length, 1);
  });

  test("wakes a consumer that waits", async () => {
    const sent = await sendHalf("a");
    const held = broker.pullLater({ group: "g", topic: "T", header: { sysFlag: "6" } });
    await pass(100, 100);
    assert.equal(held.response, undefined);
    await end(sent, COMMIT);
    await pass(100, 100);
    assert.deepEqual(recordsIn(held.response!).map(bodyOf), ["a"]);
  });

  test("writes an op message immediately, in the format that every broker reads", async () => {
    await sendHalf("a");
    await end(await sendHalf("b"), COMMIT);
    const op = await broker.last(OP);
    assert.equal(bodyOf(op), "1");
    assert.equal(propertiesOf(op).TAGS, "d");
  });

  test("that comes twice delivers once", async () => {
    const sent = await sendHalf("a");
    assert.deepEqual((await Promise.all([end(sent, COMMIT), end(sent, COMMIT)])).map(({ code }) => code), [
      0,
      0,
    ]);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("is applied once for a half message from before a restart", async () => {
    const [committed, rolledBack] = [await sendHalf("a"), await sendHalf("b")];
    await restartAfter((files) => files.kill());
    for (const outcome of [COMMIT, COMMIT]) {
      assert.equal((await end(committed, outcome)).code, ResponseCode.SUCCESS);
    }
    for (const outcome of [ROLLBACK, COMMIT]) {
      assert.equal((await end(rolledBack, outcome)).code, ResponseCode.SUCCESS);
    }
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("after a rollback delivers nothing", async () => {
    const sent = await sendHalf("a");
    await end(sent, ROLLBACK);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), []);
  });

  test("with the wrong group or offsets is rejected", async () => {
    const sent = await sendHalf("a");
    await broker.send({ topic: "T", body: "plain" });
    const plain = await broker.last("T");
    for (
      const [given, remark] of [
        [{ producerGroup: "other" }, /producer group wrong/],
        [{ tranStateTableOffset: "1" }, /state table offset wrong/],
        [{ commitLogOffset: "7" }, /Find prepared/],
        [{ commitLogOffset: String(plain.physicalOffset) }, /Find prepared/],
        [{ commitLogOffset: "9007199254740991" }, /Find prepared/],
        [{ commitLogOffset: "-1" }, /Find prepared/],
      ] as const
    ) {
      const answer = await end(sent, COMMIT, given);
      assert.equal(answer.code, ResponseCode.SYSTEM_ERROR);
      assert.match(answer.remark!, remark);
    }
    assert.deepEqual(await broker.bodies("T"), ["plain"]);
  });

  test("of a message with a delay level makes it wait from then on", async () => {
    const sent = await sendHalf("a", { DELAY: "1" });
    broker.delay.start();
    await pass(5000);
    assert.deepEqual(await broker.bodies("T"), []);
    await end(sent, COMMIT);
    await pass(900, 100);
    assert.deepEqual(await broker.bodies("T"), []);
    await pass(200, 100);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("of a lost half message does not affect the new one at its offset", async () => {
    const lost = await sendHalf("a", { UNIQ_KEY: "A" });
    await broker.close();
    await start();
    broker.createTopic("T");
    const sent = await sendHalf("b", { UNIQ_KEY: "B" });
    assert.deepEqual(sent, lost);
    assert.equal(
      (await end(lost, ROLLBACK, { msgId: "A", transactionId: "A" })).code,
      ResponseCode.SYSTEM_ERROR,
    );
    assert.equal((await end(sent, COMMIT, { msgId: "B", transactionId: "B" })).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
  });

  test("may identify the half message by offset message id", async () => {
    const sent = await sendHalf("a");
    const offset = Number(sent.physicalOffset);
    const msgId = offsetMessageId(broker.store.readMessage(offset)!.storeHost, offset);
    assert.equal((await end(sent, COMMIT, { msgId, transactionId: msgId })).code, ResponseCode.SUCCESS);
  });

  test("of a timed message schedules it; an invalid time is rejected at send", async () => {
    const sent = await sendHalf("a", { TIMER_DELAY_SEC: "60" });
    assert.equal(broker.store.maxOffset("rmq_sys_wheel_timer", 0), 0);
    await end(sent, COMMIT);
    const waiting = await broker.last("rmq_sys_wheel_timer");
    assert.equal(propertiesOf(waiting).REAL_TOPIC, "T");
    assert.deepEqual(await broker.bodies("T"), []);
    const properties = { TRAN_MSG: "true", PGROUP: "pg", TIMER_DELAY_SEC: "99999999" };
    assert.equal((await broker.send({ topic: "T", properties })).code, ResponseCode.MESSAGE_ILLEGAL);
  });

  test("after the immunity time is rejected unless it responds to a check", async () => {
    const sent = await sendHalf("a", { CHECK_IMMUNITY_TIME_IN_SECONDS: "10" });
    await pass(10_001, 10_001);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.ILLEGAL_OPERATION);
    assert.deepEqual(await broker.bodies("T"), []);
    assert.equal((await end(sent, COMMIT, { fromTransactionCheck: "true" })).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("that the disk does not take leaves the transaction open", async () => {
    const sent = await sendHalf("a");
    await broker.last(HALF);
    broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: 1 });
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SERVICE_NOT_AVAILABLE);
    await pass(2000);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
    assert.deepEqual(await broker.bodies(OP), ["0"]);
  });
});

test("a commit whose op message fails, discarding the final message, leaves the transaction open", async () => {
  await broker.close();
  await start({ pairs: ["mappedFileSizeCommitLog=4096"] });
  broker.createTopic("T");
  // from here on the lengths are known
  await end(await sendHalf("a"), COMMIT);
  const finalBytes = (await broker.last("T")).totalBytes;
  const opBytes = (await broker.last(OP)).totalBytes;
  await broker.send({ topic: "T", body: "a" });
  const plainBytes = (await broker.last("T")).totalBytes - 1;
  const sent = await sendHalf("b");
  const room = 4096 - broker.store.maxPhysicalOffset % 4096 - finalBytes - opBytes;
  await broker.send({ topic: "T", body: "f".repeat(room - plainBytes) });
  const full = broker.files.fail({ operation: "create", code: "ENOSPC", path: /commitlog/ });
  assert.equal((await end(sent, COMMIT)).code, ResponseCode.SERVICE_NOT_AVAILABLE);
  assert.equal(full.hits, 1);
  await pass(2000);
  await broker.send({ topic: "T", body: "takes its place" });
  await pass(2000);
  assert.equal(broker.transactions.transactions.firstOpen, 1);
  assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
  assert.equal((await broker.bodies("T")).at(-1), "b");
});

test("a rollback delivers nothing and writes an op message", async () => {
  const sent = await sendHalf("a");
  assert.equal((await end(sent, ROLLBACK)).code, ResponseCode.SUCCESS);
  assert.deepEqual(await broker.bodies(OP), ["0"]);
  assert.deepEqual(await broker.bodies("T"), []);
});

test("a producer that has not decided leaves the transaction open", async () => {
  const sent = await sendHalf("a");
  await end(sent, 0);
  await end(sent, 4);
  assert.equal(broker.transactions.transactions.firstOpen, 0);
  assert.equal(broker.store.maxOffset(OP, 0), 0);
});

test("op messages can be batched, as in Apache 5", async () => {
  broker.settings = { ...broker.settings, opBatchIntervalMs: 3000, opMessageMaxBytes: 10 };
  for (let i = 0; i < 7; i++) await end(await sendHalf(`${i}`), i % 2 ? COMMIT : ROLLBACK);
  assert.deepEqual(await broker.bodies("T"), ["1", "3", "5"]);
  assert.deepEqual(await broker.bodies(OP), ["0,1,2,3,4,"]);
  await pass(3000);
  assert.deepEqual(await broker.bodies(OP), ["0,1,2,3,4,", "5,6,"]);
});

test("batched op messages are written at shutdown", async () => {
  broker.settings = { ...broker.settings, opBatchIntervalMs: 3000, opMessageMaxBytes: 4096 };
  for (let i = 0; i < 3; i++) await end(await sendHalf(`${i}`), COMMIT);
  await broker.transactions.stop();
  assert.deepEqual(await broker.bodies(OP), ["0,1,2,"]);
  assert.deepEqual(offsets(), { half: 3, op: 1 });
});

describe("an undecided transaction", () => {
  test("is checked with its message and new offset, and decided by the response", async () => {
    const asked = producer();
    const sent = await sendHalf("a", { UNIQ_KEY: "K", colour: "red" }, { queueId: "1", flag: "3" });
    await pass(30_000);
    const [question, ...more] = questionsTo(asked);
    assert.equal(more.length, 0);
    assert.deepEqual(question.fields, {
      topic: HALF,
      tranStateTableOffset: "1",
      commitLogOffset: question.physicalOffset,
      msgId: "K",
      transactionId: "K",
      offsetMsgId: question.fields.offsetMsgId,
      bname: "broker-a",
    });
    assert.notEqual(question.physicalOffset, sent.physicalOffset);
    const { record } = question;
    assert.deepEqual([record.topic, record.queueId, bodyOf(record), record.flag], ["T", 1, "a", 3]);
    assert.equal(record.queueOffset, 1);
    assert.equal(String(record.physicalOffset), question.physicalOffset);
    assert.equal(propertiesOf(record).PGROUP, "pg");
    assert.equal(propertiesOf(record).colour, "red");
    assert.equal(propertiesOf(record).TRANSACTION_CHECK_TIMES, "1");
    assert.equal((await end(question, COMMIT, { fromTransactionCheck: "true" })).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T", 1), ["a"]);
    await pass(120_000, 10_000);
    assert.equal(questionsTo(asked).length, 1);
    assert.deepEqual(await broker.bodies("T", 1), ["a"]);
  });

  test("is not checked before the timeout", async () => {
    const asked = producer();
    await pass(25_000);
    await sendHalf("a");
    await pass(5000);
    assert.equal(questionsTo(asked).length, 0);
    await pass(30_000);
    assert.equal(questionsTo(asked).length, 1);
  });

  test("is checked soon after the check interval is shortened", async () => {
    const { settings } = broker;
    broker.settings = { ...settings, transactionCheckIntervalMs: 24 * 3_600_000 };
    await pass(60_000, 10_000);
    const asked = producer();
    await sendHalf("a");
    broker.settings = settings;
    await pass(60_000, 10_000);
    assert.ok(questionsTo(asked).length > 0);
  });

  test("is checked in each round, and given up after the last check", async () => {
    broker.settings = { ...broker.settings, transactionCheckMax: 3 };
    const asked = producer();
    await sendHalf("a", { UNIQ_KEY: "K" });
    await pass(90_000, 10_000);
    assert.deepEqual(
      questionsTo(asked).map(({ record }) => propertiesOf(record).TRANSACTION_CHECK_TIMES),
      ["1", "2", "3"],
    );
    assert.equal(broker.store.maxOffset(GIVEN_UP, 0), 0);
    await pass(90_000, 10_000);
    assert.equal(questionsTo(asked).length, 3);
    const givenUp = await broker.last(GIVEN_UP);
    assert.equal(bodyOf(givenUp), "a");
    assert.deepEqual([propertiesOf(givenUp).REAL_TOPIC, propertiesOf(givenUp).UNIQ_KEY], ["T", "K"]);
    assert.equal(broker.topics.get(GIVEN_UP)?.readQueueNums, 1);
    assert.deepEqual(offsets().half, broker.store.maxOffset(HALF, 0));
  });

  test("can be committed once after it was given up", async () => {
    broker.settings = { ...broker.settings, transactionCheckMax: 1 };
    const asked = producer();
    await sendHalf("a");
    await pass(60_000, 10_000);
    assert.equal(broker.store.maxOffset(GIVEN_UP, 0), 1);
    const [question] = questionsTo(asked);
    for (let times = 0; times < 2; times++) {
      assert.equal(
        (await end(question, COMMIT, { fromTransactionCheck: "true" })).code,
        ResponseCode.SUCCESS,
      );
    }
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("can be committed by its original offset after a check, and is delivered once", async () => {
    const asked = producer();
    const sent = await sendHalf("a");
    await pass(60_000, 10_000);
    assert.equal(questionsTo(asked).length, 2);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    for (const question of questionsTo(asked)) await end(question, COMMIT, { fromTransactionCheck: "true" });
    await pass(60_000, 10_000);
    assert.equal(questionsTo(asked).length, 2);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("is checked after its immunity time, without delaying later ones", async () => {
    const asked = producer();
    await sendHalf("later", { CHECK_IMMUNITY_TIME_IN_SECONDS: "40" });
    await sendHalf("now");
    await pass(30_000);
    assert.deepEqual(questionsTo(asked).map(({ record }) => bodyOf(record)), ["now"]);
    await pass(30_000);
    assert.deepEqual(questionsTo(asked).map(({ record }) => bodyOf(record)).sort(), ["later", "now", "now"]);
  });

  test("is checked after its immunity time even if it was renewed", async () => {
    const asked = producer();
    const fill = async (count: number) => {
      for (let i = 0; i < count; i++) await broker.send({ topic: "T", body: "x".repeat(20_000) });
    };
    const { transactions } = broker.transactions;
    broker.store.holders.add(
      openTransactionsHolder({ ...broker, transactions, settings: () => broker.settings }),
    );
    await sendHalf("a", { CHECK_IMMUNITY_TIME_IN_SECONDS: "100" });
    await fill(60);
    const log = "/store/commitlog";
    broker.files.setModified(`${log}/${broker.files.list(log).sort()[0]}`, 0);
    broker.store.deleteExpiredFiles();
    await pass(90_000);
    assert.equal(broker.store.maxOffset(HALF, 0), 2, "its log file is deleted");
    assert.equal(questionsTo(asked).length, 0);
    await pass(30_000);
    assert.equal(questionsTo(asked).length, 1);
  });

  test("is checked despite a future timestamp after the clock is set back", async () => {
    const asked = producer();
    await sendHalf("of a time to come");
    broker.clock.setBack(3_600_000);
    await sendHalf("a");
    await pass(60_000);
    const bodies = new Set(questionsTo(asked).map(({ record }) => bodyOf(record)));
    assert.deepEqual(bodies, new Set(["of a time to come", "a"]));
  });

  test("is checked with the producers of its group in turn", async () => {
    const both = [producer(), producer()];
    for (let i = 0; i < 10; i++) await sendHalf(`${i}`);
    await pass(30_000);
    assert.deepEqual(both.map((each) => questionsTo(each).length), [5, 5]);
  });

  test("is not checked until its congested producer reads again", async () => {
    const asked = producer();
    asked.unsentBytes = 2 << 20;
    await sendHalf("a");
    await pass(31_000);
    assert.equal(questionsTo(asked).length, 0);
    asked.unsentBytes = 0;
    await pass(1000);
    assert.equal(questionsTo(asked).length, 1);
  });

  test("of a congested producer blocks neither other groups nor other producers of its group", async () => {
    const stuck = producer("stuck");
    stuck.unsentBytes = 2 << 20;
    const other = producer("other");
    for (let i = 0; i < 50; i++) await sendHalf("a", { PGROUP: "stuck" });
    await sendHalf("b", { PGROUP: "other" });
    await pass(35_000);
    assert.equal(questionsTo(other).length, 1);
    assert.equal(questionsTo(stuck).length, 0);
    const second = producer("stuck");
    await pass(35_000);
    assert.equal(questionsTo(second).length, 50);
    assert.equal(questionsTo(stuck).length, 0);
    second.close();
    stuck.unsentBytes = 0;
    await pass(35_000);
    assert.equal(questionsTo(stuck).length, 50);
  });

  test("that is decided during congestion is not checked, and is delivered once", async () => {
    const asked = producer();
    asked.unsentBytes = 2 << 20;
    const sent = await sendHalf("a");
    await pass(31_000);
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    asked.unsentBytes = 0;
    await pass(60_000);
    assert.deepEqual(questionsTo(asked), []);
    assert.equal(broker.transactions.transactions.openCount, 0);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("that is too large to renew is checked in place, and blocks no others", async () => {
    const asked = producer();
    await sendHalf("a", { long: "x" });
    const { length } = (await broker.last(HALF)).properties;
    await sendHalf("a", { long: "x".repeat(32767 - length - 9) });
    await sendHalf("b");
    await pass(30_000);
    assert.deepEqual(questionsTo(asked).map(({ record }) => bodyOf(record)), ["a", "a", "b"]);
    const question = questionsTo(asked).find(({ queueOffset }) => queueOffset === "1")!;
    assert.equal((await end(question, COMMIT, { fromTransactionCheck: "true" })).code, ResponseCode.SUCCESS);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("that can't be stored again at all is eventually abandoned in place", async () => {
    await sendHalf("long ".repeat(10));
    await sendHalf("b");
    broker.settings = { ...broker.settings, transactionCheckMax: 1, fileReservedHours: 1 };
    const { store } = broker;
    const append = store.append.bind(store);
    store.append = (draft) => {
      if (draft.body.length > 10) throw new MessageIllegalError("less is allowed now");
      return append(draft);
    };
    await pass(2 * 3_600_000, 30_000);
    assert.equal(broker.transactions.transactions.openCount, 0);
    assert.deepEqual(await broker.bodies(GIVEN_UP), ["b"]);
  });

  test("whose renewal fails while another producer is congested is checked later", async () => {
    const asked = producer();
    const slow = producer("slow");
    slow.unsentBytes = 2 << 20;
    await sendHalf("a");
    await sendHalf("b", { PGROUP: "slow" });
    await pass(29_000);
    broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: 1 });
    await pass(1500, 10);
    slow.unsentBytes = 0;
    await pass(31_000);
    assert.equal(questionsTo(asked).length, 1);
    assert.ok(questionsTo(slow).length > 0);
  });

  test("is checked when its congested producer reconnects, even if other groups are offline", async () => {
    const slow = producer("slow");
    slow.unsentBytes = 2 << 20;
    await sendHalf("a", { PGROUP: "away" });
    await sendHalf("b", { PGROUP: "slow" });
    await pass(31_000);
    slow.close();
    await pass(60_000);
    const back = producer("slow");
    await pass(60_000);
    assert.deepEqual([...new Set(questionsTo(back).map(({ record }) => bodyOf(record)))], ["b"]);
  });

  test("that is too large to renew is checked again, even if other groups are offline", async () => {
    const asked = producer();
    await sendHalf("a", { long: "x" });
    await end({ queueOffset: "0", physicalOffset: "0" }, ROLLBACK);
    const { length } = (await broker.last(HALF)).properties;
    await sendHalf("a", { PGROUP: "away" });
    await sendHalf("b", { long: "x".repeat(32767 - length - 9) });
    await pass(90_000);
    assert.deepEqual(questionsTo(asked).map(({ record }) => bodyOf(record)), ["b", "b", "b"]);
  });

  test("whose renewal the disk rejects is checked later", async () => {
    const asked = producer();
    await sendHalf("a");
    await pass(29_000);
    broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: 1 });
    await pass(1000);
    assert.equal(questionsTo(asked).length, 0);
    await pass(30_000);
    assert.equal(questionsTo(asked).length, 1);
  });
});

describe("a group without live producers", () => {
  test("keeps its transactions, uncounted, until one comes", async () => {
    await sendHalf("a");
    await pass(60 * 60_000, 30_000);
    assert.equal(broker.store.maxOffset(HALF, 0), 1, "nothing is stored meanwhile");
    assert.equal(broker.store.maxOffset(GIVEN_UP, 0), 0);
    const asked = producer();
    await pass(30_000);
    const [question] = questionsTo(asked);
    assert.equal(propertiesOf(question.record).TRANSACTION_CHECK_TIMES, "1");
    await end(question, COMMIT, { fromTransactionCheck: "true" });
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("does not block checks for other groups", async () => {
    await sendHalf("a");
    const other = producer("other");
    await sendHalf("b", { PGROUP: "other" });
    await pass(30_000);
    assert.deepEqual(questionsTo(other).map(({ record }) => bodyOf(record)), ["b"]);
    await end(questionsTo(other)[0], ROLLBACK, { producerGroup: "other" });
    await pass(30_000);
    assert.equal(questionsTo(other).length, 1);
    assert.equal(offsets().half, -1, "the group's offset stays before what is open");
  });

  test("has its transactions given up when they are older than log files are kept", async () => {
    broker.settings = { ...broker.settings, fileReservedHours: 1 };
    await sendHalf("a");
    await pass(3_660_000, 30_000);
    assert.deepEqual(await broker.bodies(GIVEN_UP), ["a"]);
  });
});

describe("an operator", () => {
  test("can resume checks for a transaction that was given up", async () => {
    broker.settings = { ...broker.settings, transactionCheckMax: 1 };
    const asked = producer();
    await sendHalf("a");
    await pass(60_000, 10_000);
    const { physicalOffset } = await broker.last(GIVEN_UP);
    const msgId = "0A01020300002A9F" + physicalOffset.toString(16).padStart(16, "0");
    const code = RequestCode.RESUME_CHECK_HALF_MESSAGE;
    assert.equal(
      (await broker.connection.ask(broker.dispatch, { code, fields: { msgId } })).code,
      ResponseCode.SUCCESS,
    );
    await pass(30_000);
    const [, again] = questionsTo(asked);
    assert.equal(propertiesOf(again.record).TRANSACTION_CHECK_TIMES, "1");
    await end(again, COMMIT, { fromTransactionCheck: "true" });
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("fails if the id is not that of a half message", async () => {
    await broker.send({ topic: "T" });
    const { physicalOffset } = await broker.last("T");
    const ofPlain = "0A01020300002A9F" + physicalOffset.toString(16).padStart(16, "0");
    for (const msgId of ["x", "0".repeat(32), ofPlain]) {
      const code = RequestCode.RESUME_CHECK_HALF_MESSAGE;
      assert.equal(
        (await broker.connection.ask(broker.dispatch, { code, fields: { msgId } })).code,
        ResponseCode.SYSTEM_ERROR,
      );
    }
  });
});

describe("after a crash", () => {
  test("an overdue transaction is checked once as soon as its producer is back", async () => {
    await sendHalf("early");
    await sendHalf("late", { PGROUP: "other" });
    await pass(7000);
    await restartAfter((files) => files.kill());
    const early = producer();
    await pass(500, 100);
    assert.equal(questionsTo(early).length, 1);
    await sendHalf("new");
    await pass(10_000, 100);
    const late = producer("other");
    await pass(500, 100);
    assert.deepEqual([questionsTo(early).length, questionsTo(late).length], [1, 1]);
    await pass(20_000);
    assert.deepEqual([questionsTo(early).length, questionsTo(late).length], [3, 2], "the first whole round");
  });

  test("open transactions are checked, settled ones are not", async () => {
    await sendHalf("open");
    await end(await sendHalf("committed"), COMMIT);
    await end(await sendHalf("rolled back"), ROLLBACK);
    await broker.last(OP);
    await restartAfter((files) => files.kill());
    const asked = producer();
    await pass(30_000);
    assert.deepEqual(questionsTo(asked).map(({ record }) => bodyOf(record)), ["open"]);
    await end(questionsTo(asked)[0], COMMIT, { fromTransactionCheck: "true" });
    assert.deepEqual(await broker.bodies("T"), ["committed", "open"]);
    await pass(60_000, 10_000);
    assert.equal(questionsTo(asked).length, 1);
  });

  test("op messages are replayed promptly despite background work", async () => {
    for (let i = 0; i < 400; i++) await end(await sendHalf("committed"), COMMIT);
    await sendHalf("open");
    await broker.last(OP);
    const endWorks = endlessWorks(50);
    await restartAfter((files) => files.kill());
    const asked = producer();
    await pass(30_000);
    endWorks();
    assert.equal(questionsTo(asked).length, 1);
  });

  test("a producer may still decide by itself", async () => {
    const sent = await sendHalf("a");
    await broker.last(HALF);
    await restartAfter((files) => files.kill());
    assert.equal((await end(sent, COMMIT)).code, ResponseCode.SUCCESS);
    const asked = producer();
    await pass(30_000);
    assert.equal(questionsTo(asked).length, 0);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("transactions of a lost op batch are checked again", async () => {
    broker.settings = { ...broker.settings, opBatchIntervalMs: 3000, opMessageMaxBytes: 4096 };
    await end(await sendHalf("a"), COMMIT);
    await broker.last("T");
    await restartAfter((files) => files.kill());
    const asked = producer();
    await pass(30_000);
    assert.equal(questionsTo(asked).length, 1);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("check counts continue", async () => {
    let asked = producer();
    await sendHalf("a");
    await pass(60_000, 10_000);
    assert.equal(questionsTo(asked).length, 2);
    await restartAfter((files) => files.kill());
    asked = producer();
    await pass(30_000);
    assert.deepEqual(
      questionsTo(asked).map(({ record }) => propertiesOf(record).TRANSACTION_CHECK_TIMES),
      ["3"],
    );
  });

  test("a power cut loses no commit that the saved progress has passed", async () => {
    for (let i = 0; i < 20; i++) {
      await end(await sendHalf(`${i}`), COMMIT);
      await pass(5000, 500);
    }
    await sendHalf("last");
    await restartAfter((files) => files.crash(new SeededRandom(3)));
    const delivered = await broker.bodies("T");
    const asked = producer();
    await pass(60_000, 10_000);
    const open = new Set(questionsTo(asked).map(({ record }) => bodyOf(record)));
    for (let i = 0; i < broker.store.maxOffset(HALF, 0); i++) {
      if (i >= 20) break;
      assert.ok(delivered.includes(`${i}`) || open.has(`${i}`), `${i} is neither delivered nor asked about`);
    }
  });
});

test("progress is committed once settled transactions are flushed", async () => {
  const first = await sendHalf("0");
  for (let i = 1; i < 5; i++) await end(await sendHalf(`${i}`), COMMIT);
  await pass(10_000);
  assert.deepEqual(offsets(), { half: -1, op: -1 });
  await end(first, COMMIT);
  await broker.store.flush();
  await pass(10_000);
  assert.deepEqual(offsets(), { half: 5, op: 5 });
});

test("under SYNC_FLUSH a commit is settled when it is on the disk", async () => {
  await broker.close();
  await start({ pairs: ["flushDiskType=SYNC_FLUSH"] });
  broker.createTopic("T");
  const sent = await sendHalf("a");
  broker.files.fail({ operation: "sync", code: "EIO", path: /commitlog/ });
  assert.equal((await end(sent, COMMIT)).code, ResponseCode.SERVICE_NOT_AVAILABLE);
  assert.equal(broker.transactions.transactions.firstOpen, 0);
});

test("under SYNC_FLUSH a commit may arrive before its half message is flushed", async () => {
  await broker.close();
  await start({ pairs: ["flushDiskType=SYNC_FLUSH"] });
  broker.createTopic("T");
  const hold = broker.files.holdSyncs();
  const sent = await sendHalf("a", { WAIT: "false" });
  const committed = end(sent, COMMIT);
  hold.release();
  assert.deepEqual(await committed, { code: ResponseCode.SUCCESS });
  assert.deepEqual(await broker.bodies("T"), ["a"]);
  assert.equal(broker.transactions.transactions.openCount, 0);
});

test("under SYNC_FLUSH a commit applies even if the flush times out", async () => {
  await broker.close();
  await start({ pairs: ["flushDiskType=SYNC_FLUSH"] });
  broker.createTopic("T");
  const asked = producer();
  const hold = broker.files.holdSyncs();
  const sent = await sendHalf("a", { WAIT: "false" });
  const committed = end(sent, COMMIT);
  await pass(10_000);
  assert.deepEqual(await committed, { code: ResponseCode.SUCCESS, fields: { outcome: "FLUSH_TIMEOUT" } });
  hold.release();
  await pass(60_000);
  assert.deepEqual(questionsTo(asked), []);
  assert.equal(broker.transactions.transactions.openCount, 0);
});

for (const [state, passedMs] of [["is waiting", 0], ["has timed out", 10_000]] as const) {
  test(`under SYNC_FLUSH a repeated commit waits for the flush if the first ${state}`, async () => {
    await broker.close();
    await start({ pairs: ["flushDiskType=SYNC_FLUSH"] });
    broker.createTopic("T");
    const sent = await sendHalf("a");
    const hold = broker.files.holdSyncs();
    const first = end(sent, COMMIT);
    await pass(passedMs);
    const repeated = end(sent, COMMIT);
    const early = await Promise.race([repeated, pass(100)]);
    hold.release();
    assert.equal(early, undefined);
    assert.deepEqual([(await first).code, (await repeated).code], [
      ResponseCode.SUCCESS,
      ResponseCode.SUCCESS,
    ]);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });
}

test("thousands of halves without producers are read once", async () => {
  await broker.close();
  await start({ clock: new ManualClock() });
  broker.createTopic("T");
  for (let i = 0; i < 2000; i++) await sendHalf(`${i}`);
  await pass(30_000);
  for (let turn = 0; turn < 200; turn++) await setImmediate();
  let reads = 0;
  const getMessages = broker.store.getMessages.bind(broker.store);
  broker.store.getMessages = (...given) => (reads++, getMessages(...given));
  await pass(120_000, 10_000);
  assert.equal(reads, 0);
});

describe("a bad sector", () => {
  for (const bad of [badRecord, badEntry]) {
    test(`of a half message blocks no other checks, and is eventually reported (${bad.name})`, async () => {
      for (const body of ["a", "b", "c"]) await sendHalf(body);
      await broker.close();
      await start({ files: broker.files, clock: broker.clock });
      bad(broker, HALF, 0, 1);
      const connection = producer();
      await pass(70_000);
      const asked = questionsTo(connection).map(({ record }) => bodyOf(record));
      assert.deepEqual([...new Set(asked)], ["a", "c"]);
      const lines = await logged(() => pass(700_000));
      const end = lines.filter((line) => line.includes("skipping it"));
      assert.equal(end.length, 1, lines.join("\n"));
      assert.match(end[0], /half message 1 of a transaction can't be read/);
    });
  }

  test("of a half that is read again in time costs nothing", async () => {
    await sendHalf("a");
    await broker.close();
    await start({ files: broker.files, clock: broker.clock });
    const bad = badRecord(broker, HALF, 0, 0);
    const connection = producer();
    await pass(70_000);
    assert.deepEqual(questionsTo(connection), []);
    bad.remove();
    await pass(70_000);
    assert.equal(questionsTo(connection).length > 0, true);
  });

  test("of an op message causes one extra check and loses no others", async () => {
    const sent = await sendHalf("a");
    await sendHalf("b");
    await broker.transactions.stop();
    await end(sent, ROLLBACK);
    await broker.close();
    broker = await BrokerParts.open({ files: broker.files, clock: broker.clock });
    badRecord(broker, OP, 0, 0);
    broker.transactions.start();
    const connection = producer();
    await pass(120_000);
    assert.deepEqual(questionsTo(connection), [], "it is not known who is settled");
    await pass(1_000_000);
    const asked = questionsTo(connection).map(({ record }) => bodyOf(record));
    assert.ok(asked.includes("b"), asked.join());
  });
});

test("a thousand half messages of deleted log files are skipped together, with one log line", async () => {
  broker.settings = { ...broker.settings, fileReservedHours: 1000 };
  for (let i = 0; i < 1000; i++) await sendHalf(`${i} ${"x".repeat(2000)}`);
  await broker.store.flush();
  broker.store.deleteExpiredFiles();
  const log = "/store/commitlog";
  for (const name of broker.files.list(log)) broker.files.setModified(`${log}/${name}`, 0);
  const lines = await logged(async () => {
    await pass(200_000, 5000);
  });
  const left = broker.store.minOffset(HALF, 0);
  assert.ok(left > 300, `${left} have expired`);
  assert.deepEqual(lines.filter((line) => line.includes("half")).length, 1, lines.join("\n"));
  assert.equal(broker.transactions.transactions.openCount, 1000 - left);
});

describe("a corrupt record", () => {
  const checkedBodies = (connection: MemoryConnection) =>
    new Set(questionsTo(connection).map(({ record }) => bodyOf(record)));

  test("of a half message is retried, then skipped; the half messages after it are checked", async () => {
    for (const body of ["a", "b", "c"]) await sendHalf(body);
    await broker.close();
    await start({ files: broker.files, clock: broker.clock });
    corruptBody(broker, HALF, 1);
    const connection = producer();
    await pass(70_000);
    assert.deepEqual(checkedBodies(connection), new Set(["a", "c"]));
    assert.equal(offsets().half, 1);
    await pass(700_000);
    assert.equal(broker.transactions.transactions.openCount, 0);
    const noted = new TextDecoder().decode(broker.files.read("/store/rmq/unreadable.json"));
    assert.match(noted, /half message 1.*BODY_CRC/s);
  });

  test("of an op message reopens only its own transaction", async () => {
    const sent = [await sendHalf("a"), await sendHalf("b"), await sendHalf("c")];
    await broker.transactions.stop();
    for (const half of sent) await end(half, COMMIT);
    await broker.close();
    broker = await BrokerParts.open({ files: broker.files, clock: broker.clock });
    corruptBody(broker, OP, 1);
    broker.transactions.start();
    const connection = producer();
    await pass(400_000);
    assert.deepEqual(checkedBodies(connection), new Set(["b"]));
  });
});
